/**
 * The certificate with which the API answers other machines: one that the user has given, or one that this node signs
 * with the authority of its cluster and renews by itself.
 */
import { createHash, generateKeyPairSync, type KeyObject } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { isIPv4 } from 'node:net'
import { hostname, networkInterfaces } from 'node:os'
import type { SecureContextOptions } from 'node:tls'
import {
  type AbortOptions,
  type Clock,
  DAY_MS,
  HOUR_MS,
  PacedWorker,
  type Timers,
} from '../../base/index.js'
import type { AuthorityStore, CertificateAuthority } from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import { createAuthority, createNodeCertificate, isLocalHost } from './x509.js'

const AUTHORITY_MS = 20 * 365 * DAY_MS
/** Clocks differ. */
const EARLIER_MS = 2 * DAY_MS
const NODE_MS = 90 * DAY_MS
/** The addresses of this machine or the given files may have changed. */
const RENEW_MS = HOUR_MS
const RETRY_MS = 5_000

export interface CertificatesComponents {
  authorities: Pick<AuthorityStore, 'open'>
  clock: Clock
  timers: Timers
  log: Log
}

export interface CertificatesInit {
  /** PEM files. Without them, the cluster's own authority signs. */
  files: { certificate: string; key: string } | undefined
  /** Name of this node. May be empty. */
  name: string
  /** Further names of this machine. */
  hosts: readonly string[]
  /** Called with each new certificate. */
  onChange(context: SecureContextOptions): void
}

export class Certificates {
  readonly #components: CertificatesComponents
  readonly #init: CertificatesInit
  readonly #worker: PacedWorker
  readonly #key: KeyObject
  readonly #publicKey: KeyObject
  #authority: CertificateAuthority | undefined
  #signedFor = ''
  #signedMs = 0

  constructor(components: CertificatesComponents, init: CertificatesInit) {
    this.#components = components
    this.#init = init
    const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'prime256v1' })
    this.#key = privateKey
    this.#publicKey = publicKey
    this.#worker = new PacedWorker(components, (signal) => this.#renew({ signal }), {
      retryMinMs: RETRY_MS,
      onError: (err) =>
        components.log.warn(
          { err },
          'the API has no certificate yet, so other machines can’t use it',
        ),
    })
  }

  start(): void {
    this.#worker.start()
  }

  async stop(): Promise<void> {
    await this.#worker.stop()
  }

  /** The certificate that people install on their devices, in PEM. Undefined with a given certificate. */
  get authority(): { pem: string; fingerprint: string } | undefined {
    if (this.#authority === undefined) return undefined
    const { certificate } = this.#authority
    return { pem: pemOf(certificate), fingerprint: fingerprintOf(certificate) }
  }

  /** How other machines reach the API, and with which authority. */
  address(port: number): { url: string; ca: string } {
    const known = this.#authority?.hosts
    // The cluster's authority signs for no public address.
    const isSigned = (host: string) => known === undefined || isLocalHost(host, known)
    const addresses = this.#addresses().filter((own) => isIPv4(own) && !own.startsWith('127.'))
    const host = [...this.#init.hosts, ...addresses].find(isSigned) ?? hostname()
    return { url: `https://${host}:${port}`, ca: this.authority?.fingerprint ?? '' }
  }

  async #renew(options: AbortOptions): Promise<number> {
    const { files } = this.#init
    if (files === undefined) await this.#sign(options)
    else {
      const [cert, key] = await Promise.all([readFile(files.certificate), readFile(files.key)])
      this.#init.onChange({ cert, key })
    }
    return RENEW_MS
  }

  async #sign(options: AbortOptions): Promise<void> {
    const nowMs = this.#components.clock.now()
    const authority = await this.#components.authorities.open(() => this.#newAuthority(), options)
    this.#authority = authority
    const hosts = this.#hosts().filter((host) => isLocalHost(host, authority.hosts))
    const text = `${fingerprintOf(authority.certificate)} ${hosts.join(' ')}`
    if (text === this.#signedFor && nowMs - this.#signedMs < NODE_MS / 2) return
    const validity = { fromMs: nowMs - EARLIER_MS, untilMs: nowMs + NODE_MS }
    const certificate = createNodeCertificate(this.#publicKey, authority, { hosts, ...validity })
    this.#signedFor = text
    this.#signedMs = nowMs
    this.#init.onChange({
      cert: pemOf(certificate) + pemOf(authority.certificate),
      key: this.#key.export({ type: 'pkcs8', format: 'pem' }),
    })
  }

  #newAuthority(): CertificateAuthority {
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'prime256v1' })
    const nowMs = this.#components.clock.now()
    const name = `dps-node ${new Date(nowMs).toISOString().slice(0, 10)}`
    const hosts = [...new Set([...this.#names(), ...this.#init.hosts])]
    const validity = { fromMs: nowMs - EARLIER_MS, untilMs: nowMs + AUTHORITY_MS }
    const certificate = createAuthority(name, privateKey, { names: hosts, ...validity })
    return { name, certificate, hosts, key: privateKey.export({ type: 'pkcs8', format: 'der' }) }
  }

  #names(): string[] {
    const names = [this.#init.name, hostname()].map((name) => name.toLowerCase())
    return names.filter((name) => /^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$/.test(name))
  }

  #hosts(): string[] {
    const names = this.#names()
    const local = names.map((name) => `${name.split('.')[0]}.local`)
    const known = ['localhost', ...names, ...local, ...this.#init.hosts, ...this.#addresses()]
    return [...new Set(known)]
  }

  #addresses(): string[] {
    return Object.values(networkInterfaces()).flatMap((own = []) =>
      own.map(({ address }) => address.replace(/%.*/, '')),
    )
  }
}

function pemOf(certificate: Uint8Array): string {
  const text = Buffer.from(certificate)
    .toString('base64')
    .replace(/.{64}(?=.)/g, '$&\n')
  return `-----BEGIN CERTIFICATE-----\n${text}\n-----END CERTIFICATE-----\n`
}

/** SHA-256 in hexadecimal digits. */
function fingerprintOf(certificate: Uint8Array): string {
  return createHash('sha256').update(certificate).digest('hex')
}
