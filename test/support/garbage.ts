import { expect } from 'vitest'
import { digestHex } from '../../src/content/index.js'
import { GarbageSearch } from '../../src/healing/space/garbage.js'
import type { ChunkInfo, ChunkStore, References } from '../../src/store/index.js'
import { all } from './chunk-store-suite.js'

/**
 * The chunks that a collection would free now. Checks that a look at the whole index finds the
 * same.
 */
export async function garbageOf(store: ChunkStore, references: References): Promise<ChunkInfo[]> {
  const sweep = references.sweep()
  try {
    const search = new GarbageSearch({ references }, { isFull: false, keepsCache: false })
    const found: ChunkInfo[] = []
    await search.sort()
    await search.free(0, async (chunks) => void found.push(...chunks.filter(sweep.mayFree)))
    const stored = await all(store.list())
    const isReferenced = await references.areReferenced(stored.map(({ digest }) => digest))
    const unneeded = stored.filter((chunk, i) => !isReferenced[i] && sweep.mayFree(chunk))
    const names = (chunks: ChunkInfo[]) => chunks.map(({ digest }) => digestHex(digest)).sort()
    expect(names(found)).toEqual(names(unneeded))
    const damaged = await search.garbageAmong(await all(store.corruptChunks()))
    return [...found, ...damaged.filter(sweep.mayFree)]
  } finally {
    sweep.end()
  }
}
