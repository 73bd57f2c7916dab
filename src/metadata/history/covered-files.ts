/**
 * Finds the files of a sealed state that are below a set of selected folders, and the earlier
 * versions that versioned buckets in those folders retain.
 */

import { type AbortOptions, toDpsError, type VaultScope, yieldEvery } from '../../base/index.js'
import { diffTrees, type PageSource, rowsOf, TreeCursor } from '../../signed-history/index.js'
import {
  contentOf,
  type FileId,
  isSameFile,
  purgeOf,
  type SizedContent,
} from '../contents/index.js'
import {
  BUCKET_ENTRIES,
  DETACHED,
  type DirectoryId,
  ENTRIES,
  entryDirectoryOf,
  entryNameOf,
  isKeptVersion,
  listEntries,
  PAST_VERSIONS,
  PAST_VERSIONS_RANGE,
  pathAt,
  placeOf,
  ROOT_DIRECTORY,
  readDirectory,
  statEntry,
  type Versioning,
  versioningOf,
} from '../namespace/index.js'
import type { SealedVersion } from '../replica/index.js'
import { type Getter, PREFIX, textOfKey } from '../state-machine/index.js'
import { SealedView } from './past-view.js'

export interface CoveredFile extends SizedContent {
  /** The file's name in its folder, or its key in its bucket. */
  name: string
  path(): string
}

type Buckets = ReadonlyMap<DirectoryId, Versioning>

/**
 * Number of rows to process before yielding to the event loop. Comparing this many takes about two
 * milliseconds.
 */
const TURN_ROWS = 128

/**
 * The files of a sealed state that a vault's scope covers: everything below the selected paths,
 * except for the excluded folders. The scope must use the paths that the folders have in this
 * state. The constructor and the methods throw DATA_LOSS if a page is missing or corrupt.
 */
export class CoveredFiles {
  /** The selected paths that are not folders in this state. */
  readonly missingPaths: string[] = []
  readonly #pages: PageSource
  readonly #version: SealedVersion
  readonly #view: SealedView
  readonly #tops = new Set<DirectoryId>()
  readonly #excluded = new Set<DirectoryId>()

  constructor(
    pages: PageSource,
    version: SealedVersion,
    { paths, excludedPaths = [] }: VaultScope,
  ) {
    this.#pages = pages
    this.#version = version
    this.#view = new SealedView(pages, version)
    for (const path of paths) {
      const directoryId = this.#folderAt(path)
      if (directoryId === undefined) this.missingPaths.push(path)
      else this.#tops.add(directoryId)
    }
    for (const path of excludedPaths) {
      const directoryId = this.#folderAt(path)
      if (directoryId !== undefined) this.#excluded.add(directoryId)
    }
  }

  /** The whole sealed state, including the folders that are not covered. */
  get state(): Getter {
    return this.#view
  }

  /**
   * Yields the files that are covered in this state but not in `base`. The output may include
   * duplicates and extra files, and the running time depends on the size of the output. Without
   * `base`, yields all covered files in the order in which a restore needs them.
   *
   * @param base must have its pages in the same page source
   */
  async *since(base: CoveredFiles | undefined, options: AbortOptions): AsyncGenerator<CoveredFile> {
    for (const top of this.#tops)
      if (base === undefined || !base.#covers(top)) yield* this.#below(top, options)
    // A previously excluded folder can become covered without any change to its entry, if the
    // exclusion was removed or a parent was renamed.
    for (const id of base === undefined ? [] : base.#excluded)
      if (this.#covers(id)) yield* this.#below(id, options)
    const buckets = this.#versionedBuckets()
    // Unchanged rows also count if their bucket was restored from the trash or has had versioning
    // enabled.
    const unread = [...buckets].filter(([id, now]) => base === undefined || base.#omits(id, now))
    if (unread.length > 0) yield* this.#versionsIn(new Map(unread), options)
    if (base === undefined) return
    const turn = yieldEvery(TURN_ROWS)
    let last = { directoryId: -1, isInBoth: false }
    for (const { key, before, after } of diffTrees(
      this.#pages,
      base.#version.root,
      this.#version.root,
    )) {
      options.signal?.throwIfAborted()
      await turn()
      if (after === undefined) continue
      if (textOfKey(key).startsWith(PREFIX.pastVersions)) yield* this.#keptVersion(after, buckets)
      if (!textOfKey(key).startsWith(PREFIX.entries)) continue
      const directoryId = entryDirectoryOf(key)
      if (directoryId !== last.directoryId) {
        last = { directoryId, isInBoth: this.#covers(directoryId) && base.#covers(directoryId) }
      }
      // A newly covered folder is read in full instead, because it may have been moved here without
      // its rows changing.
      if (!last.isInBoth) continue
      const entry = ENTRIES.decode(after)
      const former = before && ENTRIES.decode(before)
      // Skip a file if only its attributes changed. After a purge, however, the same data may be
      // new to a vault.
      if (
        entry.kind === 'file' &&
        former?.kind === 'file' &&
        isSameFile(entry.fileId, former.fileId) &&
        !purgeOf(this.#view, entry.fileId)
      )
        continue
      if (entry.kind === 'file') yield this.#file(directoryId, entryNameOf(key), entry)
      else if (entry.kind === 'directory' && !base.#covers(entry.directoryId))
        yield* this.#below(entry.directoryId, options)
    }
  }

  /** Checks whether a file was purged after this state was sealed and has not been stored again. */
  isPurgedSince(now: Getter, fileId: FileId): boolean {
    const purge = purgeOf(now, fileId)
    if (purge === undefined || purge.isPart || contentOf(now, fileId) !== undefined) return false
    return purge.timeMs !== purgeOf(this.#view, fileId)?.timeMs
  }

  async *#below(top: DirectoryId, options: AbortOptions): AsyncGenerator<CoveredFile> {
    const todo = [top]
    const turn = yieldEvery(TURN_ROWS)
    for (let id = todo.pop(); id !== undefined; id = todo.pop()) {
      if (this.#excluded.has(id)) continue
      const folders: DirectoryId[] = []
      for await (const entries of listEntries(this.#view, id, options)) {
        for (const { name, fileId, sizeBytes, directoryId } of entries) {
          if (directoryId !== undefined) folders.push(directoryId)
          if (fileId !== undefined) yield this.#file(id, name, { fileId, sizeBytes })
          options.signal?.throwIfAborted()
          await turn()
        }
      }
      for (const folder of folders.reverse()) todo.push(folder)
    }
  }

  #versionedBuckets(): Buckets {
    const buckets = new Map<DirectoryId, Versioning>()
    for (const [, row] of rowsOf(new TreeCursor(this.#pages, this.#version.root), BUCKET_ENTRIES)) {
      const entry = ENTRIES.decode(row)
      if (entry.kind !== 'directory' || !this.#covers(entry.directoryId)) continue
      const versioning = versioningOf(this.#view, entry.directoryId)
      if (versioning !== undefined) buckets.set(entry.directoryId, versioning)
    }
    return buckets
  }

  /**
   * Checks whether the bucket may have earlier versions that are not covered in this state but are
   * retained under the versioning settings `later`. Such versions can even outlive their bucket.
   */
  #omits(bucket: DirectoryId, later: Versioning): boolean {
    return !this.#covers(bucket) || versioningOf(this.#view, bucket)?.join() !== later.join()
  }

  async *#versionsIn(buckets: Buckets, options: AbortOptions): AsyncGenerator<CoveredFile> {
    for await (const rows of this.#view.range(PAST_VERSIONS_RANGE, options)) {
      for (const [, row] of rows) yield* this.#keptVersion(row, buckets)
    }
  }

  *#keptVersion(row: Uint8Array, buckets: Buckets): Generator<CoveredFile> {
    const past = PAST_VERSIONS.decode(row)
    if (past.entry.kind !== 'file' || !isKeptVersion(buckets.get(past.directoryId), past)) return
    const file = this.#file(past.directoryId, past.name, past.entry)
    yield { ...file, path: () => `${file.path()} (earlier version)` }
  }

  #file(directoryId: DirectoryId, name: string, { fileId, sizeBytes }: SizedContent): CoveredFile {
    const path = () => pathAt(this.#view, { directoryId, names: [name] })!
    return { fileId, sizeBytes, name, path }
  }

  #covers(directoryId: DirectoryId): boolean {
    let at = directoryId
    while (!this.#tops.has(at)) {
      if (at === ROOT_DIRECTORY || at === DETACHED || this.#excluded.has(at)) return false
      at = readDirectory(this.#view, at)?.parentId ?? DETACHED
    }
    return true
  }

  #folderAt(path: string): DirectoryId | undefined {
    try {
      return statEntry(this.#view, placeOf(path)).directoryId
    } catch (error) {
      if (!['NOT_FOUND', 'FAILED_PRECONDITION'].includes(toDpsError(error).code)) throw error
      return undefined
    }
  }
}
