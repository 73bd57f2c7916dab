/**
 * The Raft consensus module: the algorithm (`core/`), the on-disk log (`log/`), the messaging
 * between members (`transport/`) and the runner that drives all of them (`runner/`).
 *
 * Goals: a committed entry is never lost or changed as long as a majority of the disks survive;
 * there is at most one leader per term; reads are linearizable; and the core performs no I/O, so
 * that a simulator can run years of operation in minutes.
 *
 * Non-goals: interpreting commands, and deduplicating retried commands (see the metadata module);
 * deciding which nodes become members; tolerating malicious members (members are trusted to run
 * this code).
 *
 * Rules for using the core:
 * - `persisted` and `applied` are separate calls, so that one batch can be written while another is
 *   being applied; `advance` does both. Every other method may be called between `ready` and
 *   `persisted`. `takeAppends`, `takeReadStates` and `takeCommitted` return work that does not have
 *   to wait for the disk.
 * - The core never handles a snapshot's data. A `snapshot` message tells the sender's runner to
 *   start the transfer. The receiver steps the message once it has all the data, and the sender
 *   reports the outcome to its core.
 * - All nodes, whether founders or later members, start from the same configuration at index 0. A
 *   new member learns that it was added from the log or from a snapshot.
 * - A node that has lost its hard state must rejoin under a new ID. If only its log is corrupt, it
 *   may start in the `healing` state.
 *
 * @example
 * const runner = new RaftRunner({ log, machine, transport, clock, timers, random, logger }, init)
 * await runner.start()
 * const { result } = await runner.propose(command)   // persisted by a majority, and applied here
 * await runner.readBarrier()                         // the state now holds every committed entry
 *
 * Code that drives the core must follow this order, as the runner does:
 *
 * @example
 * raft.step(message)
 * const ready = raft.ready()
 * send(ready.appends)          // these depend only on what is already on disk
 * await log.save(ready)        // durable BEFORE any message that relies on it
 * send(ready.promises)         // votes and acknowledgements: a crash can't undo them now
 * raft.persisted()             // now this node's own vote and log count too
 * await state.apply(ready.committed)
 * raft.applied(index)          // configuration changes take effect here
 */
export * from './core/configuration.js'
export { NotLeaderError } from './core/errors.js'

export { Raft, type SnapshotOutcome } from './core/raft.js'
export type { RaftInit } from './core/settings.js'

export {
  type ConfigurationEntry,
  type Entry,
  entryBytes,
  type HardState,
  type Message,
  type Ready,
  type Role,
  type SnapshotMeta,
} from './core/types.js'
export { LevelLogStore } from './log/level-log-store.js'
export { decodeLogSegment, encodeLogSegment } from './log/log-codec.js'
export type { LogBatch, LogContents, LogStore } from './log/log-store.js'
export { RaftRunner } from './runner/runner.js'
export { MismatchError } from './runner/start.js'
export type {
  LogArchive,
  ProposeResult,
  RunnerInit,
  RunnerStatus,
} from './runner/types.js'
export type { StateInstall, StateMachine, StateSnapshot } from './state-machine.js'
export {
  Libp2pTransport,
  type Libp2pTransportInit,
} from './transport/libp2p-transport.js'
export { nodeIdOf, peerOf } from './transport/node-id.js'
export type { Receiver, SnapshotMessage, Transport } from './transport/transport.js'
