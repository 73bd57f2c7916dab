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
export type SavedEntry = EntryInfo

/** A read-only namespace with the contents of its files, from salvaged disks or a vault snapshot. */
export class SavedFiles {
  readonly #view: View
  readonly #blocks: SavedBlocks

  constructor(view: View, blocks: SavedBlocks) {
    this.#view = view
    this.#blocks = blocks
  }

  /** The size of all different contents. */
  get sizeBytes(): number {
    return namespaceTotals(this.#view).sizeBytes
  }

  /**
   * @param path in the cluster, like `/photos/a.jpg`
   * @throws NOT_FOUND if it doesn't exist
   */
  stat(path: string): SavedEntry {
    return statEntry(this.#view, placeOf(path))
  }

  async *entries(directoryId: DirectoryId, options: AbortOptions = {}): AsyncGenerator<SavedEntry> {
    for await (const page of listEntries(this.#view, directoryId, options)) yield* page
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
