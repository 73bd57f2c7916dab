/**
 * Computes folder sizes for directory listings. The current state has usage counters for this.
 * Sealed states do not, so their entries have to be added up.
 */
import { type AbortOptions, toDpsError } from '../../base/index.js'
import type { View } from '../state-machine/index.js'
import { listEntries } from './reads.js'
import type { DirectoryId } from './types.js'
import { usageOf } from './usage.js'

/** Maximum number of entries to read when computing the size of one folder. */
const FOLDER_ENTRIES_MAX = 10_000
/** Maximum number of entries to read across all folders in one listing. */
const LISTING_ENTRIES_MAX = 200_000

export interface FolderSize {
  sizeBytes: number
  /** True if counting stopped at a limit, in which case `sizeBytes` is a lower bound. */
  sizeIsPartial: boolean
}

/**
 * Computes the recursive size of folders. Calls may run concurrently. With `hasUsage`, sizes come
 * from the usage counters. Otherwise, one call reads at most `folderEntriesMax` entries and all
 * calls together at most `listingEntriesMax`, after which sizes are partial.
 */
export class FolderSizes {
  readonly #view: View
  readonly #hasUsage: boolean
  readonly #folderMax: number
  #left: number

  constructor(
    view: View,
    {
      hasUsage = false,
      folderEntriesMax = FOLDER_ENTRIES_MAX,
      listingEntriesMax = LISTING_ENTRIES_MAX,
    }: { hasUsage?: boolean; folderEntriesMax?: number; listingEntriesMax?: number } = {},
  ) {
    this.#view = view
    this.#hasUsage = hasUsage
    this.#folderMax = folderEntriesMax
    this.#left = listingEntriesMax
  }

  /** Returns the total size of the files in a folder and its subfolders. */
  async below(folder: DirectoryId, options: AbortOptions = {}): Promise<FolderSize> {
    if (this.#hasUsage)
      return { sizeBytes: usageOf(this.#view, folder).files.bytes, sizeIsPartial: false }
    let sizeBytes = 0
    let left = Math.min(this.#folderMax, this.#left)
    // `walkEntries` is not used here, because its pages could exceed the limits.
    const todo = [folder]
    for (let id = todo.pop(); id !== undefined; id = todo.pop()) {
      if (Math.min(left, this.#left) <= 0) return { sizeBytes, sizeIsPartial: true }
      // The folder itself counts too, because reading an empty folder also takes work.
      left--
      this.#left--
      try {
        // Reading one entry beyond the limit reveals whether there are more.
        const listing = { ...options, limit: left + 1 }
        for await (const page of listEntries(this.#view, id, listing)) {
          for (const entry of page) {
            if (Math.min(left, this.#left) <= 0) return { sizeBytes, sizeIsPartial: true }
            left--
            this.#left--
            sizeBytes += entry.sizeBytes
            if (entry.directoryId !== undefined) todo.push(entry.directoryId)
          }
        }
      } catch (error) {
        // The folder was removed after it was listed.
        if (toDpsError(error).code !== 'NOT_FOUND') throw error
      }
    }
    return { sizeBytes, sizeIsPartial: false }
  }
}
