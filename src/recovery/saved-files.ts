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

/** A file, folder or symlink, as the metadata lists it. */
export interface SavedEntry
  extends Pick<EntryInfo, 'name' | 'kind' | 'sizeBytes' | 'fileId' | 'target' | 'directoryId'> {
  attributes: Pick<EntryInfo['attributes'], 'mode' | 'mtimeNs'>
}

/** The folder tree of saved files. The methods of {@link SavedFiles} describe its contract. */
export interface SavedNames {
  sizeBytes(): number
  stat(path: string): SavedEntry
  entries(directoryId: DirectoryId, options: AbortOptions): AsyncIterable<SavedEntry>
}

/** Returns the folder tree of a cluster's state. */
export function namesIn(view: View): SavedNames {
  return {
    sizeBytes: () => namespaceTotals(view).sizeBytes,
    stat: (path) => statEntry(view, placeOf(path)),
    async *entries(directoryId, options) {
      for await (const page of listEntries(view, directoryId, options)) yield* page
    },
  }
}

/** A read-only namespace with the contents of its files, from salvaged disks or a vault snapshot. */
export class SavedFiles {
  readonly #names: SavedNames
  readonly #blocks: SavedBlocks
  /** The folders and buckets whose files are listed, although their contents were left out on purpose. */
  readonly excludedPaths: readonly string[]

  constructor(names: SavedNames, blocks: SavedBlocks, excludedPaths: readonly string[] = []) {
    this.excludedPaths = excludedPaths
    this.#names = names
    this.#blocks = blocks
  }

  /** The size of all different contents. */
  get sizeBytes(): number {
    return this.#names.sizeBytes()
  }

  /**
   * @param path in the cluster, like `/photos/a.jpg`
   * @throws NOT_FOUND if it doesn't exist
   */
  stat(path: string): SavedEntry {
    return this.#names.stat(path)
  }

  async *entries(directoryId: DirectoryId, options: AbortOptions = {}): AsyncGenerator<SavedEntry> {
    yield* this.#names.entries(directoryId, options)
  }

  /** Begins a plan for reading the contents of files. */
  plan<File>(): ReadPlan<File> {
    return new ReadPlan(this.#blocks)
  }

  /** For what the caller must remember about each file. */
  table<T>(): ScratchTable<T> {
    return this.#blocks.scratch.table()
  }

  /** Whether a local file of the right size has the bytes of this content. Compares it with the manifests' digests. */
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
