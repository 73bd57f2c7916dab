/**
 * Segments let holders keep parts of a file. A segment is a composed file that lists some of its chunks. The first
 * segment is the index: it lists a chunk that says which segment has which range of the file, and then the file's
 * manifests. These are listed as chunks, so that their holders need not have what they refer to.
 * docs/internals/formats.md describes the layout.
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

/** Says which segment has the chunks at each offset of a file. Ranges begin and end with chunks. */
export class SegmentRanges<S> {
  readonly #segments: S[] = []
  readonly #ends: number[] = []

  get sizeBytes(): number {
    return this.#ends.at(-1) ?? 0
  }

  /** Adds the next bytes of the file. @throws RESOURCE_EXHAUSTED if the ranges no longer fit into a chunk */
  push(segment: S, sizeBytes: number): void {
    const end = this.sizeBytes + sizeBytes
    if (this.#ends.length > 0 && this.#segments.at(-1) === segment) this.#ends.pop()
    else this.#segments.push(segment)
    if (this.#ends.push(end) <= RANGES_MAX) return
    throw new DpsError('RESOURCE_EXHAUSTED', `the file is in more than ${RANGES_MAX} pieces`, {
      hint: 'if it was changed in place, get it and put it again; otherwise split it or use larger chunks',
    })
  }

  /** Undefined beyond the end of the file. */
  at(offset: number): S | undefined {
    return this.#segments[this.#indexAt(offset)]
  }

  /** The ranges that cover `sizeBytes` from `offset`, in order. The first and the last one are cut to fit. */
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

  /** For each segment, the sum of its ranges. */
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

/** Segments have their position in the file's list of segments as their number. The index itself has 0. */
export interface SegmentMap {
  ranges: SegmentRanges<number>
  /** For each segment after the index, about how many of its bytes the file needs. Equals its size only if it needs all. */
  usedBytes: readonly number[]
}

export interface SegmentIndex extends SegmentMap {
  /** The lengths of the manifests, by the keys of their digests. */
  manifests: ReadonlyMap<string, number>
}

const FORMAT = 1
const HEADER_BYTES = 3 + DIGEST_BYTES
const SIZE_BYTES = 6
const RANGE_BYTES = 2 + SIZE_BYTES
/** Leaves room for the header and the sizes of all segments. */
const RANGES_MAX = (MAX_CHUNK_BYTES - 2 ** 16 * SIZE_BYTES) / RANGE_BYTES

/**
 * Encodes the first chunk of an index. See docs/internals/formats.md#segments.
 *
 * @param fileIds of the segments after the index. Their hash is included, so the index changes whenever they do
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
    // Less 1, because the largest file has 2^48 bytes.
    at = out.writeUIntBE(sizeBytes - 1, out.writeUInt16BE(segment, at), SIZE_BYTES)
  }
  return out
}

/** Loads the manifests of an index and its first chunk. @throws DATA_LOSS if the content is no index */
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
 * Builds a segment that lists these chunks. A composed file may have only a few short chunks, so if there are more, a
 * chunk of zeros follows each one.
 *
 * @returns `blocks`: the new blocks, which its holders need besides the chunks
 */
export async function buildSegment(
  chunks: readonly StripedChunk[],
): Promise<{ cid: CID; sizeBytes: number; blocks: NewBlock[] }> {
  const blocks: NewBlock[] = []
  const load = async (cid: CID): Promise<Uint8Array> => {
    throw new DpsError('INTERNAL', `${formatCid(cid)}: a segment shares no manifests`)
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

/** A file whose segments another one may share. */
export interface SegmentSource<S> {
  cid: CID
  ranges: SegmentRanges<S>
  load: LoadManifest
}

/** The next bytes of a file: in a segment of a source, a chunk that no source has, or equal to earlier bytes. */
export type FileSpan<S> = { sizeBytes: number } & (
  | {
      segment: S /** Set if the file has these bytes more often than the sources. */
      isExtra?: boolean
    }
  | {
      digest: Digest
      offset: number /** A segment that has it and is not kept. */
      from: S | undefined
    }
  | { repeats: number }
)

/**
 * Compares a file with others. Loads no chunks, and of the manifests that list chunks only those that differ. So the
 * work grows with the changes, and repeated subtrees, as in sparse files, count once.
 */
export class FileDifference<S> {
  readonly #cid: CID
  readonly #load: LoadManifest
  /** Where the sources have a block, by the key of its digest. */
  readonly #shared = new Map<string, { ranges: SegmentRanges<S>; offset: number }>()
  /** How often the sources have a block, if more than once. */
  readonly #times = new Map<string, number>()

  /**
   * Loads the manifests that are needed to compare the file `cid` with the sources.
   *
   * @param load is called several times for the same manifest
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
   * The manifests of the file, each once, the root first.
   *
   * @param isHeld true leaves out a manifest and those below it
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

  /** Describes the whole file in its order. @param isKept false for segments whose chunks count as new */
  async *spans(isKept: (segment: S) => boolean = () => true): AsyncGenerator<FileSpan<S>> {
    /** The first offset of each manifest that was opened. */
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

  /** The children of a shared manifest are shared too. They are only needed if some of its segments are not kept. */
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
