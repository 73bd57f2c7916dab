/**
 * The list of a node's disks, and the marker that identifies each of them.
 *
 * The marker is the file `disk.json` in the folder of a disk. A folder without the right marker is not this disk: it
 * isn't mounted, or was replaced. Then nothing is written there.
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
  otherFormat,
  parseStamp,
  readDiskList,
  shellWord,
  writeCommand,
} from '../../base/index.js'
import { PROBE_FOLDER, probeFileSystem } from './file-system-probe.js'
import { POOL_FOLDER } from './pool-guard.js'

const MARKER = 'disk.json'
/** The files of a disk. Everything else in its folder belongs to others. */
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
/** What a newly formatted disk contains. */
const EXPECTED = ['lost+found', ...FILES]

export interface DiskMarker {
  id: string
  /** The node that uses the disk. Missing for the disk in a data directory. */
  peerId?: string
  clusterId?: string
}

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
   * Reads the list without changing anything.
   *
   * @returns a function that repairs the file or its copy, and returns a warning if one of them was corrupt
   * @throws DATA_LOSS if both are corrupt, FAILED_PRECONDITION if the list has another format
   */
  async load(): Promise<() => Promise<string | undefined>> {
    const { disks, repair } = await readDiskList(this.#file)
    this.disks = disks ?? this.disks
    return repair
  }

  async save(): Promise<void> {
    const [first, second] = this.disks
    if (first !== undefined && isOwn(first) && second === undefined) {
      this.#file.remove()
      return
    }
    const text = JSON.stringify({ format: FORMAT, disks: this.disks }, undefined, 2)
    await this.#file.write(`${text}\n`)
  }

  pathOf({ path }: ListedDisk): string {
    return resolve(this.#root, path)
  }

  /** On Windows, the case of the path doesn't matter. */
  isAt(disk: ListedDisk, path: string): boolean {
    return relative(this.pathOf(disk), path) === ''
  }
}

/** Whether the disk is in the data directory. It is created again if its folder is empty. */
export function isOwn({ path }: ListedDisk): boolean {
  return !isAbsolute(path)
}

/** The id in the folder's `disk.json`. Undefined if the folder is not a disk, or can't be read. */
export async function diskIdOf(folder: string): Promise<string | undefined> {
  return (await readMarker(folder))?.id
}

/** Returns the `disk.json` of a folder. A marker of another format may be missing all fields but its stamp. */
export function markerFileOf(folder: string): MirroredFile<FormatStamp & DiskMarker> {
  return new MirroredFile(join(folder, MARKER), (bytes) => {
    const stamp = parseStamp(bytes.toString())
    const { id, peerId, clusterId } = JSON.parse(bytes.toString())
    if (stamp === undefined || (stamp.format === FORMAT && typeof id !== 'string')) return undefined
    return { ...stamp, id, peerId, clusterId }
  })
}

/** Returns undefined if the folder has no readable marker. */
export async function readMarker(folder: string): Promise<(FormatStamp & DiskMarker) | undefined> {
  const found = await markerFileOf(folder)
    .read()
    .catch(() => undefined)
  return found?.value
}

export function writeMarker(folder: string, marker: DiskMarker): Promise<void> {
  return markerFileOf(folder).write(`${JSON.stringify({ ...OWN_STAMP, ...marker })}\n`)
}

/** Returns the DATA_LOSS error for a disk without a usable marker. Its hint writes `marker`. */
export function lostMarkerError(folder: string, marker: DiskMarker): DpsError {
  const path = join(folder, MARKER)
  const command = writeCommand(path, JSON.stringify({ format: FORMAT, ...marker }))
  return new DpsError('DATA_LOSS', `${path} is corrupt or missing, and has no intact copy`, {
    hint: `check that the right disk is mounted there, then create the file again with: ${command}`,
  })
}

/** A folder without a readable marker passes. @throws FAILED_PRECONDITION with the reason OTHER_FORMAT */
export async function checkDiskFormat(folder: string): Promise<void> {
  const stamp = await readMarker(folder)
  if (stamp === undefined || stamp.format === FORMAT) return
  throw otherFormat(`the disk ${folder}`, stamp, {
    goal: 'get its files',
    args: `salvage DATA_DIR ${shellWord(folder)} --to OUT`,
  })
}

/**
 * Makes an empty folder a disk of this node. A folder that was one before keeps its chunks.
 *
 * @throws FAILED_PRECONDITION if the folder contains anything else, or its file system can't hold databases
 */
export async function markDisk(folder: string, owner: Omit<DiskMarker, 'id'>): Promise<DiskMarker> {
  const names = await readdir(folder).catch((cause: NodeJS.ErrnoException) => {
    const isMissing = cause.code === 'ENOENT'
    const what = isMissing ? `there is no folder ${folder}` : `${folder} can't be read`
    throw new DpsError(isMissing ? 'NOT_FOUND' : 'FAILED_PRECONDITION', what, {
      cause,
      hint: 'mount the disk, and name an empty folder on it',
      exitCode: 1,
    })
  })
  await checkDiskFormat(folder)
  const before = await readMarker(folder)
  if (before !== undefined && before.peerId !== owner.peerId) {
    throw new DpsError('FAILED_PRECONDITION', `${folder} is a disk of another node`, {
      hint: `to get its files: dps-node salvage ${folder} --to OUT`,
    })
  }
  if (names.includes('machine') && names.includes('member')) {
    throw new DpsError('FAILED_PRECONDITION', `${folder} is a protected disk`, {
      hint: `to continue with its drive, name all of its disks: dps-node disk restore ${shellWord(folder)}`,
    })
  }
  const foreign = names.find((name) => !EXPECTED.includes(name))
  if (foreign !== undefined || (before === undefined && names.includes('chunks'))) {
    const what = `${folder} is not empty: it contains ${JSON.stringify(foreign ?? 'chunks')}`
    throw new DpsError('FAILED_PRECONDITION', what, {
      hint: `make a folder for dps-node: mkdir ${join(folder, 'dps')}`,
    })
  }
  await probeFileSystem(folder)
  const marker = { id: before?.id ?? randomUUID(), ...owner }
  await writeMarker(folder, marker)
  return marker
}

/** Deletes the files of a disk, the marker last. */
export async function eraseDisk(folder: string): Promise<void> {
  await checkDiskFormat(folder)
  for (const name of FILES) await rm(join(folder, name), { recursive: true, force: true })
}
