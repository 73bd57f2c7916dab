/**
 * Segments let holders store parts of a file. A segment is a composed file that lists some of the
 * file's chunks. The first segment is the index: it lists a chunk that maps each range of the file
 * to a segment, followed by the file's manifests. The manifests are listed as plain chunks, so that
 * the index's holders don't need the data that they reference. docs/internals/formats.md describes
 * the layout.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../base/index.js'
import { MAX_CHUNK_BYTES } from './chunking.js'
import {
  cidOf,
  DIGEST_BYTES,
  type Digest,
  digestKey,
  digestOf,
  formatCid,
  kindOf,
  sha256,
} from './cid.js'
import { ComposedTreeBuilder, openFile, openSubtree, type Subtree } from './composed-tree.js'
import type { NewBlock } from './erasure/slices.js'
import type { StripedChunk } from './erasure/stripe-map.js'
import { fileChunks } from './file-map.js'
import type { LoadManifest } from './manifest.js'
import { COMPOSED_AVERAGE_BYTES_MIN, COMPOSED_SHORT_CHUNKS_MAX } from './shape.js'

/**
 * Maps each byte range of a file to the segment that contains its chunks. Ranges start and end on
 * chunk boundaries.
 */
export class SegmentRanges<S> {
  readonly #segments: S[] = []
  readonly #ends: number[] = []

  /** Total size, in bytes, of all ranges added so far. */
  get sizeBytes(): number {
    return this.#ends.at(-1) ?? 0
  }

  /**
   * Assigns the next `sizeBytes` bytes of the file to `segment`.
   * @throws RESOURCE_EXHAUSTED if the list of ranges no longer fits into a chunk
   */
  push(segment: S, sizeBytes: number): void {
    const end = this.sizeBytes + sizeBytes
    if (this.#ends.length > 0 && this.#segments.at(-1) === segment) this.#ends.pop()
    else this.#segments.push(segment)
    if (this.#ends.push(end) <= RANGES_MAX) return
    throw new DpsError(
      'RESOURCE_EXHAUSTED',
      `the file is fragmented into more than ${RANGES_MAX} pieces`,
      {
        hint: 'if it was modified in place, download it and upload it again; otherwise split it or use larger chunks',
      },
    )
  }

  /**
   * Returns the segment that contains `offset`, or undefined if the offset is past the end of the
   * file.
   */
  at(offset: number): S | undefined {
    return this.#segments[this.#indexAt(offset)]
  }

  /**
   * Returns the ranges that cover `sizeBytes` bytes starting at `offset`, in order. The first and
   * last range are trimmed to fit.
   */
  slice(offset = 0, sizeBytes = this.sizeBytes): { segment: S; sizeBytes: number }[] {
    const found: { segment: S; sizeBytes: number }[] = []
    const end = Math.min(offset + sizeBytes, this.sizeBytes)
    for (let from = offset, i = this.#indexAt(offset); from < end; i++) {
      const to = Math.min(this.#ends[i]!, end)
      found.push({ segment: this.#segments[i]!, sizeBytes: to - from })
      from = to
    }
    return found
  }

  /** Returns the total size of each segment's ranges, in bytes. */
  totals(): Map<S, number> {
    const totals = new Map<S, number>()
    for (const { segment, sizeBytes } of this.slice()) {
      totals.set(segment, (totals.get(segment) ?? 0) + sizeBytes)
    }
    return totals
  }

  #indexAt(offset: number): number {
    let [low, high] = [0, this.#ends.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#ends[middle]! > offset) high = middle
      else low = middle + 1
    }
    return low
  }
}

/**
 * The layout of a file across its segments. Segments are numbered by their position in the file's
 * segment list, and the index itself is number 0.
 */
export interface SegmentMap {
  ranges: SegmentRanges<number>
  /**
   * For each segment after the index, the approximate number of bytes in it that the file uses.
   * This equals the segment's size only if the file uses the entire segment.
   */
  usedBytes: readonly number[]
}

export interface SegmentIndex extends SegmentMap {
  /** The encoded length of each of the file's manifests, keyed by `digestKey`. */
  manifests: ReadonlyMap<string, number>
}

const FORMAT = 1
const HEADER_BYTES = 3 + DIGEST_BYTES
const SIZE_BYTES = 6
const RANGE_BYTES = 2 + SIZE_BYTES
/**
 * Maximum number of ranges in a segment map. It leaves enough of the chunk for the header and the
 * sizes of all segments.
 */
const RANGES_MAX = (MAX_CHUNK_BYTES - 2 ** 16 * SIZE_BYTES) / RANGE_BYTES

/**
 * Encodes a segment map, which is the first chunk of an index. See
 * docs/internals/formats.md#segments.
 *
 * @param fileIds the file_ids of the segments after the index. Their hash is included, so the index
 *   changes whenever they do
 */
export function encodeSegmentMap(
  { ranges, usedBytes }: SegmentMap,
  fileIds: readonly Uint8Array[],
): Uint8Array {
  const all = ranges.slice()
  const out = Buffer.alloc(HEADER_BYTES + usedBytes.length * SIZE_BYTES + all.length * RANGE_BYTES)
  let at = out.writeUInt16BE(usedBytes.length, out.writeUInt8(FORMAT))
  out.set(sha256(Buffer.concat(fileIds)), at)
  at += DIGEST_BYTES
  for (const bytes of usedBytes) at = out.writeUIntBE(bytes, at, SIZE_BYTES)
  for (const { segment, sizeBytes } of all) {
    // Store the size minus 1, so that the maximum of 2^48 bytes fits into 6 bytes.
    at = out.writeUIntBE(sizeBytes - 1, out.writeUInt16BE(segment, at), SIZE_BYTES)
  }
  return out
}

/**
 * Reads a file's index segment, loading only the index's own manifests and its first chunk, the
 * segment map.
 * @throws DATA_LOSS if the CID doesn't refer to an index
 */
export async function readSegmentIndex(
  index: CID,
  load: (cid: CID) => Promise<Uint8Array>,
): Promise<SegmentIndex> {
  const manifests = new Map<string, number>()
  let map = Buffer.alloc(0)
  for await (const { digest, sizeBytes, offset } of fileChunks(index, load)) {
    if (offset === 0) map = Buffer.from(await load(cidOf('chunk', digest)))
    else manifests.set(digestKey(digest), sizeBytes)
  }
  const count = map.length < HEADER_BYTES ? 0 : map.readUInt16BE(1)
  const rangesAt = HEADER_BYTES + count * SIZE_BYTES
  if (map[0] !== FORMAT || map.length < rangesAt || (map.length - rangesAt) % RANGE_BYTES !== 0) {
    throw new DpsError('DATA_LOSS', `${formatCid(index)} is not the index of a file`)
  }
  const usedBytes = Array.from({ length: count }, (_, i) => {
    return map.readUIntBE(HEADER_BYTES + i * SIZE_BYTES, SIZE_BYTES)
  })
  const ranges = new SegmentRanges<number>()
  for (let at = rangesAt; at < map.length; at += RANGE_BYTES) {
    ranges.push(map.readUInt16BE(at), map.readUIntBE(at + 2, SIZE_BYTES) + 1)
  }
  return { ranges, usedBytes, manifests }
}

/**
 * Builds a segment that lists the given chunks. A composed file may contain only a few short
 * chunks, so if there are more than that, each short chunk is followed by a chunk of zeros as
 * padding.
 *
 * @returns the segment's CID and size, and in `blocks` the new blocks that its holders need in
 *   addition to the chunks
 */
export async function buildSegment(
  chunks: readonly StripedChunk[],
): Promise<{ cid: CID; sizeBytes: number; blocks: NewBlock[] }> {
  const blocks: NewBlock[] = []
  const load = async (cid: CID): Promise<Uint8Array> => {
    throw new DpsError('INTERNAL', `${formatCid(cid)}: a segment must not share manifests`)
  }
  const tree = new ComposedTreeBuilder(load, (block) => {
    blocks.push({ ...block, kind: 'manifest' })
  })
  const isShort = ({ sizeBytes }: StripedChunk) => sizeBytes < COMPOSED_AVERAGE_BYTES_MIN
  let filler: StripedChunk | undefined
  if (chunks.filter(isShort).length > COMPOSED_SHORT_CHUNKS_MAX) {
    const bytes = new Uint8Array(2 * COMPOSED_AVERAGE_BYTES_MIN)
    filler = { digest: sha256(bytes), sizeBytes: bytes.length }
    blocks.push({ digest: filler.digest, kind: 'chunk', bytes })
  }
  for (const chunk of chunks) {
    for (const { digest, sizeBytes } of filler && isShort(chunk) ? [chunk, filler] : [chunk]) {
      await tree.add({ digest, sizeBytes, level: -1, chunks: 1 })
    }
  }
  const { cid, sizeBytes } = await tree.finish()
  return { cid, sizeBytes, blocks }
}

/** An existing file whose segments may be shared by another file. */
export interface SegmentSource<S> {
  cid: CID
  ranges: SegmentRanges<S>
  load: LoadManifest
}

/**
 * A contiguous part of a file. It is one of three kinds: data that is already in a segment of a
 * source file, a new chunk, or a repeat of earlier data in the same file.
 */
export type FileSpan<S> = { sizeBytes: number } & (
  | {
      segment: S
      /** True if this data occurs more often in the file than in the source files. */
      isExtra?: boolean
    }
  | {
      digest: Digest
      offset: number
      /** The source segment that contains the chunk but will not be reused, if any. */
      from: S | undefined
    }
  | { repeats: number }
)

/**
 * Compares a file with existing files to find the data that they share. It loads no chunks, and
 * only those leaf manifests that differ. The cost is therefore proportional to the changes, and
 * repeated subtrees, as in sparse files, are processed only once.
 */
export class FileDifference<S> {
  readonly #cid: CID
  readonly #load: LoadManifest
  /** The location of each block within the sources, keyed by `digestKey`. */
  readonly #shared = new Map<string, { ranges: SegmentRanges<S>; offset: number }>()
  /**
   * Number of times that each block occurs in the sources. Blocks that occur only once are omitted.
   */
  readonly #times = new Map<string, number>()

  /**
   * Creates a comparison of the file `cid` with `sources`, loading the manifests that it needs.
   *
   * @param load loads the file's manifests, and may be called several times for the same one
   */
  static async of<S>(
    cid: CID,
    load: LoadManifest,
    sources: readonly SegmentSource<S>[],
    { signal }: AbortOptions = {},
  ): Promise<FileDifference<S>> {
    const difference = new FileDifference<S>(cid, load)
    if (sources.length === 0) return difference
    const own = new Set((await difference.manifests()).map(({ digest }) => digestKey(digest)))
    const shared = difference.#shared
    const times = difference.#times
    for (const source of sources) {
      const { ranges } = source
      const add = async (subtrees: readonly Subtree[]) => {
        for (const subtree of subtrees) {
          const key = digestKey(subtree.digest)
          if (shared.has(key)) {
            times.set(key, (times.get(key) ?? 1) + 1)
            continue
          }
          shared.set(key, { ranges, offset: subtree.offset ?? 0 })
          if (subtree.level >= 0 && !own.has(key))
            await add(await openSubtree(subtree, source.load))
        }
      }
      signal?.throwIfAborted()
      const key = digestKey(digestOf(source.cid))
      shared.set(key, { ranges, offset: 0 })
      const isOpened = !own.has(key) || source.cid.equals(cid)
      if (isOpened && kindOf(source.cid) === 'manifest') {
        await add(await openFile(source.cid, source.load))
      }
    }
    return difference
  }

  private constructor(cid: CID, load: LoadManifest) {
    this.#cid = cid
    this.#load = load
  }

  /**
   * Lists the file's distinct manifests, starting with the root.
   *
   * @param isHeld returns true to skip a manifest and everything below it
   */
  async manifests(
    isHeld: (digest: Digest) => boolean = () => false,
  ): Promise<{ digest: Digest; offset: number }[]> {
    if (kindOf(this.#cid) === 'chunk') return []
    const found = new Map([['', { digest: digestOf(this.#cid), offset: 0 }]])
    const add = async (subtrees: readonly Subtree[]) => {
      for (const subtree of subtrees) {
        const { digest, level, offset = 0 } = subtree
        if (level < 0) return
        if (found.has(digestKey(digest)) || isHeld(digest)) continue
        found.set(digestKey(digest), { digest, offset })
        if (level > 0) await add(await openSubtree(subtree, this.#load))
      }
    }
    await add(await openFile(this.#cid, this.#load))
    return [...found.values()]
  }

  /**
   * Yields spans that describe the whole file, in order.
   * @param isKept returns false for segments whose chunks should be treated as new
   */
  async *spans(isKept: (segment: S) => boolean = () => true): AsyncGenerator<FileSpan<S>> {
    /** Offset of the first occurrence of each manifest that has been opened. */
    const opened = new Map<string, number>()
    const used = new Map<string, number>()
    const stack = (await openFile(this.#cid, this.#load)).reverse()
    for (let next = stack.pop(); next !== undefined; next = stack.pop()) {
      const { digest, level, sizeBytes, offset = 0 } = next
      const key = digestKey(digest)
      const source = this.#shared.get(key)
      const ranges = source?.ranges.slice(source.offset, sizeBytes)
      if (ranges?.every(({ segment }) => isKept(segment))) {
        used.set(key, (used.get(key) ?? 0) + 1)
        const isExtra = used.get(key)! > (this.#times.get(key) ?? 1)
        yield* isExtra ? ranges.map((range) => ({ ...range, isExtra })) : ranges
      } else if (level < 0) yield { digest, sizeBytes, offset, from: ranges?.[0]?.segment }
      else if (opened.has(key)) yield { repeats: opened.get(key)!, sizeBytes }
      else {
        opened.set(key, offset)
        const children = await openSubtree(next, this.#load)
        if (source !== undefined) this.#shareChildren(children, source, offset)
        stack.push(...children.reverse())
      }
    }
  }

  /**
   * Registers the children of a shared manifest as shared too. This is needed only if some of the
   * manifest's segments will not be reused.
   */
  #shareChildren(
    children: readonly Subtree[],
    source: { ranges: SegmentRanges<S>; offset: number },
    start: number,
  ): void {
    for (const { digest, offset = 0 } of children) {
      const key = digestKey(digest)
      if (this.#shared.has(key)) continue
      this.#shared.set(key, { ranges: source.ranges, offset: source.offset + offset - start })
    }
  }
}
