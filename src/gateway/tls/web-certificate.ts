/**
 * Gets, stores and renews the publicly trusted certificate of the drive's web address, and ends TLS
 * for the browsers that a relay passes on. The certificate authority's challenge arrives on that same
 * route. The private keys never leave this machine.
 *
 * Authorities limit orders and failures for each name. So the certificate survives restarts, nothing
 * is ordered while no relay passes connections on, and a wrong clock can't cause a loop of renewals.
 */
import { createPrivateKey, generateKeyPairSync, X509Certificate } from 'node:crypto'
import type { Duplex } from 'node:stream'
import { createSecureContext, createServer, type SecureContext, type TLSSocket } from 'node:tls'
import {
  type AbortOptions,
  type Clock,
  DpsError,
  HOUR_MS,
  MINUTE_MS,
  PacedWorker,
  type Timers,
  toDpsError,
  withDeadline,
} from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import type { KeyedCertificate } from './acme.js'
import type { CertificateTable } from './node-certificate.js'

export interface WebCertificateComponents {
  table: CertificateTable
  /** Checks whether the authority's challenge could arrive now. */
  isReachable(): boolean
  clock: Clock
  timers: Pick<Timers, 'after'>
  log: Log
}

export interface WebCertificateInit {
  name: string
  /** The URL of the ACME directory. */
  acmeUrl: string
}

interface Issued extends KeyedCertificate {
  context: SecureContext
  fromMs: number
  untilMs: number
}

const ACCOUNT_KEY = 'acme-account'
const CERTIFICATE_KEY = 'web-certificate'
const CHALLENGE_ALPN = 'acme-tls/1'
/** In order of preference. With HTTP/2, a browser uses one of the relay's circuits instead of six. */
const HTTP_ALPN = ['h2', 'http/1.1', 'http/1.0']
const HANDSHAKE_TIMEOUT_MS = 10_000
const ORDER_TIMEOUT_MS = 3 * MINUTE_MS
/** Let's Encrypt allows five failed validations an hour, and these delays stay within that. */
const RETRY = { retryMinMs: 3 * MINUTE_MS, retryMaxMs: 12 * HOUR_MS }
/** Timers don't run while a machine is suspended, so the expiry is checked at least this often. */
const CHECK_MS = HOUR_MS

/** The certificate for one name from one authority. */
export class WebCertificate {
  readonly #components: WebCertificateComponents
  readonly #init: WebCertificateInit
  readonly #worker: PacedWorker
  #issued: Issued | undefined
  #isSaved = true
  #challenge: SecureContext | undefined
  #accountKey: string | undefined
  /** Monotonic time before which a certificate that this process has received is not renewed. */
  #keptUntilMs = 0
  #awaitsRoute = false
  #isOrdering = false
  #failure: DpsError | undefined

  constructor(components: WebCertificateComponents, init: WebCertificateInit) {
    this.#components = components
    this.#init = init
    this.#worker = new PacedWorker(components, (signal) => this.#step(signal), {
      name: 'web-certificate',
      isBestEffort: true,
      ...RETRY,
      onError: (error) => {
        this.#failure = toDpsError(error)
        components.log.warn(`can't get a certificate for ${init.name}: ${this.#failure.message}`)
      },
    })
  }

  /** Loads the stored certificate, and from then on orders one whenever that is due. */
  async start(): Promise<void> {
    const { name, acmeUrl } = this.#init
    try {
      const stored = JSON.parse((await this.#read(CERTIFICATE_KEY)) ?? '')
      if (stored.acmeUrl === acmeUrl) this.#issued = issuedFor(name, stored)
    } catch {
      // It is missing, corrupt, or for another name, so a new one is ordered.
    }
    this.#worker.start()
  }

  /** Stops renewing, and aborts a running order. */
  stop(): Promise<void> {
    return this.#worker.stop()
  }

  /** When the certificate expires, in milliseconds since the epoch. Undefined if there is none. */
  get expiresAtMs(): number | undefined {
    return this.#issued?.untilMs
  }

  /** Why the latest order has failed. Undefined if it has succeeded. */
  get failure(): DpsError | undefined {
    return this.#failure
  }

  /** Starts an order that was waiting for `isReachable`. It doesn't shorten the wait after a failure. */
  onReachable(): void {
    if (this.#awaitsRoute) this.#worker.wake()
  }

  /** Waits for the running order, or else starts one if it is due, even right after a failure. */
  retry(options: AbortOptions): Promise<void> {
    if (!this.#isOrdering) this.#worker.wake()
    return this.#worker.settled(options)
  }

  /**
   * Runs the server's side of a TLS handshake. It closes the connection if that fails, if it was the
   * authority's challenge, or if there is no certificate yet.
   */
  secure(socket: Duplex, onSecured: (secured: TLSSocket) => void): void {
    const [issued, challenge] = [this.#issued?.context, this.#challenge]
    // Each connection gets a server, because a shared one doesn't tell which of them it has secured.
    const server = createServer({
      handshakeTimeout: HANDSHAKE_TIMEOUT_MS,
      SNICallback: (_, done) => done(null, issued ?? challenge),
      ALPNCallback(this: TLSSocket, { protocols }) {
        if (challenge === undefined || !protocols.includes(CHALLENGE_ALPN))
          return issued && HTTP_ALPN.find((each) => protocols.includes(each))
        this.setKeyCert(challenge)
        return CHALLENGE_ALPN
      },
    })
    server.on('tlsClientError', () => socket.destroy())
    server.on('secureConnection', (secured) => {
      secured.on('error', () => secured.destroy())
      if (issued !== undefined && secured.alpnProtocol !== CHALLENGE_ALPN) onSecured(secured)
      else secured.destroySoon()
    })
    server.emit('connection', socket)
  }

  async #step(signal: AbortSignal): Promise<number | undefined> {
    this.#awaitsRoute = false
    if (this.#renewalInMs() <= 0) {
      this.#awaitsRoute = !this.#components.isReachable()
      if (this.#awaitsRoute) return undefined
      this.#isOrdering = true
      await this.#order(signal).finally(() => {
        this.#isOrdering = false
      })
    }
    this.#failure = undefined
    await this.#save()
    return Math.max(0, Math.min(CHECK_MS, this.#renewalInMs()))
  }

  /** Returns the time until two thirds of the certificate's lifetime have passed. */
  #renewalInMs(): number {
    if (this.#issued === undefined) return 0
    const { clock } = this.#components
    const { fromMs, untilMs } = this.#issued
    const dueMs = untilMs - (untilMs - fromMs) / 3
    return Math.max(dueMs - clock.now(), this.#keptUntilMs - clock.monotonicMs())
  }

  async #order(stopping: AbortSignal): Promise<void> {
    const { clock, log } = this.#components
    const { orderCertificate } = await import('./acme.js')
    this.#accountKey ??= await this.#loadAccountKey()
    const onChallenge = (challenge: KeyedCertificate) => {
      this.#challenge = createSecureContext(challenge)
    }
    const order = { ...this.#init, accountKey: this.#accountKey, onChallenge }
    const run = (signal: AbortSignal) => orderCertificate(order, signal)
    try {
      const received = await withDeadline(ORDER_TIMEOUT_MS, 'the order', run, { signal: stopping })
      this.#issued = issuedFor(this.#init.name, received)
    } finally {
      this.#challenge = undefined
    }
    this.#isSaved = false
    this.#keptUntilMs = clock.monotonicMs() + (this.#issued.untilMs - this.#issued.fromMs) / 3
    log.info(`received a certificate for ${this.#init.name}`)
  }

  /** Returns the stored key of the ACME account, or a new one if it is missing or corrupt. */
  async #loadAccountKey(): Promise<string> {
    const pem = { type: 'pkcs8', format: 'pem' } as const
    try {
      return `${createPrivateKey((await this.#read(ACCOUNT_KEY)) ?? '').export(pem)}`
    } catch {
      const key = `${generateKeyPairSync('ec', { namedCurve: 'prime256v1' }).privateKey.export(pem)}`
      await this.#write(ACCOUNT_KEY, key)
      return key
    }
  }

  async #save(): Promise<void> {
    if (this.#isSaved || this.#issued === undefined) return
    const { cert, key } = this.#issued
    const text = JSON.stringify({ acmeUrl: this.#init.acmeUrl, cert, key })
    this.#isSaved = await this.#write(CERTIFICATE_KEY, text)
  }

  async #read(key: string): Promise<string | undefined> {
    const bytes = await this.#components.table.get(key)
    return bytes && Buffer.from(bytes).toString()
  }

  /** Returns whether the text was stored. A full disk must not keep a certificate from being used. */
  #write(key: string, text: string): Promise<boolean> {
    const { table, log } = this.#components
    return table.put(key, Buffer.from(text)).then(
      () => true,
      (err) => {
        log.debug({ err }, `could not save the ${key}`)
        return false
      },
    )
  }
}

/** @throws if the certificate or its key is malformed, or if it is not for this name and key */
function issuedFor(name: string, { cert, key }: KeyedCertificate): Issued {
  const leaf = new X509Certificate(cert)
  if (leaf.checkHost(name) === undefined)
    throw new DpsError('INVALID_ARGUMENT', `the certificate is not for ${name}`)
  const [fromMs, untilMs] = [Date.parse(leaf.validFrom), Date.parse(leaf.validTo)]
  return { cert, key, context: createSecureContext({ cert, key }), fromMs, untilMs }
}
