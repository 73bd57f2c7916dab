/**
 * Reads `disks.json`, the list of a node's disks. This module lives outside `store/` so that
 * commands can read the list without loading the node's code.
 */
import { isAbsolute, join, resolve } from 'node:path'
import { FORMAT, type FormatStamp, parseStamp, unsupportedFormatError } from './format.js'
import { type MirroredContent, MirroredFile } from './mirrored-file.js'

export interface ListedDisk {
  /** The disk's unique ID. It is missing until the disk has been opened for the first time. */
  id?: string
  /**
   * Location of the disk's folder. The path is absolute, except for the disk inside the data
   * directory, where it is relative to that directory.
   */
  path: string
  /** Maximum number of bytes to store on the disk, or 0 to allow using the whole disk. */
  capacityBytes?: number
  /** True if the disk is considered lost, so its files are fetched again from other nodes. */
  isLost?: boolean
  /** Set for a pin store: the peer id of the disk member whose physical disk it is on. */
  pinsOf?: string
}

export type DiskListFile = MirroredFile<FormatStamp & { disks: ListedDisk[] }>

/** Returns a handle to the mirrored disk list at `path`, without reading it. */
export function diskListFileOf(path: string): DiskListFile {
  return new MirroredFile(path, (bytes) => {
    const stamp = parseStamp(bytes.toString())
    if (stamp?.format !== FORMAT) return stamp && { ...stamp, disks: [] }
    const disks: ListedDisk[] = JSON.parse(bytes.toString()).disks
    return disks.every(({ path }) => typeof path === 'string') ? { ...stamp, disks } : undefined
  })
}

/**
 * Reads the disk list without modifying any file. `disks` is undefined if the list doesn't exist.
 *
 * @throws DATA_LOSS if both the file and its copy are corrupt, FAILED_PRECONDITION if it has a
 *   different format version
 */
export async function readDiskList(
  file: DiskListFile,
): Promise<{ disks: ListedDisk[] | undefined; repair: MirroredContent<unknown>['repair'] }> {
  const { value, isCorrupt, repair } = await file.read()
  const hint = () =>
    `set it aside with: ${file.setAsideCommand()}; then add each disk again (its files are kept): dps-node disk add DIR`
  if (isCorrupt) throw file.corruptError(hint())
  if (value !== undefined && value.format !== FORMAT)
    throw unsupportedFormatError(file.path, value, hint())
  return { disks: value?.disks, repair }
}

/**
 * Lists a node's disks and pin stores, excluding the disk inside its data directory.
 *
 * @param root the data directory
 * @throws the same errors as {@link readDiskList}
 */
export async function otherDisks(root: string): Promise<(ListedDisk & { id: string })[]> {
  const { disks = [] } = await readDiskList(diskListFileOf(join(root, 'disks.json')))
  return disks
    .filter(({ path }) => isAbsolute(path))
    .map(({ id = '', path, pinsOf }) => ({
      id,
      path: resolve(root, path),
      ...(pinsOf && { pinsOf }),
    }))
}
