/**
 * Worker threads that decrypt, decompress and hash data during a restore, while the main thread
 * downloads and writes it.
 */
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { Worker } from 'node:worker_threads'
import { buffersOf, type OpenedRun, openRun, type SealedRun } from '../format/run.js'

/**
 * Maximum number of worker threads. Additional threads would be idle, because a restore reads only
 * this many pack ranges ahead of the one being written.
 */
const THREADS_MAX = 3
/**
 * Minimum size, in bytes, of a downloaded pack range for which a new thread is started. Starting a
 * thread takes longer than restoring a few small files.
 */
const FIRST_RUN_BYTES_MIN = 2 ** 20

interface Thread {
  worker: Worker
  /** The callbacks of the jobs that were sent to this thread, oldest first. */
  waiting: ((blobs: OpenedRun) => void)[]
}

/**
 * A pool of worker threads that decode downloaded ranges of packs. It starts another thread only
 * when all existing ones are busy. The owner must call {@link close}.
 */
export class RunThreads {
  readonly #path: string
  /**
   * The thread limit. It allows one thread per core, because the main thread is idle while frames
   * are being decompressed.
   */
  readonly #threadsMax =
    availableParallelism() > 1 ? Math.min(THREADS_MAX, availableParallelism()) : 0
  readonly #threads: Thread[] = []
  readonly #onFailure: (reason: string) => void
  #isEnded = false

  /**
   * Creates an empty pool.
   *
   * @param builtFolder this package's `dist` folder
   * @param onFailure called once if a thread fails. After that, the main thread does all the work.
   */
  constructor(builtFolder: string, onFailure: (reason: string) => void) {
    this.#onFailure = onFailure
    this.#path = join(builtFolder, 'run-worker.js')
  }

  /**
   * Runs {@link openRun} on a worker thread, if one is available. The memory of `sealed` is
   * transferred to that thread. If a thread fails, the result is empty.
   */
  async open(run: SealedRun): Promise<OpenedRun> {
    if (this.#isEnded) return openRun(run)
    const threads = this.#threads
    const isAllBusy = threads.every(({ waiting }) => waiting.length > 0)
    if (isAllBusy && threads.length < this.#threadsMax && run.sealed.length >= FIRST_RUN_BYTES_MIN)
      threads.push(this.#start())
    const [thread] = threads.sort((a, b) => a.waiting.length - b.waiting.length)
    if (thread === undefined) return openRun(run)
    return new Promise((resolve) => {
      thread.worker.postMessage(run, buffersOf([run.sealed]))
      thread.waiting.push(resolve)
    })
  }

  /** Terminates all threads. Pending calls to {@link open} resolve with an empty result. */
  async close(): Promise<void> {
    this.#end()
    await Promise.all(this.#threads.map(({ worker }) => worker.terminate()))
  }

  #start(): Thread {
    // Don't inherit the parent's loaders and preloaded modules, which would slow down the start.
    const worker = new Worker(this.#path, { execArgv: [], env: {} })
    const waiting: Thread['waiting'] = []
    worker.on('message', (blobs) => waiting.shift()?.(blobs))
    worker.on('error', ({ message }: Error) => this.#fail(`a worker thread failed: ${message}`))
    worker.on('exit', () => this.#fail('a worker thread exited unexpectedly'))
    return { worker, waiting }
  }

  #fail(reason: string): void {
    if (!this.#isEnded) this.#onFailure(reason)
    this.#end()
  }

  #end(): void {
    this.#isEnded = true
    for (const { waiting } of this.#threads) for (const resolve of waiting.splice(0)) resolve([])
  }
}
