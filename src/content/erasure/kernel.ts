/** The inner loop of erasure coding, in plain JavaScript. */
import { multiply } from './field.js'

/**
 * The inner loop of erasure coding. It sets each output to a linear combination of the inputs over
 * GF(2^8).
 *
 * Inputs may differ in length; shorter ones are treated as zero-padded. Each output is computed to
 * its own length. Inputs and outputs must not overlap in memory.
 *
 * @param rows one row per output, each with one coefficient per input
 */
export type Kernel = (
  rows: readonly Uint8Array[],
  inputs: readonly Uint8Array[],
  outputs: readonly Uint8Array[],
) => void

/** Number of bytes processed at a time. At this size, the partial sums stay in the CPU cache. */
const PIECE_BYTES = 4096

/**
 * The fallback kernel for machines without SIMD. A single table lookup yields the products for up
 * to four outputs.
 */
export const plainKernel: Kernel = (rows, inputs, outputs) => {
  for (let first = 0; first < rows.length; first += 4) {
    addProducts(rows.slice(first, first + 4), inputs, outputs.slice(first, first + 4))
  }
}

const addProducts: Kernel = (rows, inputs, outputs) => {
  const tables = inputs.map((_, input) =>
    Uint32Array.from({ length: 256 }, (_value, byte) =>
      rows.reduce((all, row, i) => all | (multiply(row[input]!, byte) << (8 * i)), 0),
    ),
  )
  const length = Math.max(0, ...outputs.map((output) => output.length))
  const sums = new Uint32Array(PIECE_BYTES)
  for (let at = 0; at < length; at += PIECE_BYTES) {
    sums.fill(0)
    for (const [i, input] of inputs.entries()) {
      const table = tables[i]!
      const end = Math.min(input.length, at + PIECE_BYTES)
      for (let n = at; n < end; n++) sums[n - at]! ^= table[input[n]!]!
    }
    for (const [i, output] of outputs.entries()) {
      const end = Math.min(output.length, at + PIECE_BYTES)
      for (let n = at; n < end; n++) output[n] = sums[n - at]! >>> (8 * i)
    }
  }
}
