/**
 * Batches the creation of files in a folder that a program is filling, as `tar` does. The files are
 * sent to the node after they are closed, many per call, so the program doesn't wait for a round
 * trip per file.
 */

import type { FileState, OpenedFile } from '../api-protocol/index.js'
import { delay, nowNs, toDpsError } from '../base/index.js'
import type { PendingAttributes, UnsentFile } from './edited-content.js'
import { FRESH_MS, type Inode } from './inodes.js'
import type { NodeLink } from './node-link.js'
import type { Tree } from './tree.js'

/**
 * Number of new files in a folder after which batching starts. Earlier files are created on the
 * node immediately, so that a program that creates a single file, such as a lock file, learns if it
 * lost a race.
 */
const FILLING = 4
const CALLS_AT_ONCE = 2
/** Maximum number of files in one batched call. */
const FILES_MAX = 128
const BYTES_MAX = 512 * 1024
/**
 * Time, in milliseconds, to wait for this mount to learn that another machine has moved a folder.
 */
const MOVED_MS = 250

type NewFile = Pick<OpenedFile, 'handle' | 'created' | 'file'> & { unsent: UnsentFile }

interface ClosedFile {
  path(): string
  data: Buffer
  attributes: PendingAttributes
  /** The connection on which the name was known to be free. See `NodeLink.epoch`. */
  epoch: number
  done(file: FileState): void
  failed(error: unknown): void
}

/** Detects folders that are being filled, and saves their new files in batches. */
export class NewFiles {
  readonly #tree: Tree
  readonly #link: NodeLink
  /** The ID under which the node knows this mount. */
  readonly client: string
  /**
   * For each folder, the number of files created since the last removal or rename, and when the
   * node last created a file there.
   */
  readonly #filling = new WeakMap<Inode, { files: number; askedMs: number }>()
  #waiting: ClosedFile[] = []
  readonly #calls = new Set<Promise<void>>()
  /** Number of folder moves in progress. */
  #moving = 0
  #nextHandle = -1

  constructor({ tree, link }: { tree: Tree; link: NodeLink }, client: string) {
    this.#tree = tree
    this.#link = link
    this.client = client
  }

  /**
   * Records that the node has created a file in `folder`, which counts towards the threshold for
   * batching.
   */
  created(folder: Inode, hasQuota: boolean): void {
    const known = this.#filling.get(folder)
    const askedMs = performance.now()
    const isRecent = known !== undefined && askedMs - known.askedMs < FRESH_MS
    // Never batch under a quota, because the program must get an error if its data doesn't fit.
    const files = hasQuota ? 0 : (isRecent ? known.files : 0) + 1
    this.#filling.set(folder, { files, askedMs })
  }

  /**
   * Stops batching in `folder` after an entry was removed or renamed, because many programs write a
   * file under a temporary name first.
   */
  stopBatching(folder: Inode): void {
    this.#filling.delete(folder)
  }

  /**
   * Starts a new file without contacting the node. Returns undefined if batching doesn't apply, in
   * which case the node must create the file.
   */
  async begin(
    folder: Inode,
    name: string,
    { mode, uid, gid }: Required<Omit<PendingAttributes, 'mtimeNs'>>,
  ): Promise<NewFile | undefined> {
    if (!this.#isFilling(folder)) return undefined
    while (this.#waiting.length >= FILES_MAX && this.#calls.size > 0) {
      await Promise.race(this.#calls)
    }
    if (!this.#isFilling(folder) || this.#tree.inodes.child(folder, name)) return undefined
    const attributes = { mode, uid, gid }
    const path = () => this.#tree.childPath(folder, name)
    const { epoch } = this.#link
    const unsent: UnsentFile = {
      save: (data, changed) =>
        this.#save({ path, data, epoch, attributes: { ...attributes, ...changed } }),
    }
    const mtimeNs = nowNs()
    const file: FileState = {
      path: path(),
      ...attributes,
      mtimeNs,
      sizeBytes: 0,
      offset: 0,
      version: 0,
      cid: '',
      isChanged: true,
      hasQuota: false,
    }
    return { handle: this.#nextHandle--, created: true, file, unsent }
  }

  #isFilling(folder: Inode): boolean {
    const { files = 0, askedMs = 0 } = this.#filling.get(folder) ?? {}
    const isRecent = performance.now() - askedMs < FRESH_MS
    return files >= FILLING && isRecent && this.#tree.feed.isConnected && !this.#tree.isStrict
  }

  #save(file: Omit<ClosedFile, 'done' | 'failed'>): Promise<FileState> {
    return new Promise((done, failed) => {
      this.#waiting.push({ ...file, done, failed })
      this.#send()
    })
  }

  #send(): void {
    while (this.#moving === 0 && this.#calls.size < CALLS_AT_ONCE && this.#waiting.length > 0) {
      const call = this.#saveTogether(this.#take()).finally(() => {
        this.#calls.delete(call)
        this.#send()
      })
      this.#calls.add(call)
    }
  }

  #take(): ClosedFile[] {
    let bytes = 0
    const end = this.#waiting.findIndex(({ data }, i) => {
      bytes += data.byteLength
      return i > 0 && (i === FILES_MAX || bytes > BYTES_MAX)
    })
    return this.#waiting.splice(0, end === -1 ? this.#waiting.length : end)
  }

  async #saveTogether(files: ClosedFile[]): Promise<void> {
    try {
      const saved = await this.#call(files)
      for (const [i, { done }] of files.entries()) done(saved[i]!)
    } catch (error) {
      // Either no file can be saved, or one of them was rejected and it is unknown which.
      if (toDpsError(error).code === 'UNAVAILABLE') for (const { failed } of files) failed(error)
      else await Promise.all(files.map((file) => this.#saveAlone(file)))
    }
  }

  async #saveAlone(file: ClosedFile): Promise<void> {
    for (;;) {
      let path: string | undefined
      try {
        path = file.path()
        const [saved] = await this.#call([file])
        file.done(saved!)
        return
      } catch (error) {
        if (toDpsError(error).code === 'NOT_FOUND') await delay(MOVED_MS)
        // If its folder was removed, the file is gone too.
        if (path === undefined || path === pathNow(file)) {
          file.failed(error)
          return
        }
      }
    }
  }

  async #call(closed: readonly ClosedFile[]): Promise<FileState[]> {
    const answer = await this.#link.call(({ edit }, options) => {
      const saved = closed.map(({ path, data, attributes, epoch }) => ({
        path: path(),
        data,
        ...attributes,
        // Someone else may have taken the name during an outage.
        ...(epoch !== options.epoch && { version: 0 }),
      }))
      return edit.saveFiles({ client: this.client, saved, replays: true }, options)
    })
    return answer.files
  }

  /**
   * Runs the folder move `move` while no batch is in flight, because a batch could contain paths in
   * that folder.
   */
  async whileIdle<T>(move: () => Promise<T>): Promise<T> {
    this.#moving++
    try {
      await Promise.all(this.#calls)
      return await move()
    } finally {
      this.#moving--
      this.#send()
    }
  }
}

function pathNow({ path }: ClosedFile): string | undefined {
  try {
    return path()
  } catch {
    return undefined
  }
}
