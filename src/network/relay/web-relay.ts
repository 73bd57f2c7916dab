/**
 * The relay's side of serving browsers. It reads only the server name of a TLS connection, and passes
 * the bytes to the machine that has claimed that name. TLS ends on that machine.
 *
 * A machine can claim only the name that the operator has allowed its household, because whoever gets
 * the connections to a name can also get a certificate for it. A browser's connection is a circuit
 * like any other, within the same limits. The port is opened when the first machine asks for a name,
 * so a relay that serves only devices needs neither the port nor the right to open it.
 */
import { once } from 'node:events'
import { createServer, type Server, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { Connection, Libp2p, Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { DpsError, systemClock, toDpsError, withDeadline } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { networkOf, parseIp } from '../../parsing/index.js'
import { messagesOf } from '../frames/messages.js'
import { StreamSocket } from '../frames/stream-socket.js'
import { largestGroup } from '../host/admission.js'
import { InboundLimiter } from '../host/limits.js'
import {
  ATTACH_BYTES_MAX,
  BROWSER_PROTOCOL,
  CLAIM_PROTOCOL,
  CLAIM_STREAMS,
  type ClaimVerdict,
  decodeClaim,
  encodeBrowserHello,
  encodeClaimVerdict,
} from './attach-codec.js'
import { RELAY_MESSAGE } from './dial.js'
import type { HouseholdStore } from './household-store.js'
import type { CircuitEnd, HouseholdCircuit, HouseholdRelay } from './households.js'
import { readServerName } from './server-name.js'

export interface WebRelayComponents {
  households: Pick<HouseholdRelay, 'householdOn' | 'admit'>
  store: Pick<HouseholdStore, 'webNameOf'>
  log: Log
}

interface Claim {
  name: string
  householdId: string
  connection: Connection
  stream: Stream
  /** The browsers that were passed on under this claim. They end with it. */
  sockets: Set<Socket>
}

const HANDSHAKE_TIMEOUT_MS = 10_000
/** Maximum number of connections whose server name has not arrived yet. */
const UNNAMED_MAX = 128
/** Interval at which the claims are compared with the allowed names. */
const RECHECK_MS = 2_000
const KEEPALIVE_MS = 30_000
/** How long a browser may keep a connection open after the machine's last byte has been sent. */
const LINGER_MS = 10_000

/** Accepts claims to server names, and passes TLS connections on to the claiming machines. */
export class WebRelay {
  readonly #parts: WebRelayComponents
  readonly #address: { host?: string; port: number }
  readonly #claims = new Set<Claim>()
  /** The networks of the connections without a name yet, oldest first. */
  readonly #unnamed = new Map<Socket, string>()
  readonly #limiter = new InboundLimiter(systemClock)
  /** Resolves with undefined if the port can't be opened. */
  #listening: Promise<Server | undefined> | undefined
  #hasFailedToListen = false
  #rechecking: NodeJS.Timeout | undefined
  #isStopped = false

  constructor(parts: WebRelayComponents, address: { host?: string; port: number } = { port: 443 }) {
    this.#parts = parts
    this.#address = address
  }

  /** Starts accepting claims. */
  async serve(node: Pick<Libp2p, 'handle'>): Promise<void> {
    await node.handle(CLAIM_PROTOCOL, (...args) => this.#onClaim(...args), CLAIM_STREAMS)
  }

  /** Closes the port and all connections of browsers. */
  async stop(): Promise<void> {
    this.#isStopped = true
    const server = await this.#listening
    server?.close()
    for (const socket of this.#unnamed.keys()) socket.destroy()
    for (const claim of this.#claims) this.#end(claim)
  }

  async #onClaim(stream: Stream, connection: Connection): Promise<void> {
    const householdId = this.#parts.households.householdOn(connection)
    if (householdId === undefined)
      return stream.abort(new DpsError('PERMISSION_DENIED', 'this machine is not attached'))
    const messages = messagesOf(stream, ATTACH_BYTES_MAX)
    await withDeadline(HANDSHAKE_TIMEOUT_MS, 'the claim to a name', async (signal) => {
      const { name, dryRun } = decodeClaim(await messages.read({ signal }))
      await stream.closeRead({ signal })
      let verdict = await this.#decide(householdId, name)
      const claim = { name, householdId, connection, stream, sockets: new Set<Socket>() }
      if (verdict === 'accepted' && !dryRun && !this.#add(claim)) verdict = 'taken'
      await messages.write(encodeClaimVerdict(verdict), { signal })
      if (!this.#claims.has(claim)) await stream.close({ signal })
    }).catch((error) => stream.abort(toDpsError(error)))
  }

  async #decide(householdId: string, name: string): Promise<ClaimVerdict> {
    if (name === '' || name !== (await this.#parts.store.webNameOf(householdId)))
      return 'not-allowed'
    if (this.#isStopped) return 'not-listening'
    this.#listening ??= this.#listen()
    return (await this.#listening) ? 'accepted' : 'not-listening'
  }

  async #listen(): Promise<Server | undefined> {
    const { log } = this.#parts
    const options = { noDelay: true, keepAlive: true, keepAliveInitialDelay: KEEPALIVE_MS }
    const server = createServer(options, (socket) => void this.#onBrowser(socket))
    try {
      await once(server.listen(this.#address), 'listening')
    } catch (err) {
      const advice = 'free the port, allow this user to open it, or set network.relay_web_listen'
      if (!this.#hasFailedToListen)
        log.error(`can't listen for browsers: ${toDpsError(err).message}; ${advice}`)
      this.#hasFailedToListen = true
      this.#listening = undefined
      return undefined
    }
    log.info(`listening for browsers on port ${this.#address.port}`)
    // A later error affects only a connection that could not be accepted.
    return server.on('error', () => {})
  }

  /**
   * Adds a claim unless another machine has the name, so that one which has left the drive, or was
   * replaced while it was off, can't take the browsers away.
   */
  #add(claim: Claim): boolean {
    const held = [...this.#claims].find(({ name }) => name === claim.name)
    if (held && !held.connection.remotePeer.equals(claim.connection.remotePeer)) return false
    if (this.#isStopped || claim.stream.status !== 'open') return false
    // The machine has reconnected before the relay has noticed the end of its old connection.
    if (held) this.#end(held)
    this.#claims.add(claim)
    claim.stream.addEventListener('close', () => this.#end(claim))
    this.#rechecking ??= setInterval(() => this.#recheck(), RECHECK_MS).unref()
    return true
  }

  #end(claim: Claim): void {
    if (!this.#claims.delete(claim)) return
    claim.stream.abort(new DpsError('CANCELLED', 'the claim has ended'))
    for (const socket of claim.sockets) socket.destroy()
    if (this.#claims.size > 0) return
    clearInterval(this.#rechecking)
    this.#rechecking = undefined
  }

  #recheck(): void {
    for (const claim of this.#claims) {
      this.#parts.store.webNameOf(claim.householdId).then(
        (name) => name === claim.name || this.#end(claim),
        // An unreadable file doesn't mean that the name was withdrawn.
        () => {},
      )
    }
  }

  async #onBrowser(socket: Socket): Promise<void> {
    // A `close` event follows.
    socket.on('error', () => {})
    const host = parseIp(socket.remoteAddress ?? '')?.toString() ?? ''
    if (!this.#limiter.admit(host)) return void socket.destroy()
    const name = await this.#nameOf(socket, networkOf(host))
    const claim = [...this.#claims].find((each) => each.name === name)
    if (claim === undefined || socket.destroyed) return void socket.destroy()
    const target = claim.connection.remotePeer.toString()
    const circuit = this.#parts.households.admit(endOf(socket), host, target)
    if (typeof circuit === 'number') return void socket.destroy()
    claim.sockets.add(socket)
    await passOn(socket, host, claim.connection, circuit).catch(() => {})
    socket.destroy()
    claim.sockets.delete(socket)
    circuit.release()
  }

  /** Waits for the server name. If too many connections wait, the busiest network loses one. */
  async #nameOf(socket: Socket, network: string): Promise<string | undefined> {
    this.#unnamed.set(socket, network)
    if (this.#unnamed.size > UNNAMED_MAX) {
      const [oldest] = largestGroup([...this.#unnamed], ([, each]) => each)[0]!
      this.#unnamed.delete(oldest)
      oldest.destroy()
    }
    const timer = setTimeout(() => socket.destroy(), HANDSHAKE_TIMEOUT_MS)
    const name = await readServerName(socket)
    clearTimeout(timer)
    this.#unnamed.delete(socket)
    return name
  }
}

/** Forwards a browser's connection to a machine, with backpressure, until either side ends it. */
async function passOn(
  socket: Socket,
  host: string,
  machine: Connection,
  { onOpen, throttle }: HouseholdCircuit,
): Promise<void> {
  const stream = await withDeadline(
    HANDSHAKE_TIMEOUT_MS,
    'passing a browser on',
    async (signal) => {
      const opened = await machine.newStream(BROWSER_PROTOCOL, { signal })
      onOpen(opened)
      const messages = lpStream(opened, RELAY_MESSAGE)
      await messages.write(encodeBrowserHello(host), { signal }).catch((error) => {
        opened.abort(toDpsError(error))
        throw error
      })
      return messages.unwrap()
    },
  )
  const onward = new StreamSocket(stream)
  onOpen(endOf(onward))
  const forward = (from: Duplex, to: Duplex, isOpen: () => boolean) =>
    from.on('data', (piece: Buffer) => {
      if (!isOpen()) return
      from.pause()
      const written = new Promise((resolve) => to.write(piece, resolve))
      Promise.all([written, throttle(piece.byteLength)]).then(
        () => from.resume(),
        () => socket.destroy(),
      )
    })
  // The machine may have closed while the end of its response still waits here for a slow browser. A
  // write would then fail, and discard that response.
  forward(socket, onward, () => stream.writeStatus === 'writable').resume()
  forward(onward, socket, () => socket.writable)
  onward.once('close', () => (onward.readableEnded ? socket.end() : socket.destroy()))
  socket.once('finish', () => setTimeout(() => socket.destroy(), LINGER_MS).unref())
  if (!socket.destroyed) await new Promise((resolve) => socket.once('close', resolve))
  onward.destroy()
}

function endOf(socket: Duplex): CircuitEnd {
  return {
    abort: () => void socket.destroy(),
    get readBufferLength() {
      return socket.readableLength
    },
    get writeBufferLength() {
      return socket.writableLength
    },
  }
}
