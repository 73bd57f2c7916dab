/**
 * Serves HTTP/1.1, HTTP/2 and connections of our own client on one port, with and without TLS. The first
 * bytes of a connection tell which it is: HTTP/2 begins with `PRI * HTTP/2.0` (RFC 9113, 3.4),
 * and our client with its own preface. Then the socket is passed to the right server.
 *
 * Other machines must use TLS, unless they are in `plainHttpFrom`. Their browsers are sent there.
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
import { DpsError, freeParsed } from '../../base/index.js'
import { CALLS_PREFACE, SHARED_KEY_CIPHERS } from '../../contract/index.js'
import { isFromHere, Networks, unmapped } from './addresses.js'
import type { HttpRequest, HttpResponse } from './http.js'

const HTTP2_PREFACE = Buffer.from('PRI * HTTP/2.0\r\n')
/** The record of TLS that contains a `ClientHello`. */
const TLS_PREFACE = Buffer.from([0x16, 0x03])
const PREFACES = [HTTP2_PREFACE, CALLS_PREFACE, TLS_PREFACE]

/** Each stream can send this much that nobody reads. With the default of 64 KiB, every 64 KiB take a round trip. */
export const H2_WINDOW_BYTES = 1024 * 1024
const H2_SESSION_WINDOW_BYTES = 8 * H2_WINDOW_BYTES
const H2_STREAMS_MAX = 128
// For a whole connection, in MB. Many streams may each fill a window.
const H2_SESSION_MEMORY_MB = 64
const TCP_KEEPALIVE_MS = 30_000
const HEADER_BYTES_MAX = 16 * 1024

export interface ApiListenerInit {
  /**
   * Longest time from connecting until the first request's headers are complete, and the same for
   * each later request.
   */
  headersTimeoutMs: number
  keepAliveTimeoutMs: number
  /** Other machines that need no TLS: see {@link Networks}. @default none */
  plainHttpFrom?: readonly string[] | undefined
  /** Whether another machine may connect from this IP address. @default all may */
  admits?: (address: string) => boolean
}

type Handler = (request: HttpRequest, response: HttpResponse) => void

export interface ApiListenerHandlers {
  /** Gets each new connection before anything is read. May destroy it. */
  connection: (socket: Socket) => void
  request: Handler
  /** Handles `Expect: 100-continue`: the client waits for permission before it sends the body. */
  checkContinue: Handler
  /** Handles a connection of our own client. Its preface has been read already. */
  calls: (socket: Socket) => void
}

export class ApiListener {
  readonly #init: ApiListenerInit
  readonly #http1: Server
  /** Sends browsers that don't use TLS to the same page with it. */
  readonly #redirects: Server
  #tls: TlsServer | undefined
  /** What to do after the handshakes of TLS that are running, by remote address and port. */
  readonly #securing = new Map<string, (socket: Socket) => void>()
  readonly #http2
  readonly #sockets = new Set<Socket>()
  readonly #sessions = new Set<ServerHttp2Session>()
  /** Connections whose protocol is not known yet. */
  readonly #undetected = new Set<Socket>()
  /** Connections that another protocol carries. */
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
        // Uploads may take any time. Other requests are limited by their deadline.
        requestTimeout: 0,
        // Detects a client whose machine has disappeared, even while a call only waits.
        keepAlive: true,
        keepAliveInitialDelay: TCP_KEEPALIVE_MS,
        connectionsCheckingInterval: Math.min(init.headersTimeoutMs, 5_000),
      },
      handlers.request,
    )
    this.#http1.on('checkContinue', handlers.checkContinue)
    this.#http1.on('clientError', onClientError)
    // `listen` reports its own errors. Later ones concern one connection that could not be accepted.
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
    // For HTTP/2, Node knows `100-continue` only in small letters. Go's AWS library sends `100-Continue`.
    this.#http2.on('checkExpectation', (request, response) => {
      if (/^100-continue$/i.test(request.headers.expect ?? '')) {
        handlers.checkContinue(request, response)
      } else {
        response.writeHead(417).end()
      }
    })
    this.#http2.on('session', (session) => this.#onSession(session))
    // Concerns only one connection, which is already closed.
    this.#http2.on('sessionError', () => {})
    this.#redirects = createServer(redirectToTls)
    // The HTTP/1.1 server listens on the port, so that its own timeouts work. It gets a
    // connection only after its protocol is known.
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
          if (this.#carried.has(socket)) freeParsed(socket)
          return
        }
        // The HTTP/1.1 server allows half-open sockets. The other two need the opposite to notice
        // that a client has disconnected.
        socket.allowHalfOpen = false
        if (preface === HTTP2_PREFACE) this.#http2.emit('connection', socket)
        else handlers.calls(socket)
      }
      const needsTls = !isFromHere(socket) && !plainHttpFrom.has(unmapped(socket.remoteAddress))
      this.#detectProtocol(socket, (preface) => {
        if (this.#carried.has(socket)) {
          // TLS and HTTP/2 would wrap the socket, and lose the name by which it is counted.
          if (preface === undefined || preface === CALLS_PREFACE) serve(socket, preface)
          else socket.destroy()
          return
        }
        // Without a certificate, the HTTP/1.1 server answers that it doesn't understand.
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
   * Serves a connection that is encrypted already, and counts like any other.
   *
   * @param from stands in place of the sender's IP address, and must not be one
   */
  accept(socket: Duplex, from: string): void {
    this.#carried.add(socket)
    const ends = { remoteAddress: from, remotePort: ++this.#carriedCount, allowHalfOpen: true }
    this.#http1.emit('connection', Object.assign(socket, ends))
  }

  /** The certificate for connections with TLS. Until the first one, they are refused. */
  setCertificate(context: SecureContextOptions): void {
    if (this.#tls !== undefined) this.#tls.setSecureContext(context)
    else this.#startTls({ ...context, minVersion: 'TLSv1.2' })
  }

  /**
   * Accepts clients that know this key, instead of showing them a certificate. With a certificate, TLS would also accept
   * clients without the key.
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
    // Concerns only one connection, which is already closed.
    this.#tls.on('tlsClientError', (_, socket) => socket.destroy())
  }

  /** Node.js applies the timeouts of a server only if it listens, so this connection needs a timer of its own. */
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

  /** @returns the port that it listens on. */
  async listen(host: string, port: number): Promise<number> {
    await once(this.#http1.listen({ host, port }), 'listening').catch((cause) => {
      throw listenError(cause, host, port)
    })
    this.#port = (this.#http1.address() as AddressInfo).port
    return this.#port
  }

  /** Listens on another host, with the same port. Open connections stay. After an error, it listens nowhere. */
  async moveTo(host: string): Promise<void> {
    // Linux lets nobody listen on all addresses while one of them is taken. HTTP's own `close` would end idle connections.
    if (this.#http1.listening) NetServer.prototype.close.call(this.#http1)
    await this.listen(host, this.#port)
  }

  /** Closes the connections of machines that are no longer admitted. */
  closeRefused(): void {
    for (const socket of this.#sockets) if (this.#isRefused(socket)) socket.destroy()
  }

  #isRefused(socket: Socket): boolean {
    const { admits } = this.#init
    if (admits === undefined || this.#carried.has(socket) || isFromHere(socket)) return false
    return !admits(unmapped(socket.remoteAddress).replace(/%.*/, ''))
  }

  /**
   * Accepts no new connections, lets running requests continue for up to `graceMs`, then closes
   * their connections.
   */
  async close(graceMs: number): Promise<void> {
    if (!this.#http1.listening) return
    const closed = new Promise<void>((resolve) => this.#http1.close(() => resolve()))
    this.#http1.closeIdleConnections()
    // The other connections would stay open after their last answer. Node.js adds a second to this time.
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
    // A client that connects and sends nothing, or very slowly, would occupy a connection for
    // ever.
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
    // A dead connection would keep its streams open. So a silent client must answer a ping.
    const timer = setInterval(() => {
      // On a slow line, the ping waits behind data. Any other bytes of the client show that it is there.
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

/** The address of a server for clients on this machine. */
export function urlOf(host: string, port: number): string {
  const name = { '0.0.0.0': '127.0.0.1', '::': '[::1]' }[host] ?? host
  return `http://${name.includes(':') && !name.startsWith('[') ? `[${name}]` : name}:${port}`
}

/** Identifies a connection. */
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
  // Many S3 clients don't follow the redirect, and show this.
  const address = unmapped(request.socket.remoteAddress)
  const message = `Use https://, or add ${address} to s3.plain_http_from (for the port in s3.listen) or api.plain_http_from.`
  response.end(`<Error><Code>InsecureConnection</Code><Message>${message}</Message></Error>`)
}

/**
 * Node.js pauses a socket while a request has enough bytes. But if the first bytes of the connection were enough,
 * it reads on, and the whole body goes into memory: the socket flows only after they were handled.
 */
function keepPaused(socket: Socket): void {
  socket.on('resume', () => {
    if (socket.readableFlowing === false) socket.emit('pause')
  })
}

/** Whether the shorter buffer is the beginning of the longer one. */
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
      hint: 'choose another address with --api HOST:PORT; port 0 takes a free one',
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
