/** Finds the physical drives below folders, so that two folders on one drive don't count as two copies. */
import { readdir, realpath, stat } from 'node:fs/promises'
import { hostname } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { bootId } from '../../base/index.js'
import { mountOf } from '../disk/mount-of.js'

const NETWORK_TYPES = ['nfs', 'nfs4', 'cifs', 'smb3']

/** Where a node or a vault keeps its data. The values are only good for comparisons, and change when the machine restarts. */
export interface DriveLocation {
  /** The same for all processes and containers of one machine. */
  machine: string
  /** Empty if they are not known, as on systems other than Linux. */
  drives: string[]
}

/** Returns the drives whose failure would affect any of these folders. */
export async function locationOf(folders: readonly string[]): Promise<DriveLocation> {
  const found = await Promise.all(folders.map(drivesOf))
  const isKnown = found.every((drives) => drives.length > 0)
  return { machine: bootId() ?? hostname(), drives: isKnown ? [...new Set(found.flat())] : [] }
}

/**
 * Whether a folder shares a drive with one of the others. Where the drives are not known, it compares the file systems.
 * Folders that can't be read are on no drive.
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
 * Returns the folders in `/sys` of the whole drives below a block device. It sees through partitions, and through
 * encrypted, logical and RAID volumes.
 *
 * @param device a device number, as in `Stats.dev`
 * @throws ENOENT if it is no block device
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

/** Returns no drives if they are not known, as for a pool in FUSE or a container's own files. */
async function drivesOf(folder: string): Promise<string[]> {
  const namesBelow = async (device: number) =>
    (await drivesBelow(device)).map((path) => basename(path))
  try {
    const { dev } = await stat(folder)
    const drives = await namesBelow(dev).catch(() => undefined)
    if (drives !== undefined) return drives
    // These file systems have no block device of their own, and Btrfs and ZFS have a number for each subvolume.
    const { type = '', source = '' } = (await mountOf(folder)) ?? {}
    if (type === 'btrfs') return await namesBelow((await stat(source)).rdev)
    if (type === 'zfs') return [`zfs ${source.split('/')[0]}`]
    if (NETWORK_TYPES.includes(type)) return [`server ${/^\/*([^:/]*)/.exec(source)![1]}`]
    return type === 'tmpfs' ? [`tmpfs ${dev}`] : []
  } catch {
    return []
  }
}
