/** Keeps a peer that is offline or silent from costing one timeout for each publication. */
import { LRUCache } from 'lru-cache'
import { type DpsError, MINUTE_MS, toDpsError } from '../../base/index.js'
import type { CallClient, Host } from '../../network/index.js'

const PEERS_MAX = 10_000
/** A failure that is older than this says nothing about the peer. */
const FORGET_MS = 10 * MINUTE_MS
/** Minimum time between a failure and the next call that is sent to the peer. */
const RETRY_MS = 10_000
/** An UNAVAILABLE that takes less than this is the connected peer's own response. */
const SLOW_MS = 5_000

export interface SilentPeersComponents {
  calls: Pick<CallClient, 'call'>
  host: Pick<Host, 'isConnected'>
  /** Called when a peer responds again, after calls to it have failed without being awaited. */
  onReturn(peerId: string): void
}

/**
 * Makes calls, but fails at once for a peer whose last call got no response. Now and then one such call
 * is still sent, without being awaited, to notice when the peer is back. Calls must be idempotent.
 */
export class SilentPeers {
  readonly #components: SilentPeersComponents
  readonly #retryMs: number
  readonly #failed = new LRUCache<string, { error: DpsError; atMs: number; isRetrying?: true }>({
    max: PEERS_MAX,
  })

  /** @param init.roundMs the time between two rounds of checks, each of which may try a peer once */
  constructor(components: SilentPeersComponents, { roundMs }: { roundMs: number }) {
    this.#components = components
    this.#retryMs = Math.min(RETRY_MS, roundMs / 2)
  }

  /** See `CallClient.call`. */
  readonly call: CallClient['call'] = async (peerId, method, request, options) => {
    const failed = this.#failed.get(peerId)
    const ageMs = failed === undefined ? Infinity : performance.now() - failed.atMs
    if (failed === undefined || ageMs > FORGET_MS)
      return await this.#send(peerId, method, request, options)
    if (ageMs >= this.#retryMs && !failed.isRetrying) {
      failed.isRetrying = true
      const { signal: _, ...detached } = options ?? {}
      const settled = () => {
        if (!this.#failed.has(peerId)) this.#components.onReturn(peerId)
      }
      this.#send(peerId, method, request, detached).then(settled, settled)
    }
    throw failed.error
  }

  /** Gives a peer another chance, because it has just connected. */
  forget(peerId: string): void {
    this.#failed.delete(peerId)
  }

  readonly #send: CallClient['call'] = async (peerId, method, request, options) => {
    const { calls, host } = this.#components
    const startedMs = performance.now()
    try {
      const response = await calls.call(peerId, method, request, options)
      this.forget(peerId)
      return response
    } catch (cause) {
      options?.signal?.throwIfAborted()
      const [error, atMs] = [toDpsError(cause), performance.now()]
      const isUnreachable = !host.isConnected(peerId) || atMs - startedMs >= SLOW_MS
      if (error.code === 'DEADLINE_EXCEEDED' || (error.code === 'UNAVAILABLE' && isUnreachable))
        this.#failed.set(peerId, { error, atMs })
      else this.forget(peerId)
      throw cause
    }
  }
}
