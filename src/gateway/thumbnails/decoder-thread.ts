/** The thread in which libraries read pictures. It starts with the first job, and has limits for time and memory. */
import { once } from 'node:events'
import { Worker } from 'node:worker_threads'
import { type AbortOptions, DpsError } from '../../base/index.js'
import type { DecoderJob } from './thumbnail-worker.js'

/** The thread ends after this time without work. Only then its memory is free again. */
const IDLE_MS = 5_000
/** For objects of JavaScript. Pixels are outside of this heap. */
const HEAP_LIMITS = { maxOldGenerationSizeMb: 48, maxYoungGenerationSizeMb: 8 }

export class DecoderThread {
  readonly #path: string
  readonly #timeoutMs: number
  #worker: Worker | undefined
  #lastType: DecoderJob['type'] | undefined
  #idle: NodeJS.Timeout | undefined

  /** @param path the built file of `thumbnail-worker.ts` */
  constructor(path: string, timeoutMs: number) {
    this.#path = path
    this.#timeoutMs = timeoutMs
  }

  /**
   * Calls must not overlap. The job's bytes move to the thread.
   *
   * @returns no bytes if the picture is damaged, or needs too much time or memory
   */
  async run(job: DecoderJob, { signal }: AbortOptions = {}): Promise<Uint8Array> {
    clearTimeout(this.#idle)
    // A decoder keeps the most memory that it has ever needed. With several in one thread, their limits would add up.
    if (job.type !== this.#lastType) await this.end()
    this.#lastType = job.type
    this.#worker ??= this.#start()
    const worker = this.#worker
    const timeout = setTimeout(
      () => worker.emit('error', new DpsError('DEADLINE_EXCEEDED', 'too slow')),
      this.#timeoutMs,
    )
    try {
      worker.postMessage(job, [job.bytes.buffer])
      const [result] = await once(worker, 'message', { signal })
      this.#idle = setTimeout(() => void this.end(), IDLE_MS).unref()
      return result
    } catch {
      await this.end()
      signal?.throwIfAborted()
      return new Uint8Array()
    } finally {
      clearTimeout(timeout)
    }
  }

  /** Frees the memory. The next job starts a new thread. */
  async end(): Promise<void> {
    clearTimeout(this.#idle)
    const worker = this.#worker
    this.#worker = undefined
    await worker?.terminate()
  }

  #start(): Worker {
    const worker = new Worker(this.#path, {
      stderr: true,
      stdout: true,
      resourceLimits: HEAP_LIMITS,
    })
    // An error that comes after the timeout would end the whole node if nobody listened.
    worker.on('error', () => {})
    return worker
  }
}
