/**
 * Sends the blocks of one new extent to its holders, either as full copies or erasure-coded on the
 * fly.
 */
import type { CID } from 'multiformats/cid'
import type { Random } from '../base/index.js'
import {
  digestKey,
  type ErasureCode,
  SliceEncoder,
  type StripedChunk,
  slicesBytes,
} from '../content/index.js'
import { DEFAULT_COPIES, type WrittenExtent } from '../metadata/index.js'
import type { NewChunk } from '../store/index.js'
import { withOwnBytes } from './blocks.js'
import type { ByteWindow } from './byte-window.js'
import type { ExtentCopies } from './copies.js'

/**
 * Maximum size, in bytes, of a small file. It stays in memory until its holders have it, so that it
 * can get full copies if one of them fails.
 */
export const SMALL_BYTES = 4 * 1024 * 1024
/**
 * Minimum size, in bytes, of a file that is erasure-coded alone. Each coded extent adds several rows
 * to the state, so smaller files get full copies, and are coded later in groups.
 */
const CODED_BYTES_MIN = 1024 * 1024
/**
 * Maximum ratio of erasure-coded size to replicated size. Above it, erasure coding saves too little
 * space to be worthwhile.
 */
const SPACE_SHARE_MAX = 0.8

/**
 * Checks whether erasure coding is worthwhile for these chunks: they fill at least one stripe, and
 * the slices are sufficiently smaller than full copies.
 */
export function savesSpace(code: ErasureCode, chunks: readonly StripedChunk[]): boolean {
  const sizeBytes = chunks.reduce((sum, chunk) => sum + chunk.sizeBytes, 0)
  const spaceMax = SPACE_SHARE_MAX * DEFAULT_COPIES * sizeBytes
  return chunks.length >= code.data && slicesBytes(code, chunks) <= spaceMax
}

export interface ExtentWriterInit {
  /**
   * Chooses the extent's holders. Called once.
   * @param isLarge false if the extent is too small to be erasure-coded on its own
   */
  open(isLarge: boolean): ExtentCopies
  /**
   * Set if the policy has an erasure code. The choice of holders then depends on the size, so the
   * first blocks are buffered in memory.
   */
  coding?:
    | {
        code: ErasureCode
        /** What is needed to code a small file. `window` limits the memory of all of them. */
        attempt: { window: ByteWindow; open(): ExtentCopies | undefined; barrier(): Promise<void> }
      }
    | undefined
  random: Random
  signal: AbortSignal
}

/**
 * A finished extent whose blocks are on the disks of its confirmed holders. On this node, they may
 * still need a write barrier.
 */
export interface EndedExtent {
  written: WrittenExtent
  /** Whether this node has a full copy. */
  isOwn: boolean
  /** The number of nodes that would have to fail to make the extent unreadable. */
  copies: number
  /** Explains, for error messages, why `copies` is not higher. */
  problem: string
}

/** Writes one extent. Add its blocks with `add`, and then call `end` to wait for the holders. */
export class ExtentWriter {
  /** The extent's chunks, in the order in which they were added. */
  readonly chunks: StripedChunk[] = []
  /** The total size of the chunks added so far. */
  sizeBytes = 0
  readonly #init: ExtentWriterInit
  readonly #manifests = new Map<string, Uint8Array>()
  readonly #adding = new Set<Promise<void>>()
  #waiting: NewChunk[] = []
  #copies: ExtentCopies | undefined
  #encoder: SliceEncoder | undefined
  /** The attempt to code a small file. It resolves to undefined once full copies were sent instead. */
  #attempt: Promise<EndedExtent | undefined> | undefined
  #flushed: Promise<void> | undefined
  #ended: Promise<EndedExtent> | undefined

  constructor(init: ExtentWriterInit) {
    this.#init = init
  }

  /** Whether this node stores a full copy. */
  get isOwn(): boolean {
    return this.#copies?.isOwn ?? false
  }

  /**
   * The number of bytes that were not already stored. If this node has no full copy, all bytes
   * count as new.
   */
  get newBytes(): number {
    return this.#copies?.isOwn ? this.#copies.newBytes : this.sizeBytes
  }

  /**
   * Adds blocks to the extent, and resolves when the caller may reuse their buffers. Calls may
   * overlap.
   *
   * @param blocks each chunk must be added only once
   * @throws the local disk's error, if this node stores a full copy; UNAVAILABLE if too few holders
   *   are left
   */
  add(blocks: readonly NewChunk[]): Promise<void> {
    const added = blocks.filter(({ digest, kind, bytes }) => {
      if (kind === 'chunk') {
        this.chunks.push({ digest, sizeBytes: bytes.length })
        this.sizeBytes += bytes.length
        return true
      }
      const key = digestKey(digest)
      return !this.#manifests.has(key) && this.#manifests.set(key, bytes)
    })
    if (
      this.#copies !== undefined ||
      this.#init.coding === undefined ||
      this.sizeBytes > SMALL_BYTES
    ) {
      return this.#send(added)
    }
    this.#waiting.push(...added.map(withOwnBytes))
    return Promise.resolve()
  }

  /**
   * Adds the final blocks of a segment, like {@link add}. If erasure coding saves space, the
   * segment is encoded right away instead of later with other small files.
   */
  addLastOfSegment(blocks: readonly NewChunk[]): Promise<void> {
    const { coding } = this.#init
    if (coding !== undefined && savesSpace(coding.code, this.chunks)) this.#open(true)
    return this.add(blocks)
  }

  /**
   * Sends any buffered blocks and waits for pending `add` calls. Call it after the last chunk.
   * @param contents see {@link end}
   */
  flush(contents: readonly CID[]): Promise<void> {
    this.#flushed ??= this.#flush(contents)
    return this.#flushed
  }

  async #flush(contents: readonly CID[]): Promise<void> {
    if (this.#copies === undefined && !(await this.#beginAttempt(contents))) await this.#send([])
    if (this.#attempt === undefined) await Promise.all(this.#adding)
  }

  /** Starts coding a small file in the background. Returns false if it gets full copies instead. */
  async #beginAttempt(contents: readonly CID[]): Promise<boolean> {
    const { coding, signal } = this.#init
    if (coding === undefined || this.sizeBytes < CODED_BYTES_MIN) return false
    if (!savesSpace(coding.code, this.chunks)) return false
    const release = await coding.attempt.window.acquire(this.sizeBytes, { signal })
    try {
      const copies = coding.attempt.open()
      if (copies !== undefined) this.#attempt = this.#codeOrCopy(copies, contents)
    } finally {
      if (this.#attempt === undefined) release()
      else this.#attempt.then(release, release)
    }
    return this.#attempt !== undefined
  }

  async #codeOrCopy(
    copies: ExtentCopies,
    contents: readonly CID[],
  ): Promise<EndedExtent | undefined> {
    const blocks = [...this.#waiting]
    this.#use(copies)
    const ended = await this.#send([])
      .then(() => this.#finish(contents))
      .catch(() => this.#init.signal.throwIfAborted())
    if (ended && ended.copies > copies.code!.parity) return ended
    await copies.abandon()
    this.#copies = this.#encoder = undefined
    this.#adding.clear()
    await this.#send(blocks)
    // The commit's own barrier may have run before these blocks were stored.
    if (this.isOwn) await this.#init.coding!.attempt.barrier()
    return undefined
  }

  /**
   * Finishes the extent, and waits until all holders that were not dropped have stored it. Repeated
   * calls return the same result.
   *
   * @param contents the objects in the extent. If too many holders have failed, they are sent to
   *   spare nodes
   * @throws UNAVAILABLE or RESOURCE_EXHAUSTED if the remaining holders are not enough to read the
   *   extent
   */
  end(contents: readonly CID[]): Promise<EndedExtent> {
    this.#ended ??= this.#end(contents)
    return this.#ended
  }

  async #end(contents: readonly CID[]): Promise<EndedExtent> {
    await this.flush(contents)
    return (await this.#attempt) ?? (await this.#finish(contents))
  }

  async #finish(contents: readonly CID[]): Promise<EndedExtent> {
    const copies = this.#copies!
    const coded = await this.#encoder?.finish([...this.#manifests.values()])
    if (coded !== undefined) await copies.addSlices(coded.blocks)
    const slices = coded?.slices.map(({ cid, sizeBytes }) => ({ fileId: cid.bytes, sizeBytes }))
    const coding = slices && { needed: copies.code!.data, slices }
    return endedOf(copies, { holders: await copies.end(contents), coding })
  }

  #open(isLarge: boolean): ExtentCopies {
    return this.#copies ?? this.#use(this.#init.open(isLarge))
  }

  #use(copies: ExtentCopies): ExtentCopies {
    const { random, signal } = this.#init
    const { code } = copies
    const id = code && Math.floor(random.next() * 2 ** 53)
    this.#encoder = code && new SliceEncoder({ code, id: id!, signal })
    this.#copies = copies
    return copies
  }

  #send(added: readonly NewChunk[]): Promise<void> {
    const copies = this.#open(this.sizeBytes > SMALL_BYTES)
    const blocks = [...this.#waiting.splice(0), ...added]
    const chunks = () => blocks.filter(({ kind }) => kind === 'chunk').map(withOwnBytes)
    const adding =
      this.#encoder?.add(chunks()).then((shards) => copies.addSlices(shards)) ?? copies.add(blocks)
    this.#adding.add(adding)
    // A failed promise stays in the set, so that the extent can't be finished.
    adding.then(
      () => this.#adding.delete(adding),
      () => {},
    )
    return adding
  }
}

/** Combines a finished extent's placement and its replication status into an `EndedExtent`. */
export function endedOf(
  { isOwn, copies, problem }: ExtentCopies,
  written: WrittenExtent,
): EndedExtent {
  return { written, isOwn, copies, problem }
}
