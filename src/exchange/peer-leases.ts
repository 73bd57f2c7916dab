/**
 * Protects the chunks that other peers store on this node during their uploads.
 *
 * The sender names its upload in each request. A lease keeps the chunks from garbage collection
 * until the upload has ended, or until a sender outside of the cluster has stored nothing more for `ttlMs`. By then,
 * other references keep what the upload committed.
 *
 * Ended uploads are looked up only before a collection and when a limit is reached, because a
 * lease that stays a little longer does no harm.
 */
import { type AbortOptions, type Clock, DpsError, systemClock } from '../base/index.js'
import type { ChunkStore, Lease, References } from '../store/index.js'

export interface PeerLeasesComponents {
  references: Pick<References, 'openLease' | 'suspendedLeases'>
  store: Pick<ChunkStore, 'stats'>
  /**
   * Returns those of these uploads that have ended. When it resolves, the contents that they
   * committed are kept without their leases.
   */
  ended(uploads: readonly string[], options: AbortOptions): Promise<readonly string[]>
  /** Members may fill the disk with one upload: they commit a large file in parts. @default no peer is one */
  isMember?(peer: string): boolean
  /** The clock that `references` uses. */
  clock?: Clock
}

export interface PeerLeasesInit {
  /** A lease expires when its upload has stored nothing for this long. @default an hour */
  ttlMs?: number
  /** Open uploads of one peer. @default 1024 */
  uploadsPerPeerMax?: number
}

/** Purpose of these leases. Their subject is the name of the upload. */
export const PEER_UPLOAD_PURPOSE = 'upload'
const TTL_MS = 3600 * 1000
/** A member's source may pause for hours, and no other node may have the chunks. Its lease ends with its upload. */
const MEMBER_TTL_MS = 365 * 24 * TTL_MS
const UPLOADS_PER_PEER_MAX = 1024
const FREE_BYTES_MS = 1000

interface PeerUpload {
  lease: Promise<Lease>
  /** Sum of the chunks that the peer has sent for this upload. */
  bytes: number
  expiresAtMs: number
}

export class PeerLeases {
  readonly #components: PeerLeasesComponents
  readonly #clock: Clock
  readonly #ttlMs: number
  readonly #uploadsPerPeerMax: number
  /** By peer, then by the name of the upload. */
  readonly #peers = new Map<string, Map<string, PeerUpload>>()

  #free: { bytes: number; atMs: number } | undefined

  constructor(components: PeerLeasesComponents, init: PeerLeasesInit = {}) {
    this.#components = components
    this.#clock = components.clock ?? systemClock
    this.#ttlMs = init.ttlMs ?? TTL_MS
    this.#uploadsPerPeerMax = init.uploadsPerPeerMax ?? UPLOADS_PER_PEER_MAX
  }

  /**
   * Returns the lease for `sizeBytes` more of a peer's upload, and how much the upload has sent with them.
   *
   * @throws RESOURCE_EXHAUSTED if the peer has too many open uploads, or if they would take more
   * space than they leave free
   */
  async leaseOf(
    peer: string,
    upload: string,
    sizeBytes: number,
    options: AbortOptions = {},
  ): Promise<{ lease: Lease; uploadBytes: number }> {
    if ((await this.#refusal(peer, upload, sizeBytes, options)) !== undefined) {
      await this.releaseEnded(options)
      const refusal = await this.#refusal(peer, upload, sizeBytes, options)
      if (refusal !== undefined) throw refusal
    }
    // No `await` until the upload is in the map, so that it gets only one lease.
    const uploads = this.#uploadsOf(peer)
    this.#peers.set(peer, uploads)
    const ttlMs = this.#components.isMember?.(peer) ? MEMBER_TTL_MS : this.#ttlMs
    let known = uploads.get(upload)
    if (known === undefined || this.#isExpired(known)) {
      known = { lease: this.#open(upload, ttlMs), bytes: 0, expiresAtMs: 0 }
      uploads.set(upload, known)
      known.lease.catch(() => uploads.delete(upload))
    }
    known.bytes += sizeBytes
    known.expiresAtMs = this.#clock.monotonicMs() + ttlMs
    const lease = await known.lease
    // Each use extends the lease.
    lease.protect([])
    return { lease, uploadBytes: known.bytes }
  }

  /** Releases the leases of all uploads that have ended, also those of an earlier process. */
  async releaseEnded(options: AbortOptions = {}): Promise<void> {
    const { references, ended } = this.#components
    const left = references.suspendedLeases().filter(isOfPeer)
    const names = new Set(left.map(({ subject }) => subject))
    for (const uploads of this.#peers.values()) for (const name of uploads.keys()) names.add(name)
    if (names.size === 0) return
    const over = new Set(await ended([...names], options))
    for (const lease of left) if (over.has(lease.subject)) await lease.release()
    for (const [peer, uploads] of this.#peers) {
      for (const [name, upload] of uploads) {
        if (!over.has(name) && !this.#isExpired(upload)) continue
        uploads.delete(name)
        await (await upload.lease).release()
      }
      // The peer may have begun other uploads meanwhile, in a new map.
      if (this.#peers.get(peer)?.size === 0) this.#peers.delete(peer)
    }
  }

  #open(upload: string, ttlMs: number): Promise<Lease> {
    const init = { ttlMs, purpose: PEER_UPLOAD_PURPOSE, subject: upload }
    return this.#components.references.openLease(init)
  }

  /**
   * The limit in bytes depends on the disk: the open uploads of a peer outside of the cluster may take at most as much
   * space as they leave free.
   */
  async #refusal(
    peer: string,
    upload: string,
    sizeBytes: number,
    options: AbortOptions,
  ): Promise<DpsError | undefined> {
    const freeBytes = await this.#freeBytes(options)
    const uploads = this.#uploadsOf(peer)
    if (!uploads.has(upload) && uploads.size >= this.#uploadsPerPeerMax) {
      const what = `peer ${peer} has ${uploads.size} unfinished uploads on this node`
      return new DpsError('RESOURCE_EXHAUSTED', what, { hint: 'try again when some have ended' })
    }
    if (this.#components.isMember?.(peer)) return undefined
    let bytes = sizeBytes
    for (const each of uploads.values()) bytes += each.bytes
    if (bytes <= freeBytes) return undefined
    return new DpsError(
      'RESOURCE_EXHAUSTED',
      `the unfinished uploads of peer ${peer} would take ${bytes} bytes; ${freeBytes} are free`,
      { hint: 'free space on the disk of that node, or run there: dps-node gc' },
    )
  }

  /** Asks the disk at most once in {@link FREE_BYTES_MS}, because each message of an upload asks for it. */
  async #freeBytes(options: AbortOptions): Promise<number> {
    const nowMs = this.#clock.monotonicMs()
    if (this.#free === undefined || nowMs - this.#free.atMs >= FREE_BYTES_MS) {
      const stats = await this.#components.store.stats(options)
      const bytes = Math.min(stats.freeBytes, stats.capacityBytes - stats.usedBytes)
      this.#free = { bytes, atMs: nowMs }
    }
    return this.#free.bytes
  }

  #uploadsOf(peer: string): Map<string, PeerUpload> {
    return this.#peers.get(peer) ?? new Map()
  }

  #isExpired({ expiresAtMs }: PeerUpload): boolean {
    return expiresAtMs <= this.#clock.monotonicMs()
  }
}

function isOfPeer({ purpose }: Lease): boolean {
  return purpose === PEER_UPLOAD_PURPOSE
}
