/**
 * Validates the shape of a file's manifest tree. The number of chunks determines the shape, because
 * nodes are filled from left to right. With fixed chunking, it also determines every length. Trees
 * of any other shape are rejected, because a second tree for the same data would give the file a
 * second file_id.
 */
import { DpsError } from '../base/index.js'
import {
  type Chunking,
  chunkCount,
  effectiveChunking,
  MAX_CHUNK_BYTES,
  MAX_CONTENT_BYTES,
  offsetOfChunk,
} from './chunking.js'
import { compareDigests, digestHex, sha256 } from './cid.js'
import {
  COMPOSED_CHILDREN_MAX,
  type ComposedNode,
  type FileNode,
  type FileRoot,
  MANIFEST_CHILDREN_MAX,
} from './manifest.js'

/**
 * Returns the number of chunks below one full child of a node at the given level. The result is 1
 * for a leaf.
 */
export function chunksPerChild(level: number): number {
  return MANIFEST_CHILDREN_MAX ** level
}

/**
 * Returns the number of chunks below the child at `index`. In an ordinary file, all children except
 * the last are full.
 */
export function chunksBelow(node: FileNode, index: number): number {
  if (node.type === 'composed') return node.chunkCounts[index]!
  const span = chunksPerChild(node.level)
  return Math.min(span, node.chunks - index * span)
}

/**
 * The position of a node within an ordinary file, along with the file-wide values needed to
 * validate it.
 */
export interface FilePosition {
  chunking: Chunking
  /** File-wide index of the first chunk below the node. */
  firstChunk: number
  /** Total number of chunks in the file. */
  chunks: number
  sizeBytes: number
}

/**
 * Checks that the lengths of a node's children are consistent with the file's chunking.
 * @throws INVALID_ARGUMENT if the file's chunker could not have produced them
 */
export function checkLengths(node: FileNode, position: FilePosition): void {
  const span = chunksPerChild(node.level)
  for (let i = 0; i < node.sizesBytes.length; i++) {
    const first = position.firstChunk + i * span
    const end = Math.min(first + span, position.chunks)
    const size = node.sizesBytes[i]!
    const { least, most } = lengthsOf(position, first, end)
    if (size < least || size > most) {
      throw bad(`child ${i}: the file's chunker does not produce ${size} bytes here`)
    }
  }
}

function lengthsOf(position: FilePosition, first: number, end: number) {
  const { chunking, chunks, sizeBytes } = position
  if (chunking.kind === 'fixed') {
    const to = end === chunks ? sizeBytes : offsetOfChunk(chunking, end)
    const bytes = to - offsetOfChunk(chunking, first)
    return { least: bytes, most: bytes }
  }
  // Only the last chunk of the file may be shorter than the minimum.
  const whole = end === chunks ? end - first - 1 : end - first
  return {
    least: whole * chunking.minBytes + (end === chunks ? 1 : 0),
    most: (end - first) * chunking.maxBytes,
  }
}

/**
 * Checks that `node` is a valid root of an ordinary file, with a depth, chunk count, lengths and
 * hash that are consistent with its chunking.
 * @throws INVALID_ARGUMENT if it is not
 */
export function checkFileRoot(node: FileNode, root: FileRoot): void {
  const { level, chunks, sizeBytes } = node
  if (level > 0 && chunks <= chunksPerChild(level))
    throw bad('the root has more levels than its chunks need')
  const { chunking } = root
  if (chunks === 0) {
    if (chunking !== undefined) throw bad('an empty file must not specify a chunker')
    checkWhole(root, sha256(new Uint8Array(0)))
    return
  }
  if (chunking === undefined) throw bad('the chunker is missing')
  if (chunking.kind === 'fixed') {
    if (effectiveChunking(chunking, sizeBytes).steps.length !== chunking.steps.length) {
      throw bad('the chunker has a step that the file is too small to reach')
    }
    const expected = chunkCount(chunking, sizeBytes)
    if (chunks !== expected)
      throw bad(`it has ${chunks} chunks, but the chunker produces ${expected}`)
  }
  checkLengths(node, { chunking, firstChunk: 0, chunks, sizeBytes })
  if (level === 0 && chunks === 1) checkWhole(root, node.digests[0]!)
}

/**
 * Maximum level of a composed file's manifest. It is enough for the largest possible file, even if
 * all nodes are only a quarter full.
 */
const COMPOSED_LEVEL_MAX = 4
/**
 * Minimum average chunk size of a composed file, in bytes, not counting a few short chunks. Without
 * this limit, a small manifest could describe an impractically large number of chunks.
 */
export const COMPOSED_AVERAGE_BYTES_MIN = 2 * 1024
export const COMPOSED_SHORT_CHUNKS_MAX = 3

/**
 * Checks that a node of a composed file is within the limits on its level, child count and sizes.
 * @throws INVALID_ARGUMENT if it is not
 */
export function checkComposed(node: ComposedNode): void {
  const { level, sizesBytes, chunkCounts, sizeBytes, chunks } = node
  if (level > COMPOSED_LEVEL_MAX) throw bad(`level ${level} is too high`)
  if (sizesBytes.length === 0 || sizesBytes.length > COMPOSED_CHILDREN_MAX) {
    throw bad(`a composed file can't have ${sizesBytes.length} children`)
  }
  for (const [i, size] of sizesBytes.entries()) {
    const below = chunkCounts[i]!
    if (below === 0 || size < below || size > below * MAX_CHUNK_BYTES) {
      throw bad(`child ${i} can't have ${size} bytes in ${below} chunks`)
    }
  }
  if (sizeBytes > MAX_CONTENT_BYTES) throw bad(`it claims more than ${MAX_CONTENT_BYTES} bytes`)
  if (chunks > COMPOSED_SHORT_CHUNKS_MAX + sizeBytes / COMPOSED_AVERAGE_BYTES_MIN) {
    throw bad(`${chunks} chunks are too many for ${sizeBytes} bytes`)
  }
}

function checkWhole(root: FileRoot, expected: Uint8Array): void {
  if (compareDigests(root.sha256, expected) !== 0) {
    throw bad(`the file's sha2-256 should be ${digestHex(expected)}`)
  }
}

function bad(why: string): DpsError {
  // Use exit code 1 rather than 2, because the data is invalid, not the command line.
  return new DpsError('INVALID_ARGUMENT', `manifest: ${why}`, { exitCode: 1 })
}
