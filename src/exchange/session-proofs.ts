/**
 * Keeps a fetch session from revealing a digest to a peer that may not know it, such as one that the
 * DHT named.
 *
 * Such a peer is asked once to prove that it knows the root, which entitles it to every digest below.
 * If it can't, it may still have some of the blocks, and must prove each of them before it is requested.
 */
import type { CID } from 'multiformats/cid'
import type { Uint8ArrayList } from 'uint8arraylist'
import { raceSignal, toDpsError } from '../base/index.js'
import type { ChunkClient, ExchangeOptions } from './client.js'
import { GIVEN_BYTES_MAX } from './protocol.js'
import type { Job } from './session-job.js'
import type { SessionPeer } from './session-peer.js'

/** Asks the unproven peers of one session for proofs. */
export class SessionProofs {
  readonly #client: Pick<ChunkClient, 'find'>
  readonly #root: CID
  readonly #signal: AbortSignal
  /** The question about the root for each peer, unless it has failed without an answer. */
  readonly #asked = new Map<SessionPeer, Promise<void>>()

  /** @param init.signal aborts when the session closes */
  constructor(client: Pick<ChunkClient, 'find'>, init: { root: CID; signal: AbortSignal }) {
    this.#client = client
    this.#root = init.root
    this.#signal = init.signal
  }

  /**
   * Resolves once the job's digest may be sent to the peer.
   *
   * @returns the unverified block, if it came with the proof
   * @throws the errors of `ChunkClient.find`
   */
  async require(
    job: Job,
    peer: SessionPeer,
    options: ExchangeOptions,
  ): Promise<Uint8ArrayList | undefined> {
    const isRoot = job.cid.equals(this.#root)
    if (!isRoot) await raceSignal(this.#askForRoot(peer, options), options.signal)
    if (peer.knowsRoot) return undefined
    const sizeMaxBytes = isRoot ? Math.min(job.sizeMaxBytes, GIVEN_BYTES_MAX) : 0
    const block = await this.#client.find(peer.peerId, job.cid, { ...options, sizeMaxBytes })
    if (isRoot) peer.knowsRoot = true
    return block
  }

  #askForRoot(peer: SessionPeer, options: ExchangeOptions): Promise<void> {
    const asked =
      this.#asked.get(peer) ??
      this.#client.find(peer.peerId, this.#root, { ...options, signal: this.#signal }).then(
        () => {
          peer.knowsRoot = true
        },
        (error) => {
          if (toDpsError(error).code === 'NOT_FOUND') return
          this.#asked.delete(peer)
          throw error
        },
      )
    // The requests that wait for it may all have been cancelled.
    asked.catch(() => {})
    this.#asked.set(peer, asked)
    return asked
  }
}
