/** Claims a server name at this machine's relays, and accepts the browsers that they pass on. */
import type { Duplex } from 'node:stream'
import type { Connection, Libp2p, Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import {
  type AbortOptions,
  DpsError,
  delay,
  PacedWorker,
  systemTime,
  toDpsError,
  withDeadline,
} from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { networkOf, parseIp, RELAYED_SENDER } from '../../parsing/index.js'
import { messagesOf } from '../frames/messages.js'
import { StreamSocket } from '../frames/stream-socket.js'
import {
  ATTACH_BYTES_MAX,
  BROWSER_PROTOCOL,
  CLAIM_PROTOCOL,
  CLAIM_STREAMS,
  decodeBrowserHello,
  decodeClaimVerdict,
  encodeClaim,
} from './attach-codec.js'
import type { RelayAttachments } from './attachments.js'
import { RELAY_MESSAGE } from './dial.js'
import { HOUSEHOLD_CIRCUITS_MAX } from './households.js'

/** A server name, and what serves it on this machine. */
export interface WebSite {
  name: string
  /**
   * Serves a TLS connection.
   *
   * @param from identifies the caller in logs and rate limits. It is never an IP address, because the
   *   relay may lie, so it can't be mistaken for this machine or a trusted network
   */
  accept(socket: Duplex, from: string): void
  /** Called when a relay has accepted the claim. */
  onClaimed(): void
}

type Attached = ReturnType<RelayAttachments['connected']>[number]

const REQUEST_TIMEOUT_MS = 10_000
const RETRY = { retryMinMs: 1_000, retryMaxMs: 20_000 }

/** Keeps a claim open at each connected relay, and retries for as long as one refuses. */
export class WebClaims {
  readonly #relays: Pick<RelayAttachments, 'connected'>
  readonly #log: Log
  readonly #worker: PacedWorker
  readonly #claims = new Map<Connection, { relay: string; stream: Stream }>()
  /** The connections of the site's browsers. */
  readonly #browsers = new Set<Duplex>()
  #site: WebSite | undefined
  #refusal: DpsError | undefined

  constructor(relays: Pick<RelayAttachments, 'connected'>, log: Log) {
    this.#relays = relays
    this.#log = log
    const init = { name: 'web-claims', ...RETRY }
    this.#worker = new PacedWorker({ ...systemTime, log: {} }, (signal) => this.#step(signal), init)
  }

  /** Starts serving the protocol with which relays pass browsers on. */
  async serve(node: Pick<Libp2p, 'handle'>): Promise<void> {
    // This also sets the limit of a host as a relay. Streams that it has cut may still be closing.
    const max = 2 * HOUSEHOLD_CIRCUITS_MAX
    const limits = { maxInboundStreams: max, maxOutboundStreams: max }
    await node.handle(BROWSER_PROTOCOL, (...args) => this.#onBrowser(...args), limits)
  }

  /** Replaces the site, and closes the connections to the earlier one. Not reentrant. */
  async use(site: WebSite | undefined): Promise<void> {
    this.#site = undefined
    // A relay closes them too, but a dishonest one could keep a connection that may log in.
    for (const socket of this.#browsers) socket.destroy()
    await this.#worker.stop()
    for (const { stream } of this.#claims.values()) stream.abort(claimEnded())
    this.#claims.clear()
    this.#refusal = undefined
    this.#site = site
    if (site !== undefined) this.#worker.start()
  }

  /** The names of the relays that pass browsers on to this machine. */
  get relays(): string[] {
    return [...this.#claims.values()].map(({ relay }) => relay)
  }

  /** Why a connected relay has refused the name, unless another one has accepted it. */
  get refusal(): DpsError | undefined {
    return this.#claims.size > 0 ? undefined : this.#refusal
  }

  /** Asks the relays at once that have not accepted the claim. */
  retryNow(): void {
    this.#worker.wake()
  }

  /** Asks the relays again, and waits for their verdicts and for another machine to release the name. */
  async settled(options: AbortOptions): Promise<void> {
    for (;;) {
      this.#worker.wake()
      await this.#worker.settled(options)
      if (this.refusal?.code !== 'ALREADY_EXISTS') return
      await delay(RETRY.retryMinMs, options)
    }
  }

  /**
   * Checks that at least one relay would accept a claim, without making it.
   *
   * @throws PERMISSION_DENIED if the name is not allowed; UNAVAILABLE if no relay is connected, or
   *   the relay can't listen for browsers
   */
  async check(name: string, options: AbortOptions): Promise<void> {
    const relays = this.#relays.connected()
    if (relays.length === 0) {
      throw new DpsError('UNAVAILABLE', 'this machine is not connected to a relay', {
        hint: 'see why with: dps-node relay ls',
      })
    }
    const ask = async (relay: Attached) =>
      (await claim(relay, { name, dryRun: true }, options)).abort(claimEnded())
    await Promise.any(relays.map(ask)).catch(({ errors }: AggregateError) => {
      throw errors.at(-1)
    })
  }

  async #step(signal: AbortSignal): Promise<undefined> {
    const site = this.#site
    if (site === undefined) return
    const open = this.#relays.connected().filter(({ connection }) => !this.#claims.has(connection))
    const add = async (relay: Attached) => {
      const stream = await claim(relay, { name: site.name, dryRun: false }, { signal })
      const ended = () => {
        this.#claims.delete(relay.connection)
        this.#worker.wakeWithin(RETRY.retryMinMs)
      }
      if (stream.status !== 'open') return ended()
      this.#claims.set(relay.connection, { relay: relay.name, stream })
      stream.addEventListener('close', ended, { once: true })
      site.onClaimed()
    }
    const failed = (await Promise.allSettled(open.map(add))).findLast(
      (result) => result.status === 'rejected',
    )
    signal.throwIfAborted()
    const before = this.#refusal
    this.#refusal = failed && toDpsError(failed.reason)
    if (this.#refusal === undefined) return
    if (this.#refusal.code !== before?.code) this.#log.warn(this.#refusal.message)
    throw this.#refusal
  }

  async #onBrowser(stream: Stream, connection: Connection): Promise<void> {
    const site = this.#site
    // A browser can arrive before the verdict does, so any relay of the household may pass one on.
    if (!site || !this.#relays.connected().some((relay) => relay.connection === connection))
      return stream.abort(new DpsError('PERMISSION_DENIED', 'this machine serves no browsers'))
    await withDeadline(REQUEST_TIMEOUT_MS, 'the announcement of a browser', async (signal) => {
      const messages = lpStream(stream, RELAY_MESSAGE)
      const ip = parseIp(decodeBrowserHello((await messages.read({ signal })).subarray()))
      if (site !== this.#site) throw claimEnded()
      const network = ip === undefined ? 'unknown' : networkOf(ip.toString())
      const socket = new StreamSocket(messages.unwrap())
      this.#browsers.add(socket.once('close', () => this.#browsers.delete(socket)))
      site.accept(socket, `${RELAYED_SENDER}${network}`)
    }).catch((error) => stream.abort(toDpsError(error)))
  }
}

/** Sends a claim, and returns its stream if the relay has accepted it. */
async function claim(
  { name: relayName, connection }: Attached,
  request: { name: string; dryRun: boolean },
  options: AbortOptions,
): Promise<Stream> {
  const relay = `the relay ${relayName}`
  let stream: Stream | undefined
  const ask = async (signal: AbortSignal) => {
    stream = await connection.newStream(CLAIM_PROTOCOL, { signal, ...CLAIM_STREAMS })
    const messages = messagesOf(stream, ATTACH_BYTES_MAX)
    await messages.write(encodeClaim(request), { signal })
    const verdict = decodeClaimVerdict(await messages.read({ signal }))
    await stream.closeRead({ signal })
    return verdict
  }
  const verdict = await withDeadline(REQUEST_TIMEOUT_MS, 'the request', ask, options).catch(
    (cause) => {
      stream?.abort(toDpsError(cause))
      options.signal?.throwIfAborted()
      const what = `can't ask ${relay} for ${request.name}: ${toDpsError(cause).message}`
      throw new DpsError('UNAVAILABLE', what, { cause })
    },
  )
  if (verdict === 'accepted') return stream!
  stream!.abort(claimEnded())
  if (verdict === 'not-listening') {
    throw new DpsError('UNAVAILABLE', `${relay} can't open its port for browsers`, {
      hint: "tell the relay's operator, whose log has the reason",
    })
  }
  if (verdict === 'taken') {
    throw new DpsError('ALREADY_EXISTS', `${relay} passes ${request.name} on to another machine`, {
      hint: "stop any machine that used to belong to the drive, or ask the relay's operator for a new code",
    })
  }
  throw new DpsError('PERMISSION_DENIED', `${relay} has not allowed you the name ${request.name}`, {
    hint: `ask the relay's operator to run: dps-node relay allow HOUSEHOLD ${request.name}`,
  })
}

function claimEnded(): DpsError {
  return new DpsError('CANCELLED', 'the claim has ended')
}
