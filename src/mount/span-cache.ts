/** Keeps parts of files in memory. Contents never change, so what is here is never outdated. */
import { LRUCache } from 'lru-cache'

/** Small enough for random reads, large enough that a request for one is worth its cost. */
export const SPAN_BYTES = 128 * 1024

/** The bytes of a span, in the pieces in which they arrived. Joining them would cost a copy. */
export type SpanPieces = readonly Buffer[]

export class SpanCache {
  readonly spansMax: number
  /** By CID and number. Spans that are being read count as whole ones. */
  readonly #spans: LRUCache<string, SpanPieces | Promise<SpanPieces>>

  /** @param bytesMax at least one span is kept */
  constructor(bytesMax: number) {
    this.spansMax = Math.max(1, Math.floor(bytesMax / SPAN_BYTES))
    this.#spans = new LRUCache({ maxSize: this.spansMax, sizeCalculation: () => 1 })
  }

  get(cid: string, index: number): SpanPieces | Promise<SpanPieces> | undefined {
    return this.#spans.get(`${cid}/${index}`)
  }

  has(cid: string, index: number): boolean {
    return this.#spans.has(`${cid}/${index}`)
  }

  delete(cid: string, index: number): void {
    this.#spans.delete(`${cid}/${index}`)
  }

  /** A span that can't be read is removed, so that the next reader tries again. */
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
