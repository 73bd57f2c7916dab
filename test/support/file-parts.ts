/** Changes of a file, as the parts that `composeFile` takes. */
import type { CID } from 'multiformats/cid'
import type { FilePart } from '../../src/content/compose.js'

/** The parts of a file after `bytes` are written at `offset`. Bytes in between are zeros. */
export function writeParts(
  { cid, sizeBytes }: { cid: CID; sizeBytes: number },
  offset: number,
  bytes: Uint8Array,
): FilePart[] {
  if (bytes.length === 0) return [{ cid }]
  const end = offset + bytes.length
  const before = resizeParts({ cid, sizeBytes }, offset)
  const after = end < sizeBytes ? [{ cid, offset: end, length: sizeBytes - end }] : []
  return [...before, { bytes }, ...after]
}

/** The parts of a file after it is cut off, or extended with zeros, to `newBytes`. */
export function resizeParts(
  { cid, sizeBytes }: { cid: CID; sizeBytes: number },
  newBytes: number,
): FilePart[] {
  if (newBytes === sizeBytes) return [{ cid }]
  if (newBytes < sizeBytes) return [{ cid, offset: 0, length: newBytes }]
  return [{ cid }, { zeros: newBytes - sizeBytes }]
}
