/** Reads `disks.json`, the list of a node's disks. It is not in `store/`, so that commands can read it without loading a node. */
import { isAbsolute, join, resolve } from 'node:path'
import { FORMAT, type FormatStamp, otherFormat, parseStamp } from './format.js'
import { type MirroredContent, MirroredFile } from './mirrored-file.js'

export interface ListedDisk {
  /** Missing until the disk was opened for the first time. */
  id?: string
  /** Absolute, or relative to the data directory for the disk in it. */
  path: string
  /** 0: limited only by the disk. */
  capacityBytes?: number
  /** True if the disk is away and its files are fetched from other nodes. */
  isLost?: boolean
}

export type DiskListFile = MirroredFile<FormatStamp & { disks: ListedDisk[] }>

export function diskListFileOf(path: string): DiskListFile {
  return new MirroredFile(path, (bytes) => {
    const stamp = parseStamp(bytes.toString())
    if (stamp?.format !== FORMAT) return stamp && { ...stamp, disks: [] }
    const disks: ListedDisk[] = JSON.parse(bytes.toString()).disks
    return disks.every(({ path }) => typeof path === 'string') ? { ...stamp, disks } : undefined
  })
}

/**
 * Reads the list without changing anything. `disks` is undefined if there is no list.
 *
 * @throws DATA_LOSS if the file and its copy are corrupt, FAILED_PRECONDITION if it has another format
 */
export async function readDiskList(
  file: DiskListFile,
): Promise<{ disks: ListedDisk[] | undefined; repair: MirroredContent<unknown>['repair'] }> {
  const { value, isCorrupt, repair } = await file.read()
  const hint = () =>
    `set it aside with: ${file.setAsideCommand()}; then add each disk again, which keeps its files: dps-node disk add DIR`
  if (isCorrupt) throw file.corruptError(hint())
  if (value !== undefined && value.format !== FORMAT) throw otherFormat(file.path, value, hint())
  return { disks: value?.disks, repair }
}

/**
 * Lists the disks of a node besides the one in its data directory.
 *
 * @param root the data directory
 * @throws as {@link readDiskList}
 */
export async function otherDisks(root: string): Promise<{ id: string; path: string }[]> {
  const { disks = [] } = await readDiskList(diskListFileOf(join(root, 'disks.json')))
  return disks
    .filter(({ path }) => isAbsolute(path))
    .map(({ id = '', path }) => ({ id, path: resolve(root, path) }))
}
