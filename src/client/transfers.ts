/** Reports the progress of uploads and downloads, and reduces an upload's events to its result. */
import { Readable } from 'node:stream'
import type { PublishEvent, PutEvent } from '../api-protocol/index.js'
import { type AbortOptions, DpsError, plural } from '../base/index.js'
import { truncatedResponseError } from './response-stream.js'

/** The progress of an upload or download. */
export interface TransferProgress {
  doneBytes: number
  /** The total size in bytes, or undefined if it isn't known, as for a stream. */
  totalBytes: number | undefined
}

/**
 * Options common to all uploads. If a callback throws, the upload is aborted but may already have
 * taken effect.
 */
export interface TransferOptions<Event> extends AbortOptions {
  /** Called periodically while the node receives data, and once at the end. */
  onProgress?: ((progress: TransferProgress) => void) | undefined
  /**
   * Called with each event from the node: progress, folder entries and notices. If it returns a
   * promise, the promise is awaited.
   */
  onEvent?: ((event: Event) => unknown) | undefined
  /**
   * Maximum number of progress events per second.
   * @default 10 with `onProgress`, else 0
   */
  progressHz?: number | undefined
}

/**
 * Splits upload options into those handled by the client and those sent to the node (`parameters`).
 * Undefined options are dropped.
 */
export function splitOptions<T extends TransferOptions<never>>(options: T) {
  const { signal, onProgress, onEvent: _, progressHz = onProgress && 10, ...rest } = options
  const given = Object.entries(rest).filter(([, value]) => value !== undefined)
  return { signal, progressHz, parameters: Object.fromEntries(given) as typeof rest }
}

/**
 * Consumes an upload's events, and returns its summary and the last entry that was added.
 *
 * @param sizeBytes the size of the source, if known
 * @throws FAILED_PRECONDITION if any entries could not be stored, or changed while they were being
 *   read
 */
export async function outcomeOf<Event extends PublishEvent | PutEvent>(
  events: AsyncIterable<Event>,
  { onEvent, onProgress }: TransferOptions<Event>,
  sizeBytes: number | undefined,
) {
  let summary: { sizeBytes: number; failed: number } | undefined
  let added: unknown
  let problem: string | undefined
  let changed: string | undefined
  for await (const each of events) {
    await onEvent?.(each)
    const { event }: PublishEvent | PutEvent = each
    if (event.case === 'summary') summary = event.value
    else if (event.case === 'added') added = event.value
    else if (event.case === 'notice') {
      const { code, message } = event.value
      if (code === 'CHANGED') changed ??= message
      else if (code !== 'SKIPPED') problem ??= message
    } else if (event.case === 'progress') {
      const { doneBytes, totalBytes } = event.value
      onProgress?.({ doneBytes, totalBytes: sizeBytes ?? (totalBytes || undefined) })
    }
  }
  if (summary === undefined) throw truncatedResponseError()
  if (summary.failed > 0) {
    const what = `everything was stored except ${plural(summary.failed, 'entry', 'entries')}: ${problem}`
    throw new DpsError('FAILED_PRECONDITION', what)
  }
  if (changed !== undefined) {
    throw new DpsError('FAILED_PRECONDITION', `the folder was stored, but ${changed}`, {
      hint: 'store it again when no program is writing to it',
    })
  }
  onProgress?.({ doneBytes: summary.sizeBytes, totalBytes: summary.sizeBytes })
  return { summary, added }
}

/**
 * Wraps a download body in a `Readable` that reports progress. Unlike `Readable.from`, it closes
 * `body` even if the stream is destroyed during a pending read.
 */
export function readableOf(
  body: AsyncIterable<Uint8Array>,
  onBytes: (doneBytes: number) => void,
): Readable {
  const pieces = body[Symbol.asyncIterator]()
  let doneBytes = 0
  return new Readable({
    async read() {
      try {
        const { done, value } = await pieces.next()
        if (!done) doneBytes += value.length
        if (!done || doneBytes === 0) onBytes(doneBytes)
        this.push(done ? null : value)
      } catch (error) {
        this.destroy(error as Error)
      }
    },
    destroy(error, callback) {
      void pieces.return?.()
      callback(error)
    },
  })
}
