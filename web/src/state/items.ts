/** Combines a photo and its companion files into one entry, and expands it again for actions. */
import {
  type Item,
  itemsOf,
  type RecordedTime,
  type SizedName,
} from '../../../src/base/photo-items'
import type { Entry } from '../api/drive'

/** Groups files from any number of folders. Only files in the same folder can form an item. */
function itemsByFolder<T extends SizedName & { path: string }>(
  files: readonly T[],
  recorded?: RecordedTime<T>,
): Item<T>[] {
  const folders = new Map<string, T[]>()
  for (const file of files) {
    const folder = file.path.slice(0, -file.name.length)
    const siblings = folders.get(folder) ?? []
    folders.set(folder, siblings)
    siblings.push(file)
  }
  return [...folders.values()].flatMap((siblings) => itemsOf(siblings, recorded))
}

/** Returns the entries in their order, with companion files moved into their photo's entry. */
export function withCompanions(entries: readonly Entry[], recorded?: RecordedTime<Entry>): Entry[] {
  const items = itemsByFolder(
    entries.filter(({ kind }) => kind === 'file'),
    recorded,
  )
  const companionsOf = new Map(items.map(({ main, companions }) => [main, companions]))
  return entries.flatMap((entry) => {
    const companions = entry.kind === 'file' ? companionsOf.get(entry) : []
    if (companions === undefined) return []
    return companions.length === 0 ? entry : { ...entry, companions }
  })
}

/** Returns every file that the entries stand for, each photo followed by its companions. */
export function filesOf(entries: readonly Entry[]): Entry[] {
  return entries.flatMap((entry) => {
    if (entry.companions === undefined) return entry
    const { companions, ...main } = entry
    return [main, ...companions]
  })
}

/** Groups paths into items by their names alone, with the main file first in each. */
export function pathsByItem(paths: readonly string[]): string[][] {
  const files = paths.map((path) => ({ path, name: path.split('/').at(-1)!, sizeBytes: 0 }))
  return itemsByFolder(files).map(({ main, companions }) =>
    [main, ...companions].map(({ path }) => path),
  )
}
