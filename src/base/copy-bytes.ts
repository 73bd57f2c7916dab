/**
 * Copies of shared memory. JavaScript's own ways (`set`, `slice`, `new Uint8Array`) copy it one byte after the other if
 * the positions aren't aligned. Node's `fill` is ten times as fast.
 */

/** Like `into.set(from, offset)`, but faster for shared memory. @throws RangeError if the bytes don't fit */
export function copyBytes(into: Uint8Array, from: Uint8Array, offset = 0): void {
  const end = offset + from.byteLength
  if (end > into.byteLength) throw new RangeError('the bytes do not fit')
  // Without bytes, `fill` would write zeros.
  if (from.byteLength > 0) Buffer.prototype.fill.call(into, from, offset, end)
}

/** Returns the same bytes in memory that nobody else uses. */
export function copyOf(bytes: Uint8Array): Uint8Array {
  // Not zeroed first, because every byte is written.
  const copy = new Uint8Array(Buffer.allocUnsafeSlow(bytes.byteLength).buffer)
  copyBytes(copy, bytes)
  return copy
}
