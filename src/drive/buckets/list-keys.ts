/** Lists keys as S3 does: keys with the same beginning can be combined into one prefix. */
import type { AbortOptions } from '../../base/index.js'
import type { DirectoryId, EntryInfo, View } from '../../metadata/index.js'
import { compareKeys, folderKeys, type KeyEntry } from './folder-keys.js'

export interface ListKeysOptions {
  /** Only keys that begin with this. */
  prefix: string
  /** All keys that are equal up to the next delimiter after the prefix are one item. Empty: none are combined. */
  delimiter: string
  /** Only items after this one. */
  after: string
  limit: number
}

export interface KeyPage {
  /** Keys with their entries, and prefixes without. */
  items: { key: string; info?: EntryInfo }[]
  /** True if more items follow the last one. */
  isTruncated: boolean
}

/** Lists the keys of a bucket that is a folder. */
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
 * @param keys in their order. Those before the prefix are left out
 * @param skip tells the source of the keys which ones it may leave out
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
