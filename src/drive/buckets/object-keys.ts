/** Lists the keys of a bucket with a flat key space, in which keys may contain slashes anywhere. */
import type { AbortOptions } from '../../base/index.js'
import { type DirectoryId, entryIn, listEntries, type View } from '../../metadata/index.js'
import type { KeyEntry } from './folder-keys.js'

/**
 * The highest Unicode code point. Appending it to a prefix gives a key that sorts after the other
 * keys with that prefix.
 */
const LAST = '\u{10ffff}'

export interface ObjectKeysOptions extends AbortOptions {
  /** The key at which the listing starts (inclusive). */
  from: string
  /** Prefix of the keys to skip. The consumer updates it while iterating. */
  skip: { prefix: string }
}

/**
 * Yields the keys of a flat bucket in sorted order, starting at `from` and omitting keys that start
 * with `skip.prefix`.
 */
export async function* objectKeys(
  view: View,
  directoryId: DirectoryId,
  { from, skip, signal }: ObjectKeysOptions,
): AsyncGenerator<KeyEntry> {
  const first = from === '' ? undefined : entryIn(view, directoryId, from)
  if (first !== undefined) yield { key: from, info: first }
  let next: string | undefined = from
  while (next !== undefined) {
    const pages = listEntries(view, directoryId, { after: next, ...(signal && { signal }) })
    next = undefined
    for await (const page of pages) {
      for (const info of page) {
        if (skip.prefix === '' || !info.name.startsWith(skip.prefix)) yield { key: info.name, info }
      }
      // Many more keys with this prefix may follow, so seek past them instead of reading them.
      if (skip.prefix === '' || !page.at(-1)!.name.startsWith(skip.prefix)) continue
      next = skip.prefix + LAST
      break
    }
  }
}
