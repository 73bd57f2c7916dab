/**
 * Composes a file from ranges of other files and from new bytes. Existing chunks are shared without
 * being read, except where two parts meet inside a chunk. New chunks end on the boundaries of the
 * default chunking, so that identical data produces identical chunks. The only exception is a large
 * chunk that is partially modified, which is split into several.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../base/index.js'
import type { EmitManifest } from './builders.js'
import { AUTO_CHUNKING, boundaryAfter, chunkSizeAt, MAX_CONTENT_BYTES } from './chunking.js'
import { cidOf, type Digest, formatCid } from './cid.js'
import { ComposedTreeBuilder, openFile, openSubtree, type Subtree } from './composed-tree.js'
import type { LoadManifest } from './manifest.js'
import { openRoot } from './walk.js'

/**
 * Size threshold, in bytes, for merging chunks: two adjacent chunks that are both shorter than this
 * are merged, even in the middle of a part.
 */
const SHORT_BYTES = 32 * 1024
/**
 * Minimum size, in bytes, of the pieces that a partially modified chunk is split into. The pieces
 * fill an erasure-coding stripe, and the next change in that area replaces only one of them.
 */
const DIVIDED_BYTES = chunkSizeAt(AUTO_CHUNKING, 0)

/**
 * One part of a composed file: a range of an existing file, new data, or a run of zeros. All
 * numbers are in bytes.
 */
export type FilePart =
  | {
      cid: CID
      /**
       * Start of the range within the source file.
       * @default 0
       */
      offset?: number
      /**
       * Length of the range.
       * @default to the end
       */
      length?: number
      /**
       * Loads the blocks of the source file.
       * @default the store's `load`
       */
      load?: LoadManifest
    }
  | { bytes: Uint8Array }
  | { zeros: number }

/** The storage that {@link composeFile} reads from and writes to. */
export interface ComposeStore {
  /** Loads manifests, as well as any chunks that have to be split or merged. */
  load: LoadManifest
  /**
   * Hashes and stores a new chunk, and returns its digest. If the store implements {@link settled},
   * this may resolve before the chunk has been stored.
   */
  addChunk(bytes: Uint8Array): Promise<Digest>
  emit: EmitManifest
  /** Resolves once all new chunks have been stored. */
  settled?(): Promise<void>
}

export interface Composed {
  cid: CID
  sizeBytes: number
  chunks: number
}

export interface ComposeOptions extends AbortOptions {
  /**
   * Offset at which the result will be placed within a larger file. New chunks are aligned to the
   * chunk boundaries of that file.
   * @default 0
   */
  startsAt?: number
}

/**
 * Builds a file by concatenating `parts`, and emits its manifests. The cost is proportional to the
 * amount of new data and the number of parts, and logarithmic in the sizes of the source files. If
 * the only part is a whole file, that file is returned unchanged.
 * @throws INVALID_ARGUMENT if a source is a folder, or a range extends past the end of its file
 */
export async function composeFile(
  parts: readonly FilePart[] | AsyncIterable<FilePart>,
  store: ComposeStore,
  { startsAt = 0, signal }: ComposeOptions = {},
): Promise<Composed> {
  const only = Array.isArray(parts) && parts.length === 1 ? (parts[0] as FilePart) : undefined
  if (only !== undefined && 'cid' in only && isWhole(only))
    return existing(only.cid, only.load ?? store.load)
  const composer = new Composer(store, startsAt)
  try {
    for await (const part of parts) {
      signal?.throwIfAborted()
      composer.beginPart('cid' in part ? part.load : undefined)
      if ('bytes' in part) await composer.addBytes(part.bytes)
      else if ('zeros' in part) await composer.addZeros(part.zeros)
      else await composer.addRange(part.cid, part.offset, part.length)
    }
    return await composer.finish()
  } finally {
    await store.settled?.()
  }
}

function isWhole({ offset = 0, length }: { offset?: number; length?: number }): boolean {
  return offset === 0 && length === undefined
}

async function existing(cid: CID, load: LoadManifest): Promise<Composed> {
  const root = await openRoot(cid, load)
  if (root.kind === 'file') return { cid, sizeBytes: root.sizeBytes, chunks: root.chunks }
  throw new DpsError('INVALID_ARGUMENT', `${formatCid(cid)} is a directory`)
}

class Composer {
  readonly #store: ComposeStore
  readonly #startsAt: number
  readonly #tree: ComposedTreeBuilder
  /**
   * The most recent chunk. It is held back from the tree because it may be merged with the next
   * part.
   */
  #last: (Subtree & { load: LoadManifest }) | undefined
  /** Loads the blocks of the current part. */
  #load: LoadManifest
  /**
   * Trailing ("loose") bytes that have not been cut into a chunk yet. While this list is not empty,
   * `#last` is undefined.
   */
  #loose: Uint8Array[] = []
  #looseBytes = 0
  #isPartStart = true
  /** Whether the trailing bytes in `#loose` include part of an existing chunk. */
  #isChanged = false
  /**
   * Cache of the most recently loaded chunk. A write into the middle of a chunk needs it twice,
   * once for each end.
   */
  #loaded: { cid: CID; bytes: Uint8Array } | undefined

  constructor(store: ComposeStore, startsAt: number) {
    this.#store = store
    this.#startsAt = startsAt
    this.#load = store.load
    this.#tree = new ComposedTreeBuilder((cid, where) => this.#load(cid, where), store.emit)
  }

  beginPart(load = this.#store.load): void {
    this.#load = load
    this.#isPartStart = true
  }

  async addBytes(bytes: Uint8Array): Promise<void> {
    if (bytes.length === 0) return
    this.#checkSize(bytes.length)
    if (this.#last !== undefined) {
      const last = this.#last
      const isJoined = this.#joins(bytes.length) && this.#room > 0
      if (isJoined) this.#last = undefined
      else await this.#flush()
      if (isJoined) this.#keepLoose(await this.#loadChunk(last, last.load))
    }
    this.#keepLoose(bytes)
    this.#isPartStart = false
    while (this.#looseBytes >= this.#toBorder) await this.#cut(this.#toBorder)
  }

  /** Appends `length` zero bytes. Long runs reuse the same few chunks and manifests. */
  async addZeros(length: number): Promise<void> {
    this.#checkSize(length)
    const end = this.#startsAt + this.#sizeBytes
    const first = Math.min(length, boundaryAfter(AUTO_CHUNKING, end) - end)
    await this.addBytes(new Uint8Array(first))
    let left = length - first
    if (left === 0) return
    await this.#flush()
    for (const [i, { sizeBytes }] of AUTO_CHUNKING.steps.entries()) {
      const until = AUTO_CHUNKING.steps[i + 1]?.fromOffset ?? Number.POSITIVE_INFINITY
      const inStep = until - this.#startsAt - this.#tree.sizeBytes
      const times = Math.floor(Math.min(left, inStep) / sizeBytes)
      if (times <= 0) continue
      const digest = await this.#store.addChunk(new Uint8Array(sizeBytes))
      await this.#tree.addRepeated({ digest, level: -1, sizeBytes, chunks: 1 }, times)
      left -= times * sizeBytes
    }
    await this.addBytes(new Uint8Array(left))
  }

  async addRange(cid: CID, offset = 0, length?: number): Promise<void> {
    const subtrees = await openFile(cid, this.#load)
    const sizeBytes = subtrees.reduce((sum, each) => sum + each.sizeBytes, 0)
    const end = length === undefined ? sizeBytes : offset + length
    if (!(offset >= 0 && offset <= end && end <= sizeBytes)) {
      const range = `bytes ${offset} to ${end}`
      throw new DpsError(
        'INVALID_ARGUMENT',
        `${formatCid(cid)} has ${sizeBytes} bytes, so ${range} are out of range`,
      )
    }
    this.#checkSize(end - offset)
    await this.#addSubtrees(subtrees, 0, offset, end)
  }

  /**
   * Appends the byte range from `from` to `to` of a source file, sharing whole subtrees where
   * possible.
   * @param start the offset of the first subtree within the source file
   */
  async #addSubtrees(
    subtrees: readonly Subtree[],
    start: number,
    from: number,
    to: number,
  ): Promise<void> {
    let end = start
    for (const subtree of subtrees) {
      const begin = end
      end += subtree.sizeBytes
      if (end <= from) continue
      if (begin >= to) return
      const isWhole = begin >= from && end <= to
      if (isWhole && this.#canShare(subtree)) {
        const flushed = this.#flush()
        if (flushed !== undefined) await flushed
        if (subtree.level < 0) this.#last = { ...subtree, load: this.#load }
        else await this.#tree.add(subtree)
        this.#isPartStart = false
      } else if (subtree.level < 0) {
        const bytes = await this.#loadChunk(subtree, this.#load)
        this.#isChanged ||= !isWhole
        await this.addBytes(bytes.subarray(Math.max(0, from - begin), to - begin))
      } else {
        await this.#addSubtrees(await openSubtree(subtree, this.#load), begin, from, to)
      }
    }
  }

  async finish(): Promise<Composed> {
    await this.#flush()
    return this.#tree.finish()
  }

  /**
   * Checks whether a subtree can be appended unchanged, which is the case if its first chunk won't
   * be merged with the preceding one.
   */
  #canShare({ level, sizeBytes }: Subtree): boolean {
    if (this.#room <= 0) return true
    return level < 0 ? sizeBytes > this.#room || !this.#joins(sizeBytes) : !this.#isPartStart
  }

  /**
   * Checks whether the next `sizeBytes` bytes should be merged into the preceding chunk, provided
   * that they fit.
   */
  #joins(sizeBytes: number): boolean {
    const beforeBytes = this.#last?.sizeBytes ?? this.#looseBytes
    return this.#isPartStart || (beforeBytes < SHORT_BYTES && sizeBytes < SHORT_BYTES)
  }

  /**
   * Number of bytes that can still be added to the pending chunk before it reaches its boundary.
   */
  get #room(): number {
    return this.#waitingBytes === 0 ? 0 : this.#toBorder - this.#waitingBytes
  }

  /** Adds the pending chunk, or the trailing bytes in `#loose`, to the tree. */
  #flush(): Promise<void> | void {
    const last = this.#last
    this.#last = undefined
    if (last !== undefined) return this.#tree.add(last)
    if (this.#looseBytes > 0) return this.#cut(this.#looseBytes)
  }

  /**
   * Stores the first `sizeBytes` bytes of `#loose` as one or more chunks and adds them to the tree.
   */
  async #cut(sizeBytes: number): Promise<void> {
    const [first] = this.#loose
    const all = first!.length >= sizeBytes ? first! : Buffer.concat(this.#loose)
    if (all !== first) this.#loose = [all]
    this.#loose[0] = all.subarray(sizeBytes)
    if (all.length === sizeBytes) this.#loose.shift()
    this.#looseBytes -= sizeBytes
    const count = this.#isChanged ? Math.max(1, Math.floor(sizeBytes / DIVIDED_BYTES)) : 1
    const length = Math.ceil(sizeBytes / count)
    this.#isChanged = false
    for (let from = 0; from < sizeBytes; from += length) {
      const bytes = all.subarray(from, Math.min(from + length, sizeBytes))
      const digest = await this.#store.addChunk(bytes)
      await this.#tree.add({ digest, level: -1, sizeBytes: bytes.length, chunks: 1 })
    }
  }

  #keepLoose(bytes: Uint8Array): void {
    this.#loose.push(bytes)
    this.#looseBytes += bytes.length
  }

  /** Number of bytes from the end of the tree to the next boundary of the default chunking. */
  get #toBorder(): number {
    const end = this.#startsAt + this.#tree.sizeBytes
    return boundaryAfter(AUTO_CHUNKING, end) - end
  }

  /** Number of bytes that have not been added to the tree yet. */
  get #waitingBytes(): number {
    return (this.#last?.sizeBytes ?? 0) + this.#looseBytes
  }

  get #sizeBytes(): number {
    return this.#tree.sizeBytes + this.#waitingBytes
  }

  #checkSize(moreBytes: number): void {
    if (this.#startsAt + this.#sizeBytes + moreBytes <= MAX_CONTENT_BYTES) return
    throw new DpsError('INVALID_ARGUMENT', `the file is larger than ${MAX_CONTENT_BYTES} bytes`)
  }

  async #loadChunk(
    { digest, sizeBytes, offset }: Subtree,
    load: LoadManifest,
  ): Promise<Uint8Array> {
    const cid = cidOf('chunk', digest)
    if (!this.#loaded?.cid.equals(cid)) {
      this.#loaded = { cid, bytes: await load(cid, { offset }) }
    }
    const { bytes } = this.#loaded
    if (bytes.length === sizeBytes) return bytes
    throw new DpsError(
      'DATA_LOSS',
      `${formatCid(cid)} does not have the length that its manifest specifies`,
    )
  }
}
