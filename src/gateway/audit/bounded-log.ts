/**
 * An append-only log of text lines with a bounded total size. When it is full, the oldest lines are
 * deleted.
 */
import { appendFile, mkdir, open, readdir, readFile, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { Batcher, DpsError } from '../../base/index.js'

export interface BoundedLogInit {
  dir: string
  /** Maximum total size, in bytes, of all log files. */
  bytesMax: number
  /**
   * Called when lines could not be written, for example because the disk is full. Those lines are
   * lost.
   */
  onError(error: unknown): void
}

const FILES = 8
/**
 * Maximum number of characters queued for writing. If the disk falls further behind, new lines are
 * dropped.
 */
const WAITING_CHARACTERS_MAX = 4 * 1024 * 1024
/**
 * Minimum interval between writes. Lines are batched because each write reopens the file. A crash
 * may lose the lines queued during this interval.
 */
const PAUSE_MS = 100
const NAME = /^\d{10}\.jsonl$/

interface CurrentFile {
  number: number
  bytes: number
}

/**
 * Appends lines in batches to a rotating set of files, deleting the oldest file to stay within the
 * size limit.
 */
export class BoundedLog {
  readonly #init: BoundedLogInit
  readonly #batcher = new Batcher<{ line: string }, undefined>({
    delayMs: () => this.#pausedUntilMs - performance.now(),
    handle: (batch) => this.#write(batch).then(() => []),
  })
  #waitingCharacters = 0
  #pausedUntilMs = 0
  #lastWritten: Promise<void> | undefined
  #current: CurrentFile | undefined

  constructor(init: BoundedLogInit) {
    this.#init = init
  }

  /** Queues a line for writing and returns without waiting for the disk. */
  append(line: string): void {
    if (this.#waitingCharacters > WAITING_CHARACTERS_MAX) {
      this.#init.onError(
        new DpsError('RESOURCE_EXHAUSTED', 'the disk is too slow to keep up with the log'),
      )
      return
    }
    this.#waitingCharacters += line.length
    this.#lastWritten = this.#batcher.add({ line })
  }

  /** Writes the queued lines without further delay, and resolves when that write has finished. */
  async settled(): Promise<void> {
    this.#pausedUntilMs = 0
    this.#batcher.wake()
    await this.#lastWritten
  }

  /** Yields the lines of one file at a time. Both files and lines are ordered newest first. */
  async *newestFirst(): AsyncGenerator<string[]> {
    await this.settled()
    for (const name of (await this.#names()).reverse()) {
      // The file may have been rotated out since it was listed.
      const text = await readFile(join(this.#init.dir, name), 'utf8').catch(() => '')
      yield text.split('\n').reverse()
    }
  }

  async #write(batch: readonly { line: string }[]): Promise<void> {
    this.#pausedUntilMs = performance.now() + PAUSE_MS
    this.#waitingCharacters = 0
    try {
      await this.#append(batch.map(({ line }) => `${line}\n`).join(''))
    } catch (error) {
      this.#current = undefined
      this.#init.onError(error)
    }
  }

  async #append(text: string): Promise<void> {
    const { dir, bytesMax } = this.#init
    this.#current ??= await this.#findCurrent()
    const bytes = Buffer.byteLength(text)
    if (this.#current.bytes > 0 && this.#current.bytes + bytes > bytesMax / FILES) {
      this.#current = { number: this.#current.number + 1, bytes: 0 }
      for (const name of (await this.#names()).slice(0, 1 - FILES)) await rm(join(dir, name))
    }
    await appendFile(join(dir, nameOf(this.#current.number)), text, { mode: 0o600 })
    this.#current.bytes += bytes
  }

  async #findCurrent(): Promise<CurrentFile> {
    const { dir } = this.#init
    await mkdir(dir, { recursive: true, mode: 0o700 })
    const name = (await this.#names()).at(-1)
    if (name === undefined) return { number: 1, bytes: 0 }
    const number = Number.parseInt(name, 10)
    const path = join(dir, name)
    // Start a new file if the last line is incomplete, which can happen after a crash or on a full
    // disk.
    if (!(await endsWithLine(path))) return { number: number + 1, bytes: 0 }
    return { number, bytes: (await stat(path)).size }
  }

  /** Returns the names of the log files, oldest first. */
  async #names(): Promise<string[]> {
    const names = await readdir(this.#init.dir).catch(() => [])
    return names.filter((name) => NAME.test(name)).sort()
  }
}

async function endsWithLine(path: string): Promise<boolean> {
  const file = await open(path)
  try {
    const { size } = await file.stat()
    if (size === 0) return true
    const { buffer } = await file.read(Buffer.alloc(1), 0, 1, size - 1)
    return buffer[0] === 0x0a
  } finally {
    await file.close()
  }
}

function nameOf(number: number): string {
  return `${String(number).padStart(10, '0')}.jsonl`
}
