/** Fetches a large file in runs of consecutive chunks, each of which fits into one slab. */
import type { CID } from 'multiformats/cid'
import { childController, DpsError, runs } from '../base/index.js'
import { type FileChunk, formatCid, type SlabPool } from '../content/index.js'
import { afterBoth, SLAB_BYTES } from '../ingest/index.js'

/** Consecutive chunks of a file, each with its destination in a slab. */
export type ChunkRun = readonly (FileChunk & { into: Uint8Array })[]

export interface RunSteps {
  signal: AbortSignal
  /**
   * Writes the bytes of each chunk in a run to its destination buffer. Several runs are filled
   * concurrently. The promise must not settle before the last write has finished.
   */
  fill(run: ChunkRun, signal: AbortSignal): Promise<unknown>
  /** Receives the bytes of each filled run, one run at a time and in file order. */
  consume(bytes: Uint8Array, run: ChunkRun): Promise<void> | undefined
  /** Called before the buffer of a run of chunks is reused, even after an error. */
  release(run: ChunkRun): void
}

/**
 * Fetches a file in runs of consecutive chunks. Fills as many runs concurrently as fit into the
 * free slabs, and consumes the runs in order.
 *
 * @throws the first error from a step or from `chunks`, once all steps have settled
 */
export async function fetchInRuns(
  chunks: AsyncIterable<FileChunk>,
  slabs: SlabPool,
  { signal: parent, fill, consume, release }: RunSteps,
): Promise<void> {
  const controller = childController(parent)
  const { signal } = controller
  // This is not a `SerialQueue`, because an error must stop all later steps.
  let inOrder: Promise<void> = Promise.resolve()
  try {
    for await (const refs of runs(chunks, SLAB_BYTES)) {
      const bytes = refs.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
      const slab = await slabs.acquire({ signal, bytes })
      let end = 0
      const run = refs.map((ref) => {
        end += ref.sizeBytes
        return { ...ref, into: slab.buffer.subarray(end - ref.sizeBytes, end) }
      })
      const filled = fill(run, signal)
      filled.catch((error) => controller.abort(error))
      inOrder = afterBoth(inOrder, filled)
        .then(() => consume(slab.buffer, run))
        .finally(() => {
          release(run)
          slab.release()
        })
      inOrder.catch((error) => controller.abort(error))
    }
    await inOrder
  } catch (error) {
    controller.abort(error)
    await inOrder.catch(() => {})
    throw error
  } finally {
    controller.dispose()
  }
}

/**
 * Waits for all promises like `Promise.all`, but rejects only after all of them have settled, so
 * that their buffers are no longer in use.
 */
export async function allSettledOrThrow<T>(work: readonly (Promise<T> | T)[]): Promise<T[]> {
  const results = await Promise.allSettled(work)
  return results.map((result) => {
    if (result.status === 'rejected') throw result.reason
    return result.value
  })
}

/**
 * Creates the error for a file whose chunks are intact but whose overall SHA-256 hash doesn't match
 * its manifest.
 */
export function wrongFileHash(cid: CID): DpsError {
  return new DpsError(
    'DATA_LOSS',
    `${formatCid(cid)}: the file does not match its SHA-256 checksum`,
    {
      reason: 'WRONG_FILE_HASH',
      hint: 'its manifest is invalid; ask the publisher to publish it again',
    },
  )
}
