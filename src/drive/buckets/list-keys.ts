/**
 * Builds pages of S3 key listings, in which keys that share a prefix can be rolled up into a single
 * common prefix.
 */
import type { AbortOptions } from '../../base/index.js'
import type { DirectoryId, EntryInfo, View } from '../../metadata/index.js'
import { compareKeys, folderKeys, type KeyEntry } from './folder-keys.js'

export interface ListKeysOptions {
  /** Limits the listing to keys that start with this prefix. */
  prefix: string
  /**
   * Keys that are identical up to the first delimiter after the prefix are rolled up into one item.
   * An empty string disables grouping.
   */
  delimiter: string
  /** Limits the listing to items that sort after this key. */
  after: string
  limit: number
}

export interface KeyPage {
  /** The listed keys and common prefixes. Only keys have an `info`. */
  items: { key: string; info?: EntryInfo }[]
  /** True if more items follow the last one. */
  isTruncated: boolean
}

/** Returns one page of keys from a bucket that is backed by a folder of the drive. */
export function pageOfFolder(
  view: View,
  directoryId: DirectoryId,
  list: ListKeysOptions,
  options: AbortOptions,
): Promise<KeyPage> {
  const { prefix, after, delimiter } = list
  const from = after > prefix ? after : prefix
  const descend = (key: string) => delimiter !== '/' || prefix.startsWith(key)
  return pageOf(folderKeys(view, directoryId, { ...options, from, descend }), list)
}

/**
 * Builds one page of a listing from a stream of keys, applying the prefix, delimiter, start
 * position and limit.
 *
 * @param keys the keys in sorted order. Keys that sort before the prefix are ignored
 * @param skip updated with the current common prefix, so that the producer of `keys` can skip the
 *   remaining keys under it
 */
export async function pageOf(
  keys: AsyncIterable<KeyEntry>,
  { prefix, delimiter, after, limit }: ListKeysOptions,
  skip = { prefix: '' },
): Promise<KeyPage> {
  const items: KeyPage['items'] = []
  if (limit === 0) return { items, isTruncated: false }
  for await (const { key, info } of keys) {
    if (!key.startsWith(prefix)) {
      if (compareKeys(key, prefix) > 0) break
      continue
    }
    const cut = delimiter === '' ? -1 : key.indexOf(delimiter, prefix.length)
    const item = cut === -1 ? key : key.slice(0, cut + delimiter.length)
    // Folders appear only as prefixes.
    if (cut === -1 && info.kind === 'directory') continue
    if (cut !== -1) {
      skip.prefix = item
      if (item === items.at(-1)?.key) continue
    }
    if (after !== '' && compareKeys(item, after) <= 0) continue
    if (items.length === limit) return { items, isTruncated: true }
    items.push(cut === -1 ? { key, info } : { key: item })
  }
  return { items, isTruncated: false }
}
