/**
 * Manages the TLS certificate that the API presents to other machines. It is either supplied by the
 * user, or signed by this node with the cluster's certificate authority and renewed automatically.
 */

import { createHash, generateKeyPairSync, randomBytes } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { hostname } from 'node:os'
import type { SecureContextOptions } from 'node:tls'
import {
  type AbortOptions,
  type Clock,
  confirmedNow,
  DAY_MS,
  PacedWorker,
  raceSignal,
  systemClock,
  type Timers,
  WorkerPart,
} from '../../base/index.js'
import type { AuthorityStore, CertificateAuthority } from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import { offeredAddresses, ownAddresses } from '../http/interfaces.js'
import { isLocalHost } from './local-hosts.js'
import {
  type CertificateTable,
  coversHosts,
  loadCertificate,
  type NodeCertificate,
  saveCertificate,
  withFormerAddresses,
} from './node-certificate.js'

/**
 * Validity period of the certificate authority. It is unlimited, because users install the
 * authority only once and its validity must not depend on any clock. RFC 5280, 4.1.2.5, specifies
 * this end date for certificates that don't expire.
 */
const AUTHORITY_VALIDITY = { fromMs: 0, untilMs: Date.UTC(9999, 11, 31, 23, 59, 59) }
/** How far a certificate is backdated, to allow for clock skew. */
const EARLIER_MS = 2 * DAY_MS
const NODE_MS = 90 * DAY_MS
/** How long before its expiry a certificate is renewed. */
const RENEWAL_MS = 14 * DAY_MS
/**
 * Maximum amount by which a certificate is backdated when the clocks disagree. Apple's systems
 * reject certificates that are valid for more than 825 days.
 */
const DOUBT_MS_MAX = 700 * DAY_MS
/**
 * Interval between checks for changes to this machine's addresses, name and clock, or to the
 * supplied certificate files.
 */
const POLL_MS = 10_000
const RETRY_MS = 5_000

export interface CertificatesComponents {
  authorities: Pick<AuthorityStore, 'open' | 'onChange'>
  /**
   * Table that persists the node's own certificate across restarts.
   *
   * @default the certificate is not persisted
   */
  table?: CertificateTable | undefined
  /** The cluster's clock. */
  clock: Clock
  /**
   * Source of this machine's time, host name and addresses.
   *
   * @default the operating system
   */
  machine?: { now(): number; hostname(): string; addresses(): string[]; offered(): string[] }
  timers: Timers
  log: Log
}

export interface CertificatesInit {
  /**
   * Paths of user-supplied PEM files. If undefined, the cluster's own authority signs a
   * certificate.
   */
  files: { certificate: string; key: string } | undefined
  /** Returns this node's name, which may be empty. */
  name(): string
  /** Additional host names of this machine. */
  hosts: readonly string[]
  /**
   * Domains for which the certificate is also valid, including their direct subdomains.
   *
   * @default none
   */
  domains?: readonly string[]
  /** Called with each new certificate. */
  onChange(context: SecureContextOptions): void
}

/**
 * Background worker that obtains the API's certificate and replaces it when it nears expiry or no
 * longer matches the machine.
 */
export class Certificates extends WorkerPart {
  readonly #components: CertificatesComponents
  readonly #init: CertificatesInit
  protected readonly worker: PacedWorker
  #authority: CertificateAuthority | undefined
  readonly #machine: NonNullable<CertificatesComponents['machine']>
  /**
   * SHA-256 of the certificate and key currently in use, or an empty string if there are none yet.
   */
  #servedHash = ''
  /** The certificate that this node has signed. */
  #own: NodeCertificate | undefined
  #isSaved = true
  /** The host that {@link address} returned most recently. */
  #announced: string | undefined
  /** Callbacks that are waiting for the result of the next attempt to get a certificate. */
  readonly #waiting = new Set<(error?: unknown) => void>()

  constructor(components: CertificatesComponents, init: CertificatesInit) {
    super()
    this.#components = components
    this.#init = init
    this.#machine = components.machine ?? {
      now: systemClock.now,
      hostname,
      addresses: ownAddresses,
      offered: offeredAddresses,
    }
    this.worker = new PacedWorker(components, (signal) => this.#renew({ signal }), {
      name: 'tls-renewal',
      follow: () => [components.authorities.onChange(() => this.worker.wake())],
      retryMinMs: RETRY_MS,
      onError: (err) => {
        components.log.warn(
          { err },
          'the API has no certificate yet, so other machines can’t connect',
        )
        for (const tell of this.#waiting) tell(err)
      },
    })
  }

  /**
   * The certificate authority's PEM certificate, which users install on their devices, and its
   * fingerprint. Undefined if the user supplied a certificate.
   */
  get authority(): { pem: string; fingerprint: string } | undefined {
    if (this.#authority === undefined) return undefined
    const { certificate } = this.#authority
    return { pem: pemOf(certificate), fingerprint: fingerprintOf(certificate) }
  }

  /** Resolves once a certificate is available. Rejects if the next attempt to get one fails. */
  async ready({ signal }: AbortOptions): Promise<void> {
    if (this.#servedHash !== '') return
    let tell!: (error?: unknown) => void
    const attempt = new Promise<void>((resolve, reject) => {
      tell = (error) => (error === undefined ? resolve() : reject(error))
    })
    this.#waiting.add(tell)
    this.worker.wake()
    await raceSignal(attempt, signal).finally(() => this.#waiting.delete(tell))
  }

  /**
   * Returns the URLs at which other machines can reach the API, and the fingerprint of the
   * certificate authority.
   *
   * @param only the host that the API listens on, or undefined if it listens on all addresses
   */
  address(port: number, only?: string): { url: string; ca: string; otherUrls: string[] } {
    const known = this.#authority?.hosts
    // The cluster's authority can't sign for public addresses.
    const isSigned = (host: string) => known === undefined || isLocalHost(host, known)
    const addresses = only === undefined ? this.#machine.offered() : [only]
    const name = this.#machine.hostname().toLowerCase()
    const host =
      [...this.#init.hosts, ...addresses, name].find(isSigned) ?? `${name.split('.')[0]}.local`
    // The current certificate may not cover this address yet.
    this.#announced = host
    if (known !== undefined && !this.#own?.hosts.includes(host)) this.worker.wake()
    const urlFor = (own: string) => `https://${own.includes(':') ? `[${own}]` : own}:${port}`
    const otherUrls = addresses.filter((own) => own !== host).map(urlFor)
    return { url: urlFor(host), ca: this.authority?.fingerprint ?? '', otherUrls }
  }

  async #renew(options: AbortOptions): Promise<number> {
    const { files } = this.#init
    const { cert, key } = await (files ? readPemFiles(files) : this.#ownCertificate(options))
    const hash = createHash('sha256').update(cert).update(key).digest('hex')
    if (hash !== this.#servedHash) this.#init.onChange({ cert, key })
    this.#servedHash = hash
    for (const tell of this.#waiting) tell()
    return POLL_MS
  }

  /**
   * Returns the current or stored certificate if it is still suitable, and otherwise signs a new
   * one.
   */
  async #ownCertificate(options: AbortOptions): Promise<NodeCertificate> {
    const { authorities, clock, table } = this.#components
    const authority = await authorities.open(
      (hosts) => newAuthority([...hosts, ...this.authorityHosts()], clock.now()),
      options,
    )
    this.#authority = authority
    const { certificate } = authority
    const fingerprint = fingerprintOf(certificate)
    this.#own ??= table && (await loadCertificate(table, { certificate, fingerprint }))
    const hosts = this.#hosts().filter((host) => isLocalHost(host, authority.hosts))
    if (this.#own?.authority !== fingerprint || !this.#isGood(this.#own, hosts)) {
      const all = withFormerAddresses(hosts, this.#own?.hosts ?? [])
      this.#own = await signCertificate(authority, { hosts: all, ...this.#validity() })
      this.#isSaved = false
    }
    await this.#save(this.#own)
    return this.#own
  }

  #isGood({ hosts: signed, fromMs, untilMs }: NodeCertificate, hosts: string[]): boolean {
    const required = [
      ...this.#init.hosts,
      // Ignore link-local addresses, because a machine picks a random one whenever DHCP is slow.
      ...this.#machine.offered().filter((address) => !address.startsWith('169.254.')),
      ...(this.#announced === undefined ? [] : [this.#announced]),
    ]
    return (
      coversHosts(signed, { hosts, required }) &&
      fromMs < this.#validity().fromMs + EARLIER_MS / 2 &&
      untilMs > this.#components.clock.now() + RENEWAL_MS
    )
  }

  /**
   * Saves the certificate if it is not saved yet. Errors are only logged and the next check
   * retries, because a full disk must not keep the certificate from being used.
   */
  async #save(own: NodeCertificate): Promise<void> {
    const { table, log } = this.#components
    if (this.#isSaved || table === undefined) return
    try {
      await saveCertificate(table, own)
      this.#isSaved = true
    } catch (err) {
      log.debug({ err }, 'could not save the API certificate; will retry')
    }
  }

  /**
   * Returns the validity period for a new certificate. If the clocks disagree, it covers every time
   * that could be correct.
   */
  #validity(): { fromMs: number; untilMs: number } {
    const { clock } = this.#components
    const nowMs = clock.now()
    const earliestMs = Math.min(confirmedNow(clock), this.#machine.now())
    const fromMs = Math.max(earliestMs, nowMs - DOUBT_MS_MAX) - EARLIER_MS
    return { fromMs, untilMs: nowMs + NODE_MS }
  }

  /**
   * Returns the host names of this machine that a new certificate authority should be allowed to
   * sign for.
   */
  authorityHosts(): string[] {
    return [...this.#names(), ...this.#init.hosts, ...(this.#init.domains ?? [])]
  }

  #names(): string[] {
    const names = [this.#init.name(), this.#machine.hostname()].map((name) => name.toLowerCase())
    return names.filter((name) => /^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$/.test(name))
  }

  #hosts(): string[] {
    const names = this.#names()
    const local = names.map((name) => `${name.split('.')[0]}.local`)
    const known = [
      'localhost',
      ...names,
      ...local,
      ...this.#init.hosts,
      ...(this.#init.domains ?? []).flatMap((domain) => [domain, `*.${domain}`]),
      ...this.#machine.addresses(),
    ]
    return [...new Set(known)]
  }
}

/**
 * Creates a certificate authority with a new P-256 key.
 *
 * @param names host names that it may sign for, in addition to those reserved for local networks
 */
export async function newAuthority(
  names: readonly string[],
  nowMs: number,
): Promise<CertificateAuthority> {
  const { createAuthority } = await import('./x509.js')
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'prime256v1' })
  // Add a random suffix, because devices list authorities by name and two may be created on the
  // same day.
  const name = `dps-node ${new Date(nowMs).toISOString().slice(0, 10)} ${randomBytes(3).toString('hex')}`
  const hosts = [...new Set(names)]
  const certificate = createAuthority(name, privateKey, { names: hosts, ...AUTHORITY_VALIDITY })
  return { name, certificate, hosts, key: privateKey.export({ type: 'pkcs8', format: 'der' }) }
}

async function signCertificate(
  authority: CertificateAuthority,
  subject: Pick<NodeCertificate, 'hosts' | 'fromMs' | 'untilMs'>,
): Promise<NodeCertificate> {
  const { createNodeCertificate } = await import('./x509.js')
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'prime256v1' })
  const certificate = createNodeCertificate(publicKey, authority, subject)
  return {
    cert: pemOf(certificate) + pemOf(authority.certificate),
    key: privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(),
    authority: fingerprintOf(authority.certificate),
    ...subject,
  }
}

async function readPemFiles(files: { certificate: string; key: string }) {
  const [cert, key] = await Promise.all([readFile(files.certificate), readFile(files.key)])
  return { cert, key }
}

function pemOf(certificate: Uint8Array): string {
  const text = Buffer.from(certificate)
    .toString('base64')
    .replace(/.{64}(?=.)/g, '$&\n')
  return `-----BEGIN CERTIFICATE-----\n${text}\n-----END CERTIFICATE-----\n`
}

/** Returns the SHA-256 fingerprint of a certificate in hexadecimal. */
function fingerprintOf(certificate: Uint8Array): string {
  return createHash('sha256').update(certificate).digest('hex')
}
