/**
 * Maintains a copy of the irreplaceable rows of `meta/` in a separate file. In a small database, a
 * row and its mirror are in the same table, so a single fault could destroy both.
 *
 * The file is always either up to date or absent: each write to these rows deletes it, and it is
 * rewritten shortly afterwards. It contains one line of JSON per row, followed by a line with the
 * SHA-256 of all preceding lines.
 */
import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { batches, renamePath, SerialQueue, syncFolder, writeFileDurably } from '../../base/index.js'

const FILE = 'ROOTS'
const HASH_LINE_BYTES = 65
/** Delay before the file is rewritten, so that one rewrite covers a burst of writes. */
const DELAY_MS = 2_000
const ROWS_AT_ONCE = 1000

/** One row in the `ROOTS` backup file. The key and value are base64-encoded. */
export type RootRow = [sublevel: string, key: string, value: string]

/**
 * Reads the copy of the roots from the folder of a closed database. Returns undefined if the file
 * is missing or corrupt.
 */
export async function readRootsCopy(folder: string): Promise<RootRow[] | undefined> {
  const file = await readFile(join(folder, FILE)).catch(() => Buffer.alloc(0))
  const body = file.subarray(0, -HASH_LINE_BYTES)
  const hashLine = `${createHash('sha256').update(body).digest('hex')}\n`
  if (file.subarray(body.length).toString() !== hashLine) return undefined
  const lines = body.toString().split('\n').slice(0, -1)
  return lines.map((line) => JSON.parse(line))
}

/** Keeps the `ROOTS` file of an open database up to date. */
export class RootsCopy {
  readonly #folder: string
  readonly #rows: () => AsyncIterable<RootRow>
  /** Serialises renames and deletions of the file. */
  readonly #changing = new SerialQueue()
  readonly #writing = new SerialQueue()
  /**
   * Number of writes to the rows so far, used to detect a copy that became stale while it was being
   * written.
   */
  #version = 0
  #isCurrent: boolean
  #timer: NodeJS.Timeout | undefined

  /**
   * Starts maintaining the copy, and schedules a write if the file is missing.
   *
   * @param rows lists the rows to copy, and throws if they may be corrupt
   */
  constructor(folder: string, rows: () => AsyncIterable<RootRow>) {
    this.#folder = folder
    this.#rows = rows
    this.#isCurrent = existsSync(join(folder, FILE))
    if (!this.#isCurrent) this.#writeSoon()
  }

  /**
   * Deletes the stale copy and schedules a rewrite. Call it after each write to the rows, before
   * that write is acknowledged.
   */
  invalidate(): Promise<void> {
    this.#version++
    this.#writeSoon()
    return this.#changing.run(async () => {
      if (!this.#isCurrent) return
      await rm(join(this.#folder, FILE), { force: true })
      await syncFolder(this.#folder)
      this.#isCurrent = false
    })
  }

  /**
   * Writes the `ROOTS` file now if it is missing. Never rejects: if the disk is full, the next
   * write or startup tries again.
   */
  flush(): Promise<void> {
    clearTimeout(this.#timer)
    this.#timer = undefined
    return this.#writing.run(() => this.#write()).catch(() => {})
  }

  #writeSoon(): void {
    this.#timer ??= setTimeout(() => void this.flush(), DELAY_MS).unref()
  }

  async #write(): Promise<void> {
    await this.#changing.settled()
    if (this.#isCurrent) return
    const [version, path] = [this.#version, join(this.#folder, FILE)]
    const next = `${path}.next`
    await writeFileDurably(next, this.#lines(), `${path}.new`)
    await this.#changing.run(async () => {
      if (version !== this.#version) return rm(next)
      await renamePath(next, path)
      this.#isCurrent = true
    })
  }

  async *#lines(): AsyncGenerator<Uint8Array> {
    const hash = createHash('sha256')
    for await (const rows of batches(this.#rows(), ROWS_AT_ONCE)) {
      const bytes = Buffer.from(rows.map((row) => `${JSON.stringify(row)}\n`).join(''))
      hash.update(bytes)
      yield bytes
    }
    yield Buffer.from(`${hash.digest('hex')}\n`)
  }
}
