/**
 * The identical copies that one tile of the timeline stands for. Only Delete covers several of them,
 * and every other action says that it covers one.
 */
import { roleOf, VARIANT_ROLES } from '../../../src/base/photo-items'
import type { Entry } from '../api/drive'
import { filesOf } from './items'

/** Returns a tile's copies as separate entries, starting with the one that it shows. */
export function copiesIn({ copies = [], moreCopies, ...shown }: Entry): Entry[] {
  return [shown, ...copies]
}

/** Counts the copies that tiles have besides the ones that they show, or returns '' for none. */
export function otherCopiesOf(tiles: readonly Pick<Entry, 'copies' | 'moreCopies'>[]): string {
  const count = tiles.reduce(
    (sum, { copies = [], moreCopies = 0 }) => sum + copies.length + moreCopies,
    0,
  )
  return count === 0
    ? ''
    : `${count.toLocaleString('en-US')} identical ${count === 1 ? 'copy' : 'copies'}`
}

/** Returns an entry's files, followed by the edited, RAW and Live files that only a copy has. */
export function variantsIn(entry: Entry): Entry[] {
  const files = filesOf([copiesIn(entry)[0]!])
  for (const copy of entry.copies ?? []) {
    for (const [at, file] of filesOf([copy]).entries()) {
      const role = roleOf(file.name)
      // The main file of a copy is identical to one of the tile's files, whatever its name.
      const isKnown = ({ name, sizeBytes }: Entry) =>
        sizeBytes === file.sizeBytes && (at === 0 || roleOf(name) === role)
      if ((at === 0 || VARIANT_ROLES.includes(role)) && !files.some(isKnown)) files.push(file)
    }
  }
  return files
}
