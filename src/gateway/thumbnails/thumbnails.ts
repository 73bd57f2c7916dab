/**
 * Thumbnails of pictures. They are made when somebody first looks at them, one at a time, and kept in the
 * node's database by the CID of the picture.
 */
import { once } from 'node:events'
import { Worker } from 'node:worker_threads'
import { type AbortOptions, DpsError, raceSignal, SerialQueue } from '../../base/index.js'
import { dimensionsOf } from './dimensions.js'
import type { ThumbnailJob } from './thumbnail-worker.js'

/** Larger files get none. */
export const PICTURE_BYTES_MAX = 40_000_000
/** The memory for decoding. Measured for progressive JPEG and for PNG with 8 bits (10); PNG may have 16 bits. */
const BYTES_PER_PIXEL = { jpeg: 12, png: 20, webp: 16 }
const TIMEOUT_MS = 20_000
/** A picture whose bytes arrive more slowly is tried again later, because others wait. */
const READ_MS = 10_000
/** The thread ends after this time without work. Only then its memory is free again. */
const IDLE_MS = 5_000
/** About 400 MB. When there are more, the first tenth by name is removed; names are random. */
const KEPT_MAX = 20_000
/** The number of thumbnails is checked each time when so many were made. */
const CHECK_EVERY = 500
/** Kept in place of a thumbnail that can't be made, so that nobody tries again. */
const NONE = new Uint8Array()

export interface ThumbnailTable {
  get(key: string): Promise<Uint8Array | undefined>
  put(key: string, value: Uint8Array): Promise<void>
  del(key: string): Promise<void>
  iterator(range: object): AsyncIterable<[string, Uint8Array]>
}

/** A picture that may be on other nodes. */
export interface Picture {
  /** Resolves when the first bytes are here. Until then, other pictures come first. */
  begin(): Promise<void>
  /** Whether the person who asks may use this much memory now. @default true */
  hasRoom?(bytes: number): boolean
  /** Returns all bytes, or undefined for a file that gets no thumbnail. */
  read(options: { signal: AbortSignal }): Promise<Uint8Array<ArrayBuffer> | undefined>
}

export interface ThumbnailsInit {
  table: ThumbnailTable
  /** The built file of `thumbnail-worker.ts`. */
  worker: string
  /** Whether the disk of the table has room. If not, thumbnails are made anew each time. */
  hasRoom(): Promise<boolean>
  /** Pictures that need more than this get no thumbnail. */
  memoryBytes: number
}

export class Thumbnails {
  readonly #init: ThumbnailsInit
  readonly #making = new SerialQueue()
  readonly #stopping = new AbortController()
  #worker: Worker | undefined
  /** The memory of the thread, by the kind of picture. */
  readonly #keptBytes = new Map<string, number>()
  #idle: NodeJS.Timeout | undefined
  /** Begins so that the first one causes a check, because nobody knows how many were made before. */
  #made = CHECK_EVERY - 1

  constructor(init: ThumbnailsInit) {
    this.#init = init
  }

  async stop(): Promise<void> {
    const closing = this.#making.close()
    this.#stopping.abort(
      new DpsError('UNAVAILABLE', 'the node is stopping', { reason: 'NODE_STOPPING' }),
    )
    await closing
    clearTimeout(this.#idle)
    await this.#endWorker()
  }

  /**
   * Returns the thumbnail of a picture as JPEG, or undefined if there can't be one.
   *
   * @param picture only read if there is no thumbnail yet
   * @throws UNAVAILABLE if it can't be made now, but perhaps later
   */
  async get(
    cid: string,
    picture: Picture,
    { signal }: AbortOptions = {},
  ): Promise<Uint8Array | undefined> {
    const known = await this.#init.table.get(cid)
    if (known === undefined) await raceSignal(picture.begin(), signal)
    const bytes =
      known ??
      (await raceSignal(
        this.#making.run(async () => {
          // A request that was waiting may have made it, or its browser may be gone.
          signal?.throwIfAborted()
          return (await this.#init.table.get(cid)) ?? (await this.#make(cid, picture))
        }),
        signal,
      ))
    return bytes.byteLength === 0 ? undefined : bytes
  }

  async #make(cid: string, picture: Picture): Promise<Uint8Array> {
    const signal = AbortSignal.any([this.#stopping.signal, AbortSignal.timeout(READ_MS)])
    const bytes = await raceSignal(picture.read({ signal }), signal)
    const size = bytes && dimensionsOf(bytes)
    const neededBytes =
      size === undefined ? 0 : size.width * size.height * BYTES_PER_PIXEL[size.type]
    const { memoryBytes } = this.#init
    const isPossible = size !== undefined && neededBytes <= memoryBytes
    // The rest is for the node itself. Without memory, the system would end it.
    if (isPossible && 2 * neededBytes > process.availableMemory()) {
      throw new DpsError('UNAVAILABLE', 'this machine has too little free memory for the picture')
    }
    if (isPossible && picture.hasRoom?.(neededBytes) === false) {
      throw new DpsError('UNAVAILABLE', 'your other transfers leave no memory for this picture')
    }
    if (isPossible) await this.#makeRoom(size.type, neededBytes)
    const thumbnail = isPossible ? await this.#run({ type: size.type, bytes: bytes! }) : NONE
    if (isPossible && neededBytes > memoryBytes / 2) await this.#endWorker()
    if (!(await this.#init.hasRoom())) return thumbnail
    await this.#init.table.put(cid, thumbnail)
    this.#made++
    if (this.#made % CHECK_EVERY === 0) await this.#dropSome()
    return thumbnail
  }

  /** Each decoder keeps the most memory that it has ever needed, until the thread ends. */
  async #makeRoom(type: string, neededBytes: number): Promise<void> {
    clearTimeout(this.#idle)
    const others = [...this.#keptBytes].filter(([other]) => other !== type)
    const othersBytes = others.reduce((sum, [, bytes]) => sum + bytes, 0)
    if (othersBytes + neededBytes > this.#init.memoryBytes / 2) await this.#endWorker()
    this.#keptBytes.set(type, Math.max(neededBytes, this.#keptBytes.get(type) ?? 0))
  }

  async #run(job: ThumbnailJob): Promise<Uint8Array> {
    this.#worker ??= this.#startWorker()
    const worker = this.#worker
    const signal = AbortSignal.any([this.#stopping.signal, AbortSignal.timeout(TIMEOUT_MS)])
    try {
      worker.postMessage(job, [job.bytes.buffer])
      const [thumbnail] = await once(worker, 'message', { signal })
      this.#idle = setTimeout(() => void this.#endWorker(), IDLE_MS).unref()
      return thumbnail
    } catch {
      await this.#endWorker()
      this.#stopping.signal.throwIfAborted()
      // The picture is damaged, or takes too long.
      return NONE
    }
  }

  #startWorker(): Worker {
    const worker = new Worker(this.#init.worker, { stderr: true, stdout: true })
    // An error that comes after the timeout would end the whole node if nobody listened.
    worker.on('error', () => {})
    return worker
  }

  async #endWorker(): Promise<void> {
    const worker = this.#worker
    this.#worker = undefined
    this.#keptBytes.clear()
    await worker?.terminate()
  }

  async #dropSome(): Promise<void> {
    const { table } = this.#init
    const names: string[] = []
    for await (const [name] of table.iterator({ values: false })) names.push(name)
    if (names.length <= KEPT_MAX) return
    for (const name of names.slice(0, KEPT_MAX / 10)) await table.del(name)
  }
}
