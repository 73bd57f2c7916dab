/** Formats access tokens and computes the hash that the state stores for them. */
import { createHash } from 'node:crypto'

/**
 * Builds an access token from its id and secret.
 * @param secret 32 random bytes
 * @returns `text`, which clients send (`dps_<id>_<secret in base64url>`), and `secretHash`, which
 *   the state stores
 */
export function tokenFrom(id: string, secret: Uint8Array): { text: string; secretHash: Buffer } {
  const written = Buffer.from(secret).toString('base64url')
  return { text: `dps_${id}_${written}`, secretHash: secretHashOf(written) }
}

/**
 * Returns the SHA-256 hash (32 bytes) of a token's secret.
 * @param written the secret in base64url, exactly as it appears in the token
 */
export function secretHashOf(written: string): Buffer {
  return createHash('sha256').update(written).digest()
}
