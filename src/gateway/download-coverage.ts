/** Decides when a client of a download link has received a whole file. */
import { LRUCache } from 'lru-cache'
import type { ByteRange } from './http/ranges.js'

/** Maximum number of clients with an incomplete download that are remembered. */
const CLIENTS_MAX = 1024
/** Maximum number of separate ranges for each client. Any beyond that are forgotten. */
const SPANS_MAX = 1024

type Span = [start: number, end: number]

/**
 * Adds up the ranges that each client was sent, because resumed and parallel downloads take several
 * requests, and players fetch only parts.
 */
export class DownloadCoverage {
  readonly #spans = new LRUCache<string, Span[]>({ max: CLIENTS_MAX })

  /**
   * Records a response that has ended, and returns whether it completed a download. The client's
   * next response then begins a new one.
   *
   * @param sent the bytes that were handed to the network
   * @param isDelivered false if the client may not have received the last of them
   */
  add(client: string, sent: ByteRange, isDelivered: boolean, sizeBytes: number): boolean {
    const end = sent.offset + sent.length
    if (sizeBytes === 0) return isDelivered
    const added: Span = [sent.offset, end]
    let spans = merged([...(this.#spans.get(client) ?? []), added])
    // An interrupted range still counts, because a client resumes from where it stopped. But if
    // nothing follows that range, only a later response for the end of the file proves that it did.
    if (!isDelivered && end === sizeBytes)
      spans = spans.map(([start, end]) => [start, Math.min(end, sizeBytes - 1)])
    const isComplete = spans[0]![0] === 0 && spans[0]![1] === sizeBytes
    if (isComplete) this.#spans.delete(client)
    else this.#spans.set(client, spans.slice(0, SPANS_MAX))
    return isComplete
  }
}

/** Sorts the spans, and joins those that touch or overlap. */
function merged(spans: Span[]): Span[] {
  const result: Span[] = []
  for (const [start, end] of spans.sort(([a], [b]) => a - b)) {
    const last = result.at(-1)
    if (last !== undefined && start <= last[1]) last[1] = Math.max(last[1], end)
    else result.push([start, end])
  }
  return result
}
