/** The server side of the chunk exchange protocol. */
import { randomUUID } from 'node:crypto'
import type { CID } from 'multiformats/cid'
import { type AbortOptions, copyBytes, DpsError, type Part, toDpsError } from '../base/index.js'
import { compareDigests, type Digest, type HashPool, SlabPool } from '../content/index.js'
import { type Call, CallServer, type Reply, type StreamOpener } from '../network/index.js'
import {
  type Log,
  type Metrics,
  type RequestIds,
  requestIdsOf,
  type UserDelays,
} from '../observability/index.js'
import type { ChunkStore } from '../store/index.js'
import {
  decodeFindRequest,
  decodeHasRequest,
  decodeReplicateRequest,
  decodeRetrieveManyRequest,
  decodeRetrieveRequest,
  decodeStoreRequest,
  encodeFindReply,
  encodeHasReply,
  encodeReplicateReply,
  encodeRetrieveManyReply,
  encodeRetrieveReply,
  encodeStoreReply,
  encodeSyncReply,
  type PeerAddress,
  type Replicated,
} from './codec.js'
import { FairScheduler } from './fair.js'
import type { Offers } from './offers.js'
import type { PeerLeases } from './peer-leases.js'
import { isProof, proofOf } from './proofs.js'
import { CHUNK_BODY_BYTES_MAX, EXCHANGE_PROTOCOL, METHOD } from './protocol.js'
import type { Referrals } from './referrals.js'
import { type BlockReader, readSmallBlocks } from './small-blocks.js'

export interface ChunkServerComponents {
  /** This peer's own id. */
  peerId: string
  streams: StreamOpener
  store: Pick<ChunkStore, 'has' | 'put' | 'barrier'> & BlockReader
  leases: Pick<PeerLeases, 'leaseOf' | 'release'> & Partial<Pick<PeerLeases, 'isMember'>>
  hashes: Pick<HashPool, 'digest'>
  /** Checks whether the peer is allowed to store chunks on this node and to request replication. */
  allowed(peer: string): boolean
  /**
   * Checks which of the chunks the peer is allowed to read. Any other chunk is reported to the peer
   * as missing. The check must take the same time whether or not a chunk is stored on this node.
   */
  readable(peer: string, digests: readonly Digest[], options: AbortOptions): Promise<boolean[]>
  /** Returns the digest of the public block that has this discovery key, if there is one. */
  findPublic(key: Uint8Array, options: AbortOptions): Promise<Digest | undefined>
  /**
   * Checks which of the chunks peers outside the cluster may read.
   * @default all that the asking peer may read
   */
  arePublic?(digests: readonly Digest[], options: AbortOptions): Promise<boolean[]>
  /**
   * Fetches the CID and all blocks it references from the peer `from`, and stores them durably.
   * @param options.by the peer that requested the replication
   * @param options.order a publisher's signed order. `by` may be any peer, so this function must
   *   decide whether the copy is allowed
   */
  fetchFrom(
    from: PeerAddress,
    cid: CID,
    options: Required<AbortOptions> & RequestIds & { by: string; order: Uint8Array },
  ): Promise<Replicated>
  /**
   * The blocks of fetches in progress, which any peer may read.
   * @default none
   */
  offers?: Offers
  /**
   * Refers requests to earlier fetchers of the same chunk. If omitted, this node sends every chunk
   * itself.
   */
  referrals?: Referrals
  /** Called with the size in bytes of each chunk that is served to a peer. */
  onServed?(bytes: number, peer: string): void
  /**
   * Called after a peer's store or replicate request, with the number of bytes that were new to
   * this disk.
   */
  onStored?(bytes: number): void
  userDelays?: Pick<UserDelays, 'observe' | 'isSlowHere'>
  log: Log
  metrics?: Metrics
}

export interface ChunkServerInit {
  /**
   * Upload limit in bytes per second, across all peers. 0 means unlimited.
   * @default 0
   */
  rateBytesPerSecondMax?: number
}

// The size assumed for a `retrieve` request that specifies no limit, until its chunk has been read.
const RETRIEVE_BYTES_GUESS = 256 * 1024
/** Maximum number of `store` requests that are hashed and written concurrently. */
const SLABS = 8
/**
 * How long `store-when-room` waits for free space. This is well below the call deadline, so that
 * the sender gets regular responses from this node.
 */
const ROOM_WAIT_MS = 10_000
const SYNC_DELAY_MS_MAX = 50
/**
 * Transactions up to this size, in bytes, are treated as latency-sensitive, because a user is
 * waiting for each of their messages.
 */
const SMALL_TRANSACTION_BYTES = 5 * 2 ** 20

/**
 * Serves chunk requests from peers. Any peer can call `has` and `retrieve` for the chunks it is
 * allowed to read, but only allowed peers can call `store` and `sync`. Any peer may call
 * `replicate` with an order that an allowed peer has signed.
 *
 * - `find` looks a public block up by its discovery key. A caller that can't prove that it knows the
 *   digest gets the same NOT_FOUND as for a missing block.
 * - `retrieve` fails with NOT_FOUND, or with DATA_LOSS if the local copy of the chunk is corrupt. A
 *   caller that will share the chunk may be referred to an earlier fetcher, and a caller that was
 *   referred to this node waits until the chunk has arrived.
 * - `retrieve-many` sends several small blocks, without referrals. It only reports missing blocks;
 *   the caller uses `retrieve` to learn about any other failure.
 * - `store` responds when all chunks in the request are on disk. A lease protects them until their
 *   transaction ends. If any bytes don't match their digest, it fails with DATA_LOSS and stores
 *   nothing. It is idempotent. If the sender will call `sync` later, it responds without waiting
 *   for the disk. If the disk is full, it fails immediately with the reason MAKING_ROOM.
 * - `store-when-room` is like `store`, but waits up to ten seconds for free space.
 * - `release` releases a lease before its transaction ends, as soon as everything committed so far
 *   is protected without it. It is idempotent.
 * - `sync` responds when all chunks received so far are on disk.
 * - `replicate` responds when the copy is durable. It is idempotent. If it is cancelled, garbage
 *   collection frees the chunks that have already arrived.
 */
export class ChunkServer implements Part {
  readonly serviceId = 'exchange'
  readonly #components: ChunkServerComponents
  readonly #calls: CallServer
  readonly #fair: FairScheduler
  /**
   * A random id for this run of the server. Senders use it to detect a restart, which may lose
   * unsynced chunks.
   */
  readonly #runId = randomUUID()
  /** Shared buffers in which worker threads hash the chunks that peers store on this node. */
  readonly #slabs = new SlabPool({ slabBytes: CHUNK_BODY_BYTES_MAX, slabs: SLABS })
  readonly #countBytes: (direction: 'in' | 'out', bytes: number) => void

  constructor(components: ChunkServerComponents, init: ChunkServerInit = {}) {
    const { streams, metrics } = components
    this.#components = components
    const log = components.log.child({ component: 'exchange' })
    this.#fair = new FairScheduler(init)
    this.#calls = new CallServer(
      { streams, log, ...(metrics === undefined ? {} : { metrics }) },
      {
        protocol: EXCHANGE_PROTOCOL,
        maxBodyBytes: CHUNK_BODY_BYTES_MAX,
        // Runs before the server reads the request body.
        admit: ({ peer, method, bodyBytes }) => this.#admit(peer, method, bodyBytes),
        handlers: {
          [METHOD.find]: (call) => this.#find(call),
          [METHOD.has]: (call) => this.#has(call),
          [METHOD.retrieve]: (call) => this.#retrieve(call),
          [METHOD.retrieveMany]: (call) => this.#retrieveMany(call),
          [METHOD.store]: (call) => this.#store(call, 0),
          [METHOD.storeWhenRoom]: (call) => this.#store(call, ROOM_WAIT_MS),
          [METHOD.release]: (call) => this.#release(call),
          [METHOD.sync]: (call) => this.#sync(call),
          [METHOD.replicate]: (call) => this.#replicate(call),
        },
      },
    )
    const counter = metrics?.counter({
      name: 'dps_exchange_bytes_total',
      help: 'Bytes of chunks sent to peers (out) and stored for peers (in).',
      labelNames: ['direction'],
    })
    this.#countBytes = (direction, bytes) => counter?.labels(direction).inc(bytes)
  }

  /** Starts serving chunk requests from peers. */
  async start(): Promise<void> {
    await this.#calls.start()
  }

  /** Stops serving chunk requests and frees the hashing buffers. */
  async stop(): Promise<void> {
    await this.#calls.stop()
    this.#fair.stop()
    this.#slabs.close()
  }

  /** Number of requests currently being handled. */
  get inFlight(): number {
    return this.#calls.inFlight
  }

  /** Changes the upload limit, in bytes per second. 0 means unlimited. */
  setRate(bytesPerSecondMax: number): void {
    this.#fair.setRate(bytesPerSecondMax)
  }

  #admit(peer: string, method: string, bodyBytes: number): void {
    const stores = method === METHOD.store || method === METHOD.storeWhenRoom
    if (stores || method === METHOD.release || method === METHOD.sync) this.#authorise(peer, method)
    if (bodyBytes > 0 && !stores) {
      throw new DpsError('INVALID_ARGUMENT', `${method} requests must not have a body`)
    }
  }

  #authorise(peer: string, method: string): void {
    if (this.#components.allowed(peer)) return
    throw new DpsError(
      'PERMISSION_DENIED',
      `peer ${peer} is not allowed to ${method} chunks on this node`,
      { hint: 'add the peer id to exchange.allow on the other node' },
    )
  }

  async #find({ peer, payload, signal }: Call): Promise<Reply> {
    const { peerId, offers, findPublic } = this.#components
    const { key, proof, sizeMaxBytes } = decodeFindRequest(payload)
    const peers = { caller: peer, provider: peerId }
    const digest = offers?.find(key) ?? (await findPublic(key, { signal }))
    const isProven = digest !== undefined && isProof(proof, digest, 'request', peers)
    if (!isProven || !(await this.#present(peer, [digest], { signal }))[0])
      throw new DpsError('NOT_FOUND', 'this node does not have the chunk')
    const reply = { payload: encodeFindReply(proofOf(digest, 'reply', peers)) }
    if (sizeMaxBytes === 0) return reply
    try {
      return { ...(await this.#send(peer, digest, sizeMaxBytes, signal)), ...reply }
    } catch (error) {
      // The block is larger than the caller wants with this response.
      if (toDpsError(error).code === 'RESOURCE_EXHAUSTED') return reply
      throw error
    }
  }

  async #has({ peer, payload, signal }: Call): Promise<Reply> {
    const { digests, onlyPublic } = decodeHasRequest(payload)
    const present = await this.#present(peer, digests, { signal })
    const arePublic = onlyPublic && (await this.#components.arePublic?.(digests, { signal }))
    return { payload: encodeHasReply(present.map((is, i) => is && (!arePublic || arePublic[i]!))) }
  }

  /**
   * Checks, for each digest, whether this node has the chunk and is allowed to send it to the peer.
   */
  async #present(peer: string, digests: Digest[], options: AbortOptions): Promise<boolean[]> {
    const { store, offers } = this.#components
    const mayRead = await this.#mayRead(peer, digests, options)
    const isInMemory = digests.map((digest) => offers?.isInMemory(digest) === true)
    // Only readable chunks are looked up, because the timing would reveal whether the others are
    // stored here.
    const asked = digests.filter((_, i) => mayRead[i])
    const found = asked.length === 0 ? [] : await store.has(asked, options)
    return mayRead.map((isReadable, i) => isReadable && (found.shift()! || isInMemory[i]!))
  }

  async #mayRead(peer: string, digests: Digest[], options: AbortOptions): Promise<boolean[]> {
    const { offers, readable } = this.#components
    const isOffered = digests.map((digest) => offers?.has(digest) === true)
    if (!isOffered.includes(false)) return isOffered
    return (await readable(peer, digests, options)).map((is, i) => is || isOffered[i]!)
  }

  async #retrieve({ peer, payload, signal }: Call): Promise<Reply> {
    const { digest, sizeMaxBytes, terms, isReferred } = decodeRetrieveRequest(payload)
    const { offers, referrals } = this.#components
    if (isReferred && !(await this.#present(peer, [digest], { signal }))[0])
      await offers?.whenOffered(digest, { signal })
    const [mayRead] = await this.#mayRead(peer, [digest], { signal })
    if (!mayRead) throw new DpsError('NOT_FOUND', 'this node does not have the chunk')
    const helper = terms && referrals?.refer(digest, peer, terms)
    if (helper !== undefined) return { payload: encodeRetrieveReply(false, helper) }
    try {
      return await this.#send(peer, digest, sizeMaxBytes, signal)
    } catch (error) {
      if (terms !== undefined) referrals?.withdraw(digest, peer)
      throw error
    }
  }

  async #send(
    peer: string,
    digest: Digest,
    sizeMaxBytes: number,
    signal: AbortSignal,
  ): Promise<Reply> {
    const { store, offers } = this.#components
    const limit = Math.min(sizeMaxBytes || CHUNK_BODY_BYTES_MAX, CHUNK_BODY_BYTES_MAX)
    const guess = sizeMaxBytes === 0 ? RETRIEVE_BYTES_GUESS : limit
    // The chunk is read only once it may be sent, so queued requests use no memory.
    const grant = await this.#fair.acquire(peer, guess, { signal })
    try {
      const bytes = offers?.read(digest) ?? (await store.get(digest, { signal }))?.bytes
      signal.throwIfAborted()
      if (bytes === undefined) throw new DpsError('NOT_FOUND', 'this node does not have the chunk')
      if (bytes.byteLength > limit) {
        throw new DpsError(
          'RESOURCE_EXHAUSTED',
          `the chunk is ${bytes.byteLength} bytes, but the request allows only ${limit}`,
        )
      }
      grant.adjust(bytes.byteLength)
      this.#countBytes('out', bytes.byteLength)
      this.#components.onServed?.(bytes.byteLength, peer)
      const payload = encodeRetrieveReply(this.#components.userDelays?.isSlowHere ?? false)
      return { payload, body: bytes, onReleased: grant.release }
    } catch (error) {
      grant.adjust(0)
      grant.release()
      throw error
    }
  }

  async #retrieveMany({ peer, payload, signal }: Call): Promise<Reply> {
    const { store, userDelays } = this.#components
    const { digests, bodyMaxBytes } = decodeRetrieveManyRequest(payload)
    const limit = Math.min(bodyMaxBytes, CHUNK_BODY_BYTES_MAX)
    const mayRead = await this.#mayRead(peer, digests, { signal })
    const grant = await this.#fair.acquire(peer, limit, { signal })
    try {
      const { body, ...sent } = await readSmallBlocks(store, digests, { mayRead, limit, signal })
      grant.adjust(body.byteLength)
      this.#countBytes('out', body.byteLength)
      this.#components.onServed?.(body.byteLength, peer)
      const usersWait = userDelays?.isSlowHere ?? false
      return {
        payload: encodeRetrieveManyReply({ ...sent, usersWait }),
        body,
        onReleased: grant.release,
      }
    } catch (error) {
      grant.adjust(0)
      grant.release()
      throw error
    }
  }

  async #store(call: Call, waitMs: number): Promise<Reply> {
    const { store, hashes, leases } = this.#components
    const { signal, body, peer } = call
    const startedMs = performance.now()
    const request = decodeStoreRequest(call.payload)
    const sizeBytes = request.chunks.reduce((sum, chunk) => sum + chunk.sizeBytes, 0)
    if (sizeBytes !== body.byteLength) {
      const what = `store: the body is ${body.byteLength} bytes, but the chunks total ${sizeBytes} bytes`
      throw new DpsError('INVALID_ARGUMENT', what)
    }
    const { lease, transactionBytes } = await leases.leaseOf(peer, request.lease, sizeBytes, {
      signal,
      isRewrite: request.reserveShare !== undefined,
    })
    const isSmall = transactionBytes <= SMALL_TRANSACTION_BYTES
    // The manifest is always the last block of a file.
    const isLast = isSmall && !request.syncLater && request.chunks.at(-1)?.kind === 'manifest'
    const slab = await this.#slabs.acquire({ signal })
    let put: { stored: boolean }[]
    try {
      copyInto(slab.buffer, body)
      // Drop the network buffers now. If they were held during the disk write, they would be
      // promoted to V8's old generation, which is expensive to collect.
      body.consume(sizeBytes)
      let end = 0
      const chunks = request.chunks.map(({ digest, kind, sizeBytes }) => {
        end += sizeBytes
        return { digest, kind, bytes: slab.buffer.subarray(end - sizeBytes, end) }
      })
      const actual = await Promise.all(chunks.map(({ bytes }) => hashes.digest(bytes)))
      signal.throwIfAborted()
      if (chunks.some(({ digest }, i) => compareDigests(actual[i]!, digest) !== 0)) {
        throw new DpsError('DATA_LOSS', 'store: the bytes do not match their digest')
      }
      // Only the cluster's own rewrites may use the reserve.
      const reserveShare = leases.isMember?.(peer) ? request.reserveShare : undefined
      const rewrite = reserveShare !== undefined && { reserveShare, isBackground: true }
      put = await store.put(chunks, { signal, lease, isLast, waitMs, ...rewrite })
    } finally {
      slab.release()
    }
    if (!request.syncLater) {
      // Let several messages of a large transaction share one barrier. This delays the end of a
      // transaction by one millisecond per MiB.
      const maxDelayMs = isSmall ? 0 : Math.min(SYNC_DELAY_MS_MAX, transactionBytes / 2 ** 20)
      await store.barrier({ signal, maxDelayMs })
    }
    this.#countBytes('in', sizeBytes)
    const fresh = request.chunks.filter((_, i) => put[i]!.stored)
    this.#components.onStored?.(fresh.reduce((sum, chunk) => sum + chunk.sizeBytes, 0))
    // A user on the sending node is waiting for this request, so record its latency.
    if (waitMs === 0)
      this.#components.userDelays?.observe(METHOD.store, performance.now() - startedMs)
    const stored = put.map(({ stored }) => stored)
    return { payload: encodeStoreReply(stored, request.syncLater ? this.#runId : '') }
  }

  async #release({ peer, payload, signal }: Call): Promise<Reply> {
    await this.#components.leases.release(peer, new TextDecoder().decode(payload), { signal })
    return { payload: new Uint8Array(0) }
  }

  async #sync({ signal }: Call): Promise<Reply> {
    await this.#components.store.barrier({ signal })
    return { payload: encodeSyncReply(this.#runId) }
  }

  async #replicate(call: Call): Promise<Reply> {
    const { signal, peer } = call
    const { cid, from, order } = decodeReplicateRequest(call.payload)
    const options = { signal, by: peer, order, ...requestIdsOf(call) }
    const replicated = await this.#components.fetchFrom(from, cid, options)
    this.#components.onStored?.(replicated.newBytes)
    return { payload: encodeReplicateReply(replicated) }
  }
}

/**
 * Concatenates network buffers into `into`. This is the only time the receiving side copies the
 * data.
 */
export function copyInto(into: Uint8Array, pieces: Iterable<Uint8Array>): void {
  let offset = 0
  for (const piece of pieces) {
    copyBytes(into, piece, offset)
    offset += piece.byteLength
  }
}
