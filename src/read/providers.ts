/** Finds peers that have a content: first asks connected peers, then the DHT. */

import type { CID } from 'multiformats/cid'
import { type AbortOptions, childController, DpsError, delay } from '../base/index.js'
import { compareDigests, digestOf, kindOf, sha256 } from '../content/index.js'
import type { ChunkClient, FoundProvider, Reputation, Strangers } from '../exchange/index.js'
import type { Discovery, Host } from '../network/index.js'
import { type RequestIds, requestIdsOf } from '../observability/index.js'

/** The number of connected peers that are asked at once. A question is cheap; a DHT lookup takes several round trips. */
const ASKED_FIRST = 8
/** Together with the DHT, more peers are asked, including those that connect meanwhile. Temporary peers may be in no DHT. */
const ASKED_MAX = 64
const ASK_TIMEOUT_MS = 2_000
/** The nearest of them are asked for the manifest itself, which saves a round trip. */
const GIVING_MAX = 3
/** Larger manifests are not requested this way, because several peers may send the same one. */
const GIVEN_BYTES_MAX = 16 * 1024
/** Delay before the DHT is asked, because a lookup there costs more than a small file. */
const LOOK_AFTER_MS = 50

export interface ProvidersComponents {
  host: Pick<Host, 'peers' | 'onConnect'>
  discovery: Pick<Discovery, 'findProviders'>
  client: Pick<ChunkClient, 'has' | 'retrieve'>
  /** Peers that have lied before are not asked. */
  reputation: Pick<Reputation, 'trusted' | 'report'>
}

/**
 * Yields each provider once, as it is found. Ends when the DHT has no more and all peers have
 * answered. The DHT is only asked when the consumer wants more providers than the connected peers
 * gave.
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
      // Checked here and not by the consumer, which may have stopped waiting. A false answer must
      // be reported anyway.
      if (compareDigests(sha256(root.subarray()), digestOf(cid)) === 0) {
        add({ peerId, addrs: [addr], root })
      } else reputation.report(peerId, 'wrong-bytes')
    } catch (error) {
      // The peer has the manifest, but it is larger than the limit.
      const longer = error instanceof DpsError && error.code === 'RESOURCE_EXHAUSTED'
      if (longer) add({ peerId, addrs: [addr] })
    }
  }
  const look = async () => {
    for await (const provider of discovery.findProviders(cid, { signal })) add(provider)
  }
  // Nearest peers first, because the first answer is used.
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
      // A peer that doesn't support the protocol, or fails, counts as not having the content.
      ;(gives ? askToGive(peer) : ask(peer)).then(settle, settle)
    }
  }
  let stopListening: (() => void) | undefined
  const startLooking = () => {
    if (stopListening !== undefined || signal.aborted) return
    stopListening = host.onConnect(() => askUpTo(ASKED_MAX))
    signal.addEventListener('abort', stopListening)
    askUpTo(ASKED_MAX)
    running++
    look().then(settle, (error) => {
      failure = { error }
      settle()
    })
  }
  askUpTo(ASKED_FIRST)
  delay(LOOK_AFTER_MS, { signal }).then(
    () => {
      // A consumer that has enough providers doesn't ask for more, so the DHT isn't needed.
      if (seen.size === 0) startLooking()
    },
    () => {},
  )
  try {
    while (true) {
      yield* found.splice(0)
      if (found.length > 0) continue
      if (seen.size > 0 || running === 0) startLooking()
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

/** Returns the peers of a host with which a fetch may be shared. @param isMember true for the members of its cluster */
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
