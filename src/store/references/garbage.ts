/** Finds garbage: indexed chunks that no reference and no lease keeps. */
import type { AbortOptions } from '../../base/index.js'
import { digestKey } from '../../content/index.js'
import type { ChunkInfo, ChunkStore } from '../chunks/chunk-store.js'
import type { Lease } from '../lease.js'
import type { References } from './references.js'
import type { Sweep } from './sweep.js'

/** Number of digests looked up together. The counts are brought up to date before each such run. */
const RUN_CHUNKS = 512

export interface GarbageOptions extends AbortOptions {
  /** Called with the number of chunks checked since the last call. */
  onChecked?(chunks: number): void
  /** Called with each chunk that only a lease keeps. */
  onLeased?(chunk: ChunkInfo, lease: Lease): void
}

/**
 * Streams garbage in digest order, and then quarantined garbage. The caller must ask {@link Sweep.mayFree} once more in
 * the turn in which it marks a chunk for deletion.
 *
 * @throws DATA_LOSS if a referenced manifest can't be read, because its children are unknown then
 */
export async function* garbage(
  store: Pick<ChunkStore, 'list' | 'damaged'>,
  references: Pick<References, 'settle' | 'referenced'>,
  sweep: Sweep,
  { signal, onChecked, onLeased }: GarbageOptions = {},
): AsyncGenerator<ChunkInfo> {
  const options = signal === undefined ? {} : { signal }
  let run: ChunkInfo[] = []
  const sift = async () => {
    const [unreadable] = await references.settle(options)
    if (unreadable !== undefined) throw unreadable
    const referenced = await references.referenced(run.map(({ digest }) => digest))
    return run.filter((chunk) => {
      if (referenced.has(digestKey(chunk.digest))) return false
      const lease = sweep.leaseOf(chunk)
      if (lease !== undefined) onLeased?.(chunk, lease)
      return sweep.mayFree(chunk)
    })
  }
  for await (const chunk of store.list(options)) {
    run.push(chunk)
    if (run.length < RUN_CHUNKS) continue
    yield* await sift()
    onChecked?.(run.length)
    run = []
  }
  if (run.length > 0) {
    yield* await sift()
    onChecked?.(run.length)
  }
  for await (const chunk of store.damaged(options)) {
    run = [chunk]
    yield* await sift()
  }
}
