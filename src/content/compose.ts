/**
 * Composes a file from parts of other files and from new bytes. Existing chunks are shared and not
 * read, except where two parts meet inside a chunk. New chunks end at the borders of the default
 * chunking, so that equal bytes have equal chunks. Only a large chunk that is changed inside becomes several.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../base/index.js'
import type { EmitManifest } from './builders.js'
import { AUTO_CHUNKING, borderAfter, chunkSizeAt, MAX_CONTENT_BYTES } from './chunking.js'
import { cidOf, type Digest, formatCid } from './cid.js'
import { ComposedTreeBuilder, openFile, openSubtree, type Subtree } from './composed-tree.js'
import type { LoadManifest } from './manifest.js'
import { openRoot } from './walk.js'

/** Neighbouring chunks that are both shorter than this are joined wherever they meet. */
const SHORT_BYTES = 32 * 1024
/**
 * A chunk that is changed inside is divided into chunks of at least this size. They fill a stripe of an erasure code,
 * and the next change there replaces only one of them.
 */
const DIVIDED_BYTES = chunkSizeAt(AUTO_CHUNKING, 0)

/** A range of an existing file, new bytes, or a run of zeros. All numbers are bytes. */
export type FilePart =
  | {
      cid: CID
      /** @default 0 */
      offset?: number
      /** @default to the end */
      length?: number
      /** Loads the blocks of this file. @default like the store */
      load?: LoadManifest
    }
  | { bytes: Uint8Array }
  | { zeros: number }

/** The storage that {@link composeFile} reads from and writes to. */
export interface ComposeStore {
  /** Loads manifests, and the chunks that are cut. */
  load: LoadManifest
  /** Hashes a new chunk, and stores it. May resolve before it is stored if there is {@link settled}. */
  addChunk(bytes: Uint8Array): Promise<Digest>
  emit: EmitManifest
  /** Resolves when all new chunks are stored. */
  settled?(): Promise<void>
}

export interface Composed {
  cid: CID
  sizeBytes: number
  chunks: number
}

export interface ComposeOptions extends AbortOptions {
  /**
   * Where the content will be in a larger file. Its chunks then end at the borders of that file.
   * @default 0
   */
  startsAt?: number
}

/**
 * Emits the manifests of a file that consists of these parts. The work grows with the new bytes and
 * the number of parts, and with the logarithm of the sizes. A whole file alone stays that file.
 * @throws INVALID_ARGUMENT for a folder, and for a range beyond the end of its file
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
  /** The last chunk, which is not in the tree yet because it may be joined with the next part. */
  #last: (Subtree & { load: LoadManifest }) | undefined
  /** Loads the blocks of the current part. */
  #load: LoadManifest
  /** Bytes after the tree that are not in a chunk yet. While there are any, there is no `#last`. */
  #loose: Uint8Array[] = []
  #looseBytes = 0
  #isPartStart = true
  /** Whether the loose bytes include a piece of an existing chunk. */
  #isChanged = false
  /** The chunk that was loaded last. Bytes that are written into a chunk need both of its ends. */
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

  /** Long runs of zeros consist of the same few chunks and manifests. */
  async addZeros(length: number): Promise<void> {
    this.#checkSize(length)
    const end = this.#startsAt + this.#sizeBytes
    const first = Math.min(length, borderAfter(AUTO_CHUNKING, end) - end)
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
        `${formatCid(cid)} has ${sizeBytes} bytes, not ${range}`,
      )
    }
    this.#checkSize(end - offset)
    await this.#addSubtrees(subtrees, 0, offset, end)
  }

  /** @param start offset of the first subtree in its file */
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

  /** Whether a subtree can follow as it is, because its first chunk is not joined with the last. */
  #canShare({ level, sizeBytes }: Subtree): boolean {
    if (this.#room <= 0) return true
    return level < 0 ? sizeBytes > this.#room || !this.#joins(sizeBytes) : !this.#isPartStart
  }

  /** Whether the next bytes belong into one chunk with those before, if they have room there. */
  #joins(sizeBytes: number): boolean {
    const beforeBytes = this.#last?.sizeBytes ?? this.#looseBytes
    return this.#isPartStart || (beforeBytes < SHORT_BYTES && sizeBytes < SHORT_BYTES)
  }

  /** Number of bytes that the last chunk can still take up to its border. */
  get #room(): number {
    return this.#waitingBytes === 0 ? 0 : this.#toBorder - this.#waitingBytes
  }

  /** Puts everything into the tree. */
  #flush(): Promise<void> | void {
    const last = this.#last
    this.#last = undefined
    if (last !== undefined) return this.#tree.add(last)
    if (this.#looseBytes > 0) return this.#cut(this.#looseBytes)
  }

  /** Puts the first loose bytes into the tree. */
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

  /** Distance from the end of the tree to the next border of the default chunking. */
  get #toBorder(): number {
    const end = this.#startsAt + this.#tree.sizeBytes
    return borderAfter(AUTO_CHUNKING, end) - end
  }

  /** Bytes that are not in the tree yet. */
  get #waitingBytes(): number {
    return (this.#last?.sizeBytes ?? 0) + this.#looseBytes
  }

  get #sizeBytes(): number {
    return this.#tree.sizeBytes + this.#waitingBytes
  }

  #checkSize(moreBytes: number): void {
    if (this.#startsAt + this.#sizeBytes + moreBytes <= MAX_CONTENT_BYTES) return
    throw new DpsError('INVALID_ARGUMENT', `content larger than ${MAX_CONTENT_BYTES} bytes`)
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
    throw new DpsError('DATA_LOSS', `${formatCid(cid)} is not as long as its manifest says`)
  }
}
