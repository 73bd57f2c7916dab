/** Reads file content from the node, with readahead for programs that read sequentially. */
import { randomUUID } from 'node:crypto'
import { DpsError } from '../base/index.js'
import type { ApiClient } from '../client/index.js'
import { ContentSource, type ReadContent } from './content-source.js'
import type { NodeLink } from './node-link.js'
import { SPAN_BYTES, type SpanCache, type SpanPieces } from './span-cache.js'

/** Maximum size of the readahead window, in spans of `SPAN_BYTES` each. */
const AHEAD_MAX = 64

/** The readahead state of one open file. */
export interface ReadPosition {
  /** Offset at which the next read starts if the program reads sequentially. */
  next: number
  /** Number of spans to read ahead. Doubles with each sequential read. */
  ahead: number
  /**
   * The request id of the current sequential run. A node shares one fetch session among requests
   * with the same id, whereas each new session has to find the holders and their speed again.
   */
  requestId?: string | undefined
}

/**
 * Serves reads of committed files from the span cache, and downloads missing spans from the node.
 */
export class ContentReader {
  readonly #link: NodeLink
  readonly #cache: SpanCache
  readonly #source = new ContentSource()
  readonly #aheadMax: number

  constructor(link: NodeLink, cache: SpanCache) {
    this.#link = link
    this.#cache = cache
    // In a small cache, prefetched spans would evict each other before they are used.
    this.#aheadMax = Math.max(1, Math.min(AHEAD_MAX, Math.floor(cache.spansMax / 4)))
  }

  /**
   * Reads up to `size` bytes at `offset`, and updates `position`. Returns the buffers directly if
   * all bytes are cached, or a promise otherwise.
   */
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
    if (!isInOrder) position.requestId = undefined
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
      // The kernel's page cache has these spans now. Drop them, or a large file would evict
      // everything else from this cache.
      for (let index = first; (index + 1) * SPAN_BYTES <= end; index++) {
        this.#cache.delete(content.cid, index)
      }
    }
    const cut = (spans: SpanPieces[]) => rangeOf(spans, offset - first * SPAN_BYTES, end - offset)
    return isWaiting ? Promise.all(wanted).then(cut) : cut(wanted as SpanPieces[])
  }

  /** Prefetches spans so that at least half of the readahead window is cached or in flight. */
  #readAhead(content: ReadContent, next: number, position: ReadPosition): void {
    if (position.ahead < 4) return
    const last = Math.ceil(content.sizeBytes / SPAN_BYTES) - 1
    const half = Math.min(last, next + Math.floor(position.ahead / 2))
    if (half < next || this.#cache.has(content.cid, half)) return
    let index = next
    while (this.#cache.has(content.cid, index)) index++
    if (index * SPAN_BYTES < content.sizeBytes) this.#fetch(content, index, index, position)
  }

  /**
   * Downloads span `index` and the missing spans that directly follow it in one request. Returns a
   * promise for the first span.
   */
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
    position.requestId ??= randomUUID()
    const { requestId } = position
    let done = 0
    const load = async (client: ApiClient, { signal }: { signal: AbortSignal }) => {
      const from = done * SPAN_BYTES
      const range = { offset: offset + from, length: length - from, requestId, signal }
      const { body } = await this.#source.download(client, content, range)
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
      if (done < arriving.length)
        throw new DpsError('DATA_LOSS', `${cid} is shorter than its recorded size`)
    }
    this.#link.call(load, { needsData: true }).catch((error) => {
      for (const { reject } of arriving.slice(done)) reject(error)
    })
    return arriving[0]!.promise
  }
}

/**
 * Returns a byte range of consecutive spans as a list of buffers, without copying.
 * @param offset relative to the start of the first span
 */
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
  // A prefetched span may never be awaited, so its rejection must not count as unhandled.
  promise.catch(() => {})
  return { promise, ...settle! }
}
