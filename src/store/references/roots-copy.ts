/**
 * A copy of the irreplaceable rows of `meta/` in a file of its own. In a small database, a row and its mirror share one
 * table, so one fault could destroy both.
 *
 * The file is either current or absent: each write to these rows deletes it, and it is written again a moment later. It has a
 * line of JSON for each row, and then a line with the SHA-256 of all lines before.
 */
import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { batches, renamePath, SerialQueue, syncFolder, writeFileDurably } from '../../base/index.js'

const FILE = 'ROOTS'
const HASH_LINE_BYTES = 65
/** Writes come in series, and one copy covers them all. */
const DELAY_MS = 2_000
const ROWS_AT_ONCE = 1000

/** The key and the value are in base64. */
export type RootRow = [sublevel: string, key: string, value: string]

/** Reads the copy in the folder of a closed database. Undefined if it is absent or corrupt. */
export async function readRootsCopy(folder: string): Promise<RootRow[] | undefined> {
  const file = await readFile(join(folder, FILE)).catch(() => Buffer.alloc(0))
  const body = file.subarray(0, -HASH_LINE_BYTES)
  const hashLine = `${createHash('sha256').update(body).digest('hex')}\n`
  if (file.subarray(body.length).toString() !== hashLine) return undefined
  const lines = body.toString().split('\n').slice(0, -1)
  return lines.map((line) => JSON.parse(line))
}

/** Keeps the copy of an open database current. */
export class RootsCopy {
  readonly #folder: string
  readonly #rows: () => AsyncIterable<RootRow>
  /** Renames and deletions of the file. */
  readonly #changing = new SerialQueue()
  readonly #writing = new SerialQueue()
  /** Counts the writes to the rows. */
  #version = 0
  #isCurrent: boolean
  #timer: NodeJS.Timeout | undefined

  /** @param rows lists the rows, and throws if they may be wrong */
  constructor(folder: string, rows: () => AsyncIterable<RootRow>) {
    this.#folder = folder
    this.#rows = rows
    this.#isCurrent = existsSync(join(folder, FILE))
    if (!this.#isCurrent) this.#writeSoon()
  }

  /** Call it after each write to the rows, before that write is acknowledged. */
  outdate(): Promise<void> {
    this.#version++
    this.#writeSoon()
    return this.#changing.run(async () => {
      if (!this.#isCurrent) return
      await rm(join(this.#folder, FILE), { force: true })
      await syncFolder(this.#folder)
      this.#isCurrent = false
    })
  }

  /** Writes the copy now if it is absent. Never rejects: on a full disk, the next write or start tries again. */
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
