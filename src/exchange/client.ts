/** The client side of the chunk exchange protocol. */
import type { CID } from 'multiformats/cid'
import { Uint8ArrayList } from 'uint8arraylist'
import {
  type AbortOptions,
  copyOf,
  DpsError,
  type Part,
  raceSignal,
  toDpsError,
} from '../base/index.js'
import { type Digest, digestOf, discoveryKey } from '../content/index.js'
import {
  CallClient,
  type PeerCallOptions,
  PeerViolationError,
  type StreamOpener,
} from '../network/index.js'
import type { Log, Metrics, RequestIds, UserDelays } from '../observability/index.js'
import type { NewChunk } from '../store/index.js'
import {
  decodeFindReply,
  decodeHasReply,
  decodeReplicateReply,
  decodeRetrieveManyReply,
  decodeRetrieveReply,
  decodeStoreReply,
  decodeSyncReply,
  encodeFindRequest,
  encodeHasRequest,
  encodeReplicateRequest,
  encodeRetrieveManyRequest,
  encodeRetrieveRequest,
  encodeStoreRequest,
  HAS_DIGESTS_MAX,
  type PeerAddress,
  type Replicated,
  type Sharing,
} from './codec.js'
import { isProof, proofOf } from './proofs.js'
import {
  CHUNK_BODY_BYTES_MAX,
  EXCHANGE_PROTOCOL,
  METHOD,
  SMALL_BLOCK_BYTES_MAX,
} from './protocol.js'
import { type BatchedBlock, RetrieveBatches } from './retrieve-batches.js'
import { type StoreOptions, StoreQueue, type Unsynced } from './store-queue.js'

export interface ChunkClientComponents {
  /** This peer's own id. */
  peerId: string
  streams: StreamOpener
  log: Log
  metrics?: Metrics
  userDelays?: Pick<UserDelays, 'noteSlowPeer'>
}

export type ExchangeOptions = Pick<
  PeerCallOptions,
  'signal' | 'timeoutMs' | 'requestId' | 'traceId'
>

// The timeout is long because the peer fetches the whole file or folder before it responds.
const REPLICATE_TIMEOUT_MS = 60 * 60 * 1000
/**
 * How long, in milliseconds, a peer is assumed to remain full after it reports a full disk. During
 * this time, even the first attempt to store chunks asks the peer to wait for free space.
 */
const LATELY_FULL_MS = 10_000
/**
 * Minimum space, in bytes, to reserve for a block of unknown size in a batched response. The
 * reservation is twice the block's expected size, but never less than this.
 */
const GUESSED_BYTES_MIN = 1024

/**
 * Sends individual chunk requests to individual peers. Errors come from the peer (see
 * `ChunkServer`) or from `CallClient`. Use `FetchSession` to fetch from several peers in parallel.
 *
 * Every request except {@link find} reveals digests, with which the peer can fetch the blocks. Send
 * them only to members, to peers that a person has named, and to peers that `find` has confirmed.
 */
export class ChunkClient implements Part {
  readonly serviceId = 'exchange-client'
  readonly #peerId: string
  readonly #calls: CallClient
  /** The queue of chunks being sent to each peer for storage, keyed by peer id. */
  readonly #storing = new Map<string, StoreQueue>()
  /**
   * The peers that have reported that they are freeing disk space. Each entry holds the time of the
   * last report and the number of messages that may be waiting for space on that peer.
   */
  readonly #full = new Map<string, { atMs: number; messages: number }>()
  readonly #batches = new RetrieveBatches((...request) => this.#retrieveMany(...request))
  readonly #userDelays: ChunkClientComponents['userDelays']

  constructor({ peerId, streams, log, metrics, userDelays }: ChunkClientComponents) {
    this.#peerId = peerId
    this.#userDelays = userDelays
    this.#calls = new CallClient(
      {
        streams,
        log: log.child({ component: 'exchange' }),
        ...(metrics === undefined ? {} : { metrics }),
      },
      { protocol: EXCHANGE_PROTOCOL, maxBodyBytes: CHUNK_BODY_BYTES_MAX, receivesBulk: true },
    )
  }

  /** Starts the underlying RPC client. */
  async start(): Promise<void> {
    await this.#calls.start()
  }

  /** Stops the underlying RPC client, which fails all pending requests. */
  async stop(): Promise<void> {
    await this.#calls.stop()
  }

  /**
   * Asks a peer for a block by its discovery key, and resolves once the peer has proven that it knows
   * the CID. A peer that doesn't know it learns nothing with which it could fetch the block.
   *
   * @param options.sizeMaxBytes the size up to which the peer sends the block too. Defaults to 0
   * @returns the unverified bytes of the block, if the peer has sent them
   * @throws NOT_FOUND if the peer doesn't serve the block, `PeerViolationError` if its proof is wrong
   */
  async find(
    peer: string,
    cid: CID,
    { sizeMaxBytes = 0, ...options }: ExchangeOptions & { sizeMaxBytes?: number } = {},
  ): Promise<Uint8ArrayList | undefined> {
    const digest = digestOf(cid)
    const peers = { caller: this.#peerId, provider: peer }
    const proof = proofOf(digest, 'request', peers)
    const request = {
      payload: encodeFindRequest({ key: discoveryKey(digest), proof, sizeMaxBytes }),
    }
    const call = { ...options, replyBodyBytesMax: sizeMaxBytes }
    const { payload, body } = await this.#calls.call(peer, METHOD.find, request, call)
    if (!isProof(decodeFindReply(payload), digest, 'reply', peers))
      throw new PeerViolationError(peer, 'it could not prove that it knows the CID')
    return body.byteLength > 0 ? body : undefined
  }

  /** Checks which of the CIDs the peer has. Returns one boolean per CID, in the same order. */
  async has(
    peer: string,
    cids: readonly CID[],
    { onlyPublic, ...options }: ExchangeOptions & { onlyPublic?: boolean } = {},
  ): Promise<boolean[]> {
    const present: boolean[] = []
    for (let from = 0; from < cids.length; from += HAS_DIGESTS_MAX) {
      const batch = cids.slice(from, from + HAS_DIGESTS_MAX).map(digestOf)
      const payload = encodeHasRequest(batch, onlyPublic)
      const reply = await this.#calls.call(peer, METHOD.has, { payload }, noBody(options))
      present.push(...decodeHasReply(reply.payload, batch.length))
    }
    return present
  }

  /**
   * Retrieves a block of at most `sizeMaxBytes` from a peer. The bytes are not verified, and they
   * still reference the network buffers. Concurrent requests for small blocks from the same peer
   * are batched into one request.
   *
   * @param options.expectedBytes the estimated size. Both sides reserve memory for the largest
   *   response that a request allows, so only two requests with a 4 MiB limit can run at once. A
   *   block that is expected to be small is therefore requested with a small limit first
   * @throws NOT_FOUND if the peer does not have the chunk or is not allowed to send it,
   *   RESOURCE_EXHAUSTED if the chunk is larger than `sizeMaxBytes`, DATA_LOSS if the peer's copy
   *   is corrupt
   */
  async retrieve(
    peer: string,
    cid: CID,
    sizeMaxBytes: number,
    { expectedBytes = sizeMaxBytes, ...options }: ExchangeOptions & { expectedBytes?: number } = {},
  ): Promise<Uint8ArrayList> {
    if (expectedBytes < SMALL_BLOCK_BYTES_MAX) {
      const smallMaxBytes = Math.min(sizeMaxBytes, SMALL_BLOCK_BYTES_MAX)
      const spaceBytes = Math.min(smallMaxBytes, Math.max(GUESSED_BYTES_MIN, 2 * expectedBytes))
      const block = await this.#batches.retrieve(peer, digestOf(cid), spaceBytes, options)
      if (block === 'missing') throw new DpsError('NOT_FOUND', 'the peer does not have the chunk')
      if (block !== 'alone' && block.byteLength <= sizeMaxBytes) return block
      try {
        return await this.#retrieveAlone(peer, cid, smallMaxBytes, options)
      } catch (error) {
        const mayFit =
          sizeMaxBytes > smallMaxBytes && toDpsError(error).code === 'RESOURCE_EXHAUSTED'
        if (!mayFit) throw error
      }
    }
    return this.#retrieveAlone(peer, cid, sizeMaxBytes, options)
  }

  async #retrieveMany(
    peer: string,
    digests: Digest[],
    replyBodyBytesMax: number,
    options: ExchangeOptions,
  ): Promise<BatchedBlock[]> {
    const request = { payload: encodeRetrieveManyRequest(digests, replyBodyBytesMax) }
    const call = { ...options, replyBodyBytesMax }
    const { payload, body } = await this.#calls.call(peer, METHOD.retrieveMany, request, call)
    const reply = decodeRetrieveManyReply(payload, digests.length, body.byteLength)
    if (reply.usersWait) this.#userDelays?.noteSlowPeer()
    const bytes = body.subarray()
    let end = 0
    return reply.sizesBytes.map((sizeBytes, i) => {
      if (sizeBytes === 0) return reply.missing[i] ? 'missing' : 'alone'
      end += sizeBytes
      return new Uint8ArrayList(bytes.subarray(end - sizeBytes, end))
    })
  }

  async #retrieveAlone(
    peer: string,
    cid: CID,
    sizeMaxBytes: number,
    options: ExchangeOptions,
  ): Promise<Uint8ArrayList> {
    const limit = Math.min(sizeMaxBytes, CHUNK_BODY_BYTES_MAX)
    const payload = encodeRetrieveRequest(digestOf(cid), limit)
    const replyBodyBytesMax = limit
    const reply = await this.#calls.call(
      peer,
      METHOD.retrieve,
      { payload },
      { ...options, replyBodyBytesMax },
    )
    this.#readReply(reply.payload)
    return reply.body
  }

  /**
   * Retrieves a block from a peer and writes its bytes to `into` as they arrive. This is faster
   * than {@link ChunkClient.retrieve} because no network buffers are retained. Nothing is written
   * after an abort.
   *
   * @returns the number of bytes written, or the address of another fetcher to ask if
   *   `options.terms` allows a referral
   */
  async retrieveInto(
    peer: string,
    cid: CID,
    into: Uint8Array,
    { terms, isReferred = false, ...options }: ExchangeOptions & Sharing = {},
  ): Promise<number | PeerAddress> {
    const limit = Math.min(into.byteLength, CHUNK_BODY_BYTES_MAX)
    const reply = await this.#calls.call(
      peer,
      METHOD.retrieve,
      { payload: encodeRetrieveRequest(digestOf(cid), limit, { terms, isReferred }) },
      { ...options, replyBodyBytesMax: limit, replyInto: into },
    )
    const helper = this.#readReply(reply.payload)
    if (helper === undefined) return reply.bodyBytes
    if (terms?.insists === false) return helper
    throw new PeerViolationError(peer, 'it sent a referral that the request did not allow')
  }

  /**
   * Decodes a `retrieve` response and records whether the sender is overloaded.
   *
   * @returns the peer that the response refers to, if it is a referral
   */
  #readReply(payload: Uint8Array): PeerAddress | undefined {
    const { usersWait, helper } = decodeRetrieveReply(payload)
    if (usersWait) this.#userDelays?.noteSlowPeer()
    return helper
  }

  /**
   * Returns the number of bytes received on the open stream to the peer. Callers use it to detect
   * progress while a chunk is still incomplete.
   */
  receivedBytes(peer: string): number {
    return this.#calls.receivedBytes(peer)
  }

  /**
   * Stores chunks on the peer's disk. Resolves when all of them are durable there, and reports for
   * each chunk whether it was new to the peer.
   *
   * Concurrent calls are batched into shared messages, and they wait while too many bytes are in
   * flight, so a peer that is slow or is freeing disk space applies backpressure to its callers.
   * The call is idempotent. If it fails, some of the chunks may still have been stored.
   *
   * The caller may reuse the buffers once the call settles. After an abort, that is only true for
   * shared memory.
   *
   * @param lease the transaction that the chunks belong to. The peer keeps the chunks until that
   *   transaction ends.
   * @throws INVALID_ARGUMENT if a chunk is too large, PERMISSION_DENIED if this node is not allowed
   *   to store chunks on the peer, RESOURCE_EXHAUSTED if the peer does not have enough free space,
   *   DATA_LOSS if the bytes don't match their digest
   */
  async store(
    peer: string,
    lease: string,
    chunks: readonly NewChunk[],
    options: StoreOptions = {},
  ): Promise<boolean[]> {
    const tooLarge = chunks.find(({ bytes }) => bytes.byteLength > CHUNK_BODY_BYTES_MAX)
    if (tooLarge !== undefined) {
      const what = `a chunk of ${tooLarge.bytes.byteLength} bytes is too large`
      throw new DpsError('INVALID_ARGUMENT', what)
    }
    options.signal?.throwIfAborted()
    const queue =
      this.#storing.get(peer) ?? new StoreQueue((...message) => this.#send(peer, ...message))
    this.#storing.set(peer, queue)
    try {
      // Wait for every chunk even if one fails, because the caller may reuse the buffers
      // afterwards.
      const all = Promise.allSettled(chunks.map((chunk) => queue.add(lease, chunk, options)))
      return (await raceSignal(all, options.signal)).map((result) => {
        if (result.status === 'rejected') throw result.reason
        return result.value
      })
    } finally {
      if (queue.isIdle) this.#storing.delete(peer)
    }
  }

  /**
   * Asks the peer to flush its chunks to disk, and resolves when all of them are durable.
   *
   * @throws DATA_LOSS if the peer has restarted since it accepted the unsynced chunks
   */
  async sync(peer: string, { runIds }: Unsynced, options: ExchangeOptions = {}): Promise<void> {
    const request = { payload: new Uint8Array(0) }
    const reply = await this.#calls.call(peer, METHOD.sync, request, repeatable(options))
    const runId = decodeSyncReply(reply.payload)
    if ([...runIds].every((each) => each === runId)) return
    throw new DpsError('DATA_LOSS', 'the peer has restarted and may have lost part of the file')
  }

  async #send(
    peer: string,
    lease: string,
    chunks: readonly NewChunk[],
    { unsynced, reserveShare }: Pick<StoreOptions, 'unsynced' | 'reserveShare'>,
    mayWait: () => boolean,
    ids: RequestIds,
  ): Promise<boolean[]> {
    const heads = chunks.map(({ digest, kind, bytes }) => {
      return { digest, kind, sizeBytes: bytes.byteLength }
    })
    const payload = encodeStoreRequest(lease, heads, unsynced !== undefined, reserveShare)
    // Copy shared memory, because the rest of a partially sent frame is still sent after an abort
    // and its bytes must not change.
    const pieces = chunks.map(({ bytes }) =>
      bytes.buffer instanceof SharedArrayBuffer ? copyOf(bytes) : bytes,
    )
    while (true) {
      const full = this.#latelyFull(peer)
      const method = full === undefined ? METHOD.store : METHOD.storeWhenRoom
      if (full !== undefined) full.messages++
      try {
        const body = new Uint8ArrayList(...pieces)
        const reply = await this.#calls.call(peer, method, { payload, body }, repeatable(ids))
        const { stored, runId } = decodeStoreReply(reply.payload, chunks.length)
        if (runId !== '') unsynced?.runIds.add(runId)
        return stored
      } catch (error) {
        if (toDpsError(error).reason !== 'MAKING_ROOM' || (full && !mayWait())) throw error
        const known = this.#full.get(peer) ?? { messages: 0 }
        this.#full.set(peer, Object.assign(known, { atMs: performance.now() }))
      } finally {
        if (full !== undefined) full.messages--
      }
    }
  }

  #latelyFull(peer: string): { messages: number } | undefined {
    const full = this.#full.get(peer)
    if (full === undefined || performance.now() - full.atMs < LATELY_FULL_MS) return full
    if (full.messages === 0) this.#full.delete(peer)
    return undefined
  }

  /**
   * Checks whether chunks may be waiting for free space on the peer's disk. If so, the peer should
   * not be treated as slow or unresponsive.
   */
  isMakingRoom(peer: string): boolean {
    return (this.#full.get(peer)?.messages ?? 0) > 0
  }

  /**
   * Releases a lease on the peer before its transaction ends. Call this once all chunks under the
   * lease are committed.
   */
  async release(peer: string, lease: string, options: AbortOptions = {}): Promise<void> {
    const payload = new TextEncoder().encode(lease)
    await this.#calls.call(peer, METHOD.release, { payload }, repeatable(options))
  }

  /**
   * Asks the peer to fetch the CID and all blocks it references from another peer. Resolves when
   * the copy is complete.
   *
   * @throws PERMISSION_DENIED if the peer does not accept replication requests from this node
   */
  async replicate(
    peer: string,
    cid: CID,
    from: PeerAddress,
    { order, ...options }: ExchangeOptions & { order: Uint8Array },
  ): Promise<Replicated> {
    const payload = encodeReplicateRequest(cid, from, order)
    const reply = await this.#calls.call(
      peer,
      METHOD.replicate,
      { payload },
      noBody({ timeoutMs: REPLICATE_TIMEOUT_MS, ...options }),
    )
    return decodeReplicateReply(reply.payload)
  }
}

/**
 * Marks a call as safe to resend. The calls of a write need this because the writer may keep no
 * copy of the data it has sent, so a lost connection would otherwise fail the whole write.
 */
function repeatable(options: ExchangeOptions): PeerCallOptions {
  return { ...noBody(options), isRepeatable: true }
}

function noBody(options: ExchangeOptions): PeerCallOptions {
  return { ...options, replyBodyBytesMax: 0 }
}
