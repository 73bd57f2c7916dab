/** Finds the peers that have a CID, by querying connected peers first and then the DHT. */

import type { CID } from 'multiformats/cid'
import { type AbortOptions, childController, DpsError, delay } from '../base/index.js'
import { compareDigests, digestOf, kindOf, sha256 } from '../content/index.js'
import type { ChunkClient, FoundProvider, Reputation, Strangers } from '../exchange/index.js'
import type { Discovery, Host } from '../network/index.js'
import { type RequestIds, requestIdsOf } from '../observability/index.js'

/**
 * Number of connected peers that are queried initially. A direct query is cheap, while a DHT lookup
 * takes several round trips.
 */
const ASKED_FIRST = 8
/**
 * Maximum number of peers that are queried directly alongside the DHT lookup, including peers that
 * connect in the meantime. Temporary peers may not be in any DHT.
 */
const ASKED_MAX = 64
const ASK_TIMEOUT_MS = 2_000
/**
 * Number of nearest peers that are asked to send the manifest right away, instead of first being
 * asked whether they have it. This saves a round trip.
 */
const GIVING_MAX = 3
/**
 * Maximum size, in bytes, of a manifest that is requested during the search. It is small because
 * several peers may send the same manifest.
 */
const GIVEN_BYTES_MAX = 16 * 1024
/**
 * Delay, in milliseconds, before starting the DHT lookup, which costs more than fetching a small
 * file.
 */
const SEARCH_AFTER_MS = 50

export interface ProvidersComponents {
  host: Pick<Host, 'peers' | 'onConnect'>
  discovery: Pick<Discovery, 'findProviders'>
  client: Pick<ChunkClient, 'has' | 'retrieve'>
  /** Used to skip peers that have sent false data before. */
  reputation: Pick<Reputation, 'trusted' | 'report'>
}

/**
 * Yields each provider once, as soon as it is found. Ends when the DHT lookup has finished and all
 * queried peers have responded. The DHT is used only if the consumer wants more providers than the
 * connected peers supply.
 */
export async function* providersOf(
  cid: CID,
  { host, discovery, client, reputation }: ProvidersComponents,
  options: AbortOptions & RequestIds = {},
): AsyncGenerator<FoundProvider> {
  const controller = childController(options.signal)
  const { signal } = controller
  const seen = new Set<string>()
  const found: FoundProvider[] = []
  let wake: (() => void) | undefined
  const add = (provider: FoundProvider) => {
    if (seen.has(provider.peerId)) return
    seen.add(provider.peerId)
    found.push(provider)
    wake?.()
  }
  const call = { signal, timeoutMs: ASK_TIMEOUT_MS, ...requestIdsOf(options) }
  const ask = async ({ peerId, addr }: { peerId: string; addr: string }) => {
    const [has] = await client.has(peerId, [cid], call)
    if (has) add({ peerId, addrs: [addr] })
  }
  const askToGive = async ({ peerId, addr }: { peerId: string; addr: string }) => {
    try {
      const root = await client.retrieve(peerId, cid, GIVEN_BYTES_MAX, call)
      // Verify the manifest here, because the consumer may have stopped waiting and a false
      // response must be reported regardless.
      if (compareDigests(sha256(root.subarray()), digestOf(cid)) === 0) {
        add({ peerId, addrs: [addr], root })
      } else reputation.report(peerId, 'wrong-bytes')
    } catch (error) {
      // The peer has the manifest, but it is larger than the limit.
      const longer = error instanceof DpsError && error.code === 'RESOURCE_EXHAUSTED'
      if (longer) add({ peerId, addrs: [addr] })
    }
  }
  const search = async () => {
    for await (const provider of discovery.findProviders(cid, { signal })) add(provider)
  }
  // Query the nearest peers first, because the first response is used.
  const nearestFirst = () =>
    host
      .peers()
      .filter(({ peerId }) => reputation.trusted(peerId))
      .sort((a, b) => (a.latencyMs ?? 1e9) - (b.latencyMs ?? 1e9))
  let failure: { error: unknown } | undefined
  let running = 0
  const settle = () => {
    running--
    wake?.()
  }
  const asked = new Set<string>()
  const askUpTo = (count: number) => {
    for (const peer of nearestFirst()) {
      if (asked.size >= count || asked.has(peer.peerId)) continue
      const gives = asked.size < GIVING_MAX && kindOf(cid) === 'manifest'
      asked.add(peer.peerId)
      running++
      // A peer that fails or doesn't support the protocol is treated as not having the CID.
      ;(gives ? askToGive(peer) : ask(peer)).then(settle, settle)
    }
  }
  let stopListening: (() => void) | undefined
  const startSearch = () => {
    if (stopListening !== undefined || signal.aborted) return
    stopListening = host.onConnect(() => askUpTo(ASKED_MAX))
    signal.addEventListener('abort', stopListening)
    askUpTo(ASKED_MAX)
    running++
    search().then(settle, (error) => {
      failure = { error }
      settle()
    })
  }
  askUpTo(ASKED_FIRST)
  delay(SEARCH_AFTER_MS, { signal }).then(
    () => {
      // A consumer that has enough providers doesn't ask for more, so the DHT isn't needed.
      if (seen.size === 0) startSearch()
    },
    () => {},
  )
  try {
    while (true) {
      yield* found.splice(0)
      if (found.length > 0) continue
      if (seen.size > 0 || running === 0) startSearch()
      if (running === 0) break
      await new Promise<void>((resolve) => {
        wake = resolve
      })
      wake = undefined
    }
    if (failure !== undefined && seen.size === 0) throw failure.error
  } finally {
    controller.abort(new DOMException('enough providers', 'AbortError'))
    controller.dispose()
  }
}

/**
 * Returns functions for identifying and reaching peers outside the cluster, with which a fetch in
 * progress may be shared.
 *
 * @param isMember returns true for the members of this node's cluster
 */
export function strangersOf(
  host: Pick<Host, 'peerId' | 'isConnected' | 'learn'>,
  isMember: (peerId: string) => boolean = () => false,
): Strangers {
  return {
    isStranger: (peerId) => peerId !== host.peerId && !isMember(peerId),
    isConnected: (peerId) => host.isConnected(peerId),
    learn: (peerId, addrs) => host.learn(peerId, addrs),
  }
}
