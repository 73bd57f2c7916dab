/** Reads contents from the node, ahead of programs that read in order. */
import { DpsError } from '../base/index.js'
import type { ApiClient } from '../client/index.js'
import type { NodeLink } from './node-link.js'
import { SPAN_BYTES, type SpanCache, type SpanPieces } from './span-cache.js'

/** Spans that one request reads ahead at most. */
const AHEAD_MAX = 64

export interface ReadContent {
  cid: string
  sizeBytes: number
}

/** The position of one open file. */
export interface ReadPosition {
  /** Where the next read begins if the program reads in order. */
  next: number
  /** Spans to read ahead. Doubles with each read in order. */
  ahead: number
}

export class ContentReader {
  readonly #link: NodeLink
  readonly #cache: SpanCache
  readonly #aheadMax: number

  constructor(link: NodeLink, cache: SpanCache) {
    this.#link = link
    this.#cache = cache
    // In a small cache, spans that are read ahead would push each other out before they are used.
    this.#aheadMax = Math.max(1, Math.min(AHEAD_MAX, Math.floor(cache.spansMax / 4)))
  }

  /** Returns the bytes as parts, or a promise if some of them are not in memory. */
  read(
    content: ReadContent,
    offset: number,
    size: number,
    position: ReadPosition,
  ): Buffer[] | Promise<Buffer[]> {
    const end = Math.min(offset + size, content.sizeBytes)
    if (offset >= end) return []
    const isInOrder = offset === position.next || Math.abs(offset - position.next) <= SPAN_BYTES
    position.ahead = isInOrder ? Math.min(this.#aheadMax, position.ahead * 2) : 1
    position.next = end
    const first = Math.floor(offset / SPAN_BYTES)
    const last = Math.floor((end - 1) / SPAN_BYTES)
    const wanted: (SpanPieces | Promise<SpanPieces>)[] = []
    let isWaiting = false
    for (let index = first; index <= last; index++) {
      const span =
        this.#cache.get(content.cid, index) ?? this.#fetch(content, index, last, position)
      if (span instanceof Promise) isWaiting = true
      wanted.push(span)
    }
    this.#readAhead(content, last + 1, position)
    if (position.ahead === this.#aheadMax && size >= SPAN_BYTES) {
      // The kernel has these spans in its own cache now. A large file would push all others out of this one.
      for (let index = first; (index + 1) * SPAN_BYTES <= end; index++) {
        this.#cache.delete(content.cid, index)
      }
    }
    const cut = (spans: SpanPieces[]) => rangeOf(spans, offset - first * SPAN_BYTES, end - offset)
    return isWaiting ? Promise.all(wanted).then(cut) : cut(wanted as SpanPieces[])
  }

  /** Keeps at least half of the window in memory or on its way. */
  #readAhead(content: ReadContent, next: number, position: ReadPosition): void {
    if (position.ahead < 4) return
    const half = next + Math.floor(position.ahead / 2)
    if (half * SPAN_BYTES >= content.sizeBytes || this.#cache.has(content.cid, half)) return
    let index = next
    while (this.#cache.has(content.cid, index)) index++
    if (index * SPAN_BYTES < content.sizeBytes) this.#fetch(content, index, index, position)
  }

  /** Requests a span together with those behind it that are missing too. */
  #fetch(content: ReadContent, index: number, last: number, position: ReadPosition) {
    const { cid, sizeBytes } = content
    const spans = Math.ceil(sizeBytes / SPAN_BYTES)
    const stop = Math.min(spans, Math.max(last + 1, index + position.ahead))
    const count = () => {
      let end = index + 1
      while (end < stop && !this.#cache.has(cid, end)) end++
      return end - index
    }
    const arriving = Array.from({ length: count() }, () => deferred())
    for (const [i, { promise }] of arriving.entries()) this.#cache.put(cid, index + i, promise)
    const offset = index * SPAN_BYTES
    const length = Math.min(arriving.length * SPAN_BYTES, sizeBytes - offset)
    let done = 0
    const load = async (client: ApiClient, { signal }: { signal: AbortSignal }) => {
      const from = done * SPAN_BYTES
      const range = { offset: offset + from, length: length - from, signal }
      const { body } = await client.download(cid, range)
      let span: Buffer[] = []
      let missing = Math.min(SPAN_BYTES, length - from)
      for await (const piece of body) {
        for (let at = 0; at < piece.byteLength && done < arriving.length; ) {
          const partBytes = Math.min(missing, piece.byteLength - at)
          span.push(Buffer.from(piece.buffer, piece.byteOffset + at, partBytes))
          at += partBytes
          missing -= partBytes
          if (missing > 0) continue
          arriving[done++]?.resolve(span)
          span = []
          missing = Math.min(SPAN_BYTES, length - done * SPAN_BYTES)
        }
      }
      if (done < arriving.length) throw new DpsError('DATA_LOSS', `${cid} is shorter than its size`)
    }
    this.#link.call(load).catch((error) => {
      for (const { reject } of arriving.slice(done)) reject(error)
    })
    return arriving[0]!.promise
  }
}

/** @param offset from the start of the first span */
function rangeOf(spans: readonly SpanPieces[], offset: number, length: number): Buffer[] {
  const parts: Buffer[] = []
  let start = 0
  for (const span of spans) {
    for (const piece of span) {
      const from = Math.max(0, offset - start)
      const to = Math.min(piece.byteLength, offset + length - start)
      if (from < to) parts.push(piece.subarray(from, to))
      start += piece.byteLength
    }
  }
  return parts
}

interface Deferred {
  promise: Promise<SpanPieces>
  resolve(span: SpanPieces): void
  reject(error: unknown): void
}

function deferred(): Deferred {
  let settle: Omit<Deferred, 'promise'> | undefined
  const promise = new Promise<SpanPieces>((resolve, reject) => {
    settle = { resolve, reject }
  })
  // Nobody may wait for a span that was read ahead.
  promise.catch(() => {})
  return { promise, ...settle! }
}
