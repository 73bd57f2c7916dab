/** The client side of the exchange. */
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
import { type Digest, digestOf } from '../content/index.js'
import {
  CallClient,
  type PeerCallOptions,
  PeerViolationError,
  type StreamOpener,
} from '../network/index.js'
import type { Log, Metrics, RequestIds, UserDelays } from '../observability/index.js'
import type { NewChunk } from '../store/index.js'
import {
  decodeHasReply,
  decodeReplicateReply,
  decodeRetrieveManyReply,
  decodeRetrieveReply,
  decodeStoreReply,
  decodeSyncReply,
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
import {
  CHUNK_BODY_BYTES_MAX,
  EXCHANGE_PROTOCOL,
  METHOD,
  SMALL_BLOCK_BYTES_MAX,
} from './protocol.js'
import { type BatchedBlock, RetrieveBatches } from './retrieve-batches.js'
import { type StoreOptions, StoreQueue, type Unsynced } from './store-queue.js'

export interface ChunkClientComponents {
  streams: StreamOpener
  log: Log
  metrics?: Metrics
  userDelays?: Pick<UserDelays, 'noteSlowPeer'>
}

export type ExchangeOptions = Pick<
  PeerCallOptions,
  'signal' | 'timeoutMs' | 'requestId' | 'traceId'
>

// The other peer fetches a whole file or folder before it answers.
const REPLICATE_TIMEOUT_MS = 60 * 60 * 1000
/** A peer that was full will probably be so again. For this long, its messages may wait there at the first attempt. */
const LATELY_FULL_MS = 10_000
/** The space that a block of unknown size gets in a shared reply is twice its expected size, and at least this. */
const GUESSED_BYTES_MIN = 1024

/**
 * Sends single requests to single peers. Errors come from the peer (see `ChunkServer`) or from
 * `CallClient`. `FetchSession` fetches content from several peers at once.
 */
export class ChunkClient implements Part {
  readonly serviceId = 'exchange-client'
  readonly #calls: CallClient
  /** Chunks on their way to the disks of peers, by peer. */
  readonly #storing = new Map<string, StoreQueue>()
  /** The peers that have said that they make room: when they last did, and how many messages may be waiting there. */
  readonly #full = new Map<string, { atMs: number; messages: number }>()
  readonly #batches = new RetrieveBatches((...request) => this.#retrieveMany(...request))
  readonly #userDelays: ChunkClientComponents['userDelays']

  constructor({ streams, log, metrics, userDelays }: ChunkClientComponents) {
    this.#userDelays = userDelays
    this.#calls = new CallClient(
      {
        streams,
        log: log.child({ component: 'exchange' }),
        ...(metrics === undefined ? {} : { metrics }),
      },
      { protocol: EXCHANGE_PROTOCOL, maxBodyBytes: CHUNK_BODY_BYTES_MAX },
    )
  }

  async start(): Promise<void> {
    await this.#calls.start()
  }

  async stop(): Promise<void> {
    await this.#calls.stop()
  }

  /** Tells for each CID, in the same order, whether the peer has it. */
  async has(peer: string, cids: readonly CID[], options: ExchangeOptions = {}): Promise<boolean[]> {
    const present: boolean[] = []
    for (let from = 0; from < cids.length; from += HAS_DIGESTS_MAX) {
      const batch = cids.slice(from, from + HAS_DIGESTS_MAX).map(digestOf)
      const payload = encodeHasRequest(batch)
      const reply = await this.#calls.call(peer, METHOD.has, { payload }, noBody(options))
      present.push(...decodeHasReply(reply.payload, batch.length))
    }
    return present
  }

  /**
   * Returns the bytes that the peer has for the CID, at most `sizeMaxBytes`. They are not verified,
   * and not copied from the network's buffers. Small blocks that are requested from a peer at the same time share
   * a request.
   *
   * @param options.expectedBytes a guess of the size. Both sides reserve memory for the largest reply that a request
   * allows, so only two requests for up to 4 MiB run at once. A small block is therefore asked for with a small limit first
   * @throws NOT_FOUND if the peer lacks the chunk or may not send it, RESOURCE_EXHAUSTED if the chunk is larger than
   * `sizeMaxBytes`, DATA_LOSS if the peer's copy is damaged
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
      if (block === 'missing') throw new DpsError('NOT_FOUND', 'the chunk is not here')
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
   * Like {@link ChunkClient.retrieve}, but writes the bytes to `into` as they arrive. This is
   * faster, because no network buffers are kept. Nothing is written after an abort.
   *
   * @returns the number of bytes, or another fetcher to ask if `options.terms` allow a referral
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

  /** Notes the load of the sender. @returns the peer that the reply refers to, if any */
  #readReply(payload: Uint8Array): PeerAddress | undefined {
    const { usersWait, helper } = decodeRetrieveReply(payload)
    if (usersWait) this.#userDelays?.noteSlowPeer()
    return helper
  }

  /**
   * Bytes received from the peer on the open stream. Shows progress while a chunk is incomplete.
   */
  receivedBytes(peer: string): number {
    return this.#calls.receivedBytes(peer)
  }

  /**
   * Stores chunks on the peer's disk. Resolves when all of them survive power loss there, and tells
   * for each one whether it was new.
   *
   * Calls that run at the same time share messages, and wait while too many bytes are under way, so
   * a slow peer slows its callers. So does one that makes room on its disk.
   * Repeating a call is harmless. If it fails, some of the chunks may
   * be stored.
   *
   * The bytes may be reused once this settles. After an abort that is only true for shared memory.
   *
   * @param lease the transaction to which the chunks belong. The peer keeps them until it has ended.
   * @throws INVALID_ARGUMENT if a chunk is too large, PERMISSION_DENIED if this node may not store there,
   * RESOURCE_EXHAUSTED if the peer has no room, DATA_LOSS if bytes don't match their digest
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
      // Waits for all of them, because the caller may reuse the bytes afterwards.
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
   * Resolves when all chunks that the peer has survive power loss there.
   *
   * @throws DATA_LOSS if the peer has restarted since it took the unsynced chunks
   */
  async sync(peer: string, { runIds }: Unsynced, options: ExchangeOptions = {}): Promise<void> {
    const request = { payload: new Uint8Array(0) }
    const reply = await this.#calls.call(peer, METHOD.sync, request, repeatable(options))
    const runId = decodeSyncReply(reply.payload)
    if ([...runIds].every((each) => each === runId)) return
    throw new DpsError('DATA_LOSS', 'it has restarted, and may have lost a part of the file')
  }

  async #send(
    peer: string,
    lease: string,
    chunks: readonly NewChunk[],
    unsynced: Unsynced | undefined,
    mayWait: () => boolean,
    ids: RequestIds,
  ): Promise<boolean[]> {
    const heads = chunks.map(({ digest, kind, bytes }) => {
      return { digest, kind, sizeBytes: bytes.byteLength }
    })
    const payload = encodeStoreRequest(lease, heads, unsynced !== undefined)
    // After an abort, the rest of a half-sent frame is still sent, so its bytes must not change.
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

  /** Whether chunks may be waiting for room on the peer's disk. Then it is neither slow nor silent. */
  isMakingRoom(peer: string): boolean {
    return (this.#full.get(peer)?.messages ?? 0) > 0
  }

  /** Ends a lease before its transaction. Call it when all of its chunks are committed. */
  async release(peer: string, lease: string, options: AbortOptions = {}): Promise<void> {
    const payload = new TextEncoder().encode(lease)
    await this.#calls.call(peer, METHOD.release, { payload }, repeatable(options))
  }

  /**
   * Asks the peer to fetch the CID and everything below it from another peer. Resolves when the
   * copy is complete.
   *
   * @throws PERMISSION_DENIED if the peer doesn't allow it for this node
   */
  async replicate(
    peer: string,
    cid: CID,
    from: PeerAddress,
    options: ExchangeOptions = {},
  ): Promise<Replicated> {
    const payload = encodeReplicateRequest(cid, from)
    const reply = await this.#calls.call(
      peer,
      METHOD.replicate,
      { payload },
      noBody({ timeoutMs: REPLICATE_TIMEOUT_MS, ...options }),
    )
    return decodeReplicateReply(reply.payload)
  }
}

/** For the calls of a write. It may keep no copy of what it has sent, so it would fail with its connections. */
function repeatable(options: ExchangeOptions): PeerCallOptions {
  return { ...noBody(options), isRepeatable: true }
}

function noBody(options: ExchangeOptions): PeerCallOptions {
  return { ...options, replyBodyBytesMax: 0 }
}
