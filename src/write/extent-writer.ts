/** Sends the blocks of one new extent to its holders: as whole copies, or erasure coded while they arrive. */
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
import type { ExtentCopies } from './copies.js'

/** Under an erasure code, a file up to this size gets whole copies. It is coded later, together with others. */
export const SMALL_BYTES = 4 * 1024 * 1024
/** Slices must take at most this part of the space of whole copies. Otherwise they are not worth the work. */
const SPACE_SHARE_MAX = 0.8

/** Whether these chunks fill a stripe, and their slices save space. */
export function savesSpace(code: ErasureCode, chunks: readonly StripedChunk[]): boolean {
  const sizeBytes = chunks.reduce((sum, chunk) => sum + chunk.sizeBytes, 0)
  const spaceMax = SPACE_SHARE_MAX * DEFAULT_COPIES * sizeBytes
  return chunks.length >= code.data && slicesBytes(code, chunks) <= spaceMax
}

export interface ExtentWriterInit {
  /** Chooses the holders. Called once. @param isLarge false if the extent is too small to be coded by itself */
  open(isLarge: boolean): ExtentCopies
  /** The code that a large extent gets. Then the holders depend on the size, and the first blocks wait in memory. */
  code?: ErasureCode | undefined
  random: Random
  signal: AbortSignal
}

/** An extent whose blocks are on the disks of its confirmed holders. On this node they may still need a barrier. */
export interface EndedExtent {
  written: WrittenExtent
  /** Whether this node has a whole copy. */
  isOwn: boolean
  /** The number of nodes that must fail before it can't be read. */
  copies: number
  /** The reason why that number isn't larger. */
  problem: string
}

export class ExtentWriter {
  /** In the order in which they were added. */
  readonly chunks: StripedChunk[] = []
  /** The size of the chunks. */
  sizeBytes = 0
  readonly #init: ExtentWriterInit
  readonly #manifests = new Map<string, Uint8Array>()
  readonly #adding = new Set<Promise<void>>()
  #waiting: NewChunk[] = []
  #copies: ExtentCopies | undefined
  #encoder: SliceEncoder | undefined
  #ended: Promise<EndedExtent> | undefined

  constructor(init: ExtentWriterInit) {
    this.#init = init
  }

  /** The bytes that were not stored before. If this node doesn't get them all, they all count. */
  get newBytes(): number {
    return this.#copies?.isOwn ? this.#copies.newBytes : this.sizeBytes
  }

  /**
   * Resolves when the caller may reuse the bytes. Calls may overlap.
   *
   * @param blocks each chunk may only be added once
   * @throws the error of this node's disk, if it gets a whole copy; UNAVAILABLE if too few holders are left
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

  /** Like {@link add}, for the last blocks of a segment. It doesn't wait for others if it can be coded by itself. */
  addLastOfSegment(blocks: readonly NewChunk[]): Promise<void> {
    const { code } = this.#init
    if (code !== undefined && savesSpace(code, this.chunks)) this.#open(true)
    return this.add(blocks)
  }

  /** Sends the blocks that wait. Call it when no further chunks follow. */
  async flush(): Promise<void> {
    if (this.#copies === undefined) await this.#send([])
    await Promise.all(this.#adding)
  }

  /**
   * Waits until the holders have everything, except those that were left behind. Further calls have the same result.
   *
   * @param contents the contents in the extent. Spare nodes get them if too many holders have failed
   * @throws UNAVAILABLE or RESOURCE_EXHAUSTED if the extent can't be read from the holders that are left
   */
  end(contents: readonly CID[]): Promise<EndedExtent> {
    this.#ended ??= this.#end(contents)
    return this.#ended
  }

  async #end(contents: readonly CID[]): Promise<EndedExtent> {
    await this.flush()
    const copies = this.#copies!
    const coded = await this.#encoder?.finish([...this.#manifests.values()])
    if (coded !== undefined) await copies.addSlices(coded.blocks)
    const slices = coded?.slices.map(({ cid, sizeBytes }) => ({ fileId: cid.bytes, sizeBytes }))
    const coding = slices && { needed: copies.code!.data, slices }
    return endedOf(copies, { holders: await copies.end(contents), coding })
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

  #send(added: readonly NewChunk[]): Promise<void> {
    const copies = this.#open(this.sizeBytes > SMALL_BYTES)
    const blocks = [...this.#waiting.splice(0), ...added]
    const chunks = () => blocks.filter(({ kind }) => kind === 'chunk').map(withOwnBytes)
    const adding =
      this.#encoder?.add(chunks()).then((shards) => copies.addSlices(shards)) ?? copies.add(blocks)
    this.#adding.add(adding)
    // One that has failed stays, so that the extent can't be ended.
    adding.then(
      () => this.#adding.delete(adding),
      () => {},
    )
    return adding
  }
}

export function endedOf(
  { isOwn, copies, problem }: ExtentCopies,
  written: WrittenExtent,
): EndedExtent {
  return { written, isOwn, copies, problem }
}
