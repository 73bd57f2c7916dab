/** Selects the node that a device should connect to. */

import type { DeviceHello, KnownNode } from '../api-protocol/index.js'
import {
  childController,
  Deadline,
  DpsError,
  delay,
  toDpsError,
  withDeadline,
} from '../base/index.js'
import type { Dialer, PeerConnection } from '../network/index.js'
import { relayIn, relayName } from '../parsing/index.js'
import { ask, NodeSession, nameOf, removedError } from './session.js'

/**
 * Delay, in milliseconds, between staggered connection attempts. The first node is dialed alone,
 * and each subsequent group of nodes is dialed after this delay.
 */
const HEAD_START_MS = 300
const GROUP_SIZE = 4
/**
 * Timeout for the whole search. Routers silently drop packets for an unreachable node, so only a
 * timeout can detect that.
 */
const SEARCH_MS = 6_000
/**
 * How long to keep waiting for a better node after an unsuitable node (a witness, or a node without
 * a quorum) has responded.
 */
const BETTER_MS = 2_000
/**
 * How long to wait for a known node before querying the local network, and the minimum time to wait
 * for responses to that query.
 */
const LAN_MS = 1_500
/**
 * Maximum number of mDNS addresses that one search tries. A limit is needed because anyone can send
 * mDNS responses.
 */
const LAN_ADDRS_MAX = 64
/**
 * Limits the wait for hole punching. It takes about eight round trips, and the greeting of the relayed
 * session has taken two.
 */
const PUNCH = { minMs: 300, greetings: 4, maxMs: 3_000 }
/** Maximum number of nodes listed in an error message. */
const NAMED_MAX = 4

/**
 * Returns the rank of a session; lower is better. A relayed connection to a storage node ranks
 * above a direct connection to a witness, because a witness would have to fetch and forward all
 * data, and could read it.
 */
export function rankOf(session: NodeSession, nodes: readonly KnownNode[]): number {
  const { notice, node } = session
  if (!notice.hasQuorum) return 4
  if (notice.isWitness) return 3
  if (session.relayName !== undefined) return 2
  return node.peerId === nodes[0]?.peerId ? 0 : 1
}

/**
 * Connects to the first node that has a quorum and isn't a witness, or else to the best node that
 * responds. A node that is unsuitable itself is used as a relay to try to reach the others.
 *
 * @param options.mdns whether to search the local network for the same peer ids if no node responds
 *   at its known addresses
 * @param options.punches whether to try hole punching if the node was reached through a relay
 * @throws UNAUTHENTICATED if the cluster doesn't recognize the token, UNAVAILABLE
 *   (NODE_UNREACHABLE) if no node responds, FAILED_PRECONDITION (OTHER_FORMAT) if only nodes with
 *   an incompatible format respond
 */
export async function findNode(
  dialer: Dialer,
  nodes: readonly KnownNode[],
  hello: DeviceHello,
  signal: AbortSignal | undefined,
  { mdns = false, punches = false } = {},
): Promise<NodeSession> {
  const search = new Search(dialer, hello, signal)
  const sessions = await search.run(nodes, mdns)
  const open = signal?.aborted ? [] : sessions.filter(({ isOpen }) => isOpen)
  const [best] = open.sort((a, b) => rankOf(a, nodes) - rankOf(b, nodes))
  // A node without a quorum may not know that the device was removed, so a rejection overrides its
  // acceptance.
  const chosen = search.isUnknown && !best?.notice.hasQuorum ? undefined : best
  for (const session of sessions) {
    if (session !== chosen && session !== chosen?.relay) void session.close()
  }
  if (chosen !== undefined) {
    chosen.ownsRelay = true
    return punches ? await leaveRelay(dialer, chosen, hello, signal) : chosen
  }
  signal?.throwIfAborted()
  if (search.isUnknown) throw removedError()
  if (search.formatError !== undefined) throw search.formatError
  const named = nodes.slice(0, NAMED_MAX)
  const why = named.map((node) => `${nameOf(node)}: ${search.whyNot(node)}`).join(', ')
  const relays = new Set(
    nodes.flatMap(({ addrs }) => addrs.flatMap((addr) => relayIn(addr) ?? []).map(relayName)),
  )
  const needed =
    relays.size > 0
      ? `the relay ${[...relays].join(' or ')} must be running and serve the drive`
      : 'the drive needs a relay or a public address'
  throw new DpsError('UNAVAILABLE', `the drive is unreachable (${why})`, {
    reason: 'NODE_UNREACHABLE',
    hint: `check your network connection and that a node is running; to connect from outside your local network, ${needed}`,
  })
}

/**
 * Replaces a session through a household's relay with a direct one, if hole punching succeeds within
 * a few round trips. A failed attempt only shows as silence, and every command waits for it.
 */
async function leaveRelay(
  dialer: Dialer,
  relayed: NodeSession,
  hello: DeviceHello,
  signal: AbortSignal | undefined,
): Promise<NodeSession> {
  if (relayed.relayName === undefined || relayed.relay !== undefined) return relayed
  const timeoutMs = Math.min(PUNCH.maxMs, PUNCH.minMs + PUNCH.greetings * relayed.greetingMs)
  const options = { signal }
  let line: PeerConnection | undefined
  try {
    line = await withDeadline(timeoutMs, 'it', (each) => dialer.punch(relayed.line, each), options)
    const greet = (each: AbortSignal) => ask(line!, hello, each)
    const greeting = await withDeadline(SEARCH_MS, 'the node', greet, options)
    if (greeting.notice.verdict === 'accepted') {
      void relayed.close()
      return new NodeSession({ node: relayed.node, line }, greeting)
    }
  } catch {
    // The relayed session still works.
  }
  void line?.close()
  if (relayed.isOpen) return relayed
  throw relayed.unreachableError('closed the connection')
}

class Search {
  /** Whether a node with a quorum has rejected the token. */
  isUnknown = false
  /** Set if a node uses an incompatible format, in which case retrying won't help. */
  formatError: DpsError | undefined
  readonly #dialer: Dialer
  readonly #hello: DeviceHello
  readonly #controller: ReturnType<typeof childController>
  readonly #sessions: NodeSession[] = []
  readonly #failures = new Map<string, string>()
  /** The peer ids of the nodes that have responded, and therefore need no relay. */
  readonly #answered = new Set<string>()
  readonly #deadlines: Deadline[] = []

  constructor(dialer: Dialer, hello: DeviceHello, signal: AbortSignal | undefined) {
    this.#dialer = dialer
    this.#hello = hello
    this.#controller = childController(signal)
  }

  /** Runs the search, and returns all sessions that it opened. */
  async run(nodes: readonly KnownNode[], mdns: boolean): Promise<NodeSession[]> {
    const { signal } = this.#controller
    this.#endAfter(SEARCH_MS)
    const ended = new Promise((resolve) => signal.addEventListener('abort', resolve))
    const known = this.#tryAll(nodes)
    const all = Promise.all([known, mdns && this.#tryLan(nodes, known)])
    if (!signal.aborted) await Promise.race([all, ended])
    this.#controller.abort()
    this.#controller.dispose()
    for (const deadline of this.#deadlines) deadline.clear()
    return this.#sessions
  }

  whyNot({ peerId }: KnownNode): string {
    return this.#failures.get(peerId) ?? 'no response'
  }

  async #tryAll(nodes: readonly KnownNode[], relay?: NodeSession): Promise<void> {
    const { signal } = this.#controller
    const groups: Promise<unknown>[] = []
    for (let at = 0; at < nodes.length && !signal.aborted; ) {
      const size = at === 0 ? 1 : GROUP_SIZE
      const group = Promise.all(nodes.slice(at, at + size).map((node) => this.#try(node, relay)))
      groups.push(group)
      at += size
      await Promise.race([group, delay(HEAD_START_MS, { signal }).catch(() => {})])
    }
    await Promise.all(groups)
  }

  /**
   * Searches the local network for the nodes if none responds at its known addresses.
   *
   * @param known resolves once all known addresses have been tried
   */
  async #tryLan(nodes: readonly KnownNode[], known: Promise<void>): Promise<void> {
    const { signal } = this.#controller
    const wait = () => delay(LAN_MS, { signal }).catch(() => {})
    await Promise.race([known, wait()])
    if (signal.aborted || this.#answered.size > 0) return
    const tried = new Set<string>()
    const attempts: Promise<void>[] = []
    const end = this.#dialer.searchLan((peerId, found) => {
      const node = nodes.find((each) => each.peerId === peerId)
      const isNew = (addr: string) => !node?.addrs.includes(addr) && !tried.has(peerId + addr)
      const addrs = found.filter(isNew).slice(0, LAN_ADDRS_MAX - tried.size)
      if (node === undefined || addrs.length === 0 || this.#answered.has(peerId)) return
      for (const addr of addrs) tried.add(peerId + addr)
      attempts.push(this.#try({ ...node, addrs }, undefined))
    })
    await Promise.all([known, wait()]).finally(end)
    await Promise.all(attempts)
  }

  async #try(node: KnownNode, relay: NodeSession | undefined): Promise<void> {
    const { signal } = this.#controller
    if (relay !== undefined && this.#answered.has(node.peerId)) return
    const session = await this.#open(node, relay).catch((error) => {
      if (toDpsError(error).reason === 'OTHER_FORMAT') this.formatError = error
      if (relay === undefined && !signal.aborted) this.#failures.set(node.peerId, whyOf(error))
    })
    if (session === undefined) return
    if (signal.aborted) return await session.close()
    this.#sessions.push(session)
    const { hasQuorum, isWitness, nodes } = session.notice
    if (hasQuorum && !isWitness) return this.#controller.abort()
    this.#endAfter(BETTER_MS)
    if (relay !== undefined) return
    // Give direct connections a head start, because they are better than relayed ones.
    await delay(HEAD_START_MS, { signal }).catch(() => {})
    await this.#tryAll(nodes, session)
  }

  async #open(node: KnownNode, relay: NodeSession | undefined): Promise<NodeSession> {
    const { signal } = this.#controller
    const line = await (relay === undefined
      ? this.#dialer.dial(node.peerId, node.addrs, signal)
      : this.#dialer.dialThrough(relay.line, node.peerId, signal))
    try {
      const greeting = await ask(line, this.#hello, signal)
      this.#answered.add(node.peerId)
      const { verdict, message } = greeting.notice
      if (verdict === 'accepted') return new NodeSession({ node, line, relay }, greeting)
      if (verdict === 'unknown') {
        this.isUnknown = true
        this.#endAfter(BETTER_MS)
      }
      const why = verdict === 'otherCluster' ? 'now in a different cluster' : message
      throw new DpsError('UNAVAILABLE', why)
    } catch (error) {
      void line.close()
      throw error
    }
  }

  #endAfter(ms: number): void {
    if (this.#controller.signal.aborted) return
    const deadline = new Deadline(ms)
    deadline.onExpired(() => this.#controller.abort())
    this.#deadlines.push(deadline)
  }
}

function whyOf(error: unknown): string {
  const { code, name } = Object(error) as NodeJS.ErrnoException
  if (code === 'ECONNREFUSED') return 'connection refused'
  if (code === 'ENETUNREACH' || code === 'EHOSTUNREACH') return 'no route to host'
  if (code === 'ENOTFOUND' || code === 'EAI_AGAIN') return 'host name not found'
  if (name === 'UnsupportedProtocolError') return 'still starting'
  return toDpsError(error).message.slice(0, 200)
}
