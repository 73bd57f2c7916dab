/** What an open file consists of: ranges of stored contents, new bytes in memory, and zeros. Pure. */
import type { CID } from 'multiformats/cid'
import type { FilePart } from '../../content/index.js'

/** A range of the file. Without `bytes` and `cid` it consists of zeros. */
export interface FileRange {
  readonly offset: number
  readonly length: number
  /** Must not change any more. */
  readonly bytes?: Uint8Array
  /** A stored content, and where the range begins in it. */
  readonly cid?: CID
  readonly cidOffset?: number
  /** Set if this node lacks chunks of `cid`: the content of the cluster whose holders have them. */
  readonly base?: CID
  /** The first snapshot that contains this piece. The later ones have it too, at the same offset. */
  readonly snapshot?: number
}

export type StoredContent = Pick<FileRange, 'base'> & { cid: CID }

export type NewRange = Omit<FileRange, 'offset' | 'snapshot'>

/** The id of the last snapshot. It is shared, because a file may get a new layout while a snapshot is being stored. */
let snapshots = 0

export class FileLayout {
  /** Adjacent, beginning at offset 0. */
  #pieces: FileRange[]
  #memoryBytes = 0

  constructor(content?: { cid: CID; sizeBytes: number }) {
    const { cid, sizeBytes = 0 } = content ?? {}
    this.#pieces =
      cid === undefined || sizeBytes === 0
        ? []
        : [{ offset: 0, length: sizeBytes, cid, cidOffset: 0 }]
  }

  get sizeBytes(): number {
    const last = this.#pieces.at(-1)
    return last === undefined ? 0 : last.offset + last.length
  }

  /** Number of bytes in memory. */
  get memoryBytes(): number {
    return this.#memoryBytes
  }

  get pieces(): readonly FileRange[] {
    return this.#pieces
  }

  /** The pieces of a range, cut at its ends. Beyond the end of the file there are none. */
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

  /** Replaces what is at `offset`. Zeros fill a gap between the end of the file and `offset`. */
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

  resize(sizeBytes: number): void {
    const before = this.sizeBytes
    if (sizeBytes < before) this.#replace(sizeBytes, before, [])
    if (sizeBytes <= before) return
    this.#pieces.push({ offset: before, length: sizeBytes - before })
  }

  /** A snapshot with this id or a higher one has all changes until now. */
  get nextSnapshot(): number {
    return snapshots + 1
  }

  /** Returns the current pieces, which {@link settle} can replace later. */
  snapshot(): { id: number; pieces: readonly FileRange[] } {
    const id = ++snapshots
    this.#pieces = this.#pieces.map((piece) => ({ snapshot: id, ...piece }))
    return { id, pieces: [...this.#pieces] }
  }

  /** Replaces what is left of a snapshot by the content that was composed of it. */
  settle(id: number, content: StoredContent): void {
    this.#pieces = settled(this.#pieces, id, content)
    this.#memoryBytes = memoryOf(this.#pieces)
  }

  /** @param to at most the end of the file, unless new pieces continue it */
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

  /** Position of the piece that contains `offset`, or the number of pieces. */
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

/** Replaces the pieces that the snapshot `id` contains by ranges of the content that was composed of it. */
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

function memoryOf(pieces: readonly FileRange[]): number {
  return pieces.reduce((sum, { bytes }) => sum + (bytes?.length ?? 0), 0)
}
