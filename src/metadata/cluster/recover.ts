/**
 * Recovers a cluster from this node's disk after a majority of the voters was lost for good.
 *
 * All entries of this node's log are applied, even those that may not be committed, because the lost members
 * may have acknowledged them. The recovered cluster gets a new id. Lost members that return later, even a
 * majority of them, then belong to another cluster and can't disturb it.
 */
import { existsSync } from 'node:fs'
import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import {
  type AbortOptions,
  DpsError,
  plural,
  type Timers,
  type WallClock,
} from '../../base/index.js'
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
import type { MemberClient } from '../client/index.js'
import { type Command, encodeCommand, handlerOf } from '../commands/index.js'
import {
  encodeEntry,
  encodeProposal,
  LevelStateStore,
  MetadataMachine,
  NO_ACTOR,
} from '../machine/index.js'
import { type Probe, readCluster, readNode } from '../members/index.js'
import { PAGES_DIRECTORY } from '../replica/index.js'
import { type Membership, newClusterId } from './member-dir.js'
import type { ClusterMembership } from './membership.js'
import { filesMissingFrom } from './only-copies.js'
import { hasMajority } from './plan.js'
import { createLog } from './rebuild.js'

const PROBE_TIMEOUT_MS = 3_000

export interface Assessment {
  warnings: string[]
  /** The peer ids of all other members. */
  lost: string[]
}

/**
 * Asks every known member whether a recovery on this node is justified.
 *
 * @throws FAILED_PRECONDITION if there is a leader, if a majority of the voters can elect one, or if another
 * member that answers has a more complete log (the message names it)
 */
export async function assessRecovery(
  {
    membership,
    client,
    peerId,
  }: { membership: ClusterMembership; client: MemberClient | undefined; peerId: string },
  options: AbortOptions = {},
): Promise<Assessment> {
  const { current, members } = membership
  const { clusterId, nodeId } = current
  if (current.removed) {
    throw new DpsError('FAILED_PRECONDITION', 'this node was removed from its cluster', {
      hint: 'continue alone with: dps-node cluster leave',
    })
  }
  const own = membership.status()
  if (own === undefined) {
    throw new DpsError('UNAVAILABLE', 'the replica of the metadata is not open')
  }
  const { voters } = members.configuration
  // After damage the new log contains only this node. `known` then returns the other members from
  // disk.
  const others = members.known().map((member) => member.nodeId)
  if (others.length === 0 && !own.healing) {
    throw new DpsError(
      'FAILED_PRECONDITION',
      'this node is a cluster of one: there is nothing to recover',
    )
  }
  if (own.diverged || own.conflictWith !== undefined) {
    // The others can't repair this node, however many of them answer.
    const lost = others.map(peerOf)
    const warnings = [
      'the other members have another past: their changes since the two separated are not in the new cluster',
      `no longer members: ${lost.join(', ')}; they must leave their cluster, and join again by invitation`,
    ]
    return { lost, warnings }
  }
  const probes = new Map<NodeId, Probe>()
  await Promise.all(
    others.map(async (id) => {
      const probe = await client
        ?.probe(peerOf(id), clusterId, { ...options, timeoutMs: PROBE_TIMEOUT_MS })
        .catch(() => undefined)
      if (probe?.nodeId === id && !probe.diverged) probes.set(id, probe)
    }),
  )
  options.signal?.throwIfAborted()
  const up = new Set([nodeId, ...probes.keys()])
  // Members that have stopped or whose log was damaged answer, but don't vote. A leader repairs them.
  const isLed = own.role === 'leader' || [...probes.values()].some(({ role }) => role === 'leader')
  const canVote = new Set([...probes].flatMap(([id, probe]) => (isWell(probe) ? [id] : [])))
  if (isWell({ failed: own.state === 'failed', healing: own.healing })) canVote.add(nodeId)
  if (isLed && own.healing) {
    throw new DpsError('FAILED_PRECONDITION', 'the cluster has a leader, which repairs this node', {
      hint: 'see its progress with: dps-node cluster status',
    })
  }
  const counted = isLed ? up : canVote
  if (hasMajority(voters, counted)) {
    throw new DpsError(
      'FAILED_PRECONDITION',
      `${voters.filter((id) => counted.has(id)).length} of ${plural(voters.length, 'voter answers', 'voters answer')}: that is a majority`,
      { hint: 'they elect a leader by themselves; see: dps-node cluster status' },
    )
  }
  const mine = { term: own.lastTerm, index: own.lastIndex }
  for (const [id, probe] of probes) {
    const theirs = { term: probe.lastTerm, index: probe.lastIndex }
    const isAhead =
      theirs.term > mine.term || (theirs.term === mine.term && theirs.index > mine.index)
    if (!isAhead) continue
    const name = members.recordOf(id)?.name ?? ''
    const who = name === '' ? peerOf(id) : `${peerOf(id)} (${name})`
    throw new DpsError(
      'FAILED_PRECONDITION',
      `${who} has a more complete log: term ${theirs.term} index ${theirs.index}, here term ${mine.term} index ${mine.index}`,
      { hint: 'recover there, then let this node join it' },
    )
  }
  const lost = others.map(peerOf).filter((other) => other !== peerId)
  const stopped = [...probes].filter(([, { failed }]) => failed).map(([id]) => peerOf(id))
  const named = lost.map((other) => members.names().get(other) ?? other)
  const warnings = warningsOf(own, { voters, up, lost: named })
  const state = membership.replica?.machine
  if (state !== undefined && lost.length > 0) {
    const [changes, files] = await lossesOf(state, [...up].map(peerOf), options)
    // Of two voters, each has every acknowledged change.
    const ownDisks = members.withDisks(peerId)
    const isComplete =
      !own.healing &&
      voters.includes(nodeId) &&
      voters.length === 2 &&
      voters.every((id) => ownDisks.includes(peerOf(id)))
    if (isComplete) warnings.splice(0, 1, 'no change until now is lost', files)
    else warnings.splice(1, 0, changes, files)
  }
  if (stopped.length > 0) {
    warnings.push(
      `stopped, but reachable: ${stopped.join(', ')}; restart them first, it may be enough`,
    )
  }
  return { lost, warnings }
}

/** Says which changes and files the new cluster would be missing. @param peerIds the members that answer */
async function lossesOf(
  state: MetadataMachine,
  peerIds: readonly string[],
  options: AbortOptions,
): Promise<[changes: string, files: string]> {
  const time = new Date(state.mark.timeMs).toISOString().replace(/T(.*)\..*/, ' $1Z')
  const { count, paths } = await filesMissingFrom(state, peerIds, options)
  return [
    `the last change that this node knows is from ${time}. Later ones are lost, including revocations: users, tokens, links and devices that were removed since then work again, and so do earlier passwords`,
    count === 0
      ? 'all files of that time are here, except cold ones, which stay in their vault'
      : `${plural(count, 'file')} of that time can't be read without the other members, such as ${paths.join(', ')}`,
  ]
}

function isWell({ failed, healing }: Pick<Probe, 'failed' | 'healing'>): boolean {
  return !failed && !healing
}

function warningsOf(
  own: { committed: number; lastIndex: number; healing: boolean },
  { voters, up, lost }: { voters: readonly NodeId[]; up: ReadonlySet<NodeId>; lost: string[] },
): string[] {
  const answering = voters.filter((id) => up.has(id)).length
  const warnings: string[] = []
  if (lost.length > 0) {
    warnings.push(
      `${answering} of ${plural(voters.length, 'voter')} ${answering === 1 ? 'is' : 'are'} reachable; changes that only the others have are lost`,
      `no longer members: ${lost.join(', ')}; if one of them still runs, don't use it until it has joined again by invitation`,
      'files whose only copies are on lost nodes stay listed, but cannot be read until these nodes are back',
      "if a lost node has the folder of a vault, don't erase it: it may have the only copies of cold files",
    )
  }
  const unsure = own.lastIndex - own.committed
  if (unsure > 0) {
    warnings.push(
      `${plural(unsure, 'change')} that may never have been acknowledged will be applied`,
    )
  }
  if (own.healing) {
    warnings.push('the log of this node was damaged: changes that it had acknowledged may be lost')
  }
  return warnings
}

export interface RecoverySource {
  /** The directory `raft/` of the closed replica. `to` is an empty directory beside it. */
  from: string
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
 * Creates the log and the state of a cluster of one that continues another cluster.
 *
 * @returns the membership for the new files. `from` is not changed
 */
export async function buildRecovered(
  { from, to, membership, lost, peerId }: RecoverySource,
  parts: RecoveryParts,
  options: AbortOptions = {},
): Promise<Membership> {
  const { generation } = await readLog(from, membership.boot)
  // The links to live tables would become second copies. Those of merged tables must still be verified.
  const filter = (path: string) =>
    !path.endsWith('.unchecked') || !existsSync(path.replace(/\.unchecked$/, ''))
  // Without a state on disk, the log contains everything.
  for (const name of [`state-${generation}`, PAGES_DIRECTORY]) {
    await cp(join(from, name), join(to, name), { recursive: true, filter }).catch((error) => {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
    })
  }
  const machine = await openWhole({ log: from, state: to, boot: membership.boot }, parts, options)
  try {
    const cluster = readCluster(machine)
    if (cluster === undefined) {
      throw new DpsError(
        'DATA_LOSS',
        'the state on this node does not contain the record of its cluster',
        {
          hint: 'recover on another member, or start again without metadata: dps-node cluster leave --force',
        },
      )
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
    // A spare or a witness is the only member now, so it must store the files.
    const isFullTime = readNode(machine, peerId)?.kind === 'full-time'
    const promotion: Command = { type: 'setNode', peerId, incarnation, kind: 'full-time' }
    const commands = isFullTime ? [command] : [command, promotion]
    await machine.apply(
      entriesTo(configuration, nodeId, { index, term, timeMs: parts.clock.now(), commands }),
    )
    await durable(machine)
    const boot = configurationOf([nodeId])
    const { mark } = machine
    await createLog(to, boot, { index: mark.index, term: mark.term, generation }, parts, options)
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

/** Entries that replace all members by this node, followed by the commands that continue the cluster. */
function entriesTo(
  { voters, learners }: Configuration,
  nodeId: NodeId,
  {
    index,
    term,
    timeMs,
    commands,
  }: { index: number; term: number; timeMs: number; commands: readonly Command[] },
): Entry[] {
  const context = new Uint8Array(0)
  const entries: Entry[] = [
    { kind: 'config', index: 0, term, change: { kind: 'addVoter', id: nodeId, context } },
    ...[...voters, ...learners].map(
      (id): Entry => ({ kind: 'config', index: 0, term, change: { kind: 'remove', id, context } }),
    ),
  ]
  const proposer = { ...NO_ACTOR, peerId: peerOf(nodeId) }
  for (const command of commands) {
    const session = { session: 0, seq: 0, lowest: 0 }
    const proposal = encodeProposal({ ...encodeCommand(command), ...session, proposer })
    entries.push({ kind: 'command', index: 0, term, data: encodeEntry(timeMs, proposal) })
  }
  return entries.map((entry, at) => ({ ...entry, index: index + 1 + at }))
}

/** Opens a state machine and applies the whole log to it, committed or not. The caller must close it. */
export async function openWhole(
  { log, state, boot }: { log: string; state: string; boot: Configuration },
  parts: Pick<RecoveryParts, 'timers' | 'log'>,
  options: AbortOptions = {},
): Promise<MetadataMachine> {
  const { entries, generation } = await readLog(log, boot)
  return openWithEntries({ state, generation, boot, entries }, parts, options)
}

/** Like {@link openWhole}, for these entries. They are in ascending order, and those after a gap are left out. */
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

export async function readLog(path: string, boot: Configuration) {
  const store = new LevelLogStore({}, { path: join(path, 'log') })
  try {
    return { ...(await store.open(boot)), remains: store.remains }
  } finally {
    await store.close()
  }
}

/** Resolves when all applied entries are on disk. */
function durable(machine: MetadataMachine): Promise<void> {
  return new Promise((resolve, reject) => {
    const look = () => {
      if (machine.failure !== undefined) reject(machine.failure)
      else if (machine.durableIndex === machine.appliedIndex) resolve()
    }
    machine.onDurable(look)
    look()
  })
}
