/**
 * Finds the peers that have a CID, by querying connected peers first and then the DHT. Only members and
 * the peers of a ticket are sent the CID. All others are asked by its discovery key.
 */

import type { CID } from 'multiformats/cid'
import { type AbortOptions, childController, DpsError, delay } from '../base/index.js'
import { compareDigests, digestOf, kindOf, sha256 } from '../content/index.js'
import {
  type ChunkClient,
  type FoundProvider,
  GIVEN_BYTES_MAX,
  type Reputation,
  type Strangers,
} from '../exchange/index.js'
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
 * Delay, in milliseconds, before starting the DHT lookup, which costs more than fetching a small
 * file.
 */
const SEARCH_AFTER_MS = 50

export interface ProvidersComponents {
  host: Pick<Host, 'peers' | 'onConnect'>
  discovery: Pick<Discovery, 'findProviders'>
  client: Pick<ChunkClient, 'find' | 'has' | 'retrieve'>
  /** Checks whether a peer may be sent the CID, because it is a member or a ticket names it. */
  needsNoProof(peerId: string): boolean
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
  { host, discovery, client, reputation, needsNoProof }: ProvidersComponents,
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
  /** Resolves to the block if the peer has sent it, and otherwise to whether the peer has it. */
  const askByCid = async (peerId: string, sizeMaxBytes: number) => {
    if (sizeMaxBytes === 0) return (await client.has(peerId, [cid], call))[0] === true
    return await client.retrieve(peerId, cid, sizeMaxBytes, call).catch(
      // The peer has the manifest, but it is larger than the limit.
      (error) => error instanceof DpsError && error.code === 'RESOURCE_EXHAUSTED',
    )
  }
  const ask = async ({ peerId, addr }: { peerId: string; addr: string }, sizeMaxBytes: number) => {
    const mustProve = !needsNoProof(peerId)
    const root = mustProve
      ? ((await client.find(peerId, cid, { ...call, sizeMaxBytes })) ?? true)
      : await askByCid(peerId, sizeMaxBytes)
    if (root === false) return
    const provider = { peerId, addrs: [addr], ...(mustProve && { evidence: 'proof' as const }) }
    if (root === true) add(provider)
    // Verify the manifest here, because the consumer may have stopped waiting and a false response
    // must be reported regardless.
    else if (compareDigests(sha256(root.subarray()), digestOf(cid)) === 0)
      add({ ...provider, root })
    else reputation.report(peerId, 'wrong-bytes')
  }
  const search = async () => {
    for await (const provider of discovery.findProviders(cid, { signal }))
      add(needsNoProof(provider.peerId) ? provider : { ...provider, evidence: 'claim' })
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
      ask(peer, gives ? GIVEN_BYTES_MAX : 0).then(settle, settle)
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
