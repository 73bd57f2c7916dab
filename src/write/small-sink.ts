/** Finds out whether a file of unknown length can go to the intake, while its blocks arrive. */
import { runs } from '../base/index.js'
import { type ChunkSink, SLAB_BYTES } from '../ingest/index.js'
import type { NewChunk } from '../store/index.js'
import { withOwnBytes } from './blocks.js'
import { SMALL_BYTES } from './extent-writer.js'
import type { FileWriter } from './file-writer.js'
import type { Reservation } from './intake.js'

/**
 * Keeps the blocks of a file in memory for the intake. Once the file exceeds both `SMALL_BYTES` and
 * what it can reserve, it passes them and all later ones to a `FileWriter`.
 */
export class SmallSink implements ChunkSink {
  /** All blocks so far, as long as the file is small. */
  readonly blocks: NewChunk[] = []
  /** Set once the file has turned out to be large. */
  large: Promise<FileWriter> | undefined
  readonly #begin: () => Promise<FileWriter>
  readonly #reservation: Reservation | undefined
  #sizeBytes = 0
  /** Resolves once the `FileWriter` has taken the blocks that were kept in memory. */
  #handedOver: Promise<void> | undefined

  /**
   * @param begin starts a large file. It is called at most once
   * @param reservation is released early if the file turns out to be large. The caller must
   *   release it in any case
   */
  constructor(begin: () => Promise<FileWriter>, reservation?: Reservation) {
    this.#begin = begin
    this.#reservation = reservation
  }

  /** Treats the file as a large one, whatever its size. Call it before the last `add`. */
  makeLarge(): Promise<FileWriter> {
    this.large ??= this.#begin()
    return this.large
  }

  /** See `ChunkSink.add`. Calls may overlap. */
  async add(blocks: readonly NewChunk[]): Promise<void> {
    for (const { kind, bytes } of blocks) if (kind === 'chunk') this.#sizeBytes += bytes.length
    if (this.large === undefined && this.#fits())
      return void this.blocks.push(...blocks.map(withOwnBytes))
    const file = await this.makeLarge()
    this.#handedOver ??= this.#handOver(file)
    await this.#handedOver
    await file.add(blocks)
  }

  #fits(): boolean {
    return this.#sizeBytes <= SMALL_BYTES || this.#reservation?.growTo(this.#sizeBytes) === true
  }

  async #handOver(file: FileWriter): Promise<void> {
    const kept = this.blocks.splice(0).map((block) => ({ ...block, sizeBytes: block.bytes.length }))
    for await (const run of runs(kept, SLAB_BYTES)) await file.add(run)
    this.#reservation?.release()
  }
}
