/** Sends the chunks of one put to one holder. */

import { childController, type DpsError, delay, toDpsError } from '../base/index.js'
import type { StoreOptions, Unsynced } from '../exchange/index.js'
import type { Log } from '../observability/index.js'
import type { FilesNetwork } from '../read/index.js'
import type { NewChunk } from '../store/index.js'
import type { HolderChoice } from './holder-choice.js'

/**
 * Time, in milliseconds, for which a call to an awaited disk is retried. A disk that is silent counts
 * as failed sooner, so this limits only the wait for one that responds but stores nothing.
 */
const AWAITED_MS_MAX = 120_000
const RETRY_MS = 250

export interface HolderLinkComponents {
  holderChoice: Pick<HolderChoice, 'avoid' | 'isAwaited'>
  network: Pick<FilesNetwork, 'store' | 'sync'>
  log: Log
  /** The signal of the write. */
  signal: AbortSignal
}

type LinkOptions = Pick<StoreOptions, 'isBackground' | 'reserveShare' | 'ids'>
type Call = (network: HolderLinkComponents['network'], signal: AbortSignal) => Promise<unknown>

/**
 * A write's channel to one holder. After the first failure, or once the holder is dropped, all
 * further calls return false without sending anything. A timeout or a lost connection is not a
 * failure while the holder is awaited (see `ClusterNode.isAwaited`), and the call is retried.
 */
export class HolderLink {
  readonly peerId: string
  /** Number of bytes that the holder has not acknowledged yet. */
  waitingBytes = 0
  /** The error that caused this holder to be dropped, if any. */
  failure: DpsError | undefined
  /** True if the holder was given up although it was still awaited. */
  isOverdue = false
  /** Total time, in milliseconds, for which this holder has delayed the put. */
  delayMs = 0
  /** Time, in milliseconds, for which calls have been pending since the holder's last response. */
  silentMs = 0
  readonly #components: HolderLinkComponents
  readonly #options: LinkOptions
  readonly #leaving = childController()
  #isBehind = false
  /** Number of calls to the holder that are in flight. */
  #calls = 0
  readonly #storing = new Map<Promise<boolean>, Unsynced | undefined>()

  constructor(components: HolderLinkComponents, options: LinkOptions, peerId: string) {
    this.#components = components
    this.#options = options
    this.peerId = peerId
  }

  /** True once the holder has been dropped and receives no more chunks. */
  get isDropped(): boolean {
    return this.#isBehind
  }

  /** True if the holder was dropped because it has no free space. */
  get isFull(): boolean {
    const { reason } = this.failure ?? {}
    return reason === 'DISK_FULL' || reason === 'MAKING_ROOM' || reason === 'OVERFLOW_AWAY'
  }

  /** Whether a call to the holder is in flight. */
  get isWaiting(): boolean {
    return this.#calls > 0
  }

  /** Drops this holder from the write: aborts calls in flight and sends nothing more. */
  dropReplica(): void {
    this.#isBehind = true
    // Abort only if necessary, because creating the exception is slow.
    if (this.#calls > 0) this.#leaving.abort()
  }

  /**
   * Sends chunks to the holder, and returns whether it has stored them. They are then durable,
   * unless `unsynced` is given. Never rejects.
   */
  async store(
    lease: string,
    chunks: readonly NewChunk[],
    bytes: number,
    unsynced?: Unsynced,
  ): Promise<boolean> {
    const storing = this.#call((network, signal) =>
      network.store(this.peerId, lease, chunks, { ...this.#options, signal, unsynced }),
    )
    this.waitingBytes += bytes
    this.#storing.set(storing, unsynced)
    const isStored = await storing
    this.#storing.delete(storing)
    this.waitingBytes -= bytes
    return isStored
  }

  /**
   * Asks the holder to make the unsynced chunks durable, including those still in flight, and
   * returns whether it succeeded. Never rejects.
   */
  async sync(unsynced: Unsynced): Promise<boolean> {
    for (const [storing, of] of [...this.#storing]) if (of === unsynced) await storing
    return this.#call((network, signal) =>
      network.sync(this.peerId, unsynced, { ...this.#options.ids, signal }),
    )
  }

  async #call(call: Call): Promise<boolean> {
    if (this.isDropped) return false
    const { log, holderChoice } = this.#components
    this.#calls++
    try {
      await this.#retrying(call)
      this.silentMs = 0
      return true
    } catch (error) {
      if (!this.isDropped) {
        const err = toDpsError(error)
        this.failure = err
        log.info(
          { peer: this.peerId, err },
          'could not store chunks on a node; continuing the write without it',
        )
        this.dropReplica()
        // Don't avoid a holder that is freeing up space, because other writes will wait for it.
        if (err.reason !== 'MAKING_ROOM') holderChoice.avoid(this.peerId)
      }
      return false
    } finally {
      this.#calls--
    }
  }

  async #retrying(call: Call): Promise<unknown> {
    const { network, holderChoice } = this.#components
    const { signal } = this.#leaving
    const untilMs = performance.now() + AWAITED_MS_MAX
    while (true) {
      try {
        return await call(network, signal)
      } catch (error) {
        const isWanted = !this.isDropped && !this.#components.signal.aborted
        if (!isWanted || !isTransient(error) || !holderChoice.isAwaited(this.peerId)) throw error
        this.isOverdue = performance.now() >= untilMs
        if (this.isOverdue) throw error
      }
      await delay(RETRY_MS, { signal })
    }
  }
}

/** Checks whether an error may only mean that the holder is slow or is still starting. */
function isTransient(error: unknown): boolean {
  const { code, reason } = toDpsError(error)
  // A holder that is short of space has already made the call wait.
  if (reason === 'MAKING_ROOM' || reason === 'OVERFLOW_AWAY') return false
  // A starting node accepts connections before it supports the exchange protocol.
  return code === 'DEADLINE_EXCEEDED' || code === 'UNAVAILABLE' || code === 'UNIMPLEMENTED'
}
