/** Threads that decrypt, decompress and hash for a restore, while the main thread receives and writes. */
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { Worker } from 'node:worker_threads'
import { buffersOf, type OpenedRun, openRun, type SealedRun } from '../format/run.js'

/** No more runs are ahead of the one that is being written. */
const THREADS_MAX = 3
/** Starting a thread costs more than a restore of a few small files. */
const FIRST_RUN_BYTES_MIN = 2 ** 20

interface Thread {
  worker: Worker
  /** The oldest first. */
  waiting: ((blobs: OpenedRun) => void)[]
}

/** A thread starts when the others are busy. The owner must call {@link close}. */
export class RunThreads {
  readonly #path: string
  /** One for each core, because the main thread is idle while compressed frames are opened. */
  readonly #threadsMax =
    availableParallelism() > 1 ? Math.min(THREADS_MAX, availableParallelism()) : 0
  readonly #threads: Thread[] = []
  readonly #onFailure: (reason: string) => void
  #isEnded = false

  /**
   * @param builtFolder the folder `dist` of this package
   * @param onFailure called once if a thread fails. From then on, the main thread does the work
   */
  constructor(builtFolder: string, onFailure: (reason: string) => void) {
    this.#onFailure = onFailure
    this.#path = join(builtFolder, 'run-worker.js')
  }

  /** Like {@link openRun}. The memory of `sealed` moves to the thread. If a thread fails, the result has no blobs. */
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

  async close(): Promise<void> {
    this.#end()
    await Promise.all(this.#threads.map(({ worker }) => worker.terminate()))
  }

  #start(): Thread {
    // Loaders and preloaded modules of the parent would delay the start.
    const worker = new Worker(this.#path, { execArgv: [], env: {} })
    const waiting: Thread['waiting'] = []
    worker.on('message', (blobs) => waiting.shift()?.(blobs))
    worker.on('error', ({ message }: Error) => this.#fail(`a thread has failed: ${message}`))
    worker.on('exit', () => this.#fail('a thread has ended'))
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
