/**
 * Loads the blocks that a write sends. They are not cached locally, because a file may be larger
 * than this node's disk.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, copyOf, runs } from '../base/index.js'
import { cidOf, digestOf, type LoadManifest } from '../content/index.js'
import { SLAB_BYTES } from '../ingest/index.js'
import { FETCH_TIMEOUT_MS, type FilesNetwork, getIfIntact } from '../read/index.js'
import type { ChunkStore, NewChunk } from '../store/index.js'

export interface BlockLoaderComponents {
  store: Pick<ChunkStore, 'get'>
  network: Pick<FilesNetwork, 'openSession'>
}

/**
 * Returns a function that loads blocks from the local disk, falling back to other members.
 *
 * @param root the CID of the file whose holders are asked for the blocks
 * @param options.holders the nodes that have the blocks, for a file that the cluster doesn't know
 *   yet
 */
export function blockLoader(
  { store, network }: BlockLoaderComponents,
  root: CID,
  { signal, holders }: AbortOptions & { holders?: readonly string[] } = {},
): LoadManifest {
  return async (cid, where) => {
    const here = await getIfIntact(store, digestOf(cid), signal)
    if (here !== undefined) return here
    // Consecutive calls share the same fetch session.
    const session = network.openSession(root, { timeoutMs: FETCH_TIMEOUT_MS, membersOnly: true })
    try {
      const ref = { cid, offset: where?.offset, ...(holders && { holders }) }
      return await session.fetch(ref, undefined, { signal })
    } finally {
      session.close()
    }
  }
}

export interface UnloadedBlock extends Pick<NewChunk, 'digest' | 'kind'> {
  sizeBytes: number
  offset?: number
  load: LoadManifest
}

/**
 * Loads blocks in batches of up to 4 MiB, and yields the batches in order. The blocks in a batch
 * are loaded concurrently.
 */
export async function* loadedRuns<T extends UnloadedBlock>(
  blocks: AsyncIterable<T> | Iterable<T>,
): AsyncGenerator<(T & NewChunk)[]> {
  for await (const run of runs(blocks, SLAB_BYTES)) {
    yield await Promise.all(
      run.map(async (block) => {
        const { digest, kind, offset, load } = block
        return { ...block, bytes: await load(cidOf(kind, digest), { offset }) }
      }),
    )
  }
}

/**
 * Returns a chunk that is safe to retain. If its bytes are in shared memory, they are copied,
 * because the caller reuses that buffer.
 */
export function withOwnBytes(chunk: NewChunk): NewChunk {
  if (!(chunk.bytes.buffer instanceof SharedArrayBuffer)) return chunk
  return { ...chunk, bytes: copyOf(chunk.bytes) }
}
