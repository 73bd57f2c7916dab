/** What must be true when the devices have come to rest. See docs/internals/hacking.md#the-simulators. */
import type { MemoryCluster } from './cluster.js'
import type { Device } from './device.js'
import { isAtOrBelow } from './paths.js'
import { isForbidden, isIgnored, isJunkFile, isUnselected } from './settings.js'
import type { Users } from './user.js'

type Entry = readonly [path: string, { kind: string; data: string; mode: number; mtimeMs: number }]

export interface CheckedWorld {
  cluster: MemoryCluster
  devices: readonly Device[]
  users: Users
  fail(check: string, message: string): void
}

function linesOf(entries: readonly Entry[], hasAttributes: boolean): string[] {
  return entries
    .filter(([path]) => !isJunkFile(path))
    .map(([path, { kind, data, mode, mtimeMs }]) => {
      const attributes =
        hasAttributes && kind === 'file' ? ` ${mode & 0o100} ${Math.floor(mtimeMs)}` : ''
      return `${path} ${kind} ${data}${attributes}`
    })
}

export function treeOf(entries: readonly Entry[], hasAttributes = false): string {
  return linesOf(entries, hasAttributes).sort().join('\n')
}

/** For a two-way pair that leaves nothing out. */
export function checkEqual(world: CheckedWorld, { name, disk, report }: Device): void {
  const [own, shared] = [disk, world.cluster].map((each) =>
    treeOf(each.entries(), !disk.kind.isFat),
  )
  if (own !== shared) world.fail('equal', `${name} has\n${own}\nand the cluster has\n${shared}`)
  if (report?.pending || report?.problems.length)
    world.fail('equal', `${name} is not done: ${JSON.stringify(report)}`)
}

/** The only problems that may outlast the faults. */
const OBSTACLE = /name is not allowed|is not synced|is not selected|can't distinguish/

/**
 * For any pair: what it doesn't leave out has arrived, or the report names an obstacle.
 *
 * @param isOnlyWriter whether no other user has changed anything
 */
export function checkArrived(world: CheckedWorld, device: Device, isOnlyWriter: boolean): void {
  const { name, disk, settings, patterns } = device
  const { pending } = device.report!
  // These files hold up no others, so all that follows must be true in spite of them.
  const isUnsent = ({ reason }: { reason: string }) => /^its folder is not selected/.test(reason)
  const problems = device.report!.problems.filter((each) => !isUnsent(each))
  const fail = (what: string) => {
    const trees = `${treeOf(disk.entries(), true)}\nand the cluster has\n${treeOf(world.cluster.entries(), true)}`
    world.fail('arrived', `${name} ${what}: ${JSON.stringify(device.report)}. It has\n${trees}`)
  }
  if (pending > 0 || problems.some(({ reason }) => !OBSTACLE.test(reason))) fail('is not done')
  if (
    device.report!.problems.some(
      (each) => isUnsent(each) && !isUnselected(settings, each.path, false),
    )
  )
    fail('calls a selected folder unselected')
  const isSynced = ([path, { kind }]: Entry) =>
    !isIgnored(patterns, path, kind === 'folder') &&
    !isUnselected(settings, path, kind === 'folder') &&
    !isForbidden(settings, path)
  const [own, shared] = [disk.entries(), world.cluster.entries()]
  const [ownSynced, sharedSynced] = [own.filter(isSynced), shared.filter(isSynced)]
  if (problems.length > 0) {
    // An obstacle to a move leaves other paths on the two sides, so only new files at the top are
    // sure to arrive.
    const isNamed = (path: string) => problems.some((each) => isAtOrBelow(path, each.path))
    const isNew = ([path]: Entry) => !path.includes('/') && !isNamed(path)
    if (settings.direction !== 'download-only' && missing(world, ownSynced.filter(isNew), shared))
      fail('holds back a file that has no obstacle')
    return
  }
  const { direction, keepsRemoved } = settings
  const isMirror = direction === 'download-only' && !device.hasUser && !device.hasMerged
  const isSource = direction === 'upload-only' && isOnlyWriter
  const [here, there] = [ownSynced, sharedSynced].map((each) => linesOf(each, !disk.kind.isFat))
  const isInCluster = here!.every((line) => there!.includes(line))
  const isOnDevice = there!.every((line) => here!.includes(line))
  const isExact =
    direction === 'two-way' || (!keepsRemoved && !device.hasIgnored && (isMirror || isSource))
  if (!isInCluster && (isExact || isSource)) fail('has more than the cluster')
  if (!isOnDevice && (isExact || isMirror)) fail('has less than the cluster')
  if (direction === 'upload-only' && missing(world, ownSynced, shared)) fail('has not uploaded all')
  if (direction === 'download-only' && missing(world, sharedSynced, own))
    fail('has not downloaded all')
  const isClean = direction !== 'upload-only' && !device.hasUser && !device.hasMerged
  if (isClean && !keepsRemoved && !device.hasIgnored && ownSynced.length < own.length)
    fail('keeps what is not selected')
}

/** Whether a wanted content of `from` is nowhere in `to`. */
function missing(
  { users, cluster }: CheckedWorld,
  from: readonly Entry[],
  to: readonly Entry[],
): boolean {
  const shared = new Set(cluster.entries().map(([, { data }]) => data))
  const arrived = new Set(to.map(([, { data }]) => data))
  // Another device may have moved it out of the cluster, to a place that it doesn't sync.
  const mayHaveLeft = (data: string) =>
    users.moved.has(data) && cluster.stored.has(data) && !shared.has(data)
  return from.some(
    ([, { data }]) => users.wanted.has(data) && !arrived.has(data) && !mayHaveLeft(data),
  )
}

/** @param keepers the devices on which a file may be the only one with its content */
export function checkNothingLost(world: CheckedWorld, keepers: readonly Device[]): void {
  const { cluster, users } = world
  const contentsOf = (entries: readonly Entry[]) => entries.map(([, { data }]) => data)
  const shared = new Set(contentsOf(cluster.entries()))
  const kept = new Set(keepers.flatMap(({ disk }) => contentsOf(disk.entries())))
  const absent = [...users.wanted].filter((content) => !shared.has(content))
  const lost = absent.filter((content) => !kept.has(content))
  if (lost.length > 0) world.fail('nothing-lost', `no file has ${lost.join(' ')}`)
  // A move to a place that is left out is a removal for the cluster.
  const removed = absent.filter(
    (content) => cluster.stored.has(content) && !users.moved.has(content),
  )
  if (removed.length > 0) world.fail('left-alone', `the cluster has lost ${removed.join(' ')}`)
}
