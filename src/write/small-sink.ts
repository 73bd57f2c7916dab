/** Finds out whether a file of unknown length is small, while its blocks arrive. */
import type { ChunkSink } from '../ingest/index.js'
import type { NewChunk } from '../store/index.js'
import { withOwnBytes } from './blocks.js'
import { SMALL_BYTES } from './extent-writer.js'
import type { FileWriter } from './file-writer.js'

/**
 * Keeps the blocks of a file in memory for the intake. Once the file exceeds `SMALL_BYTES`, it passes
 * them and all later ones to a `FileWriter`.
 */
export class SmallSink implements ChunkSink {
  /** All blocks so far, as long as the file is small. */
  readonly blocks: NewChunk[] = []
  /** Set once the file has turned out to be large. */
  large: Promise<FileWriter> | undefined
  readonly #begin: () => Promise<FileWriter>
  #sizeBytes = 0

  /** @param begin starts a large file. It is called at most once */
  constructor(begin: () => Promise<FileWriter>) {
    this.#begin = begin
  }

  /** Treats the file as a large one, whatever its size. Call it before the last `add`. */
  makeLarge(): Promise<FileWriter> {
    this.large ??= this.#begin()
    return this.large
  }

  /** See `ChunkSink.add`. Calls may overlap. */
  async add(blocks: readonly NewChunk[]): Promise<void> {
    for (const { kind, bytes } of blocks) if (kind === 'chunk') this.#sizeBytes += bytes.length
    if (this.large === undefined && this.#sizeBytes <= SMALL_BYTES)
      return void this.blocks.push(...blocks.map(withOwnBytes))
    const file = await this.makeLarge()
    const runs = [this.blocks.splice(0), blocks].filter(({ length }) => length > 0)
    for (const result of await Promise.allSettled(runs.map((run) => file.add(run)))) {
      if (result.status === 'rejected') throw result.reason
    }
  }
}
