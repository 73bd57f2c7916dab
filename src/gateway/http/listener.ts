/**
 * Serves HTTP/1.1, HTTP/2 and our own client's multiplexed connections on a single port, with or
 * without TLS.
 *
 * The protocol is detected from the first bytes of a connection: HTTP/2 starts with
 * `PRI * HTTP/2.0` (RFC 9113, 3.4), our client with its own preface, and TLS with a handshake
 * record. Anything else is treated as HTTP/1.1. The socket is then handed to the matching server,
 * and after a TLS handshake detection runs again on the decrypted stream. Only the HTTP/1.1 server
 * actually listens, because Node.js enforces a server's timeouts only while it is listening. Its
 * `connection` handler is replaced so that it sees a socket only after detection.
 *
 * Other machines must use TLS unless they are listed in `plainHttpFrom`. Their plain HTTP/1.1
 * requests are redirected to HTTPS, and their other unencrypted connections are closed. Connections
 * that are tunneled through an encrypted transport, such as those of devices, enter through
 * `accept` and count like any other, but can't start TLS there.
 *
 * Silent peers must not hold connections forever. Protocol detection, the TLS handshake and request
 * headers all have a timeout, and dead peers are detected by TCP keepalive and HTTP/2 pings.
 * Request bodies have no time limit here, because an upload may take arbitrarily long.
 */
import { once } from 'node:events'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import { createServer as createHttp2Server, type ServerHttp2Session } from 'node:http2'
import { type AddressInfo, Server as NetServer, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import {
  createServer as createTlsServer,
  type SecureContextOptions,
  type TlsOptions,
  type Server as TlsServer,
} from 'node:tls'
import { CALLS_PREFACE, SHARED_KEY_CIPHERS } from '../../api-protocol/index.js'
import { DpsError, freeParsed } from '../../base/index.js'
import { isFromHere, Networks, unmapped } from './addresses.js'
import type { HttpRequest, HttpResponse } from './http.js'
import { hasTls } from './senders.js'

const HTTP2_PREFACE = Buffer.from('PRI * HTTP/2.0\r\n')
/** The start of the TLS record that contains a `ClientHello`. */
const TLS_PREFACE = Buffer.from([0x16, 0x03])
const PREFACES = [HTTP2_PREFACE, CALLS_PREFACE, TLS_PREFACE]

/**
 * HTTP/2 flow control window per stream, in bytes. With the default of 64 KiB, every 64 KiB would
 * cost a round trip.
 */
export const H2_WINDOW_BYTES = 1024 * 1024
const H2_SESSION_WINDOW_BYTES = 8 * H2_WINDOW_BYTES
const H2_STREAMS_MAX = 128
// Memory limit of an HTTP/2 connection, in MB. It is large because many streams may each fill a
// window.
const H2_SESSION_MEMORY_MB = 64
const TCP_KEEPALIVE_MS = 30_000
const HEADER_BYTES_MAX = 16 * 1024

export interface ApiListenerInit {
  /**
   * Timeout for receiving a request's headers. For the first request of a connection, it starts
   * when the client connects.
   */
  headersTimeoutMs: number
  keepAliveTimeoutMs: number
  /**
   * Networks from which other machines may connect without TLS; see {@link Networks}.
   *
   * @default none
   */
  plainHttpFrom?: readonly string[] | undefined
  /**
   * Returns whether another machine may connect from this IP address.
   *
   * @default every address is allowed
   */
  admits?: (address: string) => boolean
}

type Handler = (request: HttpRequest, response: HttpResponse) => void

export interface ApiListenerHandlers {
  /** Called with each new connection before anything is read from it. It may destroy the socket. */
  connection: (socket: Socket) => void
  request: Handler
  /**
   * Handles a request with `Expect: 100-continue`, whose client waits for permission before sending
   * the body.
   */
  checkContinue: Handler
  /** Handles a multiplexed connection from our own client, after its preface has been consumed. */
  calls: (socket: Socket) => void
}

/** Listens on one port and dispatches each connection to the server for its protocol. */
export class ApiListener {
  readonly #init: ApiListenerInit
  readonly #http1: Server
  /** Server that redirects plain HTTP requests to the same URL with HTTPS. */
  readonly #redirects: Server
  #tls: TlsServer | undefined
  /**
   * Callbacks to run when each pending TLS handshake completes, keyed by remote address and port.
   */
  readonly #securing = new Map<string, (socket: Socket) => void>()
  readonly #http2
  readonly #sockets = new Set<Socket>()
  readonly #sessions = new Set<ServerHttp2Session>()
  /** Connections whose protocol has not been detected yet. */
  readonly #undetected = new Set<Socket>()
  /** Connections that are tunneled through another protocol. */
  readonly #carried = new WeakSet<Duplex>()
  #carriedCount = 0
  #port = 0

  constructor(handlers: ApiListenerHandlers, init: ApiListenerInit) {
    this.#init = init
    const plainHttpFrom = new Networks(init.plainHttpFrom)
    this.#http1 = createServer(
      {
        maxHeaderSize: HEADER_BYTES_MAX,
        headersTimeout: init.headersTimeoutMs,
        keepAliveTimeout: init.keepAliveTimeoutMs,
        // Uploads may take arbitrarily long. Other requests are limited by their call deadline.
        requestTimeout: 0,
        // TCP keepalive detects a client whose machine has disappeared, even while a call is only
        // waiting.
        keepAlive: true,
        keepAliveInitialDelay: TCP_KEEPALIVE_MS,
        connectionsCheckingInterval: Math.min(init.headersTimeoutMs, 5_000),
      },
      handlers.request,
    )
    this.#http1.on('checkContinue', handlers.checkContinue)
    this.#http1.on('clientError', onClientError)
    // `listen` reports its own errors. Any later error only affects a single connection that could
    // not be accepted.
    this.#http1.on('error', () => {})
    this.#http2 = createHttp2Server(
      {
        settings: {
          initialWindowSize: H2_WINDOW_BYTES,
          maxConcurrentStreams: H2_STREAMS_MAX,
          maxHeaderListSize: HEADER_BYTES_MAX,
        },
        maxSessionMemory: H2_SESSION_MEMORY_MB,
      },
      handlers.request,
    )
    this.#http2.on('checkContinue', handlers.checkContinue)
    // For HTTP/2, Node.js recognizes `100-continue` only in lower case, but Go's AWS SDK sends
    // `100-Continue`.
    this.#http2.on('checkExpectation', (request, response) => {
      if (/^100-continue$/i.test(request.headers.expect ?? '')) {
        handlers.checkContinue(request, response)
      } else {
        response.writeHead(417).end()
      }
    })
    this.#http2.on('session', (session) => this.#onSession(session))
    // The error affects only one connection, which is already closed.
    this.#http2.on('sessionError', () => {})
    this.#redirects = createServer(redirectToTls)
    // The HTTP/1.1 server owns the port, so that its built-in timeouts work. It is handed a
    // connection only after the protocol has been detected.
    const [toHttp1] = this.#http1.listeners('connection') as [(socket: Socket) => void]
    this.#http1.removeAllListeners('connection')
    this.#http1.on('connection', (socket) => {
      if (this.#isRefused(socket)) return void socket.destroy()
      this.#sockets.add(socket)
      socket.once('close', () => this.#sockets.delete(socket))
      handlers.connection(socket)
      if (socket.destroyed) return
      const serve = (socket: Socket, preface: Buffer | undefined) => {
        if (preface === undefined) {
          toHttp1.call(this.#http1, socket)
          keepPaused(socket)
          if (this.#carried.has(socket) && !hasTls({ socket })) freeParsed(socket)
          return
        }
        // The HTTP/1.1 server allows half-open sockets. The other two protocols must not, or they
        // wouldn't notice that a client has disconnected.
        socket.allowHalfOpen = false
        if (preface === HTTP2_PREFACE) this.#http2.emit('connection', socket)
        else handlers.calls(socket)
      }
      const needsTls = !isFromHere(socket) && !plainHttpFrom.has(unmapped(socket.remoteAddress))
      this.#detectProtocol(socket, (preface) => {
        if (this.#carried.has(socket)) {
          // TLS would wrap the socket and lose the sender name under which it is tracked. So would
          // HTTP/2, unless it is a TLS socket already.
          const isWrapped =
            preface === TLS_PREFACE || (preface === HTTP2_PREFACE && !hasTls({ socket }))
          if (isWrapped) socket.destroy()
          else serve(socket, preface)
          return
        }
        // Without a certificate, a TLS handshake goes to the HTTP/1.1 server, which rejects it as a
        // bad request.
        if (preface === TLS_PREFACE && this.#tls !== undefined) {
          this.#serveTls(this.#tls, socket, serve)
        } else if (preface === TLS_PREFACE) serve(socket, undefined)
        else if (!needsTls) serve(socket, preface)
        else if (preface === undefined) this.#redirect(socket)
        else socket.destroy()
      })
    })
  }

  /**
   * Serves a connection that is tunneled through an encrypted transport. It counts toward the
   * limits like any other.
   *
   * @param from a name to use in place of the sender's IP address, which must not itself be an IP
   *   address
   */
  accept(socket: Duplex, from: string): void {
    this.#carried.add(socket)
    // A TLS socket has getters for these.
    const ends = { remoteAddress: { value: from }, remotePort: { value: ++this.#carriedCount } }
    socket.allowHalfOpen = true
    this.#http1.emit('connection', Object.defineProperties(socket, ends))
  }

  /**
   * Sets or replaces the TLS certificate. TLS connections are rejected until a certificate has been
   * set.
   */
  setCertificate(context: SecureContextOptions): void {
    if (this.#tls !== undefined) this.#tls.setSecureContext(context)
    else this.#startTls({ ...context, minVersion: 'TLSv1.2' })
  }

  /**
   * Enables TLS with a pre-shared key and no certificate. With a certificate, TLS would also accept
   * clients that don't know the key.
   */
  setSharedKey(key: Uint8Array): void {
    this.#startTls({
      pskCallback: () => key,
      ciphers: SHARED_KEY_CIPHERS,
      minVersion: 'TLSv1.3',
    })
  }

  #startTls(options: TlsOptions): void {
    this.#tls = createTlsServer({
      ...options,
      ALPNProtocols: ['h2', 'http/1.1'],
      handshakeTimeout: this.#init.headersTimeoutMs,
    })
    this.#tls.on('secureConnection', (socket) => this.#securing.get(remoteOf(socket))?.(socket))
    // The error affects only one connection, which is already closed.
    this.#tls.on('tlsClientError', (_, socket) => socket.destroy())
  }

  /**
   * Hands a connection to the redirect server. It needs its own timer, because Node.js enforces a
   * server's timeouts only while that server is listening.
   */
  #redirect(socket: Socket): void {
    const timer = setTimeout(() => socket.destroy(), this.#init.headersTimeoutMs)
    socket.once('close', () => clearTimeout(timer))
    this.#redirects.emit('connection', socket)
  }

  #serveTls(
    tls: TlsServer,
    raw: Socket,
    serve: (socket: Socket, preface: Buffer | undefined) => void,
  ): void {
    const remote = remoteOf(raw)
    this.#securing.set(remote, (socket) => {
      this.#detectProtocol(socket, (preface) => {
        if (preface === TLS_PREFACE) socket.destroy()
        else serve(socket, preface)
      })
    })
    raw.once('close', () => this.#securing.delete(remote))
    tls.emit('connection', raw)
  }

  /** Starts listening and returns the port that was bound. */
  async listen(host: string, port: number): Promise<number> {
    await once(this.#http1.listen({ host, port }), 'listening').catch((cause) => {
      throw listenError(cause, host, port)
    })
    this.#port = (this.#http1.address() as AddressInfo).port
    return this.#port
  }

  /**
   * Rebinds the listener to another address on the same port, without closing existing connections.
   * If this fails, the listener is left unbound.
   */
  async moveTo(host: string): Promise<void> {
    // Close first, because Linux can't bind the wildcard address while a specific one is bound. Use
    // the `net.Server` method, because HTTP's own `close` would drop idle connections.
    if (this.#http1.listening) NetServer.prototype.close.call(this.#http1)
    await this.listen(host, this.#port)
  }

  /** Closes the connections from machines that `admits` no longer allows. */
  closeRefused(): void {
    for (const socket of this.#sockets) if (this.#isRefused(socket)) socket.destroy()
  }

  #isRefused(socket: Socket): boolean {
    const { admits } = this.#init
    if (admits === undefined || this.#carried.has(socket) || isFromHere(socket)) return false
    return !admits(unmapped(socket.remoteAddress).replace(/%.*/, ''))
  }

  /**
   * Stops accepting connections, gives running requests up to `graceMs` to finish, then closes
   * their connections.
   */
  async close(graceMs: number): Promise<void> {
    if (!this.#http1.listening) return
    const closed = new Promise<void>((resolve) => this.#http1.close(() => resolve()))
    this.#http1.closeIdleConnections()
    // Without this, busy connections would stay open after their last response. Node.js adds one
    // second to this timeout.
    this.#http1.keepAliveTimeout = 1
    for (const socket of this.#undetected) socket.destroy()
    for (const session of this.#sessions) session.close()
    const timer = setTimeout(() => {
      for (const socket of this.#sockets) socket.destroy()
    }, graceMs)
    await closed
    clearTimeout(timer)
  }

  #detectProtocol(socket: Socket, onDetected: (preface: Buffer | undefined) => void): void {
    let seen: Buffer = Buffer.alloc(0)
    const giveUp = () => socket.destroy()
    const onReadable = () => {
      const piece: Buffer | null = socket.read()
      if (piece === null) return
      seen = seen.byteLength === 0 ? piece : Buffer.concat([seen, piece])
      const preface = PREFACES.find((one) => haveSameStart(one, seen))
      if (preface !== undefined && seen.byteLength < preface.byteLength) return
      leave()
      // Only the HTTP/2 server needs to see its preface.
      const rest = preface === CALLS_PREFACE ? seen.subarray(preface.byteLength) : seen
      if (rest.byteLength > 0) socket.unshift(rest)
      onDetected(preface)
      socket.off('error', giveUp)
    }
    const leave = () => {
      clearTimeout(timer)
      this.#undetected.delete(socket)
      socket.off('readable', onReadable)
      socket.off('end', giveUp)
    }
    // Without a timeout, a client that sends nothing, or sends very slowly, would hold a connection
    // forever.
    const timer = setTimeout(giveUp, this.#init.headersTimeoutMs)
    this.#undetected.add(socket)
    socket.once('close', leave)
    socket.on('error', giveUp)
    socket.on('end', giveUp)
    socket.on('readable', onReadable)
  }

  #onSession(session: ServerHttp2Session): void {
    const { keepAliveTimeoutMs } = this.#init
    let streams = 0
    let wasIdle = false
    let hasAnswered = true
    let readBytes = 0
    session.on('stream', (stream) => {
      streams++
      wasIdle = false
      stream.once('close', () => {
        streams--
        wasIdle = false
      })
    })
    this.#sessions.add(session)
    session.setLocalWindowSize(H2_SESSION_WINDOW_BYTES)
    // A dead connection would keep its streams open, so a silent client must respond to a ping.
    const timer = setInterval(() => {
      // On a slow link, the ping is queued behind data, so any bytes received from the client also
      // count as a sign of life.
      const before = readBytes
      readBytes = session.destroyed ? before : session.socket.bytesRead
      if (session.closed || (!hasAnswered && readBytes === before)) session.destroy()
      else if (streams === 0 && wasIdle) session.close()
      wasIdle = true
      if (streams === 0 || session.destroyed || !hasAnswered) return
      hasAnswered = false
      session.ping((error) => {
        hasAnswered = error === null
      })
    }, keepAliveTimeoutMs)
    session.once('close', () => {
      clearInterval(timer)
      this.#sessions.delete(session)
    })
  }
}

/**
 * Returns the URL at which clients on this machine reach a server. A wildcard address is replaced
 * with loopback.
 */
export function urlOf(host: string, port: number): string {
  const name = { '0.0.0.0': '127.0.0.1', '::': '[::1]' }[host] ?? host
  return `http://${name.includes(':') && !name.startsWith('[') ? `[${name}]` : name}:${port}`
}

/** Returns a key that identifies a connection by its remote address and port. */
function remoteOf(socket: Pick<Socket, 'remoteAddress' | 'remotePort'>): string {
  return `${socket.remoteAddress} ${socket.remotePort}`
}

function redirectToTls(request: IncomingMessage, response: ServerResponse): void {
  const host = request.headers.host ?? ''
  const isHost = /^[\w.:[\]-]+$/.test(host)
  response.writeHead(isHost ? 308 : 400, {
    connection: 'close',
    'content-type': 'application/xml',
    ...(isHost && { location: `https://${host}${request.url}` }),
  })
  // Many S3 clients don't follow the redirect and display this message instead.
  const address = unmapped(request.socket.remoteAddress)
  const message = `Use https://, or add ${address} to s3.plain_http_from (for the port in s3.listen) or api.plain_http_from.`
  response.end(`<Error><Code>InsecureConnection</Code><Message>${message}</Message></Error>`)
}

/**
 * Works around missing backpressure in Node.js. Node.js pauses a socket while a request's buffer is
 * full, but if the connection's first bytes already fill that buffer, the socket resumes once they
 * have been handled. The whole body would then be read into memory.
 */
function keepPaused(socket: Socket): void {
  socket.on('resume', () => {
    if (socket.readableFlowing === false) socket.emit('pause')
  })
}

/** Returns whether the shorter buffer is a prefix of the longer one. */
function haveSameStart(a: Buffer, b: Buffer): boolean {
  const bytes = Math.min(a.byteLength, b.byteLength)
  return a.compare(b, 0, bytes, 0, bytes) === 0
}

function onClientError(error: NodeJS.ErrnoException, socket: Socket): void {
  if (error.code === 'ECONNRESET' || !socket.writable) {
    socket.destroy()
    return
  }
  const status =
    error.code === 'HPE_HEADER_OVERFLOW'
      ? '431 Request Header Fields Too Large'
      : error.code === 'ERR_HTTP_REQUEST_TIMEOUT'
        ? '408 Request Timeout'
        : '400 Bad Request'
  socket.end(`HTTP/1.1 ${status}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n`)
  socket.destroySoon()
}

function listenError(cause: NodeJS.ErrnoException, host: string, port: number): DpsError {
  const where = `${host}:${port}`
  if (cause.code === 'EADDRINUSE') {
    return new DpsError('FAILED_PRECONDITION', `api: ${where} is in use by another program`, {
      cause,
      reason: 'PORT_IN_USE',
      hint: 'choose another address with --api HOST:PORT; port 0 picks any free port',
    })
  }
  if (cause.code === 'EACCES' || cause.code === 'EADDRNOTAVAIL' || cause.code === 'ENOTFOUND') {
    return new DpsError('FAILED_PRECONDITION', `api: can't listen on ${where}: ${cause.message}`, {
      cause,
      hint: 'choose an address of this machine with --api HOST:PORT',
    })
  }
  return new DpsError('INTERNAL', `api: can't listen on ${where}: ${cause.message}`, { cause })
}
