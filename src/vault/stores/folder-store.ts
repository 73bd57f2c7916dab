/**
 * Stores a vault in a folder, usually on a removable disk. The layout is the same as in a bucket,
 * so any tool can copy a vault between the two.
 */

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
import { idleTimeout, type OnProgress } from './idle-timeout.js'
import { RetryPolicy } from './retry-policy.js'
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

/** The folder in which objects are written before they are renamed to their final names. */
const UNFINISHED = '.dps-unfinished'
/**
 * Top-level names that are ignored when checking whether a folder is empty: a vault's own
 * subfolders, and `lost+found` on a freshly formatted disk.
 */
const OWN_NAMES = [UNFINISHED, 'keys', 'packs', 'snapshots', 'catalogs', 'latest', 'lost+found']
/**
 * Maximum number of concurrent `stat` calls. Each call to a hung disk blocks one thread in the I/O
 * thread pool, which the rest of the node also needs.
 */
const STATS_AT_ONCE = 2
/**
 * Maximum size of a single read, in bytes. A larger read could trigger the idle timeout on a slow
 * network share.
 */
const READ_BYTES = 2 ** 20
/** Matches the error codes of a disk that is not mounted or a network share that is unreachable. */
const AWAY = /^E(NOENT|IO|NODEV|NXIO|NOTCONN|STALE|TIMEDOUT|HOST\w+|NET\w+|CONN\w+)$/

/**
 * An operation on the folder. It reports progress through `moved`, and `answering` is aborted if
 * the folder hangs in the meantime.
 */
type Work<T> = (moved: OnProgress, answering: AbortSignal) => Promise<T>

/**
 * An object store that keeps each object as a file in a local or mounted folder. It supports
 * neither versions nor Object Lock.
 */
export class FolderStore implements DeletingStore {
  readonly patience = new RetryPolicy()
  readonly #root: string
  #cleared: Promise<void> | undefined
  /** The calls that have exceeded the idle timeout. */
  readonly #hanging = new Set<object>()
  /** A controller whose signal is aborted for as long as any call hangs. */
  #answering = childController()

  constructor(root: string) {
    // Normalize the path, because the operating system resolves `..` after a symlink differently
    // than `join` does.
    this.#root = normalize(root)
  }

  /**
   * Creates the vault's folder and its `keys` subfolder if they don't exist. Fails if Object Lock
   * is requested.
   */
  create({ isLocked, needsEmptyFolder, signal }: StoreCreateOptions): Promise<void> {
    if (isLocked) return this.lock()
    return this.#send({ signal }, async () => {
      const names = needsEmptyFolder ? await readdir(this.#root).catch(unlessMissing) : []
      if (names?.some((name) => !OWN_NAMES.includes(name))) {
        throw new DpsError('FAILED_PRECONDITION', `${this.#root} already contains other files`, {
          hint: `choose an empty folder, or a new one like ${join(this.#root, 'vault')}`,
        })
      }
      await makeFolder(this.#root)
      await makeFolder(join(this.#root, 'keys'))
    })
  }

  /**
   * Recursively lists the files under a folder of the vault, with their sizes and modification
   * times.
   */
  list(folder: string, { signal }: AbortOptions): Promise<StoredVersion[]> {
    const visit = async (
      prefix: string,
      found: StoredVersion[],
      moved: OnProgress,
    ): Promise<void> => {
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

  /**
   * Returns the size and modification time of one object, or undefined if its file doesn't exist.
   */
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

  /**
   * Reads a byte range of an object.
   *
   * @throws DATA_LOSS if the file is missing or too short, or READ_REFUSED if it can't be read
   */
  read({ name }: ObjectRef, start: number, end: number, { signal }: AbortOptions): Promise<Buffer> {
    const path = join(this.#root, name)
    // EIO is reported as a refusal and not as a loss, because it can mean a loose cable as well as
    // a bad sector.
    const refused = (cause: Error) => {
      throw refusal(`${path} can't be read: ${cause.message}`, {
        cause,
        hint: 'check its permissions, the cable and the disk. If only this file stays unreadable, move it out of the vault: the next backup will replace the data that the cluster still has',
      })
    }
    const read = async (moved: OnProgress) => {
      const file = await open(path).catch(unlessMissing).catch(refused)
      if (file === undefined) throw new DpsError('DATA_LOSS', `${name} is missing`)
      try {
        const bytes = Buffer.allocUnsafe(end - start)
        // A read can also return fewer bytes because the next sector is bad.
        for (let at = start; at < end; ) {
          const length = Math.min(READ_BYTES, end - at)
          const { bytesRead } = await file.read(bytes, at - start, length, at).catch(refused)
          moved()
          if (bytesRead === 0)
            throw new DpsError('DATA_LOSS', `${name} is damaged: it is truncated`)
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
        // Retry, because the disk may have just been reconnected.
        return read(moved)
      }),
    )
  }

  /** Writes an object to a temporary file, and then durably renames it into place. */
  put(
    { name, pieces, sizeBytes }: NewObject,
    { limit = new BandwidthLimit(0), signal }: ObjectPutOptions,
  ): Promise<StoredVersion> {
    const unfinished = join(this.#root, UNFINISHED)
    return this.#send({ signal, isWrite: true }, async (moved, answering) => {
      async function* paced() {
        for (const piece of pieces) {
          for await (const slice of limit.slices(piece, { signal })) {
            // Stop after a hang, because the job may since have ended or lost its right to write.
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

  /** Deletes an object's file. It succeeds if the file is already gone. */
  async remove({ name }: StoredVersion, { signal }: AbortOptions): Promise<undefined> {
    await this.#send({ signal, isWrite: true }, async () => {
      await unlink(join(this.#root, name)).catch(unlessMissing)
      await this.#checkMounted()
    })
  }

  /** Always throws FAILED_PRECONDITION, because folders don't support Object Lock. */
  async lock(): Promise<void> {
    throw new DpsError(
      'FAILED_PRECONDITION',
      'Object Lock is not available for a vault in a folder',
      {
        hint: 'use an S3 store, or omit --lock',
      },
    )
  }

  /** Returns this machine's time, because a folder has no clock of its own. */
  now(): number {
    return Date.now()
  }

  /** Stops retrying failed requests. The store holds no other resources. */
  close(): void {
    this.patience.end()
  }

  /**
   * Throws unless the vault's disk is mounted, so that nothing is written to an empty mount point.
   */
  async #checkMounted(): Promise<void> {
    // Accept `packs` as well, because the members upload the keys again if the vault has lost them.
    await stat(join(this.#root, 'keys')).catch(() => stat(join(this.#root, 'packs')))
  }

  /**
   * Throws if the disk was unmounted after the current job read from it, so that the job waits for
   * the disk. Other callers just see an empty folder.
   */
  async #checkStillMounted(): Promise<void> {
    if (this.patience.hasReached) await this.#checkMounted()
  }

  /**
   * Runs a file system operation with retries. A call to a dead network share can't be cancelled
   * and blocks its thread. After an idle timeout, the next attempt therefore waits for the same
   * call, and no other call starts until that call makes progress.
   */
  #send<T>(options: AbortOptions & { isWrite?: boolean }, work: Work<T>): Promise<T> {
    // Many concurrent requests share one signal. Each removes its listener, so there is no leak to
    // warn about.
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
    const silence = idleTimeout(() => {
      this.#hanging.add(silence)
      this.#answering.abort(
        new DpsError('UNAVAILABLE', `${this.#root} is not responding`, {
          cause: { code: 'ETIMEDOUT' },
          hint: 'check the cable, the power supply or the file server',
        }),
      )
    })
    const moved: OnProgress = (sentBytes) => {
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
          remedy: 'make more space available on its disk',
        })
      }
      if (code === 'PERMISSION_DENIED') {
        const hint = 'give the user that runs the node read and write access to that folder'
        throw new DpsError(code, `${this.#root} can't be used: ${message}`, { cause, hint })
      }
      const what = code === 'NOT_FOUND' ? 'was not found' : `can't be used: ${message}`
      throw new DpsError('UNAVAILABLE', `${this.#root} ${what}`, {
        cause,
        hint:
          errno === 'EROFS'
            ? 'mount its disk read-write. If the system made it read-only after an error, check the disk first'
            : 'connect and mount its disk. If you meant a bucket, write it as s3://BUCKET/PREFIX',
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
