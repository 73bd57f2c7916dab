/** Gives `composeFile` access to the chunks on this disk, and stores new ones. */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../base/index.js'
import {
  type ComposeStore,
  digestOf,
  eachOnce,
  formatCid,
  type HashPool,
  kindOf,
  type LoadManifest,
  treeBlocks,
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
 * Stores all manifests of a file on this disk, and none of its chunks. A file that shares some of them can then be
 * described without knowing which source has which.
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
  for await (const _ of treeBlocks(cid, keep, { signal: options.signal, skip: eachOnce() }));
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
