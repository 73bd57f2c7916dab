/**
 * An in-memory cache of file data. It is keyed by CID, and content is immutable, so entries never
 * become stale.
 */
import { LRUCache } from 'lru-cache'

/**
 * Size, in bytes, of a span, which is the unit of caching. It is small enough for random reads, and
 * large enough to be worth a request.
 */
export const SPAN_BYTES = 128 * 1024

/**
 * The bytes of a span, in the buffers in which they arrived. Concatenating them would require a
 * copy.
 */
export type SpanPieces = readonly Buffer[]

/** An LRU cache of fixed-size spans of files, including spans that are still being downloaded. */
export class SpanCache {
  readonly spansMax: number
  /**
   * The spans, keyed by CID and index. A span that is still being downloaded counts at its full
   * size.
   */
  readonly #spans: LRUCache<string, SpanPieces | Promise<SpanPieces>>

  /**
   * Creates an empty cache.
   * @param bytesMax the capacity in bytes. The cache always holds at least one span
   */
  constructor(bytesMax: number) {
    this.spansMax = Math.max(1, Math.floor(bytesMax / SPAN_BYTES))
    this.#spans = new LRUCache({ maxSize: this.spansMax, sizeCalculation: () => 1 })
  }

  /**
   * Returns a cached span, a promise if it is still being downloaded, or undefined on a cache miss.
   */
  get(cid: string, index: number): SpanPieces | Promise<SpanPieces> | undefined {
    return this.#spans.get(`${cid}/${index}`)
  }

  /** Checks whether a span is cached or being downloaded, without marking it as recently used. */
  has(cid: string, index: number): boolean {
    return this.#spans.has(`${cid}/${index}`)
  }

  /** Evicts a span from the cache. */
  delete(cid: string, index: number): void {
    this.#spans.delete(`${cid}/${index}`)
  }

  /**
   * Adds a span that is being downloaded. If the download fails, the span is removed so that the
   * next reader retries.
   */
  put(cid: string, index: number, span: Promise<SpanPieces>): void {
    const key = `${cid}/${index}`
    this.#spans.set(key, span)
    span.then(
      (bytes) => {
        if (this.#spans.peek(key) === span) this.#spans.set(key, bytes)
      },
      () => {
        if (this.#spans.peek(key) === span) this.#spans.delete(key)
      },
    )
  }
}
