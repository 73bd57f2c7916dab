/** Sizes of folders for a listing, from the counters of usage. Sealed states lack these, so their entries are added up. */
import { type AbortOptions, toDpsError } from '../../base/index.js'
import type { View } from '../machine/index.js'
import { listEntries } from './reads.js'
import type { DirectoryId } from './types.js'
import { usageOf } from './usage.js'

/** Entries read for one folder at most. */
const FOLDER_ENTRIES_MAX = 10_000
/** Entries read for all folders of one listing at most. */
const LISTING_ENTRIES_MAX = 200_000

export interface FolderSize {
  sizeBytes: number
  /** True when a limit ended the count, so the folder holds at least `sizeBytes`. */
  sizeIsPartial: boolean
}

/**
 * Adds up the sizes of the files below folders. Calls may run at the same time. Without `hasUsage`, one call reads at most
 * `folderEntriesMax` entries, and all calls together at most `listingEntriesMax`. Beyond that, a size is partial.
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

  async below(folder: DirectoryId, options: AbortOptions = {}): Promise<FolderSize> {
    if (this.#hasUsage)
      return { sizeBytes: usageOf(this.#view, folder).files.bytes, sizeIsPartial: false }
    let sizeBytes = 0
    let left = Math.min(this.#folderMax, this.#left)
    // Not with `walkEntries`, because its pages could be larger than the limits.
    const todo = [folder]
    for (let id = todo.pop(); id !== undefined; id = todo.pop()) {
      if (Math.min(left, this.#left) <= 0) return { sizeBytes, sizeIsPartial: true }
      // The folder itself counts too: reading an empty one is also work.
      left--
      this.#left--
      try {
        // One entry more than allowed shows whether there are more.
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
        // Removed since it was listed.
        if (toDpsError(error).code !== 'NOT_FOUND') throw error
      }
    }
    return { sizeBytes, sizeIsPartial: false }
  }
}
