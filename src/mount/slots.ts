/**
 * Gives each mount a log and a journal of its own. A mount point can have several mounts, after a
 * lazy unmount or in different mount namespaces, so it has several slots: `NAME`, `NAME@2` and so
 * on. A mount holds an `flock` on its slot, which the kernel releases when its last process ends.
 */
import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { basename, dirname, join } from 'node:path'
import {
  type AbortOptions,
  createOwnedFile,
  DpsError,
  delay,
  ensureOwnedFolder,
  isAlive,
  isOthersFolder,
} from '../base/index.js'
import { MountJournal } from './journal.js'
import { openPathOf, processIds, serversOf } from './processes.js'
import { StrandedFiles, type StrandedFilesComponents, unsavedError } from './save-again.js'

const SLOTS_MAX = 1000
const JOURNAL = '.journal'
/** Bounds of the interval between checks whether another mount of the folder has ended. */
const CHECK_MS_MIN = 1_000
const CHECK_MS_MAX = 60_000
/** Maximum time for which `umount` waits for the remaining changes, and when it says so. */
const SAVE_MS = 130_000
const SAVE_NOTE_MS = 1_000
const SAVE_POLL_MS = 50

export interface MountSlot {
  logPath: string
  journalPath: string
  /** The slot is taken for as long as any process has this descriptor open. */
  lockFd: number
}

/** Takes the first free slot for the mount point `folder`, among the files in `stateFolder`. */
export async function claimSlot(stateFolder: string, folder: string): Promise<MountSlot> {
  ensureOwnedFolder(stateFolder)
  const first = join(realStateFolder(stateFolder), encodeURIComponent(folder))
  for (let number = 1; number <= SLOTS_MAX; number++) {
    const slot = number === 1 ? first : `${first}@${number}`
    const lockFd = await lock(slot)
    if (lockFd !== undefined) return { logPath: `${slot}.log`, journalPath: slot + JOURNAL, lockFd }
  }
  throw new DpsError('RESOURCE_EXHAUSTED', `${folder} has too many mounts that are still in use`)
}

/** Resolves symlinks, except for one that root finds in place of another user's state folder. */
function realStateFolder(path: string): string {
  const dataDir = fs.realpathSync(dirname(path))
  return isOthersFolder(dataDir) ? join(dataDir, basename(path)) : fs.realpathSync(path)
}

/** Locks a slot and returns the lock's descriptor, or undefined if the slot is not available. */
async function lock(slot: string): Promise<number | undefined> {
  // The journal of a running mount must never be taken over, even if that mount holds no lock.
  if (processIds().some((pid) => openPathOf(pid, 2) === `${slot}.log`)) return undefined
  // Only root can read the journals that root's mounts left.
  if (isForbidden(slot + JOURNAL)) return undefined
  const fd = openLockFile(`${slot}.lock`)
  let isLocked = false
  try {
    // Node.js has no `flock`. The lock belongs to the descriptor, so it outlasts the command. The
    // shell searches `PATH`, because `spawn` would block the server if that included its mount.
    const child = spawn('/bin/sh', ['-c', 'flock -n 0'], { stdio: [fd, 'ignore', 'ignore'] })
    const [code] = await once(child, 'exit')
    isLocked = code === 0
    if (isLocked || code === 1) return isLocked ? fd : undefined
    throw new DpsError('FAILED_PRECONDITION', `${slot}.lock could not be locked`, {
      hint: 'check that the program flock is installed, which is part of util-linux',
    })
  } finally {
    if (!isLocked) fs.closeSync(fd)
  }
}

function isForbidden(path: string): boolean {
  try {
    fs.accessSync(path, fs.constants.R_OK)
    return false
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EACCES'
  }
}

function openLockFile(path: string): number {
  try {
    return createOwnedFile(path)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error
    return fs.openSync(path, fs.constants.O_WRONLY | fs.constants.O_NOFOLLOW)
  }
}

/**
 * Saves the stranded files in the other slots of a mount point, once their mounts have ended.
 * Without this, they would wait for a mount that happens to get the same slot.
 */
export class OtherSlots {
  readonly #components: Omit<StrandedFilesComponents, 'journal'>
  /** The slots that were in use, or still had stranded files, at the last check. */
  readonly #waiting: Set<string>

  /**
   * @param journalPath the journal of this mount
   * @param givenFolder the mount point with its symlinks, after which the journals that 0.4.0 left
   *   are named
   */
  constructor(
    journalPath: string,
    components: Omit<StrandedFilesComponents, 'journal'>,
    givenFolder = '',
  ) {
    this.#components = components
    const [folder, own] = [dirname(journalPath), basename(journalPath)]
    const points = [pointOf(own), encodeURIComponent(givenFolder)]
    const names = fs.readdirSync(folder).filter((name) => points.includes(pointOf(name)))
    const others = names.filter((name) => name !== own)
    this.#waiting = new Set(others.map((name) => join(folder, basename(name, JOURNAL))))
  }

  /** Tries each slot once. Failures are reported, not thrown. */
  async check(): Promise<void> {
    for (const slot of this.#waiting) await this.#save(slot).catch(this.#components.onFailure)
  }

  /** Repeats the check until nothing is left or the node link is stopped. */
  async run(): Promise<void> {
    const { signal } = this.#components.link
    for (let ms = CHECK_MS_MIN; this.#waiting.size > 0; ms = Math.min(2 * ms, CHECK_MS_MAX)) {
      await delay(ms, { signal }).catch(() => {})
      if (signal.aborted) return
      await this.check()
    }
  }

  async #save(slot: string): Promise<void> {
    const lockFd = await lock(slot)
    if (lockFd === undefined) return
    try {
      const journal = new MountJournal(slot + JOURNAL, false, '/', randomUUID())
      reportCorruption(journal, slot + JOURNAL, this.#components.onFailure)
      const stranded = new StrandedFiles({ ...this.#components, journal })
      await stranded.settled()
      await stranded.stop()
      journal.close()
      if (journal.unsavedNames().length === 0) this.#waiting.delete(slot)
    } finally {
      fs.closeSync(lockFd)
    }
  }
}

/**
 * Runs `unmount`, and then waits until that mount's server has saved its remaining changes or has
 * given up.
 *
 * @param onWait called if there are changes to wait for
 * @returns the error that lists the files whose changes only a journal has, if there are any
 */
export async function unmountAndSave(
  folder: string,
  unmount: () => Promise<void>,
  { onWait, signal }: AbortOptions & { onWait(): void },
): Promise<DpsError | undefined> {
  const servers = serversOf(folder, { onlyVisible: true })
  const journals = servers.flatMap((pid) => openPathOf(pid, 2)?.replace(/\.log$/, JOURNAL) ?? [])
  const unsaved = () => journals.flatMap((path) => new MountJournal(path).unsavedNames())
  await unmount()
  if (unsaved().length === 0) return undefined
  // A container may still use the mount, in which case its server doesn't end.
  for (let ms = 0; ms < SAVE_MS && servers.some(isAlive); ms += SAVE_POLL_MS) {
    if (ms === SAVE_NOTE_MS) onWait()
    await delay(SAVE_POLL_MS, { signal })
  }
  const names = unsaved()
  return names.length === 0 ? undefined : unsavedError(names)
}

/** The journal of a mount that is still running, or that has left unsaved changes. */
export interface PendingJournal {
  path: string
  /** The mount point. */
  folder: string
  isInUse: boolean
}

/** Lists the journals in `stateFolder` that may still write to a drive. */
export async function pendingJournals(stateFolder: string): Promise<PendingJournal[]> {
  const real = realStateFolder(stateFolder)
  const pending: PendingJournal[] = []
  for (const name of fs.readdirSync(real)) {
    const [path, point] = [join(real, name), pointOf(name)]
    if (point === undefined || isForbidden(path)) continue
    const lockFd = await lock(join(real, basename(name, JOURNAL)))
    const isInUse = lockFd === undefined
    if (!isInUse) fs.closeSync(lockFd)
    if (isInUse || hasUnsaved(path))
      pending.push({ path, folder: decodeURIComponent(point), isInUse })
  }
  return pending
}

function hasUnsaved(path: string): boolean {
  try {
    return new MountJournal(path).unsavedNames().length > 0
  } catch {
    return true
  }
}

/** Returns the encoded mount point in the name of a journal, or undefined for other files. */
function pointOf(name: string): string | undefined {
  return /^(.*?)(@\d+)?\.journal$/.exec(name)?.[1]
}

/** Reports that the journal at `path` had corrupt lines, if it did. */
export function reportCorruption(
  { corruptLines }: MountJournal,
  path: string,
  onFailure: (error: unknown) => void,
): void {
  if (corruptLines === 0) return
  const message = `${path} is damaged, so recently closed files may have been lost`
  onFailure(new DpsError('DATA_LOSS', message))
}
