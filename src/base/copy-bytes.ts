/**
 * Fast copying to and from shared memory. The built-in methods (`set`, `slice`, `new Uint8Array`)
 * copy shared memory byte by byte if the offsets aren't aligned. Node's `Buffer.fill` is ten times
 * as fast.
 */

/**
 * Copies `from` into `into` at `offset`. It is equivalent to `into.set(from, offset)`, but faster
 * for shared memory.
 * @throws RangeError if the bytes don't fit
 */
export function copyBytes(into: Uint8Array, from: Uint8Array, offset = 0): void {
  const end = offset + from.byteLength
  if (end > into.byteLength) throw new RangeError('the bytes do not fit in the destination buffer')
  // Given an empty source, `fill` would write zeros.
  if (from.byteLength > 0) Buffer.prototype.fill.call(into, from, offset, end)
}

/** Returns a copy of `bytes` in a newly allocated buffer that is not shared with anything else. */
export function copyOf(bytes: Uint8Array): Uint8Array {
  // The buffer doesn't need to be zeroed, because every byte is overwritten.
  const copy = new Uint8Array(Buffer.allocUnsafeSlow(bytes.byteLength).buffer)
  copyBytes(copy, bytes)
  return copy
}
