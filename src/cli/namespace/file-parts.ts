/** Resumes an upload by skipping the chunks that an earlier attempt already sent. */
import { createHash } from 'node:crypto'
import type { UploadPart } from '../../api-protocol/index.js'
import { type Chunking, cutPieces } from '../../content/index.js'

/**
 * Converts a file's bytes into upload parts, replacing each chunk that the node already has with a
 * reference to it.
 *
 * @param kept maps the base64 SHA-256 of each such chunk to its index, as returned by `keptChunks`
 */
export async function* skipUploadedChunks(
  pieces: AsyncIterable<Uint8Array>,
  kept: ReadonlyMap<string, number>,
  chunking: Chunking,
): AsyncGenerator<UploadPart> {
  if (kept.size === 0) return yield* pieces
  for await (const bytes of cutPieces(pieces, chunking)) {
    const index = kept.get(createHash('sha256').update(bytes).digest('base64'))
    yield* index === undefined ? [{ chunkBytes: bytes.length }, bytes] : [{ kept: index }]
  }
}
