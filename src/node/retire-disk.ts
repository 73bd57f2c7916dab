/** Retires a disk of this node. If its other disks have too little room, files of the cluster move to other nodes first. */
import type { AbortOptions } from '../base/index.js'
import type { Balancer, Collector } from '../healing/index.js'
import type { ProtectedDisks } from '../machine/index.js'
import { folderVaultsOf, type Getter, vaultNamed } from '../metadata/index.js'
import { type Disks, isOnDriveOf, type RetireProgress } from '../store/index.js'

/** Not all chunks are freed at once, and their records need some space too. */
const MARGIN = 1.1

export interface RetireDiskParts {
  disks: Pick<Disks, 'lackingBytes' | 'retire'>
  balancer: Pick<Balancer, 'moveBytesFrom'>
  collector: Pick<Collector, 'collect'>
  protectedDisks: Pick<ProtectedDisks, 'has' | 'retire'>
  /** This node's replica, if it has one. */
  state(): Promise<Getter | undefined>
  peerId: string
}

/** @throws NOT_FOUND, RESOURCE_EXHAUSTED if the other nodes have too little room as well */
export async function* retireDisk(
  parts: RetireDiskParts,
  name: string,
  options: AbortOptions = {},
): AsyncGenerator<RetireProgress & { folderVaults?: string[] }> {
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
  options: AbortOptions,
): AsyncGenerator<RetireProgress> {
  const lackingBytes = await disks.lackingBytes(name, options)
  let relievedBytes = 0
  if (lackingBytes > 0) {
    for await (const movedBytes of balancer.moveBytesFrom(peerId, lackingBytes * MARGIN, options)) {
      relievedBytes = movedBytes
      yield { path: name, movedBytes, isEmpty: false }
    }
    for await (const _ of collector.collect(options));
  }
  // The move may have taken hours, and nobody has agreed to give up a disk that went meanwhile.
  const mustBeOpen = lackingBytes > 0
  for await (const progress of disks.retire(name, { ...options, mustBeOpen })) {
    yield { ...progress, movedBytes: relievedBytes + progress.movedBytes }
  }
}

/** The names of the vaults that would be unplugged together with a disk. */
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
