/**
 * Pure functions that compute how many node failures the files can tolerate, and how soon repairs
 * will raise that number. `status`, `stat`, `/health` and `/metrics` all rely on this computation.
 */
import { majorityOf } from '../../base/index.js'
import {
  builtInPolicy,
  type ColdHealth,
  copiesWanted,
  DEFAULT_POLICY,
  type ExtentGroup,
  failuresToleratedByPolicies,
  isOnlyPast,
  lossesOfSlices,
  lossesToDestroy,
  type PolicyLookup,
  regularHolders,
  UNKNOWN_SPACE,
} from '../../metadata/index.js'
import { type CopyMember, countedMembers, stayingMembers } from './members.js'
import type { PastFiles } from './past-groups.js'
import { failuresToleratedBy, isWaitingForSpace, mayBeCompleted } from './plan.js'
import { explainRebuild, type Outlook, summaryOf, type UnfinishedRebuild } from './summary.js'

export interface FilesHealth {
  /**
   * Number of nodes that can fail without making any file unreadable, or -1 if a file is already
   * unreadable.
   */
  failuresTolerated: number
  /**
   * Value that `failuresTolerated` will have once all missing copies that fit in the free space
   * have been made.
   */
  failuresToleratedAfterRepair: number
  /**
   * Whether the files would survive the loss of any single machine. Set only if some machine runs
   * several members.
   */
  survivesMachine?: boolean
  /**
   * Human-readable summary, shown as the first line of `status`. Unlike `failuresTolerated`, it
   * also considers the quorum needed for writes.
   */
  summary: string
  /** The same summary without machine names, for `/health`, which anyone can read. */
  anonymousSummary: string
  extents: number
  /** Number of extents that have fewer copies than their policy requires. */
  underReplicated: number
  /**
   * Number of bytes that still have to be copied, excluding copies for which there is not enough
   * free space.
   */
  leftBytes: number
  /** Measured rate at which copies are being made, or 0 if it is not known yet. */
  rateBytesPerSecond: number
  /**
   * Rough estimate of the time until all copies have been made. Undefined if there is nothing to
   * copy, or if copying has stalled.
   */
  secondsLeft: number | undefined
  /**
   * Whether the remaining nodes would have enough free space to replace the copies of any one lost
   * node.
   */
  canHeal: boolean
  /**
   * Reason why some files are unreadable:
   *
   * - `away`: the members that store them are not responding.
   * - `lost`: some files are not on any member.
   * - `unrestored`: a rebuild has not finished, or a vault may still have the files.
   * - `vault`: only cold files are affected, and none of them is known to be lost.
   */
  unreadable?: 'away' | 'lost' | 'unrestored' | 'vault'
  /** Hint that tells the user how to complete an unfinished rebuild. */
  rebuildHint?: string
  /**
   * Set if any deleted files or earlier versions are unreadable. Those files do not affect
   * `failuresTolerated`.
   */
  isPastUnreadable?: true
}

export interface HealthInput {
  /** The extents to evaluate: either all extents in the cluster, or those of one file. */
  groups: readonly Pick<
    ExtentGroup,
    'holders' | 'needed' | 'extents' | 'sizeBytes' | 'policies' | 'lackingMax'
  >[]
  members: ReadonlyMap<string, CopyMember>
  /**
   * Looks up a policy by name.
   * @default a lookup that knows only the built-in policies
   */
  policyOf?: PolicyLookup
  rateBytesPerSecond: number
  /** True if copying makes no progress, so that neither a rate nor a time can be promised. */
  isStalled?: boolean
  /**
   * True if the last holder of a file has reported losing it. Such losses are not visible in
   * `groups`.
   */
  hasLosses?: boolean
  /** True if the last holder of a deleted file or an earlier version has reported losing it. */
  hasPastLosses?: boolean
  /** True if some member has a damaged or missing disk. */
  hasBadDisk?: boolean
  /**
   * For unreadable extent groups, which of their files are deleted or earlier versions. Their
   * policies do not indicate this.
   */
  pastGroups?: ReadonlyMap<object, PastFiles | undefined>
  rebuild?: UnfinishedRebuild | undefined
  /** Name of a vault that may have the files that are on no member, which aren't lost until then. */
  vault?: string | undefined
}

/**
 * Copy rate, in bytes per second, that is assumed until the actual rate has been measured. It is
 * typical of an old disk or a busy network.
 */
const SLOW_BYTES_PER_SECOND = 20e6

/**
 * Computes the health of the files from the complete copies and slices on the nodes that are
 * responding.
 */
export function filesHealth(input: HealthInput): FilesHealth {
  const { groups, members, policyOf, rebuild, isStalled = false } = input
  const rateBytesPerSecond = isStalled ? 0 : input.rateBytesPerSecond
  const all = [...members.values()]
  const staying = stayingMembers(members)
  const answering = all.filter(({ answers, kind }) => answers && kind === 'full-time').length
  // If no node is up, nothing counts as readable, even if there are no files.
  const isEmpty = all.every(({ answers, absence }) => !answers && absence === undefined)
  let failuresTolerated = input.hasLosses || isEmpty ? -1 : Math.max(0, answering - 1)
  const hasDisks = all.some(({ machine }) => machine !== undefined)
  const countMachines = (some: readonly CopyMember[]) =>
    new Set(some.map(({ peerId, machine = peerId }) => machine)).size
  const machines = countMachines(staying)
  // Small files start as three copies even under a 2+1 policy, and surplus copies are released.
  // Nothing is promised beyond what will last, and an empty drive gets what its first file will.
  const lasting = (policies: readonly string[]) => failuresToleratedByPolicies(policies, policyOf)
  if (groups.length === 0) failuresTolerated = Math.min(failuresTolerated, lasting([]))
  // `disk protect` is about to replace the built-in policy by one that tolerates a single failure.
  // A new disk member looks like another machine at first, but has not reported yet.
  const isOneMachine = countMachines(staying.filter(hasReported)) === 1
  if (hasDisks && isOneMachine && policyOf?.(DEFAULT_POLICY) === builtInPolicy(DEFAULT_POLICY))
    failuresTolerated = Math.min(failuresTolerated, 1)
  let failuresToleratedAfterRepair = failuresTolerated
  let isLost = input.hasLosses === true
  let isUnrestored = false
  let isPastUnreadable = input.hasPastLosses === true
  const allBack = new Map(all.map((each) => [each.peerId, { ...each, answers: true }]))
  const health = { extents: 0, underReplicated: 0, leftBytes: 0 }
  let waitMs = 0
  /**
   * Extent groups that cannot reach their full number of copies, each with the number of nodes it
   * needs.
   */
  const short: { group: Group; nodes: number }[] = []
  let lacksRoom = false
  const behind = new Set<CopyMember>()
  const isPresent = ({ peerId, state }: Group['holders'][number]) =>
    state === 'pending' || members.get(peerId)?.answers !== false
  const weaknesses = new Set<Outlook['weakness']>()
  for (const group of groups) {
    const { holders, extents } = group
    let now = failuresToleratedNow(group, members)
    health.extents += extents
    const past = input.pastGroups?.get(group)
    if (past === 'all' || (now < 0 && isOnlyPast(group.policies))) {
      isPastUnreadable = true
      continue
    }
    // The current files of a damaged extent are readable, and are waiting to be rescued.
    if (now < 0 && past !== undefined && holders.every(isPresent)) {
      isPastUnreadable ||= past === 'missing'
      now = 0
    }
    const promised = lasting(group.policies)
    const doubt = doubtfulHolders(group, members)
    const claimed = (failures: number) =>
      failures < 0 ? failures : Math.min(promised, Math.max(0, failures - doubt))
    if (claimed(now) === 0)
      weaknesses.add(Math.min(now, promised) === 0 ? weaknessOf(group, policyOf) : 'doubt')
    if (holders.length === 0 && rebuild !== undefined) isUnrestored = true
    else
      isLost ||=
        now < 0 && failuresToleratedNow(group, allBack) < 0 && !mayBeCompleted(group, members)
    const later = now < 0 ? now : Math.max(now, failuresToleratedLater(group, input))
    const copies = Math.min(copiesWanted(group.policies, policyOf), staying.length)
    // As with full copies, a single member is not expected to provide redundancy.
    const parity = Math.min(sliceCount(group) - group.needed, staying.length - 1)
    const wanted = isWhole(group) ? copies - 1 : parity
    failuresTolerated = Math.min(failuresTolerated, claimed(now))
    failuresToleratedAfterRepair = Math.min(failuresToleratedAfterRepair, claimed(later))
    if (now < wanted) health.underReplicated += extents
    if (later < wanted) short.push({ group, nodes: isWhole(group) ? copies : sliceCount(group) })
    if (later === now) continue
    health.leftBytes += (later - now) * bytesPerHolder(group)
    for (const member of staying) if (!hasCopy(member, group)) behind.add(member)
    for (const { peerId } of holders) {
      waitMs = Math.max(waitMs, members.get(peerId)?.graceLeftMs ?? 0)
    }
  }
  // An improvement is promised only if all missing copies fit in the free space.
  const takers = [...countedMembers(members).values()].filter(({ takes }) => takes)
  const roomBytes = takers.reduce((sum, { freeBytes }) => sum + freeBytes, 0)
  if (health.leftBytes > roomBytes) {
    health.leftBytes = 0
    failuresToleratedAfterRepair = failuresTolerated
    lacksRoom = true
  }
  const hasCapacity = canHeal(input)
  const rate = rateBytesPerSecond || SLOW_BYTES_PER_SECOND
  const secondsLeft =
    health.leftBytes > 0 && !isStalled ? waitMs / 1000 + health.leftBytes / rate : undefined
  const voters = all.filter(({ votes }) => votes)
  const majority = majorityOf(voters.length)
  const lackOf = (): Outlook['lack'] => {
    if (isStalled) return 'progress'
    if (health.underReplicated === 0) return hasCapacity ? undefined : 'spare'
    const [widest] = short.sort((a, b) => b.nodes - a.nodes)
    if (widest === undefined) return lacksRoom ? 'disk' : undefined
    const { group, nodes } = widest
    if (nodes > staying.length) return { needed: group.needed, nodes, has: staying.length }
    return nodes > staying.filter(({ answers }) => answers).length ? 'node' : 'disk'
  }
  // A summary that counts disks excludes spares, which are described in a separate sentence.
  const joined = all.filter(
    ({ absence, kind }) => absence !== 'joining' && !(hasDisks && kind === 'part-time'),
  )
  const silent = joined.filter(({ answers }) => !answers)
  // Part-time nodes are often offline. That matters only if they are voters or have the last copy
  // of a file.
  const matters =
    failuresTolerated < 0 || silent.some(({ kind, votes }) => kind !== 'part-time' || votes)
  const away = matters ? silent : []
  const troubled = away.filter(({ absence }) => absence === 'disk')
  const allOffline = away.filter(({ absence }) => absence !== 'disk')
  // A voter with an unresponsive disk can still vote, unless its log is on that disk. It therefore
  // counts neither as a spare voter nor as a lost one.
  const spare = voters.filter(({ answers }) => answers).length - majority
  const doubtful = voters.filter(({ absence }) => absence === 'disk').length
  const survivesMachine = hasDisks && groups.every((group) => isOnTwoMachines(group, members))
  const spareVoters = Math.max(spare, Math.min(0, spare + doubtful))
  // If the drive has stopped only because whole machines are off, their disks are beside the point.
  const hostOf = ({ peerId, machine = peerId }: CopyMember) => members.get(machine)
  const offlineHosts = allOffline.filter((member) => hostOf(member) === member)
  const blamesMachines =
    (failuresTolerated < 0 || spareVoters < 0) &&
    offlineHosts.length > 0 &&
    troubled.length === 0 &&
    allOffline.every((member) => offlineHosts.includes(hostOf(member)!))
  const offline = blamesMachines ? offlineHosts : allOffline
  const vault = isLost && !input.hasBadDisk ? input.vault : undefined
  if (vault !== undefined) [isLost, isUnrestored] = [false, true]
  const outlook: Outlook = {
    ...(hasDisks &&
      !blamesMachines && {
        disks: { machines, survivesMachine, isConverting: all.some(({ overlaps }) => overlaps) },
      }),
    failuresTolerated,
    failuresToleratedAfterRepair,
    secondsLeft,
    spareVoters,
    members: all.length,
    absent: {
      of: blamesMachines ? countMachines(joined) : joined.length,
      offline: offline.length,
      troubled: troubled.length,
    },
    weakness:
      countedMembers(members).size === 1
        ? 'part-time'
        : (['doubt', 'copies', 'past', 'policy'] as const).find((each) => weaknesses.has(each)),
    isLost,
    hasBadDisk: input.hasBadDisk === true,
    rebuild: vault === undefined ? (isUnrestored ? rebuild : undefined) : { tooFull: [], vault },
    lack: lackOf(),
  }
  const isUnique = (name: string) => all.filter((each) => each.name === name).length === 1
  const namesOf = (some: Iterable<CopyMember>) =>
    Array.from(some, ({ name }) => (isUnique(name) ? name : ''))
  const names = {
    offline: namesOf(offline),
    troubled: namesOf(troubled),
    fullTime: namesOf(countedMembers(members).values()),
    behind: namesOf(behind),
  }
  const unreadable = isLost ? 'lost' : isUnrestored ? 'unrestored' : 'away'
  return {
    failuresTolerated,
    failuresToleratedAfterRepair,
    ...(hasDisks && { survivesMachine: survivesMachine && machines > 1 }),
    summary: summaryOf({ ...outlook, names }),
    anonymousSummary: summaryOf(outlook),
    ...health,
    canHeal: hasCapacity,
    rateBytesPerSecond,
    secondsLeft,
    ...(failuresTolerated < 0 && { unreadable }),
    ...(outlook.rebuild && { rebuildHint: explainRebuild(outlook.rebuild).hint }),
    ...(isPastUnreadable && { isPastUnreadable }),
  }
}

/**
 * Merges the health of the cold files, which have no extents, into the health of the files stored
 * on nodes.
 */
export function withColdFiles(onNodes: FilesHealth, cold: ColdHealth): FilesHealth {
  const health: FilesHealth = cold.past > 0 ? { ...onNodes, isPastUnreadable: true } : onNodes
  if (cold.lost + cold.unavailable === 0) return health
  const describe = (summary: string) =>
    [
      cold.lost > 0 && 'Some files in cold storage are lost: they are not in any backup',
      health.unreadable && summary,
      cold.unavailable > 0 && "Some files in cold storage can't be retrieved right now",
    ]
      .filter(Boolean)
      .join('. ')
  return {
    ...health,
    failuresTolerated: -1,
    failuresToleratedAfterRepair: -1,
    unreadable: cold.lost > 0 ? 'lost' : (health.unreadable ?? 'vault'),
    ...mapSummaries(health, describe),
  }
}

/** Applies the same change to both forms of a health summary. */
export function mapSummaries(
  { summary, anonymousSummary }: FilesHealth,
  change: (summary: string) => string,
): Pick<FilesHealth, 'summary' | 'anonymousSummary'> {
  return { summary: change(summary), anonymousSummary: change(anonymousSummary) }
}

/**
 * Returns how many node failures a group of extents can currently tolerate. Unlike
 * `failuresToleratedBy`, it treats an extent as readable if each of its files is on some holder,
 * even if no single holder has them all.
 */
export function failuresToleratedNow(group: Group, members: HealthInput['members']): number {
  const failuresTolerated = failuresToleratedBy(group, members)
  if (failuresTolerated >= 0 || group.needed > 0) return failuresTolerated
  const there = group.holders.filter(({ peerId, state }) => {
    return state !== 'pending' && members.get(peerId)?.answers === true
  })
  return there.length > (group.lackingMax ?? there.length) ? 0 : failuresTolerated
}

/**
 * Counts the responding holders of a group whose copies may be useless. Each is treated as a failure
 * that has already happened.
 */
export function doubtfulHolders({ holders }: Group, members: HealthInput['members']): number {
  return [...new Set(holders.map(({ peerId }) => members.get(peerId)))].filter(
    (member) => member?.answers && member.isDoubtful && member.kind !== 'part-time',
  ).length
}

type Group = HealthInput['groups'][number]

/**
 * Checks whether an extent would stay readable from the full-time members after any single machine
 * fails.
 */
function isOnTwoMachines({ holders, needed }: Group, members: HealthInput['members']): boolean {
  const onMachines = holders.flatMap(({ peerId, state, isComplete, isSpare, slice }) => {
    const { answers, isDoubtful, kind, machine = peerId } = members.get(peerId) ?? {}
    const counts =
      answers &&
      !isDoubtful &&
      kind !== 'part-time' &&
      state !== 'pending' &&
      isComplete &&
      !isSpare
    return counts ? { peerId: machine, ...(slice !== undefined && { slice }) } : []
  })
  return lossesToDestroy(onMachines, needed) > 1
}

/** Returns the reason why an extent has no redundancy. */
function weaknessOf({ policies }: Group, policyOf: HealthInput['policyOf']): Outlook['weakness'] {
  if (copiesWanted(policies, policyOf) === 1) return 'policy'
  return isOnlyPast(policies) ? 'past' : 'copies'
}

function hasReported({ capacityBytes }: CopyMember): boolean {
  return capacityBytes !== UNKNOWN_SPACE.capacityBytes
}

function hasCopy({ peerId }: CopyMember, { holders }: Group): boolean {
  return holders.some(
    (each) => each.peerId === peerId && each.state !== 'pending' && each.isComplete,
  )
}

function isWhole(group: Group): boolean {
  return group.needed === 0
}

function sliceCount({ holders, needed }: Group): number {
  return needed === 0 ? 0 : regularHolders(holders).length
}

/**
 * Returns the number of bytes that each holder stores for a group: the whole extents, or one slice
 * of each.
 */
export function bytesPerHolder({ sizeBytes, needed }: Pick<Group, 'sizeBytes' | 'needed'>): number {
  return needed === 0 ? sizeBytes : Math.ceil(sizeBytes / needed)
}

/**
 * Returns how many failures an extent will tolerate after repair, counting its current holders and
 * other nodes that have free space.
 */
function failuresToleratedLater(group: Group, { members, policyOf }: HealthInput): number {
  let found = 0
  for (const member of countedMembers(members).values()) {
    const { peerId, answers, keeps, takes, freeBytes } = member
    const holder = group.holders.find((each) => each.peerId === peerId)
    const willHold =
      holder === undefined
        ? takes && freeBytes > 0
        : answers && keeps && !isWaitingForSpace(holder, members)
    if (willHold && hasReported(member)) found++
  }
  if (isWhole(group)) return Math.min(copiesWanted(group.policies, policyOf), found) - 1
  const slices = sliceCount(group)
  // If there are fewer nodes than slices, some nodes get several slices.
  const counts = Array.from({ length: Math.min(slices, found) }, (_, node) =>
    Math.ceil((slices - node) / found),
  )
  return lossesOfSlices(counts, group.needed) - 1
}

/**
 * Checks whether the remaining nodes would have enough free space to replace the copies of any one
 * lost node. If there are only as many nodes as copies, no space is needed, because every node
 * already has everything.
 */
function canHeal({ groups, members, policyOf }: HealthInput): boolean {
  const takers = [...countedMembers(members).values()].filter(({ takes }) => takes)
  return takers.every((lost) => {
    const others = takers.filter((each) => each !== lost)
    let lostBytes = 0
    const sendable = new Map<string, number>()
    for (const group of groups) {
      const { holders } = group
      if (holders.every(({ peerId }) => peerId !== lost.peerId)) continue
      const copies = copiesWanted(group.policies, policyOf)
      const count = isWhole(group) ? copies : sliceCount(group)
      if (takers.length <= count) continue
      const sizeBytes = bytesPerHolder(group)
      lostBytes += sizeBytes
      for (const { peerId } of others) {
        if (holders.some((each) => each.peerId === peerId)) continue
        sendable.set(peerId, (sendable.get(peerId) ?? 0) + sizeBytes)
      }
    }
    const room = others.reduce((total, { peerId, freeBytes }) => {
      return total + Math.min(freeBytes, sendable.get(peerId) ?? 0)
    }, 0)
    return room >= lostBytes
  })
}
