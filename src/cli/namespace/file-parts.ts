/** Leaves out of an upload what an earlier attempt has sent. */
import { createHash } from 'node:crypto'
import { type Chunking, cutPieces } from '../../content/index.js'
import type { UploadPart } from '../../contract/index.js'

/** Replaces the chunks that the node has kept by their indexes. @param kept see `keptChunks` */
export async function* withoutKept(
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
