/**
 * Finds the physical drives behind folders, so that two folders on the same drive are not counted
 * as two independent copies.
 */
import { readdir, realpath, stat } from 'node:fs/promises'
import { hostname } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { bootId } from '../../base/index.js'
import { mountOf } from '../data-dir/mount-of.js'

const NETWORK_TYPES = ['nfs', 'nfs4', 'cifs', 'smb3']

/**
 * Identifies the machine and physical drives on which a node or vault stores its data. The values
 * are only meaningful for comparisons, and change when the machine reboots.
 */
export interface DriveLocation {
  /** Machine identifier, which is the same for all processes and containers on one machine. */
  machine: string
  /**
   * Identifiers of the physical drives. Empty if they are unknown, for example on systems other
   * than Linux.
   */
  drives: string[]
}

/** Returns the machine and the physical drives whose failure would affect any of these folders. */
export async function locationOf(folders: readonly string[]): Promise<DriveLocation> {
  const found = await Promise.all(folders.map(drivesOf))
  const isKnown = found.every((drives) => drives.length > 0)
  return { machine: bootId() ?? hostname(), drives: isKnown ? [...new Set(found.flat())] : [] }
}

/**
 * Checks whether a folder shares a physical drive with any of the other folders. If the drives are
 * unknown, it compares file systems instead. Unreadable folders never match.
 */
export async function isOnDriveOf(folder: string, others: readonly string[]): Promise<boolean> {
  const idsOf = async (path: string) => {
    const stats = await stat(path).catch(() => undefined)
    return stats === undefined ? [] : [`fs ${stats.dev}`, ...(await drivesOf(path))]
  }
  const [own = [], ...ofOthers] = await Promise.all([folder, ...others].map(idsOf))
  return ofOthers.flat().some((id) => own.includes(id))
}

/**
 * Returns the `/sys` folders of the physical drives behind a block device, resolving partitions and
 * encrypted, logical and RAID volumes.
 *
 * @param device a device number, as in `Stats.dev`
 * @throws ENOENT if the number doesn't refer to a block device
 */
export async function drivesBelow(device: number, sys = '/sys'): Promise<string[]> {
  const major = (device >> 8) & 0xfff
  const minor = (device & 0xff) | ((device >> 12) & 0xfff00)
  const resolve = async (link: string): Promise<string[]> => {
    const folder = await realpath(link)
    const slaves = await readdir(join(folder, 'slaves')).catch(() => [])
    if (slaves.length > 0)
      return (await Promise.all(slaves.map((name) => resolve(join(folder, 'slaves', name))))).flat()
    const partition = await stat(join(folder, 'partition')).catch(() => undefined)
    return [partition === undefined ? folder : dirname(folder)]
  }
  return await resolve(join(sys, 'dev/block', `${major}:${minor}`))
}

/**
 * Returns identifiers for the physical drives behind a folder. The list is empty if they are
 * unknown, for example on a FUSE pool or a container's own file system.
 */
export async function drivesOf(folder: string): Promise<string[]> {
  const namesBelow = async (device: number) =>
    (await drivesBelow(device)).map((path) => basename(path))
  try {
    const { dev } = await stat(folder)
    const drives = await namesBelow(dev).catch(() => undefined)
    if (drives !== undefined) return drives
    // The following file systems have no block device of their own, and Btrfs and ZFS use a
    // separate device number for each subvolume.
    const { type = '', source = '' } = (await mountOf(folder)) ?? {}
    if (type === 'btrfs') return await namesBelow((await stat(source)).rdev)
    if (type === 'zfs') return [`zfs ${source.split('/')[0]}`]
    if (NETWORK_TYPES.includes(type)) return [`server ${/^\/*([^:/]*)/.exec(source)![1]}`]
    return type === 'tmpfs' ? [`tmpfs ${dev}`] : []
  } catch {
    return []
  }
}
