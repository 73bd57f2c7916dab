/**
 * Recovers a cluster from this node's disk after a majority of the voters has been permanently
 * lost.
 *
 * All entries in this node's log are applied, including those not known to be committed, because
 * the lost members may have acknowledged them. The recovered cluster gets a new id. If lost members
 * come back later, even a majority of them, they belong to a different cluster and can't interfere
 * with it.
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
import { hasColdContents } from '../contents/index.js'
import {
  encodeEntry,
  encodeProposal,
  LevelStateStore,
  MetadataMachine,
  NO_ACTOR,
} from '../machine/index.js'
import { memberTitle, memberTitles, type Probe, readCluster, readNode } from '../members/index.js'
import { PAGES_DIRECTORY } from '../replica/index.js'
import { listVaults } from '../vaults/index.js'
import { type Membership, newClusterId } from './member-dir.js'
import type { ClusterMembership } from './membership.js'
import { filesMissingFrom } from './only-copies.js'
import { hasMajority } from './plan.js'
import { createLog } from './rebuild.js'

const PROBE_TIMEOUT_MS = 3_000

export interface Assessment {
  warnings: string[]
  /** Peer ids of all other members, which the recovery removes. */
  lost: string[]
}

/**
 * Probes every known member to decide whether this node should recover the cluster, and returns
 * warnings about what would be lost.
 *
 * @throws FAILED_PRECONDITION if there is a leader, if a majority of the voters can elect one, or
 *   if a reachable member has a more complete log (the message names that member)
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
      hint: 'to continue as a single node, run: dps-node cluster leave',
    })
  }
  const own = membership.status()
  if (own === undefined) {
    throw new DpsError('UNAVAILABLE', 'the metadata replica is not open')
  }
  const { voters } = members.configuration
  // After corruption, the new log lists only this node. In that case, `known` returns the other
  // members that were saved on disk.
  const others = members.known().map((member) => member.nodeId)
  if (others.length === 0 && !own.healing) {
    throw new DpsError(
      'FAILED_PRECONDITION',
      'this node is the only member of its cluster, so there is nothing to recover',
    )
  }
  if (own.diverged || own.conflictWith !== undefined) {
    // The other members can't repair this node, no matter how many of them are reachable.
    const lost = others.map(peerOf)
    const warnings = [
      'the other members have diverged from this node: the changes they made since then will not be in the new cluster',
      `no longer members: ${lost.join(', ')}; they must leave their cluster and rejoin with an invitation`,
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
  // Members that have failed or have a corrupt log respond, but don't vote until a leader has
  // repaired them.
  const isLed = own.role === 'leader' || [...probes.values()].some(({ role }) => role === 'leader')
  const canVote = new Set([...probes].flatMap(([id, probe]) => (isWell(probe) ? [id] : [])))
  if (isWell({ failed: own.state === 'failed', healing: own.healing })) canVote.add(nodeId)
  if (isLed && own.healing) {
    throw new DpsError(
      'FAILED_PRECONDITION',
      'the cluster has a leader, which is repairing this node',
      {
        hint: 'to see the progress, run: dps-node cluster status',
      },
    )
  }
  const counted = isLed ? up : canVote
  if (hasMajority(voters, counted)) {
    throw new DpsError(
      'FAILED_PRECONDITION',
      `${voters.filter((id) => counted.has(id)).length} of ${plural(voters.length, 'voter is', 'voters are')} reachable, which is a majority`,
      { hint: 'they will elect a leader automatically; to check, run: dps-node cluster status' },
    )
  }
  const mine = { term: own.lastTerm, index: own.lastIndex }
  for (const [id, probe] of probes) {
    const theirs = { term: probe.lastTerm, index: probe.lastIndex }
    const isAhead =
      theirs.term > mine.term || (theirs.term === mine.term && theirs.index > mine.index)
    if (!isAhead) continue
    const name = memberTitle(members.records, peerOf(id))
    const who = name === peerOf(id) ? name : `${peerOf(id)} (${name})`
    throw new DpsError(
      'FAILED_PRECONDITION',
      `${who} has a more complete log: term ${theirs.term} index ${theirs.index}, compared with term ${mine.term} index ${mine.index} on this node`,
      { hint: 'run the recovery on that node, then join it from this one' },
    )
  }
  const lost = others.map(peerOf).filter((other) => other !== peerId)
  const stopped = [...probes].filter(([, { failed }]) => failed).map(([id]) => peerOf(id))
  const titlesOf = (peerIds: string[]) => memberTitles(members.records, peerIds)
  const warnings: string[] = []
  if (lost.length > 0) {
    const state = membership.replica?.machine
    const losses = state && (await lossesOf(state, [...up].map(peerOf), options))
    // With exactly two voters, each of them has every acknowledged change.
    const ownDisks = members.withDisks(peerId)
    const isComplete =
      !own.healing &&
      voters.includes(nodeId) &&
      voters.length === 2 &&
      voters.every((id) => ownDisks.includes(peerOf(id)))
    const unreachable = titlesOf(voters.filter((id) => !up.has(id)).map(peerOf))
    const cause = unreachable.length === 0 ? '' : `${unreachable.join(', ')} can't be reached, so `
    if (losses && isComplete) warnings.push('no changes made so far will be lost')
    else {
      warnings.push(`${cause}changes that have not reached this node will be lost`)
      if (losses) warnings.push(losses.changes)
    }
    if (losses) warnings.push(losses.files)
    const it = titlesOf(lost).length === 1 ? 'it' : 'them'
    warnings.push(
      `${titlesOf(lost).join(', ')} will no longer be part of the drive; don't use ${it} again until you have invited ${it} back`,
      // These always apply, because this node's state may be outdated, and only current files have
      // been checked.
      "any files or earlier versions that are stored only there can't be read until then",
      "if a vault is stored in a folder there, don't erase that folder: it may hold the only copies of some files",
    )
  }
  warnings.push(...logWarnings(own))
  if (stopped.length > 0) {
    warnings.push(
      `these members have stopped but are reachable: ${stopped.join(', ')}; restart them first, which may make a recovery unnecessary`,
    )
  }
  return { lost, warnings }
}

/**
 * Describes which changes and files the recovered cluster would be missing.
 *
 * @param peerIds the members that are reachable
 */
async function lossesOf(
  state: MetadataMachine,
  peerIds: readonly string[],
  options: AbortOptions,
): Promise<{ changes: string; files: string }> {
  const time = new Date(state.mark.timeMs).toISOString().replace(/T(.*)\..*/, ' $1Z')
  const { count, paths } = await filesMissingFrom(state, peerIds, options)
  const hasCold = listVaults(state).some(({ name }) => hasColdContents(state, name))
  const exception = hasCold ? ', except cold files, which remain in their vault' : ''
  return {
    changes: `the latest change on this node is from ${time}. Later changes will be lost, including revocations: users, tokens, links and devices that were removed since then will work again, and so will old passwords`,
    files:
      count === 0
        ? `all files from that time are available${exception}`
        : `${plural(count, 'file')} from that time can't be read without the other members, such as ${paths.join(', ')}`,
  }
}

function isWell({ failed, healing }: Pick<Probe, 'failed' | 'healing'>): boolean {
  return !failed && !healing
}

function logWarnings(own: { committed: number; lastIndex: number; healing: boolean }): string[] {
  const warnings: string[] = []
  const unsure = own.lastIndex - own.committed
  if (unsure > 0) {
    warnings.push(
      `${plural(unsure, 'change')} that may never have been acknowledged will be applied`,
    )
  }
  if (own.healing) {
    warnings.push("this node's log was damaged, so changes that it had acknowledged may be lost")
  }
  return warnings
}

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

/**
 * Returns the log entries that replace all members with this node, followed by the given commands.
 */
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
    const look = () => {
      if (machine.failure !== undefined) reject(machine.failure)
      else if (machine.durableIndex === machine.appliedIndex) resolve()
    }
    machine.onDurable(look)
    look()
  })
}
