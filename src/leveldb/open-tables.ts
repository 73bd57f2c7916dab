/** Reads values from LevelDB's table files, without LevelDB. */
import { close, open, readv } from 'node:fs'
import { promisify } from 'node:util'
import { LRUCache } from 'lru-cache'
import { DpsError } from '../base/index.js'
import { type BlockHandle, FOOTER_BYTES, findBlock, findValue, readFooter } from './table.js'

/** LevelDB ends a block at this size. So a value of this size is the last one in its block. */
const BLOCK_BYTES = 4096
/**
 * A block with up to 16 entries ends with a position and a count, 4 bytes each, after the last value. Blocks with more
 * entries are rare beside large values, and get a wrong result here.
 */
const BLOCK_END_BYTES = 8
/** The end of a table that is read first. With large values, it contains the whole index. */
const TAIL_BYTES = 8192
const OPEN_TABLES_MAX = 64
/** Values that follow each other share one system call, up to this size, because each call wakes a thread. */
const JOINED_BYTES_MAX = 1024 * 1024

// With callbacks, because file handles take twice as much processor time.
const openFile = promisify(open)
const closeFile = promisify(close)

export interface TableFile {
  path: string
  sizeBytes: number
}

interface Read extends BlockHandle {
  resolve(bytes: Buffer): void
  reject(error: unknown): void
}

/** One table. Its methods throw the errors of the file system, and DATA_LOSS or RangeError if it is damaged or compressed. */
class Table {
  readonly #file: number
  readonly #sizeBytes: number
  #index: Buffer = Buffer.alloc(0)
  /** The reads that were requested since the last tick. */
  readonly #waiting: Read[] = []

  private constructor(file: number, sizeBytes: number) {
    this.#file = file
    this.#sizeBytes = sizeBytes
  }

  static async open({ path, sizeBytes }: TableFile): Promise<Table> {
    const table = new Table(await openFile(path, 'r'), sizeBytes)
    try {
      const offset = Math.max(0, sizeBytes - TAIL_BYTES)
      const tail = await table.#read({ offset, size: sizeBytes - offset })
      const { index } = readFooter(tail.subarray(-FOOTER_BYTES))
      const at = index.offset - offset
      table.#index = at >= 0 ? tail.subarray(at, at + index.size) : await table.#read(index)
      return table
    } catch (error) {
      await table.close()
      throw error
    }
  }

  /** Checks no checksum. */
  async read(key: Uint8Array): Promise<Uint8Array | undefined> {
    const block = findBlock(this.#index, key)
    if (block === undefined) return undefined
    // The byte after a block says how it is compressed.
    const bytes = await this.#read({ offset: block.offset, size: block.size + 1 })
    if (bytes[block.size] !== 0) throw new DpsError('DATA_LOSS', 'the block is compressed')
    return findValue(bytes.subarray(0, -1), key)
  }

  /** Doesn't even check that the table has the key. Undefined for values below 4 KiB. After a failure, use {@link read}. */
  readPart(
    key: Uint8Array,
    { valueBytes, offset, length }: { valueBytes: number; offset: number; length: number },
  ): Promise<Uint8Array> | undefined {
    const block = valueBytes < BLOCK_BYTES ? undefined : findBlock(this.#index, key)
    if (block === undefined) return undefined
    const valueAt = block.offset + block.size - BLOCK_END_BYTES - valueBytes
    return this.#read({ offset: valueAt + offset, size: length }, { mayJoin: true })
  }

  close(): Promise<void> {
    return closeFile(this.#file)
  }

  /** @param options.mayJoin whether it may share a call with its neighbours, and so fail with them */
  #read({ offset, size }: BlockHandle, { mayJoin = false } = {}): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      if (offset < 0 || offset + size > this.#sizeBytes)
        throw new DpsError('DATA_LOSS', 'no such block')
      const read = { offset, size, resolve, reject }
      if (!mayJoin) return this.#readRun([read])
      if (this.#waiting.push(read) > 1) return
      process.nextTick(() => {
        for (const run of runsOf(this.#waiting.splice(0))) this.#readRun(run)
      })
    })
  }

  /** Each read gets a buffer of its own. If the call fails, all of them fail. */
  #readRun(run: readonly Read[]): void {
    const fail = (error: unknown) => {
      for (const { reject } of run) reject(error)
    }
    const start = run[0]!.offset
    const buffers: Buffer[] = []
    let end = start
    try {
      for (const { offset, size } of run) {
        buffers.push(Buffer.allocUnsafe(offset - end), Buffer.allocUnsafeSlow(size))
        end = offset + size
      }
      // On some systems, an empty buffer ends the call.
      const filled = buffers.filter(({ length }) => length > 0)
      readv(this.#file, filled, start, (error, bytesRead) => {
        if (error) fail(error)
        else if (bytesRead < end - start) fail(new DpsError('DATA_LOSS', 'the file is too short'))
        else for (const [i, { resolve }] of run.entries()) resolve(buffers[2 * i + 1]!)
      })
    } catch (error) {
      fail(error)
    }
  }
}

/** Groups the reads between which there is less than a block. */
function runsOf(reads: Read[]): Read[][] {
  const runs: Read[][] = []
  let [end, bytes] = [Number.NEGATIVE_INFINITY, 0]
  for (const read of reads.sort((a, b) => a.offset - b.offset)) {
    const isNext = read.offset >= end && read.offset < end + BLOCK_BYTES
    if (!isNext || bytes + read.size > JOINED_BYTES_MAX) {
      runs.push([])
      bytes = 0
    }
    runs.at(-1)!.push(read)
    bytes += read.size
    end = read.offset + read.size
  }
  return runs
}

interface Shared {
  table: Promise<Table>
  /** The readers, and the cache. The last one closes the file. */
  users: number
}

/** Keeps the 64 tables open that were read last. */
export class OpenTables {
  readonly #closing = new Set<Promise<void>>()
  readonly #tables = new LRUCache<string, Shared>({
    max: OPEN_TABLES_MAX,
    dispose: (shared) => this.#leave(shared),
  })

  /** Opens a table, and keeps it open at least until `work` has ended. */
  async use<T>(file: TableFile, work: (table: Table) => T | Promise<T>): Promise<T> {
    let shared = this.#tables.get(file.path)
    if (shared === undefined) {
      shared = { table: Table.open(file), users: 1 }
      this.#tables.set(file.path, shared)
    }
    shared.users++
    try {
      return await work(await shared.table)
    } catch (error) {
      // The failure may pass, so the next reader opens it again.
      if (this.#tables.peek(file.path) === shared) this.#tables.delete(file.path)
      throw error
    } finally {
      this.#leave(shared)
    }
  }

  /** Closes the tables. Those that are being read are closed afterwards. Later reads open them again. */
  async close(): Promise<void> {
    this.#tables.clear()
    await Promise.all(this.#closing)
  }

  #leave(shared: Shared): void {
    if (--shared.users > 0) return
    const closing = shared.table
      .then((table) => table.close())
      .catch(() => {})
      .finally(() => this.#closing.delete(closing))
    this.#closing.add(closing)
  }
}
