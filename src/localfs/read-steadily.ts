/** Reads a consistent version of a local file for one upload attempt. */
import { createHash } from 'node:crypto'
import type { BigIntStats } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { DpsError } from '../base/index.js'
import { localPath, readableName } from '../content/index.js'

const PIECE_BYTES = 1024 * 1024

/**
 * Yields the content that a file had at a single point in time. If the file changes during the
 * read, the same range is read again and compared, so a file that is only appended to is accepted.
 *
 * @throws FAILED_PRECONDITION after the last piece, if the pieces may come from different versions
 */
export async function* readConsistently(path: string): AsyncGenerator<Uint8Array> {
  const file = await open(localPath(path), 'r')
  try {
    const before = await file.stat({ bigint: true })
    const hash = createHash('sha256')
    let sizeBytes = 0
    for await (const piece of piecesOf(file, Infinity, Number(before.size))) {
      hash.update(piece)
      sizeBytes += piece.length
      yield piece
    }
    if (stampOf(await file.stat({ bigint: true })) === stampOf(before)) return
    const again = createHash('sha256')
    for await (const piece of piecesOf(file, sizeBytes)) again.update(piece)
    if (again.digest().equals(hash.digest())) return
    throw new DpsError(
      'FAILED_PRECONDITION',
      `${readableName(path)} changed while it was being read`,
      {
        hint: 'try again when no program is writing to it',
      },
    )
  } finally {
    await file.close()
  }
}

function stampOf({ size, mtimeNs, ctimeNs }: BigIntStats): string {
  return `${size} ${mtimeNs} ${ctimeNs}`
}

/**
 * Yields up to `bytesMax` bytes of a file, and stops at the first read that hits the end of the
 * file.
 */
async function* piecesOf(
  file: FileHandle,
  bytesMax: number,
  expectedBytes = bytesMax,
): AsyncGenerator<Uint8Array> {
  for (let offset = 0; offset < bytesMax; ) {
    // A small file must not keep a large buffer alive.
    const leftBytes = offset > expectedBytes ? PIECE_BYTES : Math.max(1, expectedBytes - offset)
    const piece = Buffer.allocUnsafe(Math.min(PIECE_BYTES, leftBytes, bytesMax - offset))
    const { bytesRead } = await file.read(piece, 0, piece.length, offset)
    if (bytesRead === 0) return
    offset += bytesRead
    yield piece.subarray(0, bytesRead)
  }
}
