import type { FileHandle } from 'node:fs/promises'
import type { AbortOptions } from '../base/index.js'
import { cidOfBytes, fileChunks } from '../content/index.js'
import {
  type DirectoryId,
  type EntryInfo,
  type FileId,
  listEntries,
  namespaceTotals,
  placeOf,
  statEntry,
  type View,
} from '../metadata/index.js'
import type { ScratchTable } from '../vault/index.js'
import { hasChunk, ReadPlan, unlessLost } from './read-plan.js'
import type { SavedBlocks } from './saved-blocks.js'

/** A file, folder or symlink in the recovered metadata. */
export interface SavedEntry
  extends Pick<EntryInfo, 'name' | 'kind' | 'sizeBytes' | 'fileId' | 'target' | 'directoryId'> {
  attributes: Pick<EntryInfo['attributes'], 'mode' | 'mtimeNs'>
}

/**
 * The directory tree of the recovered files. Its methods behave like those of {@link SavedFiles}.
 */
export interface SavedNames {
  sizeBytes(): number
  stat(path: string): SavedEntry
  entries(directoryId: DirectoryId, options: AbortOptions): AsyncIterable<SavedEntry>
}

/** Returns the directory tree stored in a view of the cluster's state. */
export function namesIn(view: View): SavedNames {
  return {
    sizeBytes: () => namespaceTotals(view).sizeBytes,
    stat: (path) => statEntry(view, placeOf(path)),
    async *entries(directoryId, options) {
      for await (const page of listEntries(view, directoryId, options)) yield* page
    },
  }
}

/** A read-only view of recovered files and their data, from salvaged disks or a vault snapshot. */
export class SavedFiles {
  readonly #names: SavedNames
  readonly #blocks: SavedBlocks
  /**
   * The folders and buckets whose files are listed, but whose data was deliberately excluded from
   * the backup.
   */
  readonly excludedPaths: readonly string[]

  constructor(names: SavedNames, blocks: SavedBlocks, excludedPaths: readonly string[] = []) {
    this.excludedPaths = excludedPaths
    this.#names = names
    this.#blocks = blocks
  }

  /** The total size of the files, in bytes. Identical files are counted once. */
  get sizeBytes(): number {
    return this.#names.sizeBytes()
  }

  /**
   * Returns the file, folder or symlink at a path.
   *
   * @param path a path in the cluster, such as `/photos/a.jpg`
   * @throws NOT_FOUND if the path doesn't exist
   */
  stat(path: string): SavedEntry {
    return this.#names.stat(path)
  }

  /** Yields the files, subfolders and symlinks directly inside a folder. */
  async *entries(directoryId: DirectoryId, options: AbortOptions = {}): AsyncGenerator<SavedEntry> {
    yield* this.#names.entries(directoryId, options)
  }

  /** Creates an empty plan for reading the data of many files. */
  plan<File>(): ReadPlan<File> {
    return new ReadPlan(this.#blocks)
  }

  /**
   * Creates a temporary table, backed by disk, in which the caller can keep its own data about each
   * file.
   */
  table<T>(): ScratchTable<T> {
    return this.#blocks.scratch.table()
  }

  /**
   * Checks whether a local file has the same bytes as the file `fileId`, by comparing it with the
   * chunk digests in the manifests. The caller must already have compared the sizes.
   */
  async isIn(fileId: FileId, file: FileHandle, { signal }: AbortOptions): Promise<boolean> {
    const cid = cidOfBytes(fileId)
    const { load, close } = this.#blocks.open(cid)
    try {
      for await (const chunk of fileChunks(cid, load)) {
        signal?.throwIfAborted()
        if (!(await hasChunk(file, chunk))) return false
      }
      return true
    } catch (error) {
      return unlessLost(error) ?? false
    } finally {
      close?.()
    }
  }
}
