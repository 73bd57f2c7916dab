/**
 * Computes sha2-256 hashes on worker threads. One core hashes 1.7 GB/s, so hashing would otherwise
 * saturate the main thread. The workers read their input in place from shared memory.
 */
import { createHash, subtle } from 'node:crypto'
import { Worker } from 'node:worker_threads'
import { type AbortOptions, copyOf, DpsError, isMemoryTight, raceSignal } from '../base/index.js'
import { type Digest, sha256 } from './cid.js'
import { HASH_WORKER_SOURCE, type HashAlgorithm, type HashJob } from './hash-worker.js'

// Inputs below this size are hashed on the calling thread, because hashing them (20 µs) costs about
// as much as a round trip to a worker.
const INLINE_BYTES_MAX = 32 * 1024

// Inputs that are not in shared memory have to be copied for another thread, so they are hashed on
// the calling thread up to a larger size.
const INLINE_UNSHARED_BYTES_MAX = 128 * 1024

// Maximum number of jobs per message. A worker returns the results of a message together, so larger
// batches would tie up their slabs for longer.
const MESSAGE_JOBS_MAX = 16

export interface HashPoolInit {
  /**
   * Number of worker threads. Each starts lazily with its first job.
   * @default 2, or 1 if memory is tight
   */
  workers?: number
}

/**
 * An incremental hash that processes pieces in call order. Call `close` to release it if you never
 * call `digest`.
 */
export interface StreamHash {
  /** Adds `bytes` to the hash. Resolves once they have been read and the buffer may be reused. */
  update(bytes: Uint8Array, options?: AbortOptions): Promise<void>
  /** Returns the hash of all data passed to `update`. This must be the last call. */
  digest(options?: AbortOptions): Promise<Digest>
  close(): void
}

/**
 * A pool of worker threads for hashing. Jobs fail with CANCELLED after {@link close}, and with
 * INTERNAL if their worker crashes.
 */
export class HashPool {
  readonly #threads: HashThread[]
  #waiting: Task[] = []
  #isDispatching = false
  #closed = false
  #streams = 0

  constructor({ workers = isMemoryTight() ? 1 : 2 }: HashPoolInit = {}) {
    this.#threads = Array.from({ length: workers }, () => new HashThread())
  }

  /**
   * Returns the sha2-256 of `bytes`. Inputs of 32 KiB or more that are backed by a
   * SharedArrayBuffer are hashed by a worker, and other inputs of 128 KiB or more in Node's thread
   * pool. The bytes must not be modified until the promise settles, nor shortly after an abort,
   * because aborting doesn't stop the worker from reading them.
   */
  digest(bytes: Uint8Array, options: AbortOptions = {}): Promise<Digest> {
    const { signal } = options
    if (signal?.aborted) return Promise.reject(signal.reason)
    if (this.#closed) return Promise.reject(closed())
    const inlineBytesMax = isShared(bytes) ? INLINE_BYTES_MAX : INLINE_UNSHARED_BYTES_MAX
    if (bytes.length < inlineBytesMax) return Promise.resolve(sha256(bytes))
    if (!isShared(bytes)) return raceSignal(inThreadPool(bytes), signal)
    const done = new Promise<Digest | undefined>((resolve, reject) => {
      this.#waiting.push({ job: { op: 'digest', bytes }, cost: bytes.length, resolve, reject })
    }) as Promise<Digest>
    // Dispatch after this turn's promise callbacks, so that the jobs they submit are batched into
    // the same messages.
    if (!this.#isDispatching) {
      this.#isDispatching = true
      process.nextTick(() => this.#dispatch())
    }
    return raceSignal(done, signal)
  }

  /** Assigns each waiting job to the thread with the fewest pending bytes. */
  #dispatch(): void {
    this.#isDispatching = false
    const waiting = this.#waiting
    this.#waiting = []
    for (const task of waiting) this.#leastLoaded().add(task)
  }

  #leastLoaded(): HashThread {
    let least = this.#threads[0]!
    for (const thread of this.#threads) if (thread.load < least.load) least = thread
    return least
  }

  /**
   * Creates an incremental hash, which stays on one worker throughout. Inputs of less than 32 KiB
   * in total are hashed on the calling thread.
   */
  stream(algorithm: HashAlgorithm = 'sha256'): StreamHash {
    return new PooledStream(this.#streams++, algorithm, () => {
      if (this.#closed) throw closed()
      let chosen = this.#threads[0]!
      for (const thread of this.#threads) {
        const order = thread.streams - chosen.streams || thread.load - chosen.load
        if (order < 0) chosen = thread
      }
      return chosen
    })
  }

  /** Stops the threads. Running jobs fail with CANCELLED. */
  async close(): Promise<void> {
    this.#closed = true
    for (const task of this.#waiting) task.reject(closed())
    this.#waiting = []
    await Promise.all(this.#threads.map((thread) => thread.close()))
  }

  /**
   * Terminates idle threads, which frees their memory and releases the slabs that they have read.
   * They restart on demand.
   */
  async endIdleThreads(): Promise<void> {
    await Promise.all(this.#threads.map((thread) => thread.endIfIdle()))
  }
}

interface Task {
  job: HashJob
  /** Number of bytes to hash. A thread's load is the sum of these costs. */
  cost: number
  resolve(digest: Digest | undefined): void
  reject(error: unknown): void
}

/**
 * A single worker thread. It starts with the first task, and restarts on demand after it has
 * crashed or been terminated.
 */
class HashThread {
  /** Number of bytes assigned to this thread that it has not hashed yet. */
  load = 0
  /** Number of incremental hashes in progress on this thread. */
  streams = 0

  #worker: Worker | undefined
  #queued: Task[] = []
  /**
   * The tasks of each message that is awaiting a response, oldest first. Invariant: the worker is
   * ref'd if and only if this list is not empty.
   */
  #sent: Task[][] = []
  #isFlushing = false
  #closed = false

  /**
   * Number of times that the worker has crashed. Incremental hashes compare it to detect that their
   * state has been lost.
   */
  generation = 0

  add(task: Task): void {
    if (this.#closed) {
      task.reject(closed())
      return
    }
    this.load += task.cost
    this.#queued.push(task)
    if (this.#isFlushing) return
    this.#isFlushing = true
    process.nextTick(() => this.#flush())
  }

  async endIfIdle(): Promise<void> {
    if (this.streams > 0 || this.#sent.length > 0 || this.#queued.length > 0) return
    const worker = this.#worker
    this.#worker = undefined
    await worker?.terminate()
  }

  #flush(): void {
    this.#isFlushing = false
    const queued = this.#queued
    if (queued.length === 0) return
    this.#queued = []
    const worker = this.#started()
    // Keep the process alive until the response arrives.
    if (this.#sent.length === 0) worker.ref()
    for (let at = 0; at < queued.length; at += MESSAGE_JOBS_MAX) {
      const tasks = queued.slice(at, at + MESSAGE_JOBS_MAX)
      this.#sent.push(tasks)
      const jobs = tasks.map((task) => task.job)
      worker.postMessage(jobs, jobs.flatMap(movedBy))
    }
  }

  #started(): Worker {
    if (this.#worker !== undefined) return this.#worker
    // Don't inherit the parent's options and environment, because loaders and preloaded modules
    // would slow down startup.
    const worker = new Worker(HASH_WORKER_SOURCE, { eval: true, execArgv: [], env: {} })
    worker.on('message', (results: (Digest | undefined)[]) => this.#answered(worker, results))
    worker.on('error', (cause) => {
      this.#lost(worker, new DpsError('INTERNAL', 'a hash worker failed', { cause }))
    })
    worker.on('exit', () =>
      this.#lost(worker, new DpsError('INTERNAL', 'a hash worker exited unexpectedly')),
    )
    this.#worker = worker
    return worker
  }

  #answered(worker: Worker, results: (Digest | undefined)[]): void {
    if (worker !== this.#worker) return
    const tasks = this.#sent.shift()
    if (this.#sent.length === 0) worker.unref()
    for (const [index, task] of (tasks ?? []).entries()) {
      this.load -= task.cost
      task.resolve(results[index])
    }
  }

  #lost(worker: Worker | undefined, error: DpsError): void {
    if (worker !== this.#worker) return
    this.#worker = undefined
    this.generation++
    // Fail the queued tasks too. Otherwise the remaining pieces of a stream would start a fresh
    // hash on the next worker.
    const tasks = [...this.#sent.flat(), ...this.#queued]
    this.#sent = []
    this.#queued = []
    for (const task of tasks) {
      this.load -= task.cost
      task.reject(error)
    }
  }

  async close(): Promise<void> {
    this.#closed = true
    const worker = this.#worker
    this.#lost(worker, closed())
    await worker?.terminate()
  }
}

class PooledStream implements StreamHash {
  readonly #id: number
  readonly #algorithm: HashAlgorithm
  readonly #choose: () => HashThread
  /** Buffers the first bytes locally, because most files are small and never need a worker. */
  #buffered: Uint8Array[] = []
  #bufferedBytes = 0
  #thread: HashThread | undefined
  #generation = 0
  #ended = false

  constructor(id: number, algorithm: HashAlgorithm, choose: () => HashThread) {
    this.#algorithm = algorithm
    this.#id = id
    this.#choose = choose
  }

  update(bytes: Uint8Array, options: AbortOptions = {}): Promise<void> {
    const { signal } = options
    if (signal?.aborted) return Promise.reject(signal.reason)
    if (this.#ended) return Promise.reject(ended())
    if (this.#thread === undefined) {
      if (this.#bufferedBytes + bytes.length < INLINE_BYTES_MAX) {
        this.#buffered.push(copyOf(bytes))
        this.#bufferedBytes += bytes.length
        return Promise.resolve()
      }
      try {
        this.#thread = this.#choose()
      } catch (error) {
        return Promise.reject(error)
      }
      this.#thread.streams++
      this.#generation = this.#thread.generation
      for (const piece of this.#buffered) this.#send(piece).catch(() => {})
      this.#buffered = []
    }
    const sent = this.#send(isShared(bytes) ? bytes : copyOf(bytes))
    return raceSignal(sent, signal) as Promise<void>
  }

  digest(options: AbortOptions = {}): Promise<Digest> {
    const { signal } = options
    if (signal?.aborted) return Promise.reject(signal.reason)
    if (this.#ended) return Promise.reject(ended())
    this.#ended = true
    const thread = this.#thread
    if (thread === undefined) {
      const hash = createHash(this.#algorithm)
      for (const piece of this.#buffered) hash.update(piece)
      return Promise.resolve(new Uint8Array(hash.digest()))
    }
    const done = this.#task(thread, { op: 'finish', stream: this.#id }, 0)
    thread.streams--
    return raceSignal(done, signal) as Promise<Digest>
  }

  close(): void {
    if (this.#ended) return
    this.#ended = true
    this.#buffered = []
    const thread = this.#thread
    if (thread === undefined) return
    thread.streams--
    this.#task(thread, { op: 'drop', stream: this.#id }, 0).catch(() => {})
  }

  #send(bytes: Uint8Array): Promise<Digest | undefined> {
    const job = { op: 'update' as const, stream: this.#id, algorithm: this.#algorithm, bytes }
    return this.#task(this.#thread!, job, bytes.length)
  }

  #task(thread: HashThread, job: HashJob, cost: number): Promise<Digest | undefined> {
    if (thread.generation !== this.#generation) {
      return Promise.reject(new DpsError('INTERNAL', 'the hash worker of this stream has stopped'))
    }
    return new Promise((resolve, reject) => thread.add({ job, cost, resolve, reject }))
  }
}

/**
 * Returns the transfer list for a job. A buffer that is not shared is owned by its job, and is
 * transferred to the worker.
 */
function movedBy(job: HashJob): ArrayBuffer[] {
  return job.op === 'update' && job.bytes.buffer instanceof ArrayBuffer ? [job.bytes.buffer] : []
}

/**
 * Hashes bytes that a worker can't read in place. Web Crypto makes its copy outside V8's heap, so
 * the copy causes no garbage collection, and no worker has to start for a single photo.
 */
async function inThreadPool(bytes: Uint8Array): Promise<Digest> {
  return new Uint8Array(await subtle.digest('SHA-256', bytes))
}

function isShared(bytes: Uint8Array): boolean {
  return bytes.buffer instanceof SharedArrayBuffer
}

function closed(): DpsError {
  return new DpsError('CANCELLED', 'the hash pool is closed')
}

function ended(): DpsError {
  return new DpsError('FAILED_PRECONDITION', 'the stream hash has already been finalized')
}
