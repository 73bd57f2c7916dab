/** How commands trust a node on another machine. */
import type { ConnectionOptions } from 'node:tls'
import type { AbortOptions } from '../base/index.js'
import { SHARED_KEY_CIPHERS } from '../contract/index.js'

/**
 * Returns the `tls` option with which an `ApiClient` trusts the node at `url`. It is empty without `https`.
 *
 * @param ca the path of a PEM file with trusted certificates, or the SHA-256 of the certificate of a cluster's
 * authority in 64 hexadecimal digits. Undefined: the certificates that Node.js knows
 * @throws UNAUTHENTICATED if the node's authority has another SHA-256, UNAVAILABLE if the node is silent for 10
 * seconds, and the errors of the socket and the file system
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

/**
 * Returns the `tls` option for a pre-shared key (TLS 1.3, RFC 8446, 2.2). The node proves that it knows the key, and
 * needs no certificate.
 *
 * @param key in hexadecimal digits
 */
export function trustedWithKey(key: string): ConnectionOptions {
  return {
    pskCallback: () => ({ psk: Buffer.from(key, 'hex'), identity: 'dps-node' }),
    ciphers: SHARED_KEY_CIPHERS,
    minVersion: 'TLSv1.3',
    checkServerIdentity: () => undefined,
  }
}
