/** Lists the keys of a bucket whose keys may contain any slashes. */
import type { AbortOptions } from '../../base/index.js'
import { type DirectoryId, entryIn, listEntries, type View } from '../../metadata/index.js'
import type { KeyEntry } from './folder-keys.js'

/** Greater than every other character, so that a key with it is after all keys with the same beginning. */
const LAST = '\u{10ffff}'

export interface ObjectKeysOptions extends AbortOptions {
  /** The smallest key. */
  from: string
  /** Keys that begin with this are not wanted any more. The reader changes it. */
  skip: { prefix: string }
}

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
      // Many keys with this prefix may follow, so the next ones are searched.
      if (skip.prefix === '' || !page.at(-1)!.name.startsWith(skip.prefix)) continue
      next = skip.prefix + LAST
      break
    }
  }
}
