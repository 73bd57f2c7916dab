/**
 * Pure functions that compute how much the drive can hold with a given set of disks on this machine,
 * and whether its files can get there.
 */
import { DpsError, humanBytes, plural, shellWord } from '../base/index.js'
import {
  codeWanted,
  copiesWanted,
  DEFAULT_POLICY,
  type ExtentGroup,
  machineOf,
  type NodeRecord,
  type PolicyLookup,
} from '../metadata/index.js'
import { type Disk, type Scheme, shortfallOf, usableBytes } from '../placement/index.js'
import { layoutOf } from './layout.js'

/** The space for files on one disk, or on all disks of the host together. */
export interface Room {
  path: string
  /** Used and free space, in bytes, without the reserves. */
  totalBytes: number
  freeBytes: number
}

export interface CapacityInput {
  host: Room
  disks: readonly Room[]
  /** The members on other machines that store files. */
  others: readonly Disk[]
  /** The drive's extents, including earlier versions and trash. */
  groups: readonly Pick<ExtentGroup, 'policies' | 'sizeBytes' | 'needed'>[]
  policyOf: PolicyLookup
  /** Whether the default policy stays as it is, instead of following the layout. */
  keepsPolicy: boolean
  /** Whether other machines store files, even if they have not reported yet. */
  hasOtherMachines: boolean
}

export interface Capacity {
  /** A sentence that describes how files are stored. */
  layout: string
  /** Total size of the files that fit, including those already stored. */
  usableBytes: number
  scheme: Scheme
  /** The disks that store files. Those of this machine have their path as their id. */
  disks: Disk[]
}

/** The effect of adding, protecting or retiring disks. */
export interface CapacityChange {
  beforeBytes: number
  afterBytes: number
  /** Total size of the drive's files, including earlier versions and trash. */
  filesBytes: number
  /** A sentence that describes how files are stored afterwards. Empty if that doesn't change. */
  layout: string
}

/** Checks whether a member's copies count, and will continue to. */
export function storesFiles({ kind, state, leaving, draining }: NodeRecord): boolean {
  return kind === 'full-time' && state !== 'removed' && !leaving && !draining
}

/** Returns the storing members of the other machines, as far as they have reported their space. */
export function otherMachines(
  records: readonly NodeRecord[],
  host: string,
  reportOf: (peerId: string) => { usedBytes: number; freeBytes: number } | undefined,
): Disk[] {
  return records.flatMap((record) => {
    const { peerId } = record
    const report = reportOf(peerId)
    if (!storesFiles(record) || report === undefined || machineOf(record) === host) return []
    const { usedBytes, freeBytes } = report
    const space = { freeBytes, capacityBytes: usedBytes + freeBytes }
    return { id: peerId, node: peerId, zone: machineOf(record), ...space }
  })
}

/** Chooses the layout for the given disks, and returns its capacity. */
export function capacityOf(input: CapacityInput): Capacity {
  const { host, disks, others, policyOf, keepsPolicy } = input
  const sizes = disks.map(({ totalBytes }) => totalBytes)
  const { hostStores, ...layout } = layoutOf(host.totalBytes, sizes, filesBytesOf(input))
  const scheme = keepsPolicy ? policyOf(DEFAULT_POLICY) : layout.scheme
  const own = (hostStores && host.totalBytes > 0 ? [host, ...disks] : disks).map(
    ({ path, totalBytes, freeBytes }) => {
      return { id: path, node: path, zone: '', freeBytes, capacityBytes: totalBytes }
    },
  )
  const all = [...own, ...others]
  const emptied = all.map((disk) => ({ ...disk, freeBytes: disk.capacityBytes }))
  return {
    layout: describe(scheme, { hostStores, disks: disks.length, members: all.length }),
    usableBytes: usableBytes(emptied, scheme),
    scheme,
    disks: all,
  }
}

function describe(
  { needed, shards }: Scheme,
  { hostStores, disks, members }: { hostStores: boolean; disks: number; members: number },
): string {
  if (members === 1) return 'Each file is stored only once, so the loss of a disk loses files'
  const how =
    needed === 1
      ? `Each file is stored as ${plural(Math.min(shards, members), 'copy', 'copies')} on different disks`
      : `Files are spread over ${shards} disks with ${needed}+${shards - needed} erasure coding, and take up ${shards / needed} times their size`
  const host = hostStores ? '' : '. The system disk stores only metadata'
  const two =
    disks === 1
      ? '. If one of the two disks fails, you will need to run a recovery command before the drive can continue'
      : ''
  return how + host + two
}

/** Compares two sets of disks. */
export function changeOf(before: CapacityInput, after: CapacityInput): CapacityChange {
  const [from, to] = [capacityOf(before), capacityOf(after)]
  return {
    beforeBytes: from.usableBytes,
    afterBytes: to.usableBytes,
    filesBytes: filesBytesOf(after),
    layout: from.layout === to.layout ? '' : to.layout,
  }
}

/** Compares two sets of disks by what determines the redundancy of the drive's files. */
export function protectionChangeOf(before: CapacityInput, after: CapacityInput) {
  const { policyOf, groups } = before
  const { scheme, disks } = capacityOf(after)
  const changed: PolicyLookup = (name) =>
    name === DEFAULT_POLICY ? { ...policyOf(name), ...scheme } : policyOf(name)
  return {
    policies: groups.flatMap(({ policies }) => policies),
    before: { policyOf, nodes: capacityOf(before).disks.length },
    after: { policyOf: changed, nodes: disks.length },
  }
}

/** Takes the space for more pins from the disks, in proportion to their free space. */
export function withPins(input: CapacityInput, pinBytes: number): CapacityInput {
  const allFreeBytes = input.disks.reduce((sum, { freeBytes }) => sum + freeBytes, 0)
  const share = Math.min(1, pinBytes / Math.max(1, allFreeBytes))
  const disks = input.disks.map(({ path, totalBytes, freeBytes }) => {
    const bytes = Math.floor(freeBytes * share)
    return { path, totalBytes: totalBytes - bytes, freeBytes: freeBytes - bytes }
  })
  return { ...input, disks }
}

function filesBytesOf({ groups }: CapacityInput): number {
  return groups.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
}

/**
 * Checks that the drive's files fit on the given disks, and that there is enough space to get them
 * there. The check passes if other machines store files, because these need not all fit on this one.
 *
 * @param change a `move` only copies files to other disks. A `conversion` of added disks and a
 *   `rewrite` for another scheme need working space on the disks that the files are on
 * @throws RESOURCE_EXHAUSTED, with the additional space that would be enough
 */
export function checkSpace(input: CapacityInput, change: 'conversion' | 'rewrite' | 'move'): void {
  if (input.hasOtherMachines) return
  const [isConversion, isInPlace] = [change === 'conversion', change !== 'move']
  const { scheme, disks, usableBytes } = capacityOf(input)
  const policyOf: PolicyLookup = (name) =>
    name === DEFAULT_POLICY ? { ...input.policyOf(name), ...scheme } : input.policyOf(name)
  const overheadOf = (policies: readonly string[]) => {
    const { data = 1, parity = Infinity } = codeWanted(policies, policyOf) ?? {}
    const isCoded = data + parity <= disks.length
    return isCoded ? 1 + parity / data : Math.min(copiesWanted(policies, policyOf), disks.length)
  }
  // Files with a policy of their own count as the default files that would take the same space.
  const filesBytes =
    input.groups.reduce((sum, each) => sum + each.sizeBytes * overheadOf(each.policies), 0) /
    overheadOf([DEFAULT_POLICY])
  const refusal = (message: string, hint = 'add another disk, or free up space') =>
    new DpsError('RESOURCE_EXHAUSTED', message, { hint })
  for (const { policies, needed } of input.groups) {
    const code = needed > 0 ? codeWanted(policies, policyOf) : undefined
    if (code === undefined || code.data + code.parity <= disks.length) continue
    throw refusal(
      `some files use ${code.data}+${code.parity} erasure coding, but there would be only ${plural(disks.length, 'disk')}`,
      'add another disk, or change their policy; see: dps-node policy ls',
    )
  }
  const shortfall = shortfallOf({ disks, scheme, filesBytes, isInPlace })
  if (shortfall === undefined) return
  if (shortfall.bytesPerDisk === Infinity) {
    throw refusal(
      `the default policy needs ${scheme.shards} disks, but there would be only ${disks.length}`,
      'add another disk, or change the policy; see: dps-node policy ls',
    )
  }
  const more = humanBytes(shortfall.bytesPerDisk)
  const full = input.disks.find(({ path }) => shortfall.tooFull?.some(({ id }) => id === path))
  if (full !== undefined) {
    throw refusal(
      `${full.path} is too full to rewrite its files in place: it needs ${more} more free space`,
      isConversion
        ? `free up space, or move its files to the other disks and then protect it as an empty disk: dps-node disk retire ${shellWord(full.path)}`
        : undefined,
    )
  }
  const holds = `the drive holds ${humanBytes(filesBytesOf(input))} including earlier versions and trash`
  throw refusal(
    filesBytes > usableBytes
      ? `these disks can protect only ${humanBytes(usableBytes)}, but ${holds}; each disk would need ${more} more space`
      : `these disks can protect ${humanBytes(usableBytes)} and ${holds}, which leaves too little space to move the files; each disk would need ${more} more`,
  )
}
