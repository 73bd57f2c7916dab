/**
 * Finds out where a request comes from and which address its client has used, also behind reverse proxies. No other
 * code reads these facts from the socket or from forwarding headers.
 *
 * Only `X-Forwarded-For` and `X-Forwarded-Proto` of trusted proxies are believed. Proxies that write these two usually pass
 * on a client's `Forwarded`, `X-Real-IP` and `X-Forwarded-Host` unchanged.
 */
import { isIP } from 'node:net'
import type { Log } from '../../observability/index.js'
import { isFromHere, Networks, unmapped } from './addresses.js'
import type { HttpRequest, Sender } from './http.js'

export interface SendersInit {
  /** Origin of the node for its users, for example `https://drive.example.org`. @default none */
  publicUrl?: string | undefined
  /** See {@link Networks}. @default none */
  trustedProxies?: readonly string[] | undefined
}

/** Headers by which a proxy shows itself. */
const FORWARDING_HEADERS = [
  'x-forwarded-for',
  'x-forwarded-proto',
  'x-forwarded-host',
  'x-real-ip',
  'forwarded',
  'via',
]

export class Senders {
  readonly #log: Log
  readonly #publicUrl: URL | undefined
  readonly #proxies: Networks
  /** Looking an address up in a list of networks costs more than the rest, and it is the same for a whole connection. */
  readonly #peers = new WeakMap<object, { peer: string; isTrusted: boolean; isHere: boolean }>()
  #hasWarned = false

  constructor(log: Log, { publicUrl, trustedProxies }: SendersInit) {
    this.#log = log
    this.#publicUrl = publicUrl === undefined ? undefined : new URL(publicUrl)
    this.#proxies = new Networks(trustedProxies)
  }

  /** If a trusted proxy has changed the `Host`, this also restores it in the request: S3 clients have signed it. */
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
      // A proxy may also send none of these headers.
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

  /** Each proxy appends the address of its client. All entries before that of an untrusted client may be forged. */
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
    // The first proxy has seen the client. A client that forges this changes only its own cookies.
    const [forwarded] = isTrusted ? listOf(headers['x-forwarded-proto']) : []
    const isSecure = forwarded === undefined ? hasTls(request) : forwarded === 'https'
    return isSecure ? `https://${host.replace(/:443$/, '')}` : `http://${host.replace(/:80$/, '')}`
  }

  /** By default, nginx and Apache send the address of the node. Many recipes for nginx drop the port. */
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
      'this proxy is not in api.trusted_proxies, so all of its clients share one limit for failed logins',
    )
  }
}

/** The name and port that the request is for, in both versions of HTTP. */
export function hostOf({ headers }: Pick<HttpRequest, 'headers'>): string {
  return headers[':authority']?.toString() ?? headers.host ?? ''
}

/** Whether the connection to this node uses TLS. Behind a proxy, that of the client may differ. */
export function hasTls({ socket }: Pick<HttpRequest, 'socket'>): boolean {
  return 'encrypted' in socket && socket.encrypted === true
}

function listOf(header: string | string[] | undefined): string[] {
  if (header === undefined) return []
  return `${header}`.split(',').map((entry) => entry.trim().toLowerCase())
}

/** Some proxies write `192.0.2.1:50123` and `[2001:db8::1]:50123`. */
function withoutPort(entry: string): string {
  return (/^\[(.*)\](?::\d+)?$/.exec(entry) ?? /^([\d.]+):\d+$/.exec(entry))?.[1] ?? entry
}
