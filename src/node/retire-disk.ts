/**
 * Retires a disk of this node. If the node's other disks don't have enough free space, some of the
 * cluster's files are moved to other nodes first.
 */
import type { Balancer, Collector } from '../healing/index.js'
import { folderVaultsOf, type Getter, vaultNamed } from '../metadata/index.js'
import type { CapacityChange, ProtectedDisks } from '../protected-disks/index.js'
import { type Disks, isOnDriveOf, type RetireOptions, type RetireProgress } from '../store/index.js'

/**
 * Safety factor applied to the number of bytes to move to other nodes, because not all chunks are
 * freed immediately and their records also take up space.
 */
const MARGIN = 1.1

export interface RetireDiskParts {
  disks: Pick<Disks, 'spaceShortfallBytes' | 'retire'>
  balancer: Pick<Balancer, 'moveBytesFrom'>
  collector: Pick<Collector, 'collect'>
  protectedDisks: Pick<ProtectedDisks, 'has' | 'retire'>
  /** Returns the state of this node's replica, if it has one. */
  state(): Promise<Getter | undefined>
  peerId: string
}

/**
 * Moves all data off a disk and yields the progress. Once the disk is empty, the progress also
 * lists the folder vaults on the same physical drive.
 * @throws NOT_FOUND for an unknown disk, RESOURCE_EXHAUSTED if the other nodes don't have enough
 *   free space either
 */
export async function* retireDisk(
  parts: RetireDiskParts,
  name: string,
  options: RetireOptions = {},
): AsyncGenerator<RetireProgress & { folderVaults?: string[]; change?: CapacityChange }> {
  const { protectedDisks, state, peerId } = parts
  const steps = protectedDisks.has(name)
    ? protectedDisks.retire(name, options)
    : retireOwnDisk(parts, name, options)
  for await (const progress of steps) {
    const folderVaults = progress.isEmpty
      ? await vaultsBeside(progress.path, await state(), peerId)
      : []
    yield { ...progress, folderVaults }
  }
}

async function* retireOwnDisk(
  { disks, balancer, collector, peerId }: RetireDiskParts,
  name: string,
  options: RetireOptions,
): AsyncGenerator<RetireProgress> {
  const lackingBytes = await disks.spaceShortfallBytes(name, options)
  let relievedBytes = 0
  if (lackingBytes > 0) {
    for await (const movedBytes of balancer.moveBytesFrom(peerId, lackingBytes * MARGIN, options)) {
      relievedBytes = movedBytes
      yield { path: name, movedBytes, isEmpty: false }
    }
    for await (const _ of collector.collect(options));
  }
  // The move may have taken hours, and the user has not agreed to give up a disk that went missing
  // in the meantime.
  const mustBeOpen = options.mustBeOpen || lackingBytes > 0
  for await (const progress of disks.retire(name, { ...options, mustBeOpen })) {
    yield { ...progress, movedBytes: relievedBytes + progress.movedBytes }
  }
}

/** Returns the names of the folder vaults that would be unplugged along with the given disk. */
async function vaultsBeside(
  disk: string,
  state: Getter | undefined,
  peerId: string,
): Promise<string[]> {
  if (state === undefined) return []
  const names = folderVaultsOf(state, peerId)
  const isBeside = await Promise.all(
    names.map((name) => isOnDriveOf(vaultNamed(state, name).settings.location, [disk])),
  )
  return names.filter((_, at) => isBeside[at])
}
