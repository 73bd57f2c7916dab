/**
 * The certificate that a node has signed for itself. A browser remembers a user's security
 * exception for one specific certificate, so the node stores its certificate and replaces it as
 * rarely as possible.
 */
import { createPrivateKey, X509Certificate } from 'node:crypto'
import type { Table } from '../../base/index.js'
import { networkOf } from '../../parsing/index.js'
import { isIp } from './local-hosts.js'

const KEY = 'certificate'
/** Maximum number of the machine's former addresses to keep in a certificate. */
const FORMER_ADDRESSES_MAX = 16

export type CertificateTable = Pick<Table, 'get' | 'put'>

export interface NodeCertificate {
  /** The certificate of the node, followed by that of its authority, in PEM. */
  cert: string
  /** The private key, as PKCS #8 in PEM. */
  key: string
  /** The SHA-256 fingerprint of the signing authority, in hexadecimal. */
  authority: string
  /** The host names and IP addresses for which the certificate is valid. */
  hosts: string[]
  fromMs: number
  untilMs: number
}

/** Stores the node's certificate, private key and hosts, replacing the previous ones. */
export function saveCertificate(table: CertificateTable, own: NodeCertificate): Promise<void> {
  const { cert, key, hosts } = own
  return table.put(KEY, Buffer.from(JSON.stringify({ cert, key, hosts })))
}

/**
 * Loads the stored certificate. Returns undefined if there is none, if it is unreadable or corrupt,
 * or if it was signed by a different authority.
 *
 * @param authority the current authority's certificate in DER, and its fingerprint
 */
export async function loadCertificate(
  table: CertificateTable,
  authority: { certificate: Uint8Array; fingerprint: string },
): Promise<NodeCertificate | undefined> {
  try {
    const stored = await table.get(KEY)
    if (stored === undefined) return undefined
    const { cert, key, hosts }: NodeCertificate = JSON.parse(Buffer.from(stored).toString())
    const leaf = new X509Certificate(cert)
    const issuer = new X509Certificate(authority.certificate)
    const isNamed = (host: string) =>
      isIp(host) ? leaf.checkIP(host) : leaf.subjectAltName?.includes(`DNS:${host}`)
    const isIntact =
      leaf.verify(issuer.publicKey) &&
      leaf.checkPrivateKey(createPrivateKey(key)) &&
      cert.endsWith(issuer.toString()) &&
      hosts.every(isNamed)
    if (!isIntact) return undefined
    const [fromMs, untilMs] = [Date.parse(leaf.validFrom), Date.parse(leaf.validTo)]
    return { cert, key, authority: authority.fingerprint, hosts, fromMs, untilMs }
  } catch {
    return undefined
  }
}

/**
 * Returns whether a certificate issued for the hosts in `signed` still covers the machine's current
 * `hosts`.
 *
 * The host names must match exactly. Addresses may disappear, and a new address matters only if it
 * is `required` or is in a new IPv6 subnet. Container networks and temporary IPv6 addresses (RFC
 * 8981) therefore don't trigger a new certificate.
 */
export function coversHosts(
  signed: readonly string[],
  { hosts, required }: { hosts: readonly string[]; required: readonly string[] },
): boolean {
  const subnets = new Set(signed.filter(isIp).map(networkOf))
  const isCovered = (host: string) => {
    if (!isIp(host) || required.includes(host)) return signed.includes(host)
    return !host.includes(':') || subnets.has(networkOf(host))
  }
  return hosts.every(isCovered) && signed.every((host) => isIp(host) || hosts.includes(host))
}

/**
 * Returns `hosts` plus the most recent addresses from the previous certificate, because an
 * interface that is down now may come back.
 */
export function withFormerAddresses(hosts: readonly string[], signed: readonly string[]): string[] {
  const subnets = new Set(hosts.filter(isIp).map(networkOf))
  const former = signed.filter((host) => isIp(host) && !subnets.has(networkOf(host)))
  return [...hosts, ...former.slice(0, FORMER_ADDRESSES_MAX)]
}
