/** How commands trust a node on another machine. */
import type { ConnectionOptions } from 'node:tls'
import type { AbortOptions } from '../base/index.js'
import { SHARED_KEY_CIPHERS } from '../contract/index.js'

/**
 * @param ca a PEM file with trusted certificates, or the SHA-256 of the certificate of a cluster's authority. Undefined:
 * the certificates that Node.js knows
 * @throws UNAUTHENTICATED if the node's certificate was signed by another authority
 */
export async function trustedBy(
  url: string,
  ca: string | undefined,
  options: AbortOptions = {},
): Promise<ConnectionOptions> {
  if (ca === undefined || !url.startsWith('https:')) return {}
  // Loading TLS makes the start of a command slower, and most commands don't need it.
  const { checkCertificate } = await import('./certificate.js')
  return checkCertificate(url, ca, options)
}

/** The node proves that it knows this key, which is written in hexadecimal digits, and needs no certificate. */
export function trustedWithKey(key: string): ConnectionOptions {
  return {
    pskCallback: () => ({ psk: Buffer.from(key, 'hex'), identity: 'dps-node' }),
    ciphers: SHARED_KEY_CIPHERS,
    minVersion: 'TLSv1.3',
    checkServerIdentity: () => undefined,
  }
}
