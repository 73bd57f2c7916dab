/**
 * A Brotli that saves nothing, so that no frame is compressed. The real one waits for other
 * threads.
 */
export { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib'

export function brotliCompress(
  plain: Uint8Array,
  _options: object,
  done: (error: null, compressed: Uint8Array) => void,
): void {
  done(null, plain)
}
