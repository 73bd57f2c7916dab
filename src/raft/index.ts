/**
 * The Raft consensus module: the algorithm (`core/`), the log on disk (`log/`), the messages
 * between members (`transport/`) and the runner that drives all of them (`runner/`).
 *
 * Goals: a committed entry is never lost or changed while a majority of the disks survives; at most
 * one leader per term; linearizable reads; a core without I/O, so that a simulator can run years of
 * it in minutes.
 * Non-goals: the meaning of commands, and applying a retried command only once (see the metadata
 * module); deciding which nodes become members; malicious members (members are trusted to run this
 * code).
 *
 * @example
 * const runner = new RaftRunner({ log, machine, transport, clock, timers, random, logger }, init)
 * await runner.start()
 * const { result } = await runner.propose(command)   // on a majority's disks, and applied here
 * await runner.readBarrier()                         // the state now holds every committed entry
 *
 * The caller of the core must keep this order. The runner does so:
 *
 * @example
 * raft.step(message)
 * const ready = raft.ready()
 * send(ready.appends)          // rely only on what is on disk already
 * await log.save(ready)        // durable BEFORE any message that relies on it
 * send(ready.promises)         // votes and acknowledgements: a crash can't undo them now
 * raft.persisted()             // now this node's own vote and log count too
 * await state.apply(ready.committed)
 * raft.applied(index)          // configuration changes take effect here
 *
 * - `persisted` and `applied` are separate calls, so that one batch can be written while another is
 *   applied; `advance` does both. Every other method may be called between `ready` and `persisted`.
 *   `takeAppends`, `takeReadStates` and `takeCommitted` return work that does not have to wait for
 *   the disk.
 * - The core never handles the bytes of a snapshot. A `snapshot` message tells the sender's runner
 *   to start the transfer. The receiver steps the message once it has all the bytes. The sender
 *   reports the outcome to its core.
 * - All nodes, founders and later members alike, start from the same configuration at index 0. A
 *   new member learns that it was added from the log or from a snapshot.
 * - A node that lost its hard state must come back under another id. If only its log is damaged, it
 *   may start in the `healing` state.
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
