/** The text of a token, and the hash that the state has of it. */
import { createHash } from 'node:crypto'

/**
 * @param secret 32 random bytes
 * @returns `text`: what clients send, `dps_<id>_<secret in base64url>`. `secretHash`: what the state stores
 */
export function tokenFrom(id: string, secret: Uint8Array): { text: string; secretHash: Buffer } {
  const written = Buffer.from(secret).toString('base64url')
  return { text: `dps_${id}_${written}`, secretHash: secretHashOf(written) }
}

/** The SHA-256 of a token's secret, 32 bytes. @param written the secret in base64url, as it is in the token */
export function secretHashOf(written: string): Buffer {
  return createHash('sha256').update(written).digest()
}
