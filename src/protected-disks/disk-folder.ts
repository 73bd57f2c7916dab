/**
 * Manages the folder on a protected disk. `member/` is the data directory of the disk's member.
 * `machine/` holds the marker that identifies the machine, and copies of the host's identity and
 * settings, from which a fresh installation can be restored as that host.
 *
 * Once a disk has been added, only its own process accesses the folder, so that a hung disk cannot
 * block any of the host's threads.
 */
import type { Dirent } from 'node:fs'
import { mkdir, readdir, readFile, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError, delay, MirroredFile, shellWord, writeFileDurably } from '../base/index.js'
import { loadIdentity } from '../network/index.js'
import { MEMBER_FOLDER, PROBE_FOLDER, probeFileSystem } from '../store/index.js'

/** Files in the host's data directory that are copied to every protected disk. */
export const HOST_FILES = ['identity.key', 'identity.key.copy', 'config.toml', 'config.toml.copy']
const OWN_NAMES = [MEMBER_FOLDER, 'machine']
const MARKER = 'machine.json'
const CHECK_MS = 2_000

/** Returns the data directory of the member that runs on a protected disk. */
export function memberDirOf(folder: string): string {
  return join(folder, MEMBER_FOLDER)
}

/**
 * Returns the subfolder of a protected disk that holds the marker and the copies of the host's
 * files.
 */
export function machineDirOf(folder: string): string {
  return join(folder, 'machine')
}

function markerOf(folder: string): MirroredFile<string> {
  return new MirroredFile(join(machineDirOf(folder), MARKER), (bytes) => {
    const { machine } = JSON.parse(bytes.toString())
    return typeof machine === 'string' ? machine : undefined
  })
}

/**
 * Returns the peer id of the host that a folder belongs to, or undefined if the folder is not a
 * protected disk.
 */
export async function machineOfFolder(folder: string): Promise<string | undefined> {
  return (await markerOf(folder).read()).value
}

/**
 * Checks that a folder can become, or already is, a protected disk of the given machine.
 *
 * @param hasChunks true for a disk that was added with `disk add`, whose existing files stay until
 *   they have been migrated
 * @throws NOT_FOUND if the folder does not exist
 * @throws FAILED_PRECONDITION if it contains other files or belongs to another machine
 */
export async function checkFolder(folder: string, machine: string, hasChunks: boolean) {
  const names = await readdir(folder).catch((cause: NodeJS.ErrnoException) => {
    const isMissing = cause.code === 'ENOENT'
    const what = isMissing ? `the folder ${folder} does not exist` : `${folder} can't be read`
    throw new DpsError(isMissing ? 'NOT_FOUND' : 'FAILED_PRECONDITION', what, {
      cause,
      hint: 'mount the disk and specify an empty folder on it',
      exitCode: 1,
    })
  })
  const owner = await machineOfFolder(folder)
  if (owner === machine) return
  const hasIdentity = await stat(join(memberDirOf(folder), 'identity.key')).catch(() => undefined)
  if (owner !== undefined || hasIdentity) {
    throw new DpsError(
      'FAILED_PRECONDITION',
      `${folder} contains a drive from another installation`,
      {
        hint: `to get its files, pass the folders of all of that drive's disks to: dps-node recover DIR`,
      },
    )
  }
  const isForeign = async (name: string) =>
    OWN_NAMES.includes(name)
      ? !(await isLeftOver(folder, name))
      : !['lost+found', PROBE_FOLDER].includes(name) && !hasChunks
  const foreign = names[(await Promise.all(names.map(isForeign))).indexOf(true)]
  if (foreign === undefined) return
  const what = `${folder} is not empty: it contains ${JSON.stringify(foreign)}`
  throw new DpsError('FAILED_PRECONDITION', what, {
    hint: `create a folder for dps-node: mkdir ${shellWord(join(folder, 'dps'))}`,
  })
}

/**
 * Checks that no two folders contain the same member, as they would after `cp -a`. Two voters with
 * the same identity could lose committed changes.
 *
 * @param running folders of the running members, keyed by peer id. They are not read, because their
 *   disks may hang
 * @returns the peer id of the member in each folder that has one
 * @throws FAILED_PRECONDITION if one folder is a clone of another
 */
export async function checkNoClones(
  folders: readonly string[],
  running: ReadonlyMap<string, string> = new Map(),
): Promise<Map<string, string>> {
  const owners = new Map(running)
  const identities = new Map<string, string>()
  for (const folder of folders) {
    const path = join(memberDirOf(folder), 'identity.key')
    // The member reports a missing or corrupt key when it starts.
    const identity = await stat(path)
      .then(() => loadIdentity(path))
      .catch(() => undefined)
    if (identity === undefined) continue
    const peerId = identity.peerId.toString()
    const original = owners.get(peerId) ?? folder
    if (original !== folder) throw clonedDisk(folder, original)
    owners.set(peerId, folder)
    identities.set(folder, peerId)
  }
  return identities
}

/** Returns the FAILED_PRECONDITION error for a folder that has the same member as another. */
export function clonedDisk(folder: string, original: string): DpsError {
  return new DpsError(
    'FAILED_PRECONDITION',
    `${folder} is a copy of the disk ${original}, or the other way round`,
    {
      hint: 'unmount one of them; to see which one is newer, pass both to: dps-node recover --dry-run DIR',
    },
  )
}

/**
 * Checks whether `member/` or `machine/` contains only leftovers of an interrupted
 * {@link markFolder} or {@link eraseFolder}.
 */
async function isLeftOver(folder: string, name: string): Promise<boolean> {
  const options = { recursive: true, withFileTypes: true } as const
  const entries = await readdir(join(folder, name), options).catch(() => undefined)
  const ownFiles = name === 'machine' ? [...HOST_FILES, MARKER] : []
  // Strips the suffixes of checksummed copies and temporary files.
  const baseOf = (file: string) => file.replace(/(\.copy)?(\.\d+\.new)?$/, '')
  const isOwn = (entry: Dirent) =>
    entry.isDirectory() ||
    (entry.parentPath === join(folder, name) && ownFiles.includes(baseOf(entry.name)))
  return entries?.every(isOwn) ?? false
}

/**
 * Checks that a folder's file system is suitable for a protected disk.
 * @throws FAILED_PRECONDITION if it cannot hold databases, or cannot hide the cluster's keys from
 *   other users
 */
export async function checkFileSystem(folder: string): Promise<void> {
  const { exposure } = await probeFileSystem(folder)
  if (exposure !== undefined) throw exposure
  // On Windows, the mode is meaningless, and additional drives are accessible to all users by
  // default.
  if (process.platform !== 'win32') return
  const message = `${folder} does not support private folders, so other users could read the drive's keys`
  throw new DpsError('FAILED_PRECONDITION', message, {
    hint: 'use a file system with Unix permissions, such as ext4, XFS, Btrfs or APFS',
  })
}

/**
 * Marks a folder as a protected disk of the given machine. The folder must have passed
 * {@link checkFolder}. Idempotent.
 */
export async function markFolder(folder: string, machine: string): Promise<void> {
  if ((await machineOfFolder(folder)) === machine) return
  // A member whose disk was unmounted may have left empty folders in the mount point.
  await eraseFolder(folder)
  await mkdir(machineDirOf(folder), { mode: 0o700 })
  await markerOf(folder).write(`${JSON.stringify({ machine })}\n`)
}

/** Deletes all files of a protected disk. The marker is deleted last. */
export async function eraseFolder(folder: string): Promise<void> {
  for (const name of OWN_NAMES) await rm(join(folder, name), { recursive: true, force: true })
}

/**
 * Checks that a member's disk is present, then keeps monitoring it and copying the host's files to
 * it. Runs in the disk member's process.
 *
 * @returns `gone`, which resolves when the disk has been unmounted, emptied or replaced. The
 *   process must then exit immediately, because its open databases would keep acknowledging writes
 *   that are missing after a restart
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
  // A full disk must not prevent its member from serving files.
  await copyHostFiles().catch(() => {})
  const watch = async () => {
    do {
      await delay(CHECK_MS)
      await copyHostFiles().catch(() => {})
    } while (await isThere().catch(() => true))
  }
  return { gone: watch() }
}

/** Returns the NOT_FOUND error for a protected disk that is not mounted or has been replaced. */
export function missingDisk(folder: string): DpsError {
  return new DpsError('NOT_FOUND', `the disk holding ${folder} is missing`, {
    hint: `mount it again. If it is mounted elsewhere, or the drive is read-only, run: dps-node recover; if it has failed, mount a new disk there and run: dps-node disk add ${shellWord(folder)}`,
  })
}
