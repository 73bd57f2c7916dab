/** Computes the checksum of a multipart object from the checksums of its parts. */

import type { ObjectDetails } from '../../drive/index.js'
import { checksumOf, isChecksum } from './checksums.js'

/** Width and bit-reversed polynomial of each CRC algorithm. */
const CRCS: Readonly<Record<string, { width: bigint; polynomial: bigint }>> = {
  crc32: { width: 32n, polynomial: 0xedb88320n },
  crc32c: { width: 32n, polynomial: 0x82f63b78n },
  crc64nvme: { width: 64n, polynomial: 0x9a6c9329ac4bc9b5n },
}

type ObjectChecksum = NonNullable<ObjectDetails['checksum']>
interface Part {
  sizeBytes: number
  details: Pick<ObjectDetails, 'checksum'>
}

/**
 * Combines the checksums of the parts into a checksum of the object. Returns undefined if they
 * can't be combined.
 * @param isComposite whether to compute a checksum of the part checksums instead of the full data.
 *   For algorithms other than CRCs, this is the only option
 */
export async function checksumOfParts(
  parts: readonly Part[],
  isComposite: boolean,
): Promise<ObjectChecksum | undefined> {
  const algorithm = parts[0]?.details.checksum?.algorithm ?? ''
  if (!isChecksum(algorithm)) return undefined
  const all = parts.map(({ details, sizeBytes }) => ({ ...details.checksum, sizeBytes }))
  if (all.some((each) => each.algorithm !== algorithm)) return undefined
  const sums = all.map(({ value = '' }) => Buffer.from(value, 'base64'))
  if (isComposite) {
    const sum = await checksumOf(algorithm)
    sum.update(Buffer.concat(sums))
    return { algorithm, value: `${sum.end()}-${parts.length}`, isComposite }
  }
  const crc = CRCS[algorithm]
  if (crc === undefined) return undefined
  const { width, polynomial } = crc
  const factors = new Map<number, bigint>()
  let whole = 0n
  for (const [at, sum] of sums.entries()) {
    const { sizeBytes } = all[at]!
    const factor = factors.get(sizeBytes) ?? powerOfX(8n * BigInt(sizeBytes), width, polynomial)
    factors.set(sizeBytes, factor)
    whole = multiply(factor, whole, width, polynomial) ^ BigInt(`0x${sum.toString('hex')}`)
  }
  const hex = whole.toString(16).padStart(Number(width) / 4, '0')
  return { algorithm, value: Buffer.from(hex, 'hex').toString('base64'), isComposite }
}

/**
 * Returns `x` raised to `exponent`, modulo the polynomial. Multiplying a CRC by the result is
 * equivalent to appending that many zero bits.
 */
function powerOfX(exponent: bigint, width: bigint, polynomial: bigint): bigint {
  let result = 1n << (width - 1n)
  let square = 1n << (width - 2n)
  for (let left = exponent; left > 0n; left >>= 1n) {
    if (left & 1n) result = multiply(square, result, width, polynomial)
    square = multiply(square, square, width, polynomial)
  }
  return result
}

function multiply(a: bigint, b: bigint, width: bigint, polynomial: bigint): bigint {
  let product = 0n
  let shifted = b
  for (let bit = 1n << (width - 1n); bit > 0n; bit >>= 1n) {
    if (a & bit) product ^= shifted
    shifted = shifted & 1n ? (shifted >> 1n) ^ polynomial : shifted >> 1n
  }
  return product
}
