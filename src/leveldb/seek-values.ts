/** Looks up keys without LevelDB's Bloom filters. Nothing checks those, and a damaged one makes `get` miss rows. */
import { batches } from '../base/index.js'

const KEYS_AT_ONCE = 32

interface Rows {
  iterator(range: { gte: Uint8Array; lte: Uint8Array }): {
    all(): Promise<[Uint8Array, Uint8Array][]>
  }
}

/** Like `getMany`, but slower. Use it before something is deleted because `get` has found no row. */
export async function seekValues(
  db: Rows,
  keys: readonly Uint8Array[],
): Promise<(Uint8Array | undefined)[]> {
  const values: (Uint8Array | undefined)[] = []
  for await (const some of batches(keys, KEYS_AT_ONCE)) {
    const found = await Promise.all(some.map((key) => db.iterator({ gte: key, lte: key }).all()))
    values.push(...found.map(([row]) => row?.[1]))
  }
  return values
}
