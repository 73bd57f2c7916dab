/**
 * Sends the blocks of one new extent to its holders, either as full copies or erasure-coded on the
 * fly.
 */
import type { CID } from 'multiformats/cid'
import type { Random } from '../base/index.js'
import {
  digestKey,
  type ErasureCode,
  MAX_CHUNK_BYTES,
  SliceEncoder,
  STRIPED_CHUNKS_MAX,
  type StripedChunk,
  slicesBytes,
} from '../content/index.js'
import { DEFAULT_COPIES, type WrittenExtent } from '../metadata/index.js'
import type { NewChunk } from '../store/index.js'
import { withOwnBytes } from './blocks.js'
import type { ExtentCopies } from './copies.js'

/** Maximum size, in bytes, of a file that the `Intake` takes without a `Reservation`. */
export const SMALL_BYTES = 4 * 1024 * 1024
/**
 * Maximum ratio of erasure-coded size to replicated size. Above it, erasure coding saves too little
 * space to be worthwhile.
 */
const SPACE_SHARE_MAX = 0.8

/**
 * Checks whether erasure coding is worthwhile for these chunks: they fill at least one stripe, and
 * the slices are sufficiently smaller than full copies.
 */
function savesSpace(code: ErasureCode, chunks: readonly StripedChunk[]): boolean {
  const sizeBytes = chunks.reduce((sum, chunk) => sum + chunk.sizeBytes, 0)
  const spaceMax = SPACE_SHARE_MAX * DEFAULT_COPIES * sizeBytes
  return chunks.length >= code.data && slicesBytes(code, chunks) <= spaceMax
}

/** Checks whether these blocks can be erasure-coded, and whether doing so saves space. */
export function isWorthCoding(
  blocks: readonly (StripedChunk & Pick<NewChunk, 'kind'>)[],
  code: ErasureCode,
): boolean {
  const chunks = blocks.filter(({ kind }) => kind === 'chunk')
  const sizeOf = (some: readonly StripedChunk[]) =>
    some.reduce((sum, each) => sum + each.sizeBytes, 0)
  const manifests = blocks.length - chunks.length
  const packedBytes = sizeOf(blocks) - sizeOf(chunks) + 4 * manifests
  if (chunks.length > STRIPED_CHUNKS_MAX || manifests === 0 || packedBytes > MAX_CHUNK_BYTES)
    return false
  return savesSpace(code, chunks)
}

export interface ExtentWriterInit {
  /**
   * Chooses the extent's holders. Called once.
   * @param isLarge false if the extent is too small to be erasure-coded on its own
   */
  open(isLarge: boolean): ExtentCopies
  /**
   * The erasure code to use if the extent turns out to be large. If set, the choice of holders
   * depends on the size, so the first blocks are buffered in memory.
   */
  code?: ErasureCode | undefined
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
  /** Whether the slices contain several files, which must then be committed by one command. */
  isBundle?: boolean
}

/** Writes one extent. Add its blocks with `add`, and then call `end` to wait for the holders. */
export class ExtentWriter {
  /** The extent's chunks, in the order in which they were added. */
  readonly chunks: StripedChunk[] = []
  /** The total size of the chunks added so far. */
  sizeBytes = 0
  readonly #init: ExtentWriterInit
  readonly #manifests = new Map<string, Uint8Array>()
  readonly #adding = new Set<Promise<unknown>>()
  #waiting: NewChunk[] = []
  #copies: ExtentCopies | undefined
  #encoder: SliceEncoder | undefined
  #sent: Promise<WrittenExtent['coding']> | undefined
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
      this.#init.code === undefined ||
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
    const { code } = this.#init
    if (code !== undefined && savesSpace(code, this.chunks)) this.#open(true)
    return this.add(blocks)
  }

  /** Removes and returns all blocks if they are still buffered. The writer is then finished. */
  takeBuffered(): NewChunk[] | undefined {
    return this.#copies === undefined && this.#init.code ? this.#waiting.splice(0) : undefined
  }

  /** Sends any buffered blocks and waits for pending `add` calls. Call it after the last chunk. */
  async flush(): Promise<void> {
    if (this.#copies === undefined) await this.#send([])
    await Promise.all(this.#adding)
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
    const coding = await this.sendRest()
    return endedOf(this.#copies!, { holders: await this.#copies!.end(contents), coding })
  }

  /** Does the first half of {@link end}: it sends the last blocks, but doesn't wait for a flush. */
  sendRest(): Promise<WrittenExtent['coding']> {
    this.#sent ??= this.#sendRest()
    return this.#sent
  }

  async #sendRest(): Promise<WrittenExtent['coding']> {
    await this.flush()
    const copies = this.#copies!
    const coded = await this.#encoder?.finish([...this.#manifests.values()])
    if (coded !== undefined) await copies.addSlices(coded.blocks)
    const slices = coded?.slices.map(({ cid, sizeBytes }) => ({ fileId: cid.bytes, sizeBytes }))
    return slices && { needed: copies.code!.data, slices }
  }

  #open(isLarge: boolean): ExtentCopies {
    const { open, random, signal } = this.#init
    if (this.#copies === undefined) {
      this.#copies = open(isLarge)
      const { code } = this.#copies
      const id = code && Math.floor(random.next() * 2 ** 53)
      this.#encoder = code && new SliceEncoder({ code, id: id!, signal })
    }
    return this.#copies
  }

  async #send(added: readonly NewChunk[]): Promise<void> {
    const copies = this.#open(this.sizeBytes > SMALL_BYTES)
    const blocks = [...this.#waiting.splice(0), ...added]
    const adding =
      this.#encoder === undefined ? copies.add(blocks) : this.#encode(this.#encoder, blocks)
    this.#adding.add(adding)
    // A failed promise stays in the set, so that the extent can't be finished.
    adding.then(
      () => this.#adding.delete(adding),
      () => {},
    )
    await adding
  }

  async #encode(encoder: SliceEncoder, blocks: readonly NewChunk[]): Promise<void> {
    const copies = this.#copies!
    const chunks = blocks.filter(({ kind }) => kind === 'chunk')
    // Only the chunks of an incomplete stripe outlive this call.
    const keptFrom = chunks.length - (this.chunks.length % copies.code!.data)
    const shards = encoder.add(
      chunks.map((each, at) => (at < keptFrom ? each : withOwnBytes(each))),
    )
    await copies.addSlices(await shards)
  }
}

/** Combines a finished extent's placement and its replication status into an `EndedExtent`. */
export function endedOf(
  { isOwn, copies, problem }: ExtentCopies,
  written: WrittenExtent,
): EndedExtent {
  return { written, isOwn, copies, problem }
}
