/** Writes sparse files: blocks of zeros become holes, as with `cp --sparse=always`. */
import type { FileHandle } from 'node:fs/promises'

/** Block size of common file systems, in bytes. Holes are aligned to it. */
const BLOCK_BYTES = 4096
const ZEROS = new Uint8Array(BLOCK_BYTES)

/**
 * Writes `pieces` consecutively, starting at `offset` and skipping blocks that are all zeros. The
 * file must not already contain data in that range. Afterwards, the caller must set the size with
 * `truncate`, because the file may end with a hole.
 *
 * @throws the underlying file system error
 */
export async function writeSparse(
  file: Pick<FileHandle, 'writev'>,
  pieces: readonly Uint8Array[],
  offset: number,
): Promise<void> {
  let run: Uint8Array[] = []
  let runOffset = offset
  let pieceOffset = offset
  for (const piece of pieces) {
    let dataFrom = 0
    for (let at = 0; at < piece.length; ) {
      const end = Math.min(piece.length, at + BLOCK_BYTES - ((pieceOffset + at) % BLOCK_BYTES))
      if (piece[at] === 0 && isZero(piece.subarray(at, end))) {
        if (at > dataFrom) run.push(piece.subarray(dataFrom, at))
        if (run.length > 0) await writeAll(file, run, runOffset)
        run = []
        runOffset = pieceOffset + end
        dataFrom = end
      }
      at = end
    }
    if (dataFrom < piece.length) run.push(piece.subarray(dataFrom))
    pieceOffset += piece.length
  }
  await writeAll(file, run, runOffset)
}

function isZero(bytes: Uint8Array): boolean {
  return Buffer.compare(bytes, ZEROS.subarray(0, bytes.length)) === 0
}

/**
 * Writes all of `pieces` at `offset`, continuing after short writes, which can happen when the disk
 * is nearly full.
 */
async function writeAll(
  file: Pick<FileHandle, 'writev'>,
  pieces: Uint8Array[],
  offset: number,
): Promise<void> {
  for (let at = offset; pieces.length > 0; ) {
    let { bytesWritten } = await file.writev(pieces, at)
    at += bytesWritten
    while (pieces.length > 0 && bytesWritten >= pieces[0]!.length) {
      bytesWritten -= pieces.shift()!.length
    }
    if (bytesWritten > 0) pieces[0] = pieces[0]!.subarray(bytesWritten)
  }
}
