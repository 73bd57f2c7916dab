/**
 * Calculates how many nodes may fail before a file can't be read, and when more may fail. Pure. `status`,
 * `stat`, `/health` and `/metrics` all use this function.
 */
import { majorityOf } from '../../base/index.js'
import {
  type ColdHealth,
  copiesWanted,
  DEFAULT_POLICY,
  type ExtentGroup,
  failuresToleratedByPolicy,
  isOnlyPast,
  lossesOfSlices,
  lossesToDestroy,
  type PolicyLookup,
  regularHolders,
} from '../../metadata/index.js'
import { type CopyMember, countedMembers } from './members.js'
import { failuresToleratedBy, waitsForRoom } from './plan.js'
import { explainRebuild, type Outlook, summaryOf, type UnfinishedRebuild } from './summary.js'

export interface FilesHealth {
  /** The number of nodes that may fail before a file can't be read. -1 if a file can't be read now. */
  failuresTolerated: number
  /** The same after all missing copies were made for which there is room. */
  failuresToleratedAfterRepair: number
  /** Whether the files survive the loss of any one machine. Set only if a machine has several members. */
  survivesMachine?: boolean
  /** The first line of `status`. It also considers the majority of voters that changes need. */
  summary: string
  extents: number
  /** Extents with fewer copies than they should have. */
  underReplicated: number
  /** Bytes that must still be copied. Copies for which there is no room don't count. */
  leftBytes: number
  /** Speed at which copies are made. 0 while it is not known. */
  rateBytesPerSecond: number
  /** Undefined if nothing is left to do. Otherwise a rough estimate. */
  secondsLeft: number | undefined
  /** Whether the other nodes have room for the copies of any lost node. */
  canHeal: boolean
  /**
   * Why files can't be read. `away`: members that have them don't answer. `lost`: no member has some of them.
   * `unrestored`: a rebuild is not finished. `vault`: only cold files are concerned, and none is known to be lost.
   */
  unreadable?: 'away' | 'lost' | 'unrestored' | 'vault'
  /** What to do about an unfinished rebuild. */
  rebuildHint?: string
  /** Set if removed or replaced versions can't be read. They don't count for `failuresTolerated` then. */
  isPastUnreadable?: true
}

export interface HealthInput {
  /** The extents to consider: all extents of the cluster, or those of one file. */
  groups: readonly Pick<
    ExtentGroup,
    'holders' | 'needed' | 'extents' | 'sizeBytes' | 'policies' | 'lackingMax'
  >[]
  members: ReadonlyMap<string, CopyMember>
  /** @default only the built-in policies */
  policyOf?: PolicyLookup
  rateBytesPerSecond: number
  /** True if a last holder has reported that it has lost a file. The groups don't show this. */
  hasLosses?: boolean
  /** The same for a removed or replaced file. */
  hasPastLosses?: boolean
  /** True if a member has a disk that is damaged or away. */
  hasBadDisk?: boolean
  /** Those of the groups that contain only removed or replaced files, although their policies don't show it. */
  pastGroups?: ReadonlySet<object>
  rebuild?: UnfinishedRebuild | undefined
}

/** The speed that is assumed until copies were made. An old disk or a busy network is this slow. */
const SLOW_BYTES_PER_SECOND = 20e6

/** Calculates the health from the complete copies and slices on nodes that answer. */
export function filesHealth(input: HealthInput): FilesHealth {
  const { groups, members, policyOf, rateBytesPerSecond, rebuild } = input
  const all = [...members.values()]
  const staying = [...countedMembers(members).values()].filter(({ leaves }) => !leaves)
  const answering = all.filter(({ answers, kind }) => answers && kind === 'full-time').length
  // Without any node nothing can be read, even if there are no files.
  const isEmpty = all.every(({ answers, absence }) => !answers && absence === undefined)
  let failuresTolerated = input.hasLosses || isEmpty ? -1 : Math.max(0, answering - 1)
  const hasDisks = all.some(({ machine }) => machine !== undefined)
  // An empty drive must not promise more than its first file gets.
  if (hasDisks && policyOf !== undefined && groups.length === 0)
    failuresTolerated = Math.min(
      failuresTolerated,
      failuresToleratedByPolicy(policyOf(DEFAULT_POLICY)),
    )
  let failuresToleratedAfterRepair = failuresTolerated
  let isLost = input.hasLosses === true
  let isUnrestored = false
  let isPastUnreadable = input.hasPastLosses === true
  const allBack = new Map(all.map((each) => [each.peerId, { ...each, answers: true }]))
  const health = { extents: 0, underReplicated: 0, leftBytes: 0 }
  let waitMs = 0
  /** The extents that can't get all their copies, with the number of nodes that each needs. */
  const short: { group: Group; nodes: number }[] = []
  let lacksRoom = false
  const weaknesses = new Set<Outlook['weakness']>()
  for (const group of groups) {
    const { holders, extents } = group
    const now = failuresToleratedNow(group, members)
    health.extents += extents
    if (now < 0 && (isOnlyPast(group.policies) || input.pastGroups?.has(group))) {
      isPastUnreadable = true
      continue
    }
    if (now === 0) weaknesses.add(weaknessOf(group, policyOf))
    if (holders.length === 0 && rebuild !== undefined) isUnrestored = true
    else isLost ||= now < 0 && failuresToleratedNow(group, allBack) < 0
    const later = now < 0 ? now : Math.max(now, failuresToleratedLater(group, input))
    const copies = Math.min(copiesWanted(group.policies, policyOf), staying.length)
    const wanted = isWhole(group) ? copies - 1 : sliceCount(group) - group.needed
    failuresTolerated = Math.min(failuresTolerated, now)
    failuresToleratedAfterRepair = Math.min(failuresToleratedAfterRepair, later)
    if (now < wanted) health.underReplicated += extents
    if (later < wanted) short.push({ group, nodes: isWhole(group) ? copies : sliceCount(group) })
    if (later === now) continue
    health.leftBytes += (later - now) * bytesPerHolder(group)
    for (const { peerId } of holders) {
      waitMs = Math.max(waitMs, members.get(peerId)?.graceLeftMs ?? 0)
    }
  }
  // A few free bytes promise nothing: all missing copies must fit.
  const takers = [...countedMembers(members).values()].filter(({ takes }) => takes)
  const roomBytes = takers.reduce((sum, { freeBytes }) => sum + freeBytes, 0)
  if (health.leftBytes > roomBytes) {
    health.leftBytes = 0
    failuresToleratedAfterRepair = failuresTolerated
    lacksRoom = true
  }
  const hasRoom = canHeal(input)
  const rate = rateBytesPerSecond || SLOW_BYTES_PER_SECOND
  const secondsLeft = health.leftBytes > 0 ? waitMs / 1000 + health.leftBytes / rate : undefined
  const voters = all.filter(({ votes }) => votes)
  const majority = majorityOf(voters.length)
  const lackOf = (): Outlook['lack'] => {
    if (health.underReplicated === 0) return hasRoom ? undefined : 'spare'
    const [widest] = short.sort((a, b) => b.nodes - a.nodes)
    if (widest === undefined) return lacksRoom ? 'disk' : undefined
    const { group, nodes } = widest
    if (nodes > staying.length) return { needed: group.needed, nodes, has: staying.length }
    return nodes > staying.filter(({ answers }) => answers).length ? 'node' : 'disk'
  }
  // A summary that counts disks leaves out the spares, which have a sentence of their own.
  const joined = all.filter(
    ({ absence, kind }) => absence !== 'joining' && !(hasDisks && kind === 'part-time'),
  )
  const silent = joined.filter(({ answers }) => !answers)
  // Part-time nodes are often off. That alone matters only if they vote, or have the last copy of a file.
  const matters =
    failuresTolerated < 0 || silent.some(({ kind, votes }) => kind !== 'part-time' || votes)
  const away = matters ? silent : []
  const troubled = away.filter(({ absence }) => absence === 'disk').length
  // A voter with a troubled disk may still vote, unless that disk has its log. So it is no spare one.
  const spare = voters.filter(({ answers }) => answers).length - majority
  const doubtful = voters.filter(({ absence }) => absence === 'disk').length
  const survivesMachine = hasDisks && groups.every((group) => isOnTwoMachines(group, members))
  const machines = new Set(staying.map(({ peerId, machine = peerId }) => machine)).size
  const outlook: Outlook = {
    ...(hasDisks && {
      disks: { machines, survivesMachine, isConverting: all.some(({ overlaps }) => overlaps) },
    }),
    failuresTolerated,
    failuresToleratedAfterRepair,
    secondsLeft,
    spareVoters: Math.max(spare, Math.min(0, spare + doubtful)),
    members: all.length,
    absent: { of: joined.length, offline: away.length - troubled, troubled },
    weakness:
      countedMembers(members).size === 1
        ? 'part-time'
        : (['copies', 'past', 'policy'] as const).find((each) => weaknesses.has(each)),
    isLost,
    hasBadDisk: input.hasBadDisk === true,
    rebuild: isUnrestored ? rebuild : undefined,
    lack: lackOf(),
  }
  const summary = summaryOf(outlook)
  const unreadable = isLost ? 'lost' : isUnrestored ? 'unrestored' : 'away'
  return {
    failuresTolerated,
    failuresToleratedAfterRepair,
    ...(hasDisks && { survivesMachine: survivesMachine && machines > 1 }),
    summary,
    ...health,
    canHeal: hasRoom,
    rateBytesPerSecond,
    secondsLeft,
    ...(failuresTolerated < 0 && { unreadable }),
    ...(outlook.rebuild && { rebuildHint: explainRebuild(outlook.rebuild).hint }),
    ...(isPastUnreadable && { isPastUnreadable }),
  }
}

/** Adds the cold files, which have no extents, to the health of the others. */
export function withColdFiles(onNodes: FilesHealth, cold: ColdHealth): FilesHealth {
  const health: FilesHealth = cold.past > 0 ? { ...onNodes, isPastUnreadable: true } : onNodes
  if (cold.lost + cold.unavailable === 0) return health
  const facts = [
    cold.lost > 0 && 'Some cold files are lost: no vault has them',
    health.unreadable && health.summary,
    cold.unavailable > 0 && 'Some cold files are unavailable from their vault',
  ]
  return {
    ...health,
    failuresTolerated: -1,
    failuresToleratedAfterRepair: -1,
    unreadable: cold.lost > 0 ? 'lost' : (health.unreadable ?? 'vault'),
    summary: facts.filter(Boolean).join('. '),
  }
}

/** Like `failuresToleratedBy`, but an extent also counts as readable if no holder has all of it, and each file is on some holder. */
export function failuresToleratedNow(group: Group, members: HealthInput['members']): number {
  const failuresTolerated = failuresToleratedBy(group, members)
  if (failuresTolerated >= 0 || group.needed > 0) return failuresTolerated
  const there = group.holders.filter(({ peerId, state }) => {
    return state !== 'pending' && members.get(peerId)?.answers === true
  })
  return there.length > (group.lackingMax ?? there.length) ? 0 : failuresTolerated
}

type Group = HealthInput['groups'][number]

/** Whether an extent stays readable from the full-time members when any one machine fails. */
function isOnTwoMachines({ holders, needed }: Group, members: HealthInput['members']): boolean {
  const onMachines = holders.flatMap(({ peerId, state, isComplete, isSpare, slice }) => {
    const { answers, kind, machine = peerId } = members.get(peerId) ?? {}
    const counts = answers && kind !== 'part-time' && state !== 'pending' && isComplete && !isSpare
    return counts ? { peerId: machine, ...(slice !== undefined && { slice }) } : []
  })
  return lossesToDestroy(onMachines, needed) > 1
}

/** Why an extent has no copy to spare. */
function weaknessOf({ policies }: Group, policyOf: HealthInput['policyOf']): Outlook['weakness'] {
  if (copiesWanted(policies, policyOf) === 1) return 'policy'
  return isOnlyPast(policies) ? 'past' : 'copies'
}

function isWhole(group: Group): boolean {
  return group.needed === 0
}

function sliceCount({ holders, needed }: Group): number {
  return needed === 0 ? 0 : regularHolders(holders).length
}

/** What each holder stores: all of the extents, or one slice of each. */
export function bytesPerHolder({ sizeBytes, needed }: Pick<Group, 'sizeBytes' | 'needed'>): number {
  return needed === 0 ? sizeBytes : Math.ceil(sizeBytes / needed)
}

/** How many failures an extent can tolerate soon: with its holders, and others that have free space. */
function failuresToleratedLater(group: Group, { members, policyOf }: HealthInput): number {
  let found = 0
  for (const { peerId, answers, keeps, takes, freeBytes } of countedMembers(members).values()) {
    const holder = group.holders.find((each) => each.peerId === peerId)
    const willHold =
      holder === undefined
        ? takes && freeBytes > 0
        : answers && keeps && !waitsForRoom(holder, members)
    if (willHold) found++
  }
  if (isWhole(group)) return Math.min(copiesWanted(group.policies, policyOf), found) - 1
  const slices = sliceCount(group)
  // With too few nodes, some of them get several slices.
  const counts = Array.from({ length: Math.min(slices, found) }, (_, node) =>
    Math.ceil((slices - node) / found),
  )
  return lossesOfSlices(counts, group.needed) - 1
}

/**
 * Returns whether the other nodes have room for the copies of any lost node. If there are only as many nodes
 * as copies, they need no room, because each of them has everything already.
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
