/** Combines the requests for small blocks that go to one peer in the same turn of the event loop. */
import { LRUCache } from 'lru-cache'
import type { Uint8ArrayList } from 'uint8arraylist'
import { Batcher, DpsError, firstUpTo, MINUTE_MS, raceSignal, toDpsError } from '../base/index.js'
import type { Digest } from '../content/index.js'
import type { PeerCallOptions } from '../network/index.js'
import { RETRIEVE_DIGESTS_MAX } from './codec.js'

/** Maximum expected size of the blocks of one request. Like a chunk, a reply is useless until all of it has arrived. */
const BATCH_BYTES_MAX = 256 * 1024
/** A peer that doesn't know the method is asked again after this time, because it may have been updated. */
const OLD_PEER_MS = 10 * MINUTE_MS
const OLD_PEERS_MAX = 1024

/** The bytes of a block, `missing` if the peer doesn't have it, or `alone` if it must be requested by itself. */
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
  /** The space that it may take in the reply. */
  sizeBytes: number
  options: BatchOptions
  /** Set once the request is sent. */
  onAbort?: () => void
}

export class RetrieveBatches {
  readonly #send: SendBatch
  readonly #oldPeers = new LRUCache<string, true>({ max: OLD_PEERS_MAX, ttl: OLD_PEER_MS })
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
   * Requests a block together with others. The result is `alone` if there are no others, or if the peer runs version
   * 0.2.0. A request is cancelled when all its callers have aborted.
   *
   * @param sizeBytes the space to reserve for the block in the reply
   */
  async retrieve(
    peer: string,
    digest: Digest,
    sizeBytes: number,
    options: BatchOptions,
  ): Promise<BatchedBlock> {
    if (this.#oldPeers.has(peer)) return 'alone'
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
        if (--callers === 0) controller.abort(new DpsError('CANCELLED', 'no longer needed'))
      }
    }
    const digests = live.map(({ digest }) => digest)
    const bodyBytes = live.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
    try {
      const call = { ...options, signal: controller.signal }
      const blocks = await this.#send(peer, digests, bodyBytes, call)
      let next = 0
      return batch.map((each) => (each === live[next] ? blocks[next++]! : 'alone'))
    } catch (error) {
      if (toDpsError(error).code !== 'UNIMPLEMENTED') throw error
      this.#oldPeers.set(peer, true)
      return batch.map(() => 'alone')
    }
  }
}

/** A request has one deadline, and one id in the peer's log. */
function mayShareRequest({ peer, options }: WantedBlock, other: WantedBlock): boolean {
  return (
    peer === other.peer &&
    options.timeoutMs === other.options.timeoutMs &&
    options.requestId === other.options.requestId &&
    options.traceId === other.options.traceId
  )
}
