/**
 * Determines where a request comes from and which URL its client used, even behind reverse proxies.
 * No other code reads this information from the socket or from forwarding headers.
 *
 * Only `X-Forwarded-For` and `X-Forwarded-Proto` are honored, and only from trusted proxies.
 * Proxies that set these two headers usually pass a client's `Forwarded`, `X-Real-IP` and
 * `X-Forwarded-Host` through unchanged.
 */
import { isIP } from 'node:net'
import type { Log } from '../../observability/index.js'
import { isFromHere, Networks, unmapped } from './addresses.js'
import type { HttpRequest, Sender } from './http.js'

export interface SendersInit {
  /**
   * Origin at which users reach the node, for example `https://drive.example.org`.
   *
   * @default none
   */
  publicUrl?: string | undefined
  /**
   * Networks of the reverse proxies whose forwarding headers are trusted; see {@link Networks}.
   *
   * @default none
   */
  trustedProxies?: readonly string[] | undefined
}

/** Headers whose presence indicates that a request came through a proxy. */
const FORWARDING_HEADERS = [
  'x-forwarded-for',
  'x-forwarded-proto',
  'x-forwarded-host',
  'x-real-ip',
  'forwarded',
  'via',
]

/** Identifies the client behind each request, taking trusted reverse proxies into account. */
export class Senders {
  readonly #log: Log
  readonly #publicUrl: URL | undefined
  readonly #proxies: Networks
  /**
   * Cached address checks (trusted proxy, local machine) per socket. They are the most expensive
   * step in identifying a sender, and their result is the same for the whole connection.
   */
  readonly #peers = new WeakMap<object, { peer: string; isTrusted: boolean; isHere: boolean }>()
  #hasWarned = false

  constructor(log: Log, { publicUrl, trustedProxies }: SendersInit) {
    this.#log = log
    this.#publicUrl = publicUrl === undefined ? undefined : new URL(publicUrl)
    this.#proxies = new Networks(trustedProxies)
  }

  /**
   * Returns the sender of a request. If a trusted proxy rewrote the `Host` header, this also
   * restores it in the request, because S3 clients sign it.
   */
  of(request: HttpRequest): Sender {
    const { headers, socket } = request
    const { peer, isTrusted, isHere } = this.#peerOf(socket)
    const isForwarded = FORWARDING_HEADERS.some((name) => headers[name] !== undefined)
    if (isForwarded && isTrusted) this.#restoreHost(request)
    if (isForwarded && !isTrusted && isHere) this.#warnOnce(peer)
    const origin = this.#originOf(request, { isTrusted, isForwarded })
    return {
      address: isTrusted ? this.#clientBehind(peer, listOf(headers['x-forwarded-for'])) : peer,
      origin,
      isSecure: origin.startsWith('https:'),
      // A trusted proxy never counts as local, because it may send no forwarding headers at all.
      isLocal: !isTrusted && !isForwarded && isHere,
    }
  }

  #peerOf(socket: HttpRequest['socket']) {
    let known = this.#peers.get(socket)
    if (known === undefined) {
      const peer = unmapped(socket.remoteAddress)
      known = { peer, isTrusted: this.#proxies.has(peer), isHere: isFromHere(socket) }
      this.#peers.set(socket, known)
    }
    return known
  }

  /**
   * Returns the client address from the `X-Forwarded-For` entries, which is the last one that isn't
   * a trusted proxy. Each proxy appends the address of its own client, so any earlier entries may
   * be forged.
   */
  #clientBehind(proxy: string, entries: readonly string[]): string {
    let client = proxy
    for (let at = entries.length - 1; at >= 0; at--) {
      const address = unmapped(withoutPort(entries[at]!))
      if (isIP(address) === 0) break
      client = address
      if (!this.#proxies.has(client)) break
    }
    return client
  }

  #originOf(
    request: HttpRequest,
    { isTrusted, isForwarded }: { isTrusted: boolean; isForwarded: boolean },
  ): string {
    const { headers } = request
    const host = hostOf(request).toLowerCase()
    const url = this.#publicUrl
    if (url !== undefined) {
      const isByProxy = (isTrusted || isForwarded) && host === url.host
      if (headers.origin === url.origin || (isByProxy && url.protocol === 'https:'))
        return url.origin
    }
    // The first entry comes from the proxy closest to the client. A client that forges it only
    // affects its own cookies.
    const [forwarded] = isTrusted ? listOf(headers['x-forwarded-proto']) : []
    const isSecure = forwarded === undefined ? hasTls(request) : forwarded === 'https'
    return isSecure ? `https://${host.replace(/:443$/, '')}` : `http://${host.replace(/:80$/, '')}`
  }

  /**
   * Restores the public host name in a proxied request. By default, nginx and Apache send the
   * node's own address as `Host`, and many nginx configurations drop the port.
   */
  #restoreHost(request: HttpRequest): void {
    const url = this.#publicUrl
    if (url === undefined) return
    const { headers, socket } = request
    const own = [unmapped(socket.localAddress), `[${socket.localAddress}]`, 'localhost']
    const changed = [url.hostname, ...own.map((name) => `${name}:${socket.localPort}`)]
    if (!changed.includes(hostOf(request))) return
    for (const name of [':authority', 'host']) if (name in headers) headers[name] = url.host
  }

  #warnOnce(proxy: string): void {
    if (this.#hasWarned) return
    this.#hasWarned = true
    this.#log.warn(
      { proxy },
      'this proxy is not in api.trusted_proxies, so all of its clients share one rate limit for failed logins',
    )
  }
}

/** Returns the host and port that a request is addressed to, for both HTTP/1.1 and HTTP/2. */
export function hostOf({ headers }: Pick<HttpRequest, 'headers'>): string {
  return headers[':authority']?.toString() ?? headers.host ?? ''
}

/**
 * Returns whether the connection to this node uses TLS. Behind a proxy, the client's own connection
 * may differ.
 */
export function hasTls({ socket }: Pick<HttpRequest, 'socket'>): boolean {
  return 'encrypted' in socket && socket.encrypted === true
}

function listOf(header: string | string[] | undefined): string[] {
  if (header === undefined) return []
  return `${header}`.split(',').map((entry) => entry.trim().toLowerCase())
}

/** Strips the port that some proxies append, as in `192.0.2.1:50123` or `[2001:db8::1]:50123`. */
function withoutPort(entry: string): string {
  return (/^\[(.*)\](?::\d+)?$/.exec(entry) ?? /^([\d.]+):\d+$/.exec(entry))?.[1] ?? entry
}
