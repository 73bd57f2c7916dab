/**
 * Chunks whose put was confirmed, and which were not durable yet when the disk failed. Large ones may be only in
 * LevelDB's memory. So they are read before the databases close, and written again when they are open.
 */
import { crc32c } from '@node-rs/crc32'
import { DpsError } from '../../base/index.js'
import { type Digest, digestKey } from '../../content/index.js'
import type { IndexEntry } from './chunk-index.js'
import { type NewRecord, WRITE_BUFFER_BYTES } from './chunk-log.js'
import type { Databases } from './databases.js'

/** More than LevelDB's two memtables hold. Earlier records are in tables. */
const IN_MEMORY_BYTES_MAX = 3 * WRITE_BUFFER_BYTES

type OpenDatabases = Pick<Databases, 'log' | 'index'>

export class LostChunks {
  readonly #lost = new Set<string>()
  /** Copies of the last chunks, until they are durable again. */
  readonly #rescued = new Map<string, NewRecord>()

  /** It is unknown which barrier covers a lost chunk, so all barriers fail until it is stored again. */
  problem(): DpsError | undefined {
    if (this.#lost.size === 0) return undefined
    return new DpsError(
      'UNAVAILABLE',
      `${this.#lost.size} chunks were lost when the disk failed, before they were durable`,
      { hint: 'restart the node, or publish the unfinished files again' },
    )
  }

  /** Call it for chunks that are durable. */
  found(chunks: readonly { digest: Digest }[]): void {
    for (const { digest } of chunks) this.#lost.delete(digestKey(digest))
  }

  /** @param written the chunks that are not in the index yet, in the order of the log */
  async beforeClose({ log }: OpenDatabases, written: readonly IndexEntry[]): Promise<void> {
    let leftBytes = IN_MEMORY_BYTES_MAX
    for (const { digest, at } of written.toReversed()) {
      leftBytes -= at.sizeBytes
      if (leftBytes < 0) return
      const bytes = await log.read(digest, at).catch(() => undefined)
      if (bytes === undefined || crc32c(bytes) !== at.dataCrc) continue
      this.#rescued.set(digestKey(digest), { digest, at, bytes })
    }
  }

  /** Finds out which of these chunks are gone, and stores those again that were rescued. May be repeated after a failure. */
  async afterOpen({ log, index }: OpenDatabases, written: readonly IndexEntry[]): Promise<void> {
    const found = await index.find(written.map(({ digest }) => digest))
    for (const [i, { digest }] of written.entries()) {
      if (found[i] === undefined) this.#lost.add(digestKey(digest))
    }
    const records = [...this.#rescued]
      .filter(([key]) => this.#lost.has(key))
      .map(([, record]) => ({
        ...record,
        at: { ...record.at, sequence: log.reserve(record.at.sizeBytes) },
      }))
    if (records.length > 0) {
      await log.append(records)
      await log.sync()
      await index.add(records)
      this.found(records)
    }
    this.#rescued.clear()
  }
}
