/**
 * Gets the SHA-256 of files whose entry has none, because they were uploaded in parts or modified
 * in place. The node hashes most of them in the background, but only after ten minutes.
 */
import { createHash, type Hash } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { Deadline, DpsError } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { NamespaceFiles } from '../services.js'
import type { DriveFile, DriveTimesOptions } from './drive-times.js'

/** Maximum number of remembered hashes, which take about 200 bytes each. */
const HASHES_MAX = 50_000
/** Maximum number of files whose hashing a later request can continue. */
const UNFINISHED_MAX = 100

/** Formats a SHA-256 in the way that timelines compare it. */
export const hashText = (sha256: Uint8Array) => Buffer.from(sha256).toString('base64')

/** Hashes files within a time budget, and keeps its progress between requests. */
export class FileHashes {
  readonly #namespace: Pick<NamespaceFiles, 'open' | 'stat'>
  readonly #known = new LRUCache<string, string>({ maxSize: HASHES_MAX, sizeCalculation: () => 1 })
  readonly #unfinished = new LRUCache<string, { hash: Hash; offset: number }>({
    max: UNFINISHED_MAX,
  })

  constructor(namespace: Pick<NamespaceFiles, 'open' | 'stat'>) {
    this.#namespace = namespace
  }

  /**
   * Returns a file's hash, unless it is cold, unreadable or too large for the time budget.
   * `hasAdvanced` tells that another call will continue where this one has stopped.
   */
  async of(
    { path, cid }: DriveFile,
    { call, readingMs }: Pick<DriveTimesOptions, 'call' | 'readingMs'>,
  ): Promise<{ sha256?: string; hasAdvanced?: boolean }> {
    const known = this.#known.get(cid)
    if (known !== undefined) return { sha256: known }
    const progress = this.#unfinished.get(cid) ?? { hash: createHash('sha256'), offset: 0 }
    // A concurrent call must not feed the same hash.
    this.#unfinished.delete(cid)
    const { offset } = progress
    const reading = new Deadline(readingMs, { signal: call.signal })
    const { signal } = reading
    try {
      const info = await this.#namespace.stat(path, call)
      if (info.cid === undefined || formatCid(info.cid) !== cid) return {}
      if (info.sha256 === undefined) {
        if (info.vault !== undefined) return {}
        const content = await this.#namespace.open(path, { ...call, signal, isBackground: true })
        try {
          if (formatCid(content.info.cid) !== cid) return {}
          for await (const bytes of content.stream({ offset, signal })) {
            progress.hash.update(bytes)
            progress.offset += bytes.length
          }
        } finally {
          content.close()
        }
      }
      const sha256 = hashText(info.sha256 ?? progress.hash.digest())
      this.#known.set(cid, sha256)
      return { sha256 }
    } catch (error) {
      if (progress.offset > 0) this.#unfinished.set(cid, progress)
      call.signal?.throwIfAborted()
      if (!signal.aborted && !(error instanceof DpsError)) throw error
      return { hasAdvanced: progress.offset > offset }
    } finally {
      reading.clear()
    }
  }
}
