/** Reads single values from LevelDB's table files, without LevelDB. */
import { close, open, readSync, readv } from 'node:fs'
import { promisify } from 'node:util'
import { LRUCache } from 'lru-cache'
import { DpsError } from '../base/index.js'
import { readWholeFile } from './file-reader.js'
import {
  type BlockHandle,
  findBlock,
  findValue,
  indexOfTable,
  readFooter,
  TRAILER_BYTES,
  verifiedBlock,
} from './table.js'

/** LevelDB ends a block at this size. So a value of this size is the last one in its block. */
const BLOCK_BYTES = 4096
/**
 * A block with up to 16 entries ends with a position and a count, 4 bytes each, after the last value. Blocks with more
 * entries are rare beside large values, and get a wrong result here.
 */
const BLOCK_END_BYTES = 8
/** Three lengths and a tag. */
const ENTRY_OVERHEAD_BYTES = 3 * 5 + 8
/** The end of a table that is read first. With large values, it contains the whole index. */
const TAIL_BYTES = 8192
const OPEN_TABLES_MAX = 64
/** Values that follow each other share one system call, up to this size, because each call wakes a thread. */
const JOINED_BYTES_MAX = 1024 * 1024
/** Reads of values up to this size may share a call. It is also the largest gap between two of them that is read in vain. */
const SMALL_VALUE_BYTES_MAX = 32 * 1024
/** A shared call takes no further value at this size. */
const SPAN_BYTES_MAX = 512 * 1024

// With callbacks, because file handles take twice as much processor time.
const openFile = promisify(open)
const closeFile = promisify(close)

/** Shared by all synchronous reads, because a buffer for each one doubles the work of the garbage collector. */
let syncBuffer = Buffer.alloc(0)

export interface TableFile {
  path: string
  sizeBytes: number
}

interface Read extends BlockHandle {
  resolve(bytes: Buffer): void
  reject(error: unknown): void
}

/** The value of a key, or the bytes of the corrupt block that should have it. */
type TableValue = { value: Uint8Array } | { corruptBlock: Buffer }

/** One table. Its methods throw the errors of the file system, and DATA_LOSS if the file has become too short. */
class Table {
  readonly #path: string
  readonly #file: number
  #sizeBytes: number
  #index: Buffer = Buffer.alloc(0)
  /** The reads that were requested since the last tick. */
  readonly #waiting: Read[] = []
  /** The reads of small values that begin in this tick. */
  readonly #heads: Read[] = []

  private constructor(file: number, { path, sizeBytes }: TableFile) {
    this.#path = path
    this.#file = file
    this.#sizeBytes = sizeBytes
  }

  static async open({ path, sizeBytes }: TableFile): Promise<Table> {
    const table = new Table(await openFile(path, 'r'), { path, sizeBytes })
    try {
      const index = await table.#readIndex().catch(() => undefined)
      if (index !== undefined) table.#index = index
      else {
        const file = await readWholeFile(path)
        table.#sizeBytes = file.length
        table.#index = Buffer.from(indexOfTable(file))
      }
      return table
    } catch (error) {
      await table.close()
      throw error
    }
  }

  /** Undefined if the footer or the index is corrupt. */
  async #readIndex(): Promise<Buffer | undefined> {
    const offset = Math.max(0, this.#sizeBytes - TAIL_BYTES)
    const tail = await this.#read({ offset, size: this.#sizeBytes - offset })
    const footer = readFooter(tail)
    if (footer === undefined) return undefined
    const index = withTrailer(footer.index)
    const at = index.offset - offset
    return verifiedBlock(at >= 0 ? tail.subarray(at, at + index.size) : await this.#read(index))
  }

  /** Reads and verifies the block that may have a key. Undefined if the table doesn't have it. */
  async read(key: Uint8Array): Promise<TableValue | undefined> {
    const found = findBlock(this.#index, key)
    if (found === undefined) return undefined
    const { offset, size } = withTrailer(found)
    const stored = await this.#read({ offset, size }).catch(async () =>
      // This reader skips bad sectors.
      Buffer.from((await readWholeFile(this.#path)).subarray(offset, offset + size)),
    )
    const block = verifiedBlock(stored)
    if (block === undefined) return { corruptBlock: stored }
    const value = findValue(block, key)
    return value && { value }
  }

  /**
   * Reads as much of a block as can contain a key with its value, and verifies nothing. A small value may share its block
   * with a very large one, so this suits values that have checksums of their own. Small values that are requested
   * together and lie close to each other share a system call, because each call wakes a thread. They then also share
   * a buffer, so copy what you keep.
   */
  readHead(key: Uint8Array, valueBytes: number): Promise<Buffer> | undefined {
    const head = this.#headOf(key, valueBytes)
    if (head === undefined) return undefined
    if (valueBytes > SMALL_VALUE_BYTES_MAX || head.offset + head.size > this.#sizeBytes)
      return this.#read(head)
    return new Promise((resolve, reject) => {
      if (this.#heads.push({ ...head, resolve, reject }) > 1) return
      process.nextTick(() => {
        for (const span of spansOf(this.#heads.splice(0))) this.#readSpan(span)
      })
    })
  }

  /** Reads neighbouring or overlapping ranges with one call, and gives each reader a view of its part. */
  #readSpan({ offset, size, reads }: Span): void {
    const resolve = (bytes: Buffer) => {
      for (const read of reads) {
        read.resolve(bytes.subarray(read.offset - offset, read.offset - offset + read.size))
      }
    }
    // A bad sector must fail only the reads that need it.
    const reject = () => {
      for (const read of reads) this.#readRun([read])
    }
    this.#readRun(reads.length === 1 ? reads : [{ offset, size, resolve, reject }])
  }

  /** Like {@link readHead}, but blocks the event loop. The next call overwrites the result, so copy what you keep. */
  readHeadSync(key: Uint8Array, valueBytes: number): Buffer | undefined {
    const head = this.#headOf(key, valueBytes)
    if (head === undefined) return undefined
    if (syncBuffer.length < head.size) syncBuffer = Buffer.allocUnsafeSlow(head.size)
    return syncBuffer.subarray(0, readSync(this.#file, syncBuffer, 0, head.size, head.offset))
  }

  /** Each entry begins within the first {@link BLOCK_BYTES} of its block. */
  #headOf(key: Uint8Array, valueBytes: number): BlockHandle | undefined {
    const block = findBlock(this.#index, key)
    const bytesMax = BLOCK_BYTES + ENTRY_OVERHEAD_BYTES + key.length + valueBytes
    return block && { offset: block.offset, size: Math.min(block.size, bytesMax) }
  }

  /** Verifies nothing, not even that the table has the key. Undefined for values below 4 KiB. After a failure, use {@link read}. */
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

function withTrailer({ offset, size }: BlockHandle): BlockHandle {
  return { offset, size: size + TRAILER_BYTES }
}

/** A range of a table that covers several reads. */
interface Span extends BlockHandle {
  reads: Read[]
}

/** Groups reads that overlap or are close to each other. */
function spansOf(reads: Read[]): Span[] {
  const spans: Span[] = []
  for (const read of reads.sort((a, b) => a.offset - b.offset)) {
    const span = spans.at(-1)
    const isNear =
      span !== undefined && read.offset <= span.offset + span.size + SMALL_VALUE_BYTES_MAX
    if (isNear && span.size < SPAN_BYTES_MAX) {
      span.size = Math.max(span.size, read.offset + read.size - span.offset)
      span.reads.push(read)
    } else {
      spans.push({ offset: read.offset, size: read.size, reads: [read] })
    }
  }
  return spans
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
  /** Set once `table` has resolved. */
  opened?: Table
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
      shared.opened = await shared.table
      return await work(shared.opened)
    } catch (error) {
      // The failure may pass, so the next reader opens it again.
      if (this.#tables.peek(file.path) === shared) this.#tables.delete(file.path)
      throw error
    } finally {
      this.#leave(shared)
    }
  }

  /** Returns a table if it is open. Use it only until the next `await`. */
  ifOpen(path: string): Table | undefined {
    return this.#tables.get(path)?.opened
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
