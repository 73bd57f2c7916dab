/** Threads that decrypt, decompress and hash for a restore, while the main thread receives and writes. */
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { Worker } from 'node:worker_threads'
import { DpsError } from '../../base/index.js'
import { buffersOf, type OpenedRun, openRun, type SealedRun } from '../format/run.js'

/** No more runs are ahead of the one that is being written. */
const THREADS_MAX = 3
/** Starting a thread costs more than a restore of a few small files. */
const FIRST_RUN_BYTES_MIN = 2 ** 20

interface Thread {
  worker: Worker
  /** The oldest first. */
  waiting: { resolve(blobs: OpenedRun): void; reject(error: DpsError): void }[]
}

/** A thread starts when the others are busy. The owner must call {@link close}. */
export class RunThreads {
  readonly #path: string
  readonly #threadsMax = Math.min(THREADS_MAX, availableParallelism() - 1)
  readonly #threads: Thread[] = []
  #failure: DpsError | undefined

  /** @param builtFolder the folder `dist` of this package */
  constructor(builtFolder: string) {
    this.#path = join(builtFolder, 'run-worker.js')
  }

  /** Like {@link openRun}. The memory of `sealed` moves to the thread. @throws INTERNAL if a thread has failed */
  async open(run: SealedRun): Promise<OpenedRun> {
    if (this.#failure !== undefined) throw this.#failure
    const threads = this.#threads
    const isAllBusy = threads.every(({ waiting }) => waiting.length > 0)
    if (isAllBusy && threads.length < this.#threadsMax && run.sealed.length >= FIRST_RUN_BYTES_MIN)
      threads.push(this.#start())
    const [thread] = threads.sort((a, b) => a.waiting.length - b.waiting.length)
    if (thread === undefined) return openRun(run)
    return new Promise((resolve, reject) => {
      thread.worker.postMessage(run, buffersOf([run.sealed]))
      thread.waiting.push({ resolve, reject })
    })
  }

  async close(): Promise<void> {
    this.#fail(new DpsError('CANCELLED', 'the restore has ended'))
    await Promise.all(this.#threads.map(({ worker }) => worker.terminate()))
  }

  #start(): Thread {
    // Loaders and preloaded modules of the parent would delay the start.
    const worker = new Worker(this.#path, { execArgv: [], env: {} })
    const waiting: Thread['waiting'] = []
    worker.on('message', (blobs) => waiting.shift()?.resolve(blobs))
    worker.on('error', (cause: Error) =>
      this.#fail(new DpsError('INTERNAL', `a thread has failed: ${cause.message}`, { cause })),
    )
    return { worker, waiting }
  }

  #fail(error: DpsError): void {
    this.#failure ??= error
    for (const { waiting } of this.#threads)
      for (const { reject } of waiting.splice(0)) reject(this.#failure)
  }
}
