/** TLS options for authenticating a remote node. */
import type { ConnectionOptions } from 'node:tls'
import { SHARED_KEY_CIPHERS } from '../api-protocol/index.js'
import type { AbortOptions } from '../base/index.js'

/**
 * Returns the `tls` option that makes an `ApiClient` trust the node at `url`. It is empty unless
 * the URL uses `https`.
 *
 * @param ca either the path of a PEM file with trusted certificates, or the SHA-256 fingerprint (64
 *   hex digits) of the cluster's certificate authority. If undefined, Node.js's default root
 *   certificates are used
 * @throws UNAUTHENTICATED if the node's authority has a different fingerprint, UNAVAILABLE if the
 *   node doesn't respond for 10 seconds, and any socket or file system error
 */
export async function trustedBy(
  url: string,
  ca: string | undefined,
  options: AbortOptions = {},
): Promise<ConnectionOptions> {
  if (ca === undefined || !url.startsWith('https:')) return {}
  // Load the TLS code lazily, because it slows down startup and most commands don't need it.
  const { checkCertificate } = await import('./certificate.js')
  return checkCertificate(url, ca, options)
}

/**
 * Returns the `tls` option for authenticating with a pre-shared key (TLS 1.3, RFC 8446, section
 * 2.2). The node proves that it knows the key, so it needs no certificate.
 *
 * @param key the key, in hexadecimal
 */
export function trustedWithKey(key: string): ConnectionOptions {
  return {
    pskCallback: () => ({ psk: Buffer.from(key, 'hex'), identity: 'dps-node' }),
    ciphers: SHARED_KEY_CIPHERS,
    minVersion: 'TLSv1.3',
    checkServerIdentity: () => undefined,
  }
}
