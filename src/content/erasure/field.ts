/**
 * Arithmetic in GF(2^8), the finite field with 256 elements. Addition is XOR, and multiplication is
 * modulo x^8 + x^4 + x^3 + x^2 + 1. Most Reed-Solomon libraries, including ISA-L, use this field.
 */
const POLYNOMIAL = 0x11d

/**
 * Exponent table: `POWERS[n]` is 2^n in the field. It covers two full cycles, so that the sum of
 * two logarithms can be used as an index without reduction.
 */
const POWERS = new Uint8Array(510)
const LOGARITHMS = new Uint8Array(256)

for (let n = 0, power = 1; n < 255; n++) {
  POWERS[n] = power
  POWERS[n + 255] = power
  LOGARITHMS[power] = n
  power <<= 1
  if (power > 255) power ^= POLYNOMIAL
}

/** Multiplies two elements of GF(2^8) using logarithm tables. */
export function multiply(a: number, b: number): number {
  return a === 0 || b === 0 ? 0 : POWERS[LOGARITHMS[a]! + LOGARITHMS[b]!]!
}

/**
 * Divides `a` by `b` in GF(2^8).
 * @param b must not be 0
 */
export function divide(a: number, b: number): number {
  return a === 0 ? 0 : POWERS[LOGARITHMS[a]! + 255 - LOGARITHMS[b]!]!
}
