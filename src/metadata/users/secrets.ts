/** The text of a token, and the hash that the state has of it. */
import { createHash } from 'node:crypto'

/** @param secret 32 random bytes @returns in `text` what clients send */
export function tokenFrom(id: string, secret: Uint8Array): { text: string; secretHash: Buffer } {
  const written = Buffer.from(secret).toString('base64url')
  return { text: `dps_${id}_${written}`, secretHash: secretHashOf(written) }
}

/** @param written the part of a token after its id */
export function secretHashOf(written: string): Buffer {
  return createHash('sha256').update(written).digest()
}
