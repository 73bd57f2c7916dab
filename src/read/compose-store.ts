/** Gives `composeFile` access to the locally stored chunks, and stores the new ones. */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../base/index.js'
import {
  type ComposeStore,
  digestOf,
  formatCid,
  type HashPool,
  kindOf,
  type LoadManifest,
  remoteTreeBlocks,
} from '../content/index.js'
import type { ChunkStore, Lease, NewChunk } from '../store/index.js'
import { getIfIntact } from './fetch-run.js'

/**
 * Number of buffered bytes at which new chunks are written to the store. Chunks are batched because
 * each write has a fixed cost.
 */
const WRITE_BYTES = 2 * 1024 * 1024
/** Maximum number of concurrent writes to the store. Hashing continues while they run. */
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
 * Stores all manifests of a file locally, but none of its chunks. A file that shares some of these
 * manifests can then be described without knowing which source has each one.
 */
export async function keepManifests(
  { store }: Pick<ComposeStoreComponents, 'store'>,
  cid: CID,
  { load, ...options }: ComposeStoreOptions & { load: LoadManifest },
): Promise<void> {
  if (kindOf(cid) === 'chunk') return
  const keep: LoadManifest = async (manifest, where) => {
    const bytes = await load(manifest, where)
    await store.put([{ digest: digestOf(manifest), kind: 'manifest', bytes }], options)
    return bytes
  }
  for await (const _ of remoteTreeBlocks(cid, keep, { signal: options.signal }));
}

/**
 * Creates the storage for `composeFile`. New chunks are written to the local disk.
 *
 * @param options.lease protects the new chunks from garbage collection
 * @param options.load loads existing chunks and manifests. If omitted, loading fails with
 *   UNAVAILABLE unless they are stored locally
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
      throw new DpsError('UNAVAILABLE', `${formatCid(cid)} is not stored on this node`)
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
