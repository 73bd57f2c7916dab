/** A vault in a folder, usually on a removable disk. It has the same files as a bucket, so any tool can copy one to the other. */

import { setMaxListeners } from 'node:events'
import { mkdir, open, readdir, rm, stat, unlink } from 'node:fs/promises'
import { basename, dirname, join, normalize } from 'node:path'
import {
  type AbortOptions,
  BandwidthLimit,
  childController,
  DpsError,
  forEachConcurrently,
  isUnfinishedMove,
  raceSignal,
  syncFolder,
  toDpsError,
  writeFileDurably,
} from '../../base/index.js'
import { Patience } from './patience.js'
import { type Moved, watchSilence } from './silence.js'
import {
  type DeletingStore,
  isRefusal,
  type NewObject,
  type ObjectPutOptions,
  type ObjectRef,
  refusal,
  type StoreCreateOptions,
  type StoredVersion,
  StoreFullError,
} from './store.js'

/** The folder in which objects are written before they get their names. */
const UNFINISHED = '.dps-unfinished'
/** What a vault has at its top, and what an empty disk has. */
const OWN_NAMES = [UNFINISHED, 'keys', 'packs', 'snapshots', 'catalogs', 'latest', 'lost+found']
/** Calls of a disk that hangs keep their threads, and the node needs the others. */
const STATS_AT_ONCE = 2
/** A longer read would look silent on a slow network share. */
const READ_BYTES = 2 ** 20
/** The errors of a disk or a network share that is away. */
const AWAY = /^E(NOENT|IO|NODEV|NXIO|NOTCONN|STALE|TIMEDOUT|HOST\w+|NET\w+|CONN\w+)$/

/** `answering` aborts if the folder hangs meanwhile. */
type Work<T> = (moved: Moved, answering: AbortSignal) => Promise<T>

export class FolderStore implements DeletingStore {
  readonly patience = new Patience()
  readonly #root: string
  #cleared: Promise<void> | undefined
  /** The calls that are silent for too long. */
  readonly #hanging = new Set<object>()
  /** Aborted while a call hangs. */
  #answering = childController()

  constructor(root: string) {
    // After a symlink, the system takes `..` for another folder than `join` does.
    this.#root = normalize(root)
  }

  create({ isLocked, needsEmptyFolder, signal }: StoreCreateOptions): Promise<void> {
    if (isLocked) return this.lock()
    return this.#send({ signal }, async () => {
      const names = needsEmptyFolder ? await readdir(this.#root).catch(unlessMissing) : []
      if (names?.some((name) => !OWN_NAMES.includes(name))) {
        throw new DpsError('FAILED_PRECONDITION', `${this.#root} has other files`, {
          hint: `choose an empty folder, or a new one like ${join(this.#root, 'vault')}`,
        })
      }
      await makeFolder(this.#root)
      await makeFolder(join(this.#root, 'keys'))
    })
  }

  list(folder: string, { signal }: AbortOptions): Promise<StoredVersion[]> {
    const visit = async (prefix: string, found: StoredVersion[], moved: Moved): Promise<void> => {
      signal?.throwIfAborted()
      moved()
      const entries = await readdir(join(this.#root, prefix), { withFileTypes: true }).catch(
        unlessMissing,
      )
      const files =
        entries?.filter((entry) => entry.isFile() && !isUnfinishedMove(entry.name)) ?? []
      await forEachConcurrently(STATS_AT_ONCE, files, async ({ name }) => {
        const version = await this.#versionOf(prefix + name)
        if (version) found.push(version)
        moved()
      })
      for (const entry of entries ?? [])
        if (entry.isDirectory()) await visit(`${prefix}${entry.name}/`, found, moved)
    }
    return this.#send({ signal }, async (moved) => {
      const found: StoredVersion[] = []
      await this.#checkStillMounted()
      await visit(folder, found, moved)
      await stat(this.#root)
      await this.#checkStillMounted()
      return found
    })
  }

  find(name: string, { signal }: AbortOptions): Promise<StoredVersion | undefined> {
    return this.#send({ signal }, async () => {
      const version = await this.#versionOf(name)
      if (version === undefined) await this.#checkStillMounted()
      return version
    })
  }

  async #versionOf(name: string): Promise<StoredVersion | undefined> {
    const stats = await stat(join(this.#root, name)).catch(unlessMissing)
    return stats && { name, sizeBytes: stats.size, storedAtMs: stats.mtimeMs }
  }

  read({ name }: ObjectRef, start: number, end: number, { signal }: AbortOptions): Promise<Buffer> {
    const path = join(this.#root, name)
    // EIO may be a bad sector, but also a loose cable.
    const refused = (cause: Error) => {
      throw refusal(`${path} can't be read: ${cause.message}`, {
        cause,
        hint: 'check its permissions, the cable and the disk. If only this file stays unreadable, move it out of the vault: the next backup replaces what the cluster still has',
      })
    }
    const read = async (moved: Moved) => {
      const file = await open(path).catch(unlessMissing).catch(refused)
      if (file === undefined) throw new DpsError('DATA_LOSS', `${name} is missing`)
      try {
        const bytes = Buffer.allocUnsafe(end - start)
        // A read also ends early before a sector that fails.
        for (let at = start; at < end; ) {
          const length = Math.min(READ_BYTES, end - at)
          const { bytesRead } = await file.read(bytes, at - start, length, at).catch(refused)
          moved()
          if (bytesRead === 0)
            throw new DpsError('DATA_LOSS', `${name} is damaged: it is too short`)
          at += bytesRead
        }
        this.patience.noteRead()
        return bytes
      } finally {
        await file.close()
      }
    }
    return this.#send({ signal }, (moved) =>
      read(moved).catch(async (error) => {
        if (!this.patience.hasReached) throw error
        await this.#checkStillMounted()
        // The disk may have come back just now.
        return read(moved)
      }),
    )
  }

  put(
    { name, pieces, sizeBytes }: NewObject,
    { limit = new BandwidthLimit(0), signal }: ObjectPutOptions,
  ): Promise<StoredVersion> {
    const unfinished = join(this.#root, UNFINISHED)
    return this.#send({ signal, isWrite: true }, async (moved, answering) => {
      async function* paced() {
        for (const piece of pieces) {
          for await (const slice of limit.slices(piece, { signal })) {
            // After a hang, the job may have ended, or have lost its right to write.
            answering.throwIfAborted()
            moved(slice.length)
            yield slice
          }
        }
      }
      await this.#checkMounted()
      this.#cleared ??= rm(unfinished, { recursive: true, force: true }).catch(() => {})
      await this.#cleared
      const folders = [UNFINISHED, dirname(dirname(name)), dirname(name)]
      for (const folder of folders) await makeFolder(join(this.#root, folder))
      await writeFileDurably(join(this.#root, name), paced(), join(unfinished, basename(name)))
      return { name, sizeBytes, storedAtMs: this.now() }
    })
  }

  async remove({ name }: StoredVersion, { signal }: AbortOptions): Promise<undefined> {
    await this.#send({ signal, isWrite: true }, async () => {
      await unlink(join(this.#root, name)).catch(unlessMissing)
      await this.#checkMounted()
    })
  }

  async lock(): Promise<void> {
    throw new DpsError('FAILED_PRECONDITION', 'a folder has no Object Lock', {
      hint: 'use an S3 store, or leave out --lock',
    })
  }

  now(): number {
    return Date.now()
  }

  close(): void {
    this.patience.end()
  }

  /** An empty mount point must not be filled in place of its disk. */
  async #checkMounted(): Promise<void> {
    // A vault that has lost its keys gets them again from the members.
    await stat(join(this.#root, 'keys')).catch(() => stat(join(this.#root, 'packs')))
  }

  /** A job that has found the vault here waits for its disk, where others learn that the folder is empty. */
  async #checkStillMounted(): Promise<void> {
    if (this.patience.hasReached) await this.#checkMounted()
  }

  /**
   * A call to a dead network share can't be cancelled, and keeps its thread. So after a silence, the next attempt waits
   * for the same call, and no other call begins until it moves.
   */
  #send<T>(options: AbortOptions & { isWrite?: boolean }, work: Work<T>): Promise<T> {
    // Many requests share a signal, and each removes its listener.
    if (options.signal) setMaxListeners(0, options.signal)
    let call: Promise<T> | undefined
    const attempt = async () => {
      const { signal: answering } = this.#answering
      answering.throwIfAborted()
      call ??= this.#call(work, answering)
      try {
        return await raceSignal(raceSignal(call, answering), options.signal)
      } catch (error) {
        if (error !== answering.reason) call = undefined
        throw error
      }
    }
    return this.patience.run(attempt, { ...options, outageOf })
  }

  async #call<T>(work: Work<T>, answering: AbortSignal): Promise<T> {
    const silence = watchSilence(() => {
      this.#hanging.add(silence)
      this.#answering.abort(
        new DpsError('UNAVAILABLE', `${this.#root} does not answer`, {
          cause: { code: 'ETIMEDOUT' },
          hint: 'check its cable, its power or its server',
        }),
      )
    })
    const moved: Moved = (sentBytes) => {
      silence.moved(sentBytes)
      if (this.#hanging.delete(silence) && this.#hanging.size === 0)
        this.#answering = childController()
    }
    try {
      return await work(moved, answering).finally(() => {
        moved()
        silence.stop()
      })
    } catch (cause) {
      const { syscall, code: errno } = cause as NodeJS.ErrnoException
      if (syscall === undefined) throw cause
      const { code, message } = toDpsError(cause)
      if (errno === 'ENOSPC' || errno === 'EDQUOT') {
        throw new StoreFullError(`${this.#root} is full`, {
          cause,
          remedy: 'make room on its disk',
        })
      }
      if (code === 'PERMISSION_DENIED') {
        const hint = 'give the user that runs the node the right to read and write there'
        throw new DpsError(code, `${this.#root} can't be used: ${message}`, { cause, hint })
      }
      const what = code === 'NOT_FOUND' ? 'is not there' : `can't be used: ${message}`
      throw new DpsError('UNAVAILABLE', `${this.#root} ${what}`, {
        cause,
        hint:
          errno === 'EROFS'
            ? 'mount its disk for writing. The system may have made it read-only after an error: then check the disk first'
            : 'connect and mount its disk. A bucket is written as s3://BUCKET/PREFIX',
      })
    }
  }
}

function outageOf(error: DpsError): 'away' | undefined {
  const { code = '' } = (error.cause ?? {}) as NodeJS.ErrnoException
  return AWAY.test(code) && !isRefusal(error) ? 'away' : undefined
}

async function makeFolder(path: string): Promise<void> {
  if (await stat(path).catch(unlessMissing)) return
  await mkdir(path).catch(unless('EEXIST'))
  await syncFolder(dirname(path))
}

function unless(code: string): (error: NodeJS.ErrnoException) => undefined {
  return (error) => {
    if (error.code !== code) throw error
  }
}

const unlessMissing = unless('ENOENT')
