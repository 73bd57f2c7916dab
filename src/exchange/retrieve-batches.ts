/**
 * Batches the requests for small blocks that are made to the same peer in one turn of the event
 * loop.
 */
import type { Uint8ArrayList } from 'uint8arraylist'
import { Batcher, DpsError, firstUpTo, raceSignal } from '../base/index.js'
import type { Digest } from '../content/index.js'
import type { PeerCallOptions } from '../network/index.js'
import { RETRIEVE_DIGESTS_MAX } from './codec.js'

/**
 * Maximum total expected size, in bytes, of the blocks in one request. It is about the size of a
 * chunk, because a response can't be used until all of it has arrived.
 */
const BATCH_BYTES_MAX = 256 * 1024

/**
 * The result for one block in a batch: its bytes, `missing` if the peer does not have it, or
 * `alone` if it must be requested separately.
 */
export type BatchedBlock = Uint8ArrayList | 'missing' | 'alone'

type BatchOptions = Pick<PeerCallOptions, 'signal' | 'timeoutMs' | 'requestId' | 'traceId'>

/** Sends one `retrieve-many` request, and returns a result for each digest. */
type SendBatch = (
  peer: string,
  digests: Digest[],
  bodyBytesMax: number,
  options: BatchOptions,
) => Promise<BatchedBlock[]>

interface WantedBlock {
  peer: string
  digest: Digest
  /** Number of bytes reserved for the block in the response. */
  sizeBytes: number
  options: BatchOptions
  /** Called when the caller aborts. Set once the request has been sent. */
  onAbort?: () => void
}

/**
 * Combines concurrent requests for small blocks from the same peer into `retrieve-many` requests.
 */
export class RetrieveBatches {
  readonly #send: SendBatch
  readonly #batcher = new Batcher<WantedBlock, BatchedBlock>({
    concurrency: Infinity,
    choose(waiting) {
      const together = waiting.filter((each) => mayShareRequest(each, waiting[0]!))
      return firstUpTo(BATCH_BYTES_MAX, together.slice(0, RETRIEVE_DIGESTS_MAX))
    },
    handle: (batch) => this.#handle(batch),
  })

  constructor(send: SendBatch) {
    this.#send = send
  }

  /**
   * Requests a block as part of a batch. Returns `alone` if there are no other blocks to batch it
   * with. The batch request is cancelled once all of its callers have aborted.
   *
   * @param sizeBytes the space to reserve for the block in the response
   */
  async retrieve(
    peer: string,
    digest: Digest,
    sizeBytes: number,
    options: BatchOptions,
  ): Promise<BatchedBlock> {
    const wanted: WantedBlock = { peer, digest, sizeBytes, options }
    try {
      return await raceSignal(this.#batcher.add(wanted), options.signal)
    } catch (error) {
      wanted.onAbort?.()
      throw error
    }
  }

  async #handle(batch: readonly WantedBlock[]): Promise<BatchedBlock[]> {
    const live = batch.filter(({ options }) => !options.signal?.aborted)
    if (live.length < 2) return batch.map(() => 'alone')
    const { peer, options } = live[0]!
    const controller = new AbortController()
    let callers = live.length
    for (const each of live) {
      each.onAbort = () => {
        if (--callers === 0)
          controller.abort(new DpsError('CANCELLED', 'the request is no longer needed'))
      }
    }
    const digests = live.map(({ digest }) => digest)
    const bodyBytes = live.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
    const call = { ...options, signal: controller.signal }
    const blocks = await this.#send(peer, digests, bodyBytes, call)
    let next = 0
    return batch.map((each) => (each === live[next] ? blocks[next++]! : 'alone'))
  }
}

/**
 * Checks whether two blocks can be fetched in the same request. They must have the same peer,
 * timeout and ids, because a request has a single deadline and a single id in the peer's log.
 */
function mayShareRequest({ peer, options }: WantedBlock, other: WantedBlock): boolean {
  return (
    peer === other.peer &&
    options.timeoutMs === other.options.timeoutMs &&
    options.requestId === other.options.requestId &&
    options.traceId === other.options.traceId
  )
}
