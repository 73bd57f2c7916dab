/**
 * Recovers a cluster from this node's disk after a majority of the voters has been permanently
 * lost.
 *
 * All entries in this node's log are applied, including those not known to be committed, because
 * the lost members may have acknowledged them. The recovered cluster gets a new id. If lost members
 * come back later, even a majority of them, they belong to a different cluster and can't interfere
 * with it. Spares remain members, and move to the new cluster when they next make contact.
 */
import { existsSync } from 'node:fs'
import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { type AbortOptions, DpsError, type Timers, type WallClock } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import {
  type Configuration,
  configurationOf,
  type Entry,
  LevelLogStore,
  type NodeId,
  nodeIdOf,
  peerOf,
} from '../../raft/index.js'
import { type Command, encodeCommand, handlerOf } from '../commands/index.js'
import { isStayingSpare, readCluster, readNode } from '../members/index.js'
import { PAGES_DIRECTORY } from '../replica/index.js'
import {
  encodeEntry,
  encodeProposal,
  LevelStateStore,
  MetadataMachine,
  NO_ACTOR,
} from '../state-machine/index.js'
import { type Membership, newClusterId } from './member-dir.js'
import { createLog } from './rebuild.js'

export interface RecoverySource {
  /** Path of the closed replica's `raft/` directory. */
  from: string
  /** Path of an empty directory next to `from`, in which the new log and state are created. */
  to: string
  membership: Membership
  lost: readonly string[]
  peerId: string
}

export interface RecoveryParts {
  clock: WallClock
  timers: Timers
  log: Log
}

/**
 * Creates the log and the state of a single-node cluster that succeeds the former cluster. `from`
 * is not modified.
 *
 * @returns the membership of the new cluster
 */
export async function buildRecovered(
  { from, to, membership, lost, peerId }: RecoverySource,
  parts: RecoveryParts,
  options: AbortOptions = {},
): Promise<Membership> {
  const { generation } = await readLog(from, membership.boot)
  // Skip the links to live tables, which would turn into second copies. Keep the links to tables
  // that were compacted away, because those still have to be verified.
  const filter = (path: string) =>
    !path.endsWith('.unchecked') || !existsSync(path.replace(/\.unchecked$/, ''))
  // If there is no state on disk, the log contains everything.
  for (const name of [`state-${generation}`, PAGES_DIRECTORY]) {
    await cp(join(from, name), join(to, name), { recursive: true, filter }).catch((error) => {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
    })
  }
  const machine = await openWithFullLog(
    { log: from, state: to, boot: membership.boot },
    parts,
    options,
  )
  try {
    const cluster = readCluster(machine)
    if (cluster === undefined) {
      throw new DpsError('DATA_LOSS', 'the metadata on this node is missing its cluster record', {
        hint: 'run the recovery on another member, or start over without the metadata: dps-node cluster leave --force',
      })
    }
    const incarnation = cluster.nextIncarnation
    const nodeId = nodeIdOf(peerId, incarnation)
    const clusterId = newClusterId()
    const { index, term, configuration } = machine.mark
    const command: Command = {
      type: 'refoundCluster',
      clusterId,
      formerId: cluster.clusterId,
      peerId,
      incarnation,
      lost,
    }
    // If this node is a spare or a witness, make it full-time: as the only member, it must store
    // the files.
    const isFullTime = readNode(machine, peerId)?.kind === 'full-time'
    const promotion: Command = { type: 'setNode', peerId, incarnation, kind: 'full-time' }
    const spares = [...configuration.voters, ...configuration.learners].flatMap((id) => {
      const record = readNode(machine, peerOf(id))
      const stays = record !== undefined && nodeIdOf(record.peerId, record.incarnation) === id
      return stays &&
        record.peerId !== peerId &&
        !lost.includes(record.peerId) &&
        isStayingSpare(record)
        ? [{ peerId: record.peerId, incarnation: record.incarnation }]
        : []
    })
    const commands = [
      command,
      ...(isFullTime ? [] : [promotion]),
      ...spares.map((spare): Command => ({ type: 'observeNode', ...spare, state: 'offline' })),
    ]
    const learners = spares.map((spare) => nodeIdOf(spare.peerId, spare.incarnation))
    // A new term ends the epoch, which marks where the two histories part.
    const entries = { index, term: term + 1, timeMs: parts.clock.now(), commands, learners }
    await machine.apply(entriesTo(configuration, nodeId, entries))
    await durable(machine)
    const boot = configurationOf([nodeId])
    const { mark } = machine
    await createLog(to, boot, { ...mark, generation }, parts, options)
    return {
      clusterId,
      nodeId,
      boot,
      mode: cluster.mode,
      members: [],
      removed: false,
      started: true,
      recoveredAt: index,
    }
  } finally {
    await machine.close()
  }
}

/**
 * Returns the log entries that replace all members with this node and the given learners, followed
 * by the given commands.
 */
function entriesTo(
  former: Configuration,
  nodeId: NodeId,
  init: {
    index: number
    term: number
    timeMs: number
    commands: readonly Command[]
    learners: readonly NodeId[]
  },
): Entry[] {
  const { index, term, timeMs, commands, learners } = init
  const context = new Uint8Array(0)
  const entries: Entry[] = [
    { kind: 'config', index: 0, term, change: { kind: 'addVoter', id: nodeId, context } },
    ...[...former.voters, ...former.learners].map((id): Entry => {
      const kind = learners.includes(id) ? 'addLearner' : 'remove'
      return { kind: 'config', index: 0, term, change: { kind, id, context } }
    }),
  ]
  const proposer = { ...NO_ACTOR, peerId: peerOf(nodeId) }
  for (const command of commands) {
    const session = { session: 0, seq: 0, lowest: 0 }
    const proposal = encodeProposal({ ...encodeCommand(command), ...session, proposer })
    entries.push({ kind: 'command', index: 0, term, data: encodeEntry(timeMs, proposal) })
  }
  return entries.map((entry, at) => ({ ...entry, index: index + 1 + at }))
}

/**
 * Opens a state machine and applies the entire log to it, including uncommitted entries. The caller
 * must close the machine.
 */
export async function openWithFullLog(
  { log, state, boot }: { log: string; state: string; boot: Configuration },
  parts: Pick<RecoveryParts, 'timers' | 'log'>,
  options: AbortOptions = {},
): Promise<MetadataMachine> {
  const { entries, generation } = await readLog(log, boot)
  return openWithEntries({ state, generation, boot, entries }, parts, options)
}

/**
 * Opens a state machine and applies the given entries to it. They must be in ascending order, and
 * any entries after a gap are ignored. The caller must close the machine.
 */
export async function openWithEntries(
  source: { state: string; generation: number; boot: Configuration; entries: readonly Entry[] },
  { timers, log }: Pick<RecoveryParts, 'timers' | 'log'>,
  options: AbortOptions = {},
): Promise<MetadataMachine> {
  const { state, generation, boot, entries } = source
  const store = new LevelStateStore(state)
  const machine = new MetadataMachine({ store, handlerOf, timers, log }, { boot })
  await machine.open(generation, options)
  try {
    const next = machine.appliedIndex + 1
    const rest = entries
      .filter(({ index }) => index >= next)
      .filter(({ index }, at) => index === next + at)
    if (rest.length > 0) {
      await machine.apply(rest)
      await durable(machine)
    }
    return machine
  } catch (error) {
    await machine.close()
    throw error
  }
}

/**
 * Reads the Raft log from the `raft/` directory at `path` into memory. If the log is corrupt, the
 * result also includes the parts that are still readable.
 */
export async function readLog(path: string, boot: Configuration) {
  const store = new LevelLogStore({}, { path: join(path, 'log') })
  try {
    return { ...(await store.open(boot)), remains: store.remains }
  } finally {
    await store.close()
  }
}

/** Waits until all applied entries are on disk. */
function durable(machine: MetadataMachine): Promise<void> {
  return new Promise((resolve, reject) => {
    const settleIfDurable = () => {
      if (machine.failure !== undefined) reject(machine.failure)
      else if (machine.durableIndex === machine.appliedIndex) resolve()
    }
    machine.onDurable(settleIfDurable)
    settleIfDurable()
  })
}
