/**
 * Manages the list of a node's disks, and the marker that identifies each disk.
 *
 * The marker is the file `disk.json` in the disk's folder. If a folder doesn't have the expected
 * marker, the disk is not mounted or has been replaced, and nothing is written there.
 */
import { randomUUID } from 'node:crypto'
import { readdir, rm } from 'node:fs/promises'
import { isAbsolute, join, relative, resolve } from 'node:path'
import {
  type DiskListFile,
  DpsError,
  diskListFileOf,
  FORMAT,
  type FormatStamp,
  type ListedDisk,
  MirroredFile,
  OWN_STAMP,
  parseStamp,
  readDiskList,
  shellWord,
  unsupportedFormatError,
  writeCommand,
} from '../../base/index.js'
import { PROBE_FOLDER, probeFileSystem } from './file-system-probe.js'
import { POOL_FOLDER } from './pool-guard.js'

const MARKER = 'disk.json'
/**
 * Names of the files and folders that dps-node creates on a disk. Anything else in the disk's
 * folder belongs to someone else.
 */
const FILES = [
  POOL_FOLDER,
  'chunks',
  'index',
  'index.broken',
  'index.rebuild',
  'index.salvaged',
  'ballast',
  PROBE_FOLDER,
  `${MARKER}.copy`,
  MARKER,
]
/**
 * Names that a folder may contain and still be added as a disk: the disk's own files, and
 * `lost+found` on a freshly formatted disk.
 */
const EXPECTED = ['lost+found', ...FILES]

export interface DiskMarker {
  id: string
  /** Peer id of the node that uses the disk. Absent for the disk inside a data directory. */
  peerId?: string
  clusterId?: string
  /** Set for a pin store, so that it is never listed as an ordinary disk. See `ListedDisk`. */
  pinsOf?: string
}

/**
 * The persistent list of a node's disks, stored in `disks.json`. By default it contains only the
 * disk inside the data directory.
 */
export class DiskList {
  readonly #file: DiskListFile
  readonly #root: string
  disks: ListedDisk[] = []

  constructor({ file, root, own }: { file: string; root: string; own: string }) {
    this.#file = diskListFileOf(file)
    this.#root = root
    this.disks = [{ path: relative(root, own) }]
  }

  /**
   * Loads the list from disk without modifying any files.
   *
   * @returns a function that repairs the file or its copy, and returns a warning if either was
   *   corrupt
   * @throws DATA_LOSS if both are corrupt, or FAILED_PRECONDITION if the list has a different
   *   format
   */
  async load(): Promise<() => Promise<string | undefined>> {
    const { disks, repair } = await readDiskList(this.#file)
    this.disks = disks ?? this.disks
    return repair
  }

  /**
   * Writes the list to disk, or removes the file if the only disk is the one inside the data
   * directory.
   */
  async save(): Promise<void> {
    const [first, second] = this.disks
    if (first !== undefined && isInDataDir(first) && second === undefined) {
      this.#file.remove()
      return
    }
    const text = JSON.stringify({ format: FORMAT, disks: this.disks }, undefined, 2)
    await this.#file.write(`${text}\n`)
  }

  /**
   * Returns the absolute path of a listed disk. Relative paths are resolved against the data
   * directory.
   */
  pathOf({ path }: ListedDisk): string {
    return resolve(this.#root, path)
  }

  /**
   * Checks whether a listed disk is located at `path`. On Windows, the comparison is
   * case-insensitive.
   */
  isAt(disk: ListedDisk, path: string): boolean {
    return relative(this.pathOf(disk), path) === ''
  }
}

/** Returns the added disks that are in none of the listed folders. Nothing is modified. */
export async function absentDisks(paths: ListPaths): Promise<ListedDisk[]> {
  const added = (await loadList(paths)).disks.filter((disk) => !isInDataDir(disk) && !disk.pinsOf)
  const ids = await Promise.all(added.map(({ path }) => diskIdOf(path)))
  return added.filter(({ id }) => !ids.includes(id))
}

/** The paths of a data directory, of the disk inside it, and of its list of disks. */
type ListPaths = Record<'root' | 'disk' | 'disks', string>

async function loadList({ root, disk: own, disks: file }: ListPaths): Promise<DiskList> {
  const list = new DiskList({ file, root, own })
  await list.load()
  return list
}

/**
 * Rewrites the list of disks of a stopped node whose list is lost or out of date. It then has the
 * disks that are in their listed folders or in `folders`. No disk is modified.
 *
 * @throws the errors of {@link DiskList.load}
 */
export async function relistDisks(paths: ListPaths, folders: readonly string[]): Promise<void> {
  const list = await loadList(paths)
  const added = list.disks.filter((disk) => !isInDataDir(disk))
  const found = new Map<string, ListedDisk>()
  for (const path of [...added.map((disk) => disk.path), ...folders]) {
    const { id, pinsOf } = (await readMarker(path)) ?? {}
    const listed = added.find((disk) => disk.id === id)
    if (id !== undefined && (listed || folders.includes(path)))
      found.set(id, { ...listed, id, path, ...(pinsOf && { pinsOf }) })
  }
  list.disks = [...list.disks.filter(isInDataDir), ...found.values()]
  if (list.disks.length === 0) list.disks = [{ path: relative(paths.root, paths.disk) }]
  await list.save()
}

/**
 * Checks whether a disk is the one inside the data directory. That disk is recreated if its folder
 * is empty.
 */
export function isInDataDir({ path }: ListedDisk): boolean {
  return !isAbsolute(path)
}

/**
 * Returns the disk id from a folder's `disk.json`, or undefined if the folder is not a disk or
 * can't be read.
 */
export async function diskIdOf(folder: string): Promise<string | undefined> {
  return (await readMarker(folder))?.id
}

/**
 * Returns a handle to a folder's `disk.json` and its copy. A marker in a different format may have
 * no fields other than its format stamp.
 */
export function markerFileOf(folder: string): MirroredFile<FormatStamp & DiskMarker> {
  return new MirroredFile(join(folder, MARKER), (bytes) => {
    const stamp = parseStamp(bytes.toString())
    const { id, peerId, clusterId, pinsOf } = JSON.parse(bytes.toString())
    if (stamp === undefined || (stamp.format === FORMAT && typeof id !== 'string')) return undefined
    return { ...stamp, id, peerId, clusterId, ...(pinsOf && { pinsOf }) }
  })
}

/** Reads the disk marker in a folder. Returns undefined if the marker is missing or unreadable. */
export async function readMarker(folder: string): Promise<(FormatStamp & DiskMarker) | undefined> {
  const found = await markerFileOf(folder)
    .read()
    .catch(() => undefined)
  return found?.value
}

/** Writes `disk.json` and its copy to a folder, stamped with the current data format. */
export function writeMarker(folder: string, marker: DiskMarker): Promise<void> {
  return markerFileOf(folder).write(`${JSON.stringify({ ...OWN_STAMP, ...marker })}\n`)
}

/**
 * Creates the DATA_LOSS error for a disk that has no usable marker. The hint contains a command
 * that recreates the file from `marker`.
 */
export function lostMarkerError(folder: string, marker: DiskMarker): DpsError {
  const path = join(folder, MARKER)
  const command = writeCommand(path, JSON.stringify({ format: FORMAT, ...marker }))
  return new DpsError('DATA_LOSS', `${path} is corrupt or missing, and has no intact copy`, {
    hint: `check that the right disk is mounted there, then recreate the file with: ${command}`,
  })
}

/**
 * Checks that a disk has the data format of this build. A folder without a readable marker passes
 * the check.
 *
 * @throws FAILED_PRECONDITION with the reason OTHER_FORMAT
 */
export async function checkDiskFormat(folder: string): Promise<void> {
  const stamp = await readMarker(folder)
  if (stamp === undefined || stamp.format === FORMAT) return
  throw unsupportedFormatError(`the disk ${folder}`, stamp, {
    goal: 'get its files',
    args: `salvage DATA_DIR ${shellWord(folder)} --to OUT`,
  })
}

/**
 * Initialises an empty folder as a disk of this node and returns its marker. A folder that was
 * previously a disk of this node keeps its id and chunks.
 *
 * @throws FAILED_PRECONDITION if the folder contains anything else, or its file system can't hold
 *   databases
 */
export async function markDisk(folder: string, owner: Omit<DiskMarker, 'id'>): Promise<DiskMarker> {
  const names = await readdir(folder).catch((cause: NodeJS.ErrnoException) => {
    const isMissing = cause.code === 'ENOENT'
    const what = isMissing ? `the folder ${folder} doesn't exist` : `${folder} can't be read`
    throw new DpsError(isMissing ? 'NOT_FOUND' : 'FAILED_PRECONDITION', what, {
      cause,
      hint: 'mount the disk and specify an empty folder on it',
      exitCode: 1,
    })
  })
  await checkDiskFormat(folder)
  const before = await readMarker(folder)
  if (before !== undefined && before.peerId !== owner.peerId) {
    throw new DpsError('FAILED_PRECONDITION', `${folder} is a disk that belongs to another node`, {
      hint: `to recover its files, run: dps-node salvage ${shellWord(folder)} --to OUT`,
    })
  }
  if (names.includes('machine') && names.includes('member')) {
    throw new DpsError('FAILED_PRECONDITION', `${folder} is a protected disk`, {
      hint: `to restore the drive stored on it, specify all of that drive's disks: dps-node recover ${shellWord(folder)}`,
    })
  }
  const foreign = names.find((name) => !EXPECTED.includes(name))
  if (foreign !== undefined || (before === undefined && names.includes('chunks'))) {
    const what = `${folder} is not empty: it contains ${JSON.stringify(foreign ?? 'chunks')}`
    throw new DpsError('FAILED_PRECONDITION', what, {
      hint: `create a folder for dps-node: mkdir ${shellWord(join(folder, 'dps'))}`,
    })
  }
  await probeFileSystem(folder)
  const marker = { id: before?.id ?? randomUUID(), ...owner }
  await writeMarker(folder, marker)
  return marker
}

/** Deletes all files that belong to a disk. The marker is deleted last. */
export async function eraseDisk(folder: string): Promise<void> {
  await checkDiskFormat(folder)
  for (const name of FILES) await rm(join(folder, name), { recursive: true, force: true })
}
