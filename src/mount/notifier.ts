/** Sends cache invalidation notices to the kernel. */
import { Worker } from 'node:worker_threads'
import { encodeNotice, type KernelNotice } from './protocol/replies.js'

/**
 * Source code of the worker thread that writes the notices. It needs its own thread because a write
 * can block, and requests must still be handled in the meantime.
 *
 * Write errors are ignored. They mean that the kernel doesn't know the file or name, so there is
 * nothing to invalidate.
 */
const WORKER_SOURCE = `
const { writeSync } = require('node:fs')
const { parentPort, workerData } = require('node:worker_threads')
parentPort.on('message', (notices) => {
  for (const notice of notices) try { writeSync(workerData.fd, notice) } catch {}
  parentPort.postMessage(notices.length)
})`

/** Writes notices to `/dev/fuse` from a worker thread, in order and in batches. */
export class Notifier {
  readonly #worker: Worker
  #queue: Buffer[] = []
  /** Callbacks to run once the queued notices have been sent. */
  #waiting: (() => void)[] = []
  #sending: (() => void)[] | undefined

  constructor(fd: number) {
    this.#worker = new Worker(WORKER_SOURCE, {
      eval: true,
      execArgv: [],
      env: {},
      workerData: { fd },
    })
    this.#worker.unref()
    this.#worker.on('message', () => {
      const sent = this.#sending ?? []
      this.#sending = undefined
      for (const done of sent) done()
      this.#flush()
    })
  }

  /** Whether the kernel has processed all notices. */
  get isIdle(): boolean {
    return this.#sending === undefined
  }

  /** Queues a notice without waiting for the kernel to process it. */
  send(notice: KernelNotice): void {
    this.#queue.push(encodeNotice(notice))
    this.#flush()
  }

  /** Sends a notice, and resolves once the kernel has processed it. */
  async sent(notice: KernelNotice): Promise<void> {
    await new Promise<void>((done) => {
      this.#waiting.push(done)
      this.send(notice)
    })
  }

  /** Sends all queued notices as one batch, unless a batch is already in flight. */
  #flush(): void {
    if (this.#sending !== undefined || this.#queue.length === 0) return
    this.#sending = this.#waiting
    this.#waiting = []
    this.#worker.postMessage(this.#queue)
    this.#queue = []
  }
}
