/**
 * The Reed-Solomon coding matrix, which provides the coefficients for computing a shard from the
 * other shards of its stripe.
 */
import { divide, multiply } from './field.js'

/** Maximum number of data shards in a stripe. */
export const DATA_SHARDS_MAX = 16
/** Maximum number of parity shards in a stripe. */
export const PARITY_SHARDS_MAX = 4

/**
 * Returns the coefficient with which data shard `data` contributes to parity shard `parity`.
 *
 * The coefficients form a Cauchy matrix, 1 / (x + y) with x = 16 to 19 and y = 0 to 15, so any
 * combination of lost shards, up to the number of parity shards, can be reconstructed. Each column
 * is scaled so that the first parity shard is the plain XOR of the data, which is fast to compute.
 * The coefficients don't depend on the number of data shards, so a short stripe has the same parity
 * as a full one padded with zeros.
 */
export function parityCoefficient(parity: number, data: number): number {
  return divide(DATA_SHARDS_MAX ^ data, (DATA_SHARDS_MAX + parity) ^ data)
}

/**
 * Returns the generator matrix row for a shard: its coefficient for each data shard. Shards are
 * numbered data first, then parity.
 */
function coefficientsOf(shard: number, dataShards: number): Uint8Array {
  return Uint8Array.from({ length: dataShards }, (_, data) => {
    if (shard < dataShards) return shard === data ? 1 : 0
    return parityCoefficient(shard - dataShards, data)
  })
}

/**
 * Returns the matrix that computes the shards numbered `to` from the shards numbered `from`. It has
 * one row per entry of `to` and one column per entry of `from`.
 *
 * @param from distinct shard numbers, exactly as many as the stripe has data shards
 */
export function conversionMatrix(
  dataShards: number,
  from: readonly number[],
  to: readonly number[],
): Uint8Array[] {
  const dataFrom = inverse(from.map((shard) => coefficientsOf(shard, dataShards)))
  return to.map((shard) => {
    const row = new Uint8Array(dataShards)
    for (const [data, factor] of coefficientsOf(shard, dataShards).entries()) {
      addMultiple(row, dataFrom[data]!, factor)
    }
    return row
  })
}

/**
 * Inverts a matrix by Gauss-Jordan elimination. The input must be invertible, and is overwritten.
 */
function inverse(matrix: Uint8Array[]): Uint8Array[] {
  const result = matrix.map((_, i) => Uint8Array.from(matrix, (_row, j) => (i === j ? 1 : 0)))
  for (let column = 0; column < matrix.length; column++) {
    const pivot = matrix.findIndex((row, i) => i >= column && row[column] !== 0)
    for (const rows of [matrix, result]) {
      const swapped = rows[pivot]!
      rows[pivot] = rows[column]!
      rows[column] = swapped
    }
    const scale = divide(1, matrix[column]![column]!)
    for (const rows of [matrix, result]) {
      rows[column] = rows[column]!.map((value) => multiply(value, scale))
    }
    for (let i = 0; i < matrix.length; i++) {
      const factor = matrix[i]![column]!
      if (i === column || factor === 0) continue
      addMultiple(matrix[i]!, matrix[column]!, factor)
      addMultiple(result[i]!, result[column]!, factor)
    }
  }
  return result
}

function addMultiple(row: Uint8Array, other: Uint8Array, factor: number): void {
  if (factor === 0) return
  for (let i = 0; i < row.length; i++) row[i]! ^= multiply(other[i]!, factor)
}
