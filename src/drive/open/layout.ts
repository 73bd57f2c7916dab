/**
 * A piece table that describes an open file as a sequence of ranges: parts of stored objects, new
 * data in memory, and zeros. It performs no I/O.
 */
import type { CID } from 'multiformats/cid'
import type { FilePart } from '../../content/index.js'

/** One piece of an open file. A piece with neither `bytes` nor `cid` consists of zeros. */
export interface FileRange {
  readonly offset: number
  readonly length: number
  /** The piece's data, if it is held in memory. It must not be modified. */
  readonly bytes?: Uint8Array
  /** The stored object that holds the piece's data, starting at `cidOffset`. */
  readonly cid?: CID
  readonly cidOffset?: number
  /**
   * The base: a file in the cluster whose holders can supply the chunks of `cid` that this node is
   * missing. Unset if no chunks are missing.
   */
  readonly base?: CID
  /**
   * ID of the first snapshot that contains this piece. All later snapshots contain it too, at the
   * same offset.
   */
  readonly snapshot?: number
}

export type StoredContent = Pick<FileRange, 'base'> & { cid: CID }

export type NewRange = Omit<FileRange, 'offset' | 'snapshot'>

/**
 * ID of the most recent snapshot. The counter is global, because a file may get a new layout while
 * one of its snapshots is being stored.
 */
let snapshots = 0

/**
 * The piece table of one open file. Writes replace pieces, and a snapshot captures the current
 * pieces so that they can be stored while writing continues.
 */
export class FileLayout {
  /** The pieces in file order. They are contiguous and start at offset 0. */
  #pieces: FileRange[]
  #memoryBytes = 0

  constructor(content?: { cid: CID; sizeBytes: number }) {
    const { cid, sizeBytes = 0 } = content ?? {}
    this.#pieces =
      cid === undefined || sizeBytes === 0
        ? []
        : [{ offset: 0, length: sizeBytes, cid, cidOffset: 0 }]
  }

  /** Current size of the file in bytes. */
  get sizeBytes(): number {
    const last = this.#pieces.at(-1)
    return last === undefined ? 0 : last.offset + last.length
  }

  /** Number of the file's bytes that are held in memory. */
  get memoryBytes(): number {
    return this.#memoryBytes
  }

  /** The pieces of the file, in order and without gaps. */
  get pieces(): readonly FileRange[] {
    return this.#pieces
  }

  /**
   * Returns the pieces that cover a byte range, trimmed to its boundaries and to the end of the
   * file.
   */
  range(offset: number, length: number): FileRange[] {
    const end = Math.min(offset + length, this.sizeBytes)
    const found: FileRange[] = []
    for (let i = this.#indexAt(offset); i < this.#pieces.length; i++) {
      const piece = this.#pieces[i]!
      if (piece.offset >= end) break
      found.push(cut(piece, Math.max(offset, piece.offset), endOf(piece, end)))
    }
    return found
  }

  /**
   * Overwrites the file at `offset` with the given pieces. If `offset` is past the end of the file,
   * the gap is filled with zeros.
   */
  write(offset: number, added: readonly NewRange[]): void {
    if (offset > this.sizeBytes) this.resize(offset)
    let end = offset
    const pieces = added.flatMap((each): FileRange[] => {
      if (each.length === 0) return []
      end += each.length
      return [{ ...each, offset: end - each.length }]
    })
    if (end > offset) this.#replace(offset, end, pieces)
  }

  /** Truncates the file, or extends it with zeros, to the given size. */
  resize(sizeBytes: number): void {
    const before = this.sizeBytes
    if (sizeBytes < before) this.#replace(sizeBytes, before, [])
    if (sizeBytes <= before) return
    this.#pieces.push({ offset: before, length: sizeBytes - before })
  }

  /**
   * ID of the next snapshot. Any snapshot with this ID or a higher one includes all changes made so
   * far.
   */
  get nextSnapshot(): number {
    return snapshots + 1
  }

  /**
   * Takes a snapshot of the current pieces. Once the snapshot has been stored, {@link settle} can
   * replace its pieces with references to the stored object.
   */
  snapshot(): { id: number; pieces: readonly FileRange[] } {
    const id = ++snapshots
    this.#pieces = this.#pieces.map((piece) => ({ snapshot: id, ...piece }))
    return { id, pieces: [...this.#pieces] }
  }

  /**
   * Replaces the pieces that remain from a snapshot with references to the stored object that was
   * built from it.
   */
  settle(id: number, content: StoredContent): void {
    this.#pieces = settled(this.#pieces, id, content)
    this.#memoryBytes = memoryOf(this.#pieces)
  }

  /**
   * Replaces the byte range from `from` to `to` with the given pieces.
   *
   * @param to must not be past the end of the file, unless the new pieces extend it
   */
  #replace(from: number, to: number, added: readonly FileRange[]): void {
    const first = this.#indexAt(from)
    let last = first
    while (last < this.#pieces.length && this.#pieces[last]!.offset < to) last++
    const removed = this.#pieces.slice(first, last)
    const before = removed.slice(0, 1).filter(({ offset }) => offset < from)
    const after = removed.slice(-1).filter((piece) => piece.offset + piece.length > to)
    const kept = [
      ...before.map((piece) => cut(piece, piece.offset, from)),
      ...added,
      ...after.map((piece) => cut(piece, to, piece.offset + piece.length)),
    ]
    this.#pieces.splice(first, last - first, ...kept)
    this.#memoryBytes += memoryOf(kept) - memoryOf(removed)
  }

  /**
   * Returns the index of the piece that contains `offset`, or the number of pieces if there is
   * none.
   */
  #indexAt(offset: number): number {
    let low = 0
    let high = this.#pieces.length
    while (low < high) {
      const middle = (low + high) >>> 1
      const piece = this.#pieces[middle]!
      if (piece.offset + piece.length <= offset) low = middle + 1
      else high = middle
    }
    return low
  }
}

/**
 * Returns a copy of `pieces` in which the pieces of snapshot `id` are replaced by ranges of the
 * stored object that was built from that snapshot.
 */
export function settled(
  pieces: readonly FileRange[],
  id: number,
  content: StoredContent,
): FileRange[] {
  const result: FileRange[] = []
  for (const piece of pieces) {
    const { offset, length, snapshot = Number.POSITIVE_INFINITY } = piece
    const last = result.at(-1)
    if (snapshot > id) result.push(piece)
    else if (last?.cid === content.cid && last.snapshot === id)
      result[result.length - 1] = { ...last, length: last.length + length }
    else result.push({ offset, length, ...content, cidOffset: offset, snapshot: id })
  }
  return result
}

/** Converts a piece to the `FilePart` that is used to compose a stored file. */
export function partOf({ length, bytes, cid, cidOffset = 0 }: NewRange): FilePart {
  if (bytes !== undefined) return { bytes }
  return cid === undefined ? { zeros: length } : { cid, offset: cidOffset, length }
}

function cut(piece: FileRange, from: number, to: number): FileRange {
  const skipped = from - piece.offset
  const length = to - from
  if (length === piece.length) return piece
  const { bytes, cidOffset } = piece
  return {
    ...piece,
    offset: from,
    length,
    ...(bytes !== undefined && { bytes: bytes.subarray(skipped, skipped + length) }),
    ...(cidOffset !== undefined && { cidOffset: cidOffset + skipped }),
  }
}

function endOf({ offset, length }: FileRange, end: number): number {
  return Math.min(offset + length, end)
}

/** Returns the number of bytes that the pieces hold in memory. */
export function memoryOf(pieces: readonly FileRange[]): number {
  return pieces.reduce((sum, { bytes }) => sum + (bytes?.length ?? 0), 0)
}
