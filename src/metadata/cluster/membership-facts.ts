/**
 * Collects what a recovery has to know about a node's cluster, without changing anything. It works
 * from the replica of a running node, or from the files of a stopped one.
 */
import { type AbortOptions, DpsError, toDpsError } from '../../base/index.js'
import { type NodeId, peerOf } from '../../raft/index.js'
import type { NodeRecord } from '../../wire/state/types.js'
import type { MemberClient } from '../client/index.js'
import { hasColdContents } from '../contents/index.js'
import { isStayingSpare, lineageOf, listNodes, memberTitle } from '../members/index.js'
import { listVaults } from '../vaults/index.js'
import type { Membership } from './member-dir.js'
import type { ClusterMembership } from './membership.js'
import { filesMissingFrom } from './only-copies.js'
import type { SavedMetadata, SavedState } from './saved-metadata.js'

const PROBE_TIMEOUT_MS = 3_000

interface ReplicaFacts {
  /** Position of the last log entry. */
  last: { term: number; index: number }
  isLeader: boolean
  /** True if the replica has stopped after an error. */
  hasFailed: boolean
  /** True if the end of its log may be missing. It doesn't vote until a leader has repaired it. */
  isLogCorrupt: boolean
}

/** What another member has responded. */
type Response =
  | ({ kind: 'replica' } & ReplicaFacts)
  | { kind: 'silent' }
  /** It has changes that this node is missing, and has stopped participating. */
  | { kind: 'diverged' }
  /** It does not know this node, or belongs to a different cluster. */
  | { kind: 'stranger' }
  /** It belongs to a cluster that has replaced this one. */
  | { kind: 'successor'; hasLeader: boolean }

export interface OtherMember {
  peerId: string
  /** Its name in messages, such as "nas" or "the disk /mnt/a/dps on nas". */
  title: string
  /** Peer id of the host on its machine. */
  machine: string
  /** True for a spare, which remains a member through a recovery. */
  isSpare: boolean
  isVoter: boolean
  response: Response
}

/** The facts about a node's cluster. They can be serialized as JSON. */
export interface MembershipFacts extends ReplicaFacts {
  peerId: string
  /** The ids of the cluster's predecessors, followed by its own. */
  lineage: readonly string[]
  /**
   * - `removed`: the cluster has removed this node.
   * - `superseded`: the drive was recovered without this node.
   * - `diverged`: the majority has a history that contradicts this node's.
   * - `conflicting`: another member has such a history, and no majority has decided.
   */
  standing: 'member' | 'removed' | 'superseded' | 'diverged' | 'conflicting'
  isVoter: boolean
  /** Number of log entries that are not known to be committed. */
  uncommitted: number
  others: readonly OtherMember[]
  /** Undefined if the state can't be read. */
  state:
    | {
        /** Time of the latest change. It is only shown, never compared. */
        changedAtMs: number
        /** The current files that can't be read without the members that did not respond. */
        unreadable: { count: number; paths: string[] }
        hasColdFiles: boolean
      }
    | undefined
}

interface MembershipSource extends ReplicaFacts {
  current: Membership
  lineage: readonly string[]
  standing: MembershipFacts['standing']
  uncommitted: number
  voters: readonly NodeId[]
  /** The other members, with their multiaddrs. */
  known: Membership['members']
  records: readonly NodeRecord[]
  state: SavedState['view'] | undefined
}

/**
 * Describes the membership of a running node.
 *
 * @throws UNAVAILABLE if the replica is closed, unless the node was removed from its cluster
 */
export function liveMembership(membership: ClusterMembership): MembershipSource {
  const { current, members, lineage, replica } = membership
  const status = membership.status()
  if (status === undefined && !current.removed)
    throw membership.failure ?? new DpsError('UNAVAILABLE', 'the metadata replica is not open')
  const standing = standingOf({ ...current, ...(status?.diverged && { diverged: true }) })
  const hasConflict = (status?.conflictWith ?? replica?.refusal) !== undefined
  return {
    current,
    lineage,
    standing: standing === 'member' && hasConflict ? 'conflicting' : standing,
    last: { term: status?.lastTerm ?? 0, index: status?.lastIndex ?? 0 },
    isLeader: status?.role === 'leader',
    hasFailed: status?.state === 'failed',
    isLogCorrupt: status?.healing === true,
    uncommitted: status === undefined ? 0 : status.lastIndex - status.committed,
    voters: members.configuration.voters,
    // After corruption, the new log lists only this node, and these come from `member.json`.
    known: members.known(),
    records: members.records,
    state: replica?.machine,
  }
}

/** Describes the membership of a stopped node. */
export async function savedMembership(
  { membership: current, last, isLogCorrupt }: SavedMetadata,
  { view, losses }: SavedState,
): Promise<MembershipSource> {
  const records = await listNodes(view)
  const { voters, learners } = view.mark.configuration
  const inLog = [...voters, ...learners].map((nodeId) => {
    const { addrs = [] } = records.find(({ peerId }) => peerId === peerOf(nodeId)) ?? {}
    return { nodeId, addrs }
  })
  const known = (records.length > 0 ? inLog : current.members).filter(
    ({ nodeId }) => peerOf(nodeId) !== peerOf(current.nodeId),
  )
  return {
    current,
    lineage: [...new Set([...lineageOf(view), current.clusterId])],
    standing: standingOf(current),
    last,
    isLeader: false,
    hasFailed: false,
    isLogCorrupt: isLogCorrupt || losses.length > 0,
    uncommitted: 0,
    voters,
    known: current.removed ? [] : known,
    records,
    state: view,
  }
}

function standingOf({ removed, supersededAt, diverged }: Membership): MembershipFacts['standing'] {
  if (removed) return 'removed'
  return supersededAt !== undefined ? 'superseded' : diverged ? 'diverged' : 'member'
}

/**
 * Asks all other members about their replicas, and returns the facts.
 *
 * @param source.responses responses that are already known, keyed by peer id. Those members are not
 *   asked
 */
export async function inspectMembership(
  source: MembershipSource & {
    client: MemberClient | undefined
    responses?: ReadonlyMap<string, Response>
  },
  options: AbortOptions = {},
): Promise<MembershipFacts> {
  const { current, lineage, voters, records, state, responses } = source
  const others = await Promise.all(
    source.known.map(async ({ nodeId }): Promise<OtherMember> => {
      const peerId = peerOf(nodeId)
      const record = records.find((each) => each.peerId === peerId)
      return {
        peerId,
        title: memberTitle(records, peerId),
        machine: record?.machine ?? peerId,
        isSpare: record !== undefined && isStayingSpare(record),
        isVoter: voters.includes(nodeId),
        response: responses?.get(peerId) ?? (await ask(source, nodeId, options)),
      }
    }),
  )
  options.signal?.throwIfAborted()
  const peerId = peerOf(current.nodeId)
  const present = others.filter(({ response }) => response.kind !== 'silent')
  const holders = [peerId, ...present.map((each) => each.peerId)]
  const { standing, last, isLeader, hasFailed, isLogCorrupt, uncommitted } = source
  return {
    peerId,
    lineage,
    standing,
    last,
    isLeader,
    hasFailed,
    isLogCorrupt,
    uncommitted,
    others,
    isVoter: voters.includes(current.nodeId),
    state: state && {
      changedAtMs: state.mark.timeMs,
      unreadable: await filesMissingFrom(state, holders, options),
      hasColdFiles: listVaults(state).some(({ name }) => hasColdContents(state, name)),
    },
  }
}

async function ask(
  { client, current, lineage }: MembershipSource & { client: MemberClient | undefined },
  id: NodeId,
  options: AbortOptions,
): Promise<Response> {
  if (client === undefined) return { kind: 'silent' }
  const { clusterId, nodeId } = current
  const query = { clusterId, nodeId, formerIds: lineage.slice(0, -1) }
  const askStanding = () => client.standing(peerOf(id), query, options).catch(() => undefined)
  try {
    const call = { ...options, timeoutMs: PROBE_TIMEOUT_MS }
    const probe = await client.probe(peerOf(id), clusterId, call)
    if (probe.diverged) return { kind: 'diverged' }
    if (probe.nodeId !== id) return { kind: 'stranger' }
    if (probe.role === 'leader' && probe.heard.every((each) => each.nodeId !== nodeId)) {
      // A leader that was restored from a backup may know only an earlier incarnation of this node.
      const { members = [{ nodeId }] } = (await askStanding()) ?? {}
      if (members.every((each) => each.nodeId !== nodeId)) return { kind: 'stranger' }
    }
    return {
      kind: 'replica',
      last: { term: probe.lastTerm, index: probe.lastIndex },
      isLeader: probe.role === 'leader',
      hasFailed: probe.failed,
      isLogCorrupt: probe.healing,
    }
  } catch (error) {
    const { code } = toDpsError(error)
    if (code !== 'PERMISSION_DENIED' && code !== 'FAILED_PRECONDITION') return { kind: 'silent' }
  }
  const standing = await askStanding()
  return standing?.supersededAt === undefined
    ? { kind: 'stranger' }
    : { kind: 'successor', hasLeader: standing.isLeaderless !== true }
}
