/** Sends the chunks of one put to one holder. */

import { childController, type DpsError, toDpsError } from '../base/index.js'
import type { StoreOptions, Unsynced } from '../exchange/index.js'
import type { Log } from '../observability/index.js'
import type { FilesNetwork } from '../read/index.js'
import type { NewChunk } from '../store/index.js'
import type { HolderChoice } from './holder-choice.js'

export interface HolderLinkComponents {
  holderChoice: Pick<HolderChoice, 'avoid'>
  network: Pick<FilesNetwork, 'store' | 'sync'>
  log: Log
}

export class HolderLink {
  readonly peerId: string
  /** Bytes that the holder has not confirmed yet. */
  waitingBytes = 0
  /** The error because of which it gets nothing more. */
  failure: DpsError | undefined
  /** Milliseconds for which the put has waited only for this holder. */
  delayMs = 0
  /** Milliseconds for which chunks have waited for it since its last answer. */
  silentMs = 0
  readonly #components: HolderLinkComponents
  readonly #isBackground: boolean | undefined
  readonly #ids: StoreOptions['ids']
  readonly #leaving = childController()
  #isBehind = false
  /** The number of calls that the holder has not answered. */
  #calls = 0
  readonly #storing = new Map<Promise<boolean>, Unsynced | undefined>()

  constructor(
    components: HolderLinkComponents,
    { isBackground, ids }: Pick<StoreOptions, 'isBackground' | 'ids'>,
    peerId: string,
  ) {
    this.#components = components
    this.#isBackground = isBackground
    this.#ids = ids
    this.peerId = peerId
  }

  get isBehind(): boolean {
    return this.#isBehind
  }

  /** Sends nothing more to this holder. */
  dropReplica(): void {
    this.#isBehind = true
    // An abort creates an exception, which takes time.
    if (this.#calls > 0) this.#leaving.abort()
  }

  /** Returns whether the holder has the chunks: on its disk, unless `unsynced` is given. Never rejects. */
  async store(
    lease: string,
    chunks: readonly NewChunk[],
    bytes: number,
    unsynced?: Unsynced,
  ): Promise<boolean> {
    const isBackground = this.#isBackground
    const storing = this.#call((network, signal) =>
      network.store(this.peerId, lease, chunks, { signal, unsynced, isBackground, ids: this.#ids }),
    )
    this.waitingBytes += bytes
    this.#storing.set(storing, unsynced)
    const isStored = await storing
    this.#storing.delete(storing)
    this.waitingBytes -= bytes
    return isStored
  }

  /** Returns whether these chunks are on the holder's disk, also those that are still on their way. Never rejects. */
  async sync(unsynced: Unsynced): Promise<boolean> {
    for (const [storing, of] of [...this.#storing]) if (of === unsynced) await storing
    return this.#call((network, signal) =>
      network.sync(this.peerId, unsynced, { ...this.#ids, signal }),
    )
  }

  async #call(
    call: (network: HolderLinkComponents['network'], signal: AbortSignal) => Promise<unknown>,
  ): Promise<boolean> {
    if (this.isBehind) return false
    const { network, log, holderChoice } = this.#components
    this.#calls++
    try {
      await call(network, this.#leaving.signal)
      this.silentMs = 0
      return true
    } catch (error) {
      if (!this.isBehind) {
        const err = toDpsError(error)
        this.failure = err
        log.info({ peer: this.peerId, err }, 'a holder takes no more chunks')
        this.dropReplica()
        // Other writes will wait for it.
        if (err.reason !== 'MAKING_ROOM') holderChoice.avoid(this.peerId)
      }
      return false
    } finally {
      this.#calls--
    }
  }
}
