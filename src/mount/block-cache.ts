/** Keeps parts of files in memory. Contents never change, so what is here is never outdated. */

/** Small enough for random reads, large enough that a request for one is worth its cost. */
export const BLOCK_BYTES = 128 * 1024

/** The bytes of a block, in the pieces in which they arrived. Joining them would cost a copy. */
export type BlockPieces = readonly Buffer[]

export class BlockCache {
  readonly blocksMax: number
  /** By CID and number, the least recently used first. Blocks that are being read count as whole ones. */
  readonly #blocks = new Map<string, BlockPieces | Promise<BlockPieces>>()

  constructor(bytesMax: number) {
    this.blocksMax = Math.floor(bytesMax / BLOCK_BYTES)
  }

  get(cid: string, index: number): BlockPieces | Promise<BlockPieces> | undefined {
    const key = `${cid}/${index}`
    const block = this.#blocks.get(key)
    if (block === undefined) return undefined
    this.#blocks.delete(key)
    this.#blocks.set(key, block)
    return block
  }

  has(cid: string, index: number): boolean {
    return this.#blocks.has(`${cid}/${index}`)
  }

  delete(cid: string, index: number): void {
    this.#blocks.delete(`${cid}/${index}`)
  }

  /** A block that can't be read is removed, so that the next reader tries again. */
  put(cid: string, index: number, block: Promise<BlockPieces>): void {
    const key = `${cid}/${index}`
    this.#blocks.set(key, block)
    block.then(
      (bytes) => {
        if (this.#blocks.get(key) === block) this.#blocks.set(key, bytes)
      },
      () => {
        if (this.#blocks.get(key) === block) this.#blocks.delete(key)
      },
    )
    for (const oldest of this.#blocks.keys()) {
      if (this.#blocks.size <= this.blocksMax) break
      this.#blocks.delete(oldest)
    }
  }
}
