/** Gives `composeFile` access to the chunks on this disk, and stores new ones. */
import { type AbortOptions, DpsError } from '../base/index.js'
import {
  type ComposeStore,
  digestOf,
  formatCid,
  type HashPool,
  type LoadManifest,
} from '../content/index.js'
import type { ChunkStore, Lease, NewChunk } from '../store/index.js'
import { getIfIntact } from './fetch-run.js'

/** New chunks are written together when they have this size, because each write has a fixed cost. */
const WRITE_BYTES = 2 * 1024 * 1024
/** Writes that run at the same time. Meanwhile, the next chunks are hashed. */
const WRITES_MAX = 3

export interface ComposeStoreComponents {
  store: Pick<ChunkStore, 'put' | 'get'>
  hashes: HashPool
}

interface ComposeStoreOptions extends AbortOptions {
  lease: Lease
  load?: LoadManifest | undefined
}

/**
 * Returns the storage for `composeFile`. New chunks go to this disk.
 *
 * @param options.lease protects new chunks
 * @param options.load loads existing chunks and manifests. By default they must be on this disk (UNAVAILABLE)
 */
export function composeStoreOf(
  { store, hashes }: ComposeStoreComponents,
  { load, ...options }: ComposeStoreOptions,
): ComposeStore {
  const { signal } = options
  const put = async (chunks: NewChunk[]) => {
    await store.put(chunks, options)
  }
  const writing = new Set<Promise<void>>()
  let gathered: NewChunk[] = []
  let gatheredBytes = 0
  let failure: { error: unknown } | undefined
  const writeGathered = () => {
    if (gathered.length === 0) return
    const written = put(gathered)
      .catch((error) => {
        failure ??= { error }
      })
      .finally(() => writing.delete(written))
    writing.add(written)
    gathered = []
    gatheredBytes = 0
  }
  const settled = async () => {
    writeGathered()
    await Promise.all(writing)
    if (failure !== undefined) throw failure.error
  }
  return {
    settled,
    load: async (cid, where) => {
      await settled()
      if (load !== undefined) return load(cid, { ...where, signal })
      const bytes = await getIfIntact(store, digestOf(cid), signal)
      if (bytes !== undefined) return bytes
      throw new DpsError('UNAVAILABLE', `${formatCid(cid)} is not stored here`)
    },
    addChunk: async (bytes) => {
      const digest = await hashes.digest(bytes, options)
      if (writing.size >= WRITES_MAX) await Promise.race(writing)
      if (failure !== undefined) throw failure.error
      gathered.push({ digest, kind: 'chunk', bytes })
      gatheredBytes += bytes.length
      if (gatheredBytes >= WRITE_BYTES) writeGathered()
      return digest
    },
    emit: (block) => put([{ ...block, kind: 'manifest' }]),
  }
}
