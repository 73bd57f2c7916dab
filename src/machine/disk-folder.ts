/**
 * The folder of a protected disk. `member/` is the data directory of its member. `machine/` has the marker that names
 * the machine, and copies of the host's identity and settings, from which a fresh installation becomes that host again.
 *
 * Once a disk is added, only its own process touches the folder, so that a hung disk blocks no thread of the host.
 */
import type { Dirent } from 'node:fs'
import { mkdir, readdir, readFile, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError, delay, MirroredFile, shellWord, writeFileDurably } from '../base/index.js'
import { loadIdentity } from '../network/index.js'
import { PROBE_FOLDER, probeFileSystem } from '../store/index.js'

/** The files of the host's data directory that each disk keeps a copy of. */
export const HOST_FILES = ['identity.key', 'identity.key.copy', 'config.toml', 'config.toml.copy']
const OWN_NAMES = ['member', 'machine']
const MARKER = 'machine.json'
const CHECK_MS = 2_000

export function memberDirOf(folder: string): string {
  return join(folder, 'member')
}

export function machineDirOf(folder: string): string {
  return join(folder, 'machine')
}

function markerOf(folder: string): MirroredFile<string> {
  return new MirroredFile(join(machineDirOf(folder), MARKER), (bytes) => {
    const { machine } = JSON.parse(bytes.toString())
    return typeof machine === 'string' ? machine : undefined
  })
}

/** Returns the peer id of the host to which a folder belongs, or undefined if it is not a protected disk. */
export async function machineOfFolder(folder: string): Promise<string | undefined> {
  return (await markerOf(folder).read()).value
}

/**
 * Checks that a folder can become a protected disk of a machine. It may be one already.
 *
 * @param hasChunks true for a disk from `disk add`, whose files stay until they have moved
 * @throws NOT_FOUND if it is missing, FAILED_PRECONDITION if it has other files or belongs to another machine
 */
export async function checkFolder(folder: string, machine: string, hasChunks: boolean) {
  const names = await readdir(folder).catch((cause: NodeJS.ErrnoException) => {
    const isMissing = cause.code === 'ENOENT'
    const what = isMissing ? `there is no folder ${folder}` : `${folder} can't be read`
    throw new DpsError(isMissing ? 'NOT_FOUND' : 'FAILED_PRECONDITION', what, {
      cause,
      hint: 'mount the disk, and name an empty folder on it',
      exitCode: 1,
    })
  })
  const owner = await machineOfFolder(folder)
  if (owner === machine) return
  const hasIdentity = await stat(join(memberDirOf(folder), 'identity.key')).catch(() => undefined)
  if (owner !== undefined || hasIdentity) {
    throw new DpsError('FAILED_PRECONDITION', `${folder} has the drive of another installation`, {
      hint: `to continue with that drive, name all of its disks: dps-node disk restore ${shellWord(folder)}`,
    })
  }
  const isForeign = async (name: string) =>
    OWN_NAMES.includes(name)
      ? !(await isLeftOver(folder, name))
      : !['lost+found', PROBE_FOLDER].includes(name) && !hasChunks
  const foreign = names[(await Promise.all(names.map(isForeign))).indexOf(true)]
  if (foreign === undefined) return
  const what = `${folder} is not empty: it contains ${JSON.stringify(foreign)}`
  throw new DpsError('FAILED_PRECONDITION', what, {
    hint: `make a folder for dps-node: mkdir ${shellWord(join(folder, 'dps'))}`,
  })
}

/**
 * Checks that no two folders have the same member, as after `cp -a`. Two voters with one identity could lose changes.
 *
 * @param running the folders of the members that run, by peer id. They are not read, because their disks may hang
 * @throws FAILED_PRECONDITION
 */
export async function checkNoClones(
  folders: readonly string[],
  running: ReadonlyMap<string, string> = new Map(),
): Promise<void> {
  const owners = new Map(running)
  for (const folder of folders) {
    const path = join(memberDirOf(folder), 'identity.key')
    // The member reports a missing or corrupt key when it starts.
    const identity = await stat(path)
      .then(() => loadIdentity(path))
      .catch(() => undefined)
    if (identity === undefined) continue
    const peerId = identity.peerId.toString()
    const original = owners.get(peerId) ?? folder
    if (original !== folder) {
      throw new DpsError('FAILED_PRECONDITION', `${folder} is a copy of the disk ${original}`, {
        hint: 'unmount one of them, or empty the copy first',
      })
    }
    owners.set(peerId, folder)
  }
}

/** Whether `member/` or `machine/` has only what an interrupted {@link markFolder} or {@link eraseFolder} leaves. */
async function isLeftOver(folder: string, name: string): Promise<boolean> {
  const options = { recursive: true, withFileTypes: true } as const
  const entries = await readdir(join(folder, name), options).catch(() => undefined)
  const ownFiles = name === 'machine' ? [...HOST_FILES, MARKER] : []
  // Without the suffixes of a checksummed copy and of a temporary file.
  const baseOf = (file: string) => file.replace(/(\.copy)?(\.\d+\.new)?$/, '')
  const isOwn = (entry: Dirent) =>
    entry.isDirectory() ||
    (entry.parentPath === join(folder, name) && ownFiles.includes(baseOf(entry.name)))
  return entries?.every(isOwn) ?? false
}

/** @throws FAILED_PRECONDITION if the folder's file system can't hold databases, or keep the cluster's keys from other users */
export async function checkFileSystem(folder: string): Promise<void> {
  const { exposure } = await probeFileSystem(folder)
  if (exposure !== undefined) throw exposure
  // On Windows, the mode says nothing, and other drives are open to all users by default.
  if (process.platform !== 'win32') return
  const message = `${folder} can't keep a folder private, so other users could read the keys of the drive`
  throw new DpsError('FAILED_PRECONDITION', message, {
    hint: 'use a file system with Unix permissions, such as ext4, XFS, Btrfs or APFS',
  })
}

/** Makes a folder that has passed {@link checkFolder} a protected disk. Idempotent. */
export async function markFolder(folder: string, machine: string): Promise<void> {
  if ((await machineOfFolder(folder)) === machine) return
  // A member whose disk was unmounted may have left empty folders in the mount point.
  await eraseFolder(folder)
  await mkdir(machineDirOf(folder), { mode: 0o700 })
  await markerOf(folder).write(`${JSON.stringify({ machine })}\n`)
}

/** Deletes the files of a protected disk, the marker last. */
export async function eraseFolder(folder: string): Promise<void> {
  for (const name of OWN_NAMES) await rm(join(folder, name), { recursive: true, force: true })
}

/**
 * Runs in the process of a disk member. Checks that the disk is there, and copies the host's files to it.
 *
 * @returns `gone`, which resolves when the disk was unmounted, emptied or replaced. The process must then end at once,
 * because its open databases would go on acknowledging writes that no later start finds
 * @throws NOT_FOUND if the folder is not a disk of this machine
 */
export async function watchOwnDisk(
  folder: string,
  host: { machine: string; dataDir: string },
): Promise<{ gone: Promise<void> }> {
  const isThere = async () => (await machineOfFolder(folder)) === host.machine
  if (!(await isThere())) throw missingDisk(folder)
  await (await markerOf(folder).read()).repair()
  const copyHostFiles = async () => {
    for (const name of HOST_FILES) {
      const target = join(machineDirOf(folder), name)
      const [bytes, copy] = await Promise.all(
        [join(host.dataDir, name), target].map((path) => readFile(path).catch(() => undefined)),
      )
      if (bytes?.length && !copy?.equals(bytes)) await writeFileDurably(target, bytes)
    }
  }
  // A full disk must not keep its member from serving files.
  await copyHostFiles().catch(() => {})
  const watch = async () => {
    do {
      await delay(CHECK_MS)
      await copyHostFiles().catch(() => {})
    } while (await isThere().catch(() => true))
  }
  return { gone: watch() }
}

export function missingDisk(folder: string): DpsError {
  return new DpsError('NOT_FOUND', `the disk of ${folder} is missing`, {
    hint: `mount it again. If it has failed, mount a new one there, and run: dps-node disk add ${shellWord(folder)}`,
  })
}
