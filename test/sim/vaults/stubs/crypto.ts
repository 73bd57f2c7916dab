/**
 * `node:crypto` with the random numbers of the simulated world. Salts decide the names of objects,
 * and so their order.
 */
import { hash } from 'node:crypto'

export * from 'node:crypto'

/** The real one would take a twentieth of a run. */
export function hkdfSync(
  digest: string,
  secret: Uint8Array,
  salt: Uint8Array | string,
  info: string,
  length: number,
): Buffer {
  return hash(
    digest,
    Buffer.concat([secret, Buffer.from(salt), Buffer.from(info)]),
    'buffer',
  ).subarray(0, length)
}

export function randomInt(first: number, second?: number): number {
  const [low, end] = second === undefined ? [0, first] : [first, second]
  return low + Math.floor(Math.random() * (end - low))
}

export function randomBytes(length: number): Buffer {
  return Buffer.from(Array.from({ length }, () => randomInt(256)))
}
