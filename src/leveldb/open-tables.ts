/** Reads individual values directly from LevelDB's table files, bypassing LevelDB. */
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

/**
 * Size, in bytes, at which LevelDB closes a block. A value of at least this size is therefore the
 * last one in its block.
 */
const BLOCK_BYTES = 4096
/**
 * Number of bytes that follow the last value in a block with up to 16 entries: one restart offset
 * and the restart count, 4 bytes each. For blocks with more entries, this yields a wrong value
 * offset, but they rarely contain large values.
 */
const BLOCK_END_BYTES = 8
/** Maximum overhead, in bytes, of a block entry: three varint lengths and the key's tag. */
const ENTRY_OVERHEAD_BYTES = 3 * 5 + 8
/**
 * Number of bytes read from the end of a table when it is opened. If the table's values are large,
 * this covers the whole index.
 */
const TAIL_BYTES = 8192
const OPEN_TABLES_MAX = 64
/**
 * Maximum total size, in bytes, of adjacent values that are read with one system call. Reads are
 * coalesced because each call wakes a thread.
 */
const JOINED_BYTES_MAX = 1024 * 1024
/**
 * Maximum size, in bytes, of a small value, whose read may be coalesced with others. It is also the
 * largest gap between two small values that a coalesced read may include.
 */
const SMALL_VALUE_BYTES_MAX = 32 * 1024
/** Size, in bytes, at which a coalesced read of small values stops accepting more values. */
const SPAN_BYTES_MAX = 512 * 1024

// Use the callback API, because `FileHandle` takes twice as much CPU time.
const openFile = promisify(open)
const closeFile = promisify(close)

/**
 * Scratch buffer shared by all synchronous reads, because allocating one per read doubles the work
 * of the JavaScript garbage collector.
 */
let syncBuffer = Buffer.alloc(0)

export interface TableFile {
  path: string
  sizeBytes: number
}

interface Read extends BlockHandle {
  resolve(bytes: Buffer): void
  reject(error: unknown): void
}

/**
 * The result of a table lookup: the key's value, or the raw bytes of the corrupt block that should
 * contain it.
 */
type TableValue = { value: Uint8Array } | { corruptBlock: Buffer }

/**
 * An open table file. Its methods throw file system errors, and DATA_LOSS if the file has been
 * truncated.
 */
class Table {
  readonly #path: string
  readonly #file: number
  #sizeBytes: number
  #index: Buffer = Buffer.alloc(0)
  /** Coalescible reads that were requested in the current tick and have not been issued yet. */
  readonly #waiting: Read[] = []
  /** Reads of small values that were requested in the current tick and have not been issued yet. */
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

  /**
   * Reads and verifies the table's index block. Returns undefined if the footer or the index is
   * corrupt.
   */
  async #readIndex(): Promise<Buffer | undefined> {
    const offset = Math.max(0, this.#sizeBytes - TAIL_BYTES)
    const tail = await this.#read({ offset, size: this.#sizeBytes - offset })
    const footer = readFooter(tail)
    if (footer === undefined) return undefined
    const index = withTrailer(footer.index)
    const at = index.offset - offset
    return verifiedBlock(at >= 0 ? tail.subarray(at, at + index.size) : await this.#read(index))
  }

  /**
   * Looks up a key by reading and verifying the block that may contain it. Returns undefined if the
   * key is not in the table.
   */
  async read(key: Uint8Array): Promise<TableValue | undefined> {
    const found = findBlock(this.#index, key)
    if (found === undefined) return undefined
    const { offset, size } = withTrailer(found)
    const stored = await this.#read({ offset, size }).catch(async () =>
      // Fall back to the reader that tolerates bad sectors.
      Buffer.from((await readWholeFile(this.#path)).subarray(offset, offset + size)),
    )
    const block = verifiedBlock(stored)
    if (block === undefined) return { corruptBlock: stored }
    const value = findValue(block, key)
    return value && { value }
  }

  /**
   * Reads just enough of a block to cover a key and its value, without verifying the block's
   * checksum. This avoids reading a very large value that shares the block with a small one, and
   * suits values that have their own checksums.
   *
   * Small values that are requested in the same tick and are close together are read with one
   * system call, because each call wakes a thread. They then share a buffer, so copy any bytes that
   * you keep.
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

  /**
   * Reads adjacent or overlapping ranges with one system call, and resolves each read with a view
   * of its own range.
   */
  #readSpan({ offset, size, reads }: Span): void {
    const resolve = (bytes: Buffer) => {
      for (const read of reads) {
        read.resolve(bytes.subarray(read.offset - offset, read.offset - offset + read.size))
      }
    }
    // Retry the reads individually, so that a bad sector fails only those that touch it.
    const reject = () => {
      for (const read of reads) this.#readRun([read])
    }
    this.#readRun(reads.length === 1 ? reads : [{ offset, size, resolve, reject }])
  }

  /**
   * Synchronous version of {@link readHead}. The next call overwrites the returned buffer, so copy
   * any bytes that you keep.
   */
  readHeadSync(key: Uint8Array, valueBytes: number): Buffer | undefined {
    const head = this.#headOf(key, valueBytes)
    if (head === undefined) return undefined
    if (syncBuffer.length < head.size) syncBuffer = Buffer.allocUnsafeSlow(head.size)
    return syncBuffer.subarray(0, readSync(this.#file, syncBuffer, 0, head.size, head.offset))
  }

  /**
   * Returns the leading range of a block that must contain the key's entry. This works because
   * every entry starts within the first {@link BLOCK_BYTES} of its block.
   */
  #headOf(key: Uint8Array, valueBytes: number): BlockHandle | undefined {
    const block = findBlock(this.#index, key)
    const bytesMax = BLOCK_BYTES + ENTRY_OVERHEAD_BYTES + key.length + valueBytes
    return block && { offset: block.offset, size: Math.min(block.size, bytesMax) }
  }

  /**
   * Reads a byte range of a large value without verifying anything, not even that the key is in the
   * table. Returns undefined for values smaller than 4 KiB. If it fails, fall back to {@link read}.
   */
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

  /**
   * Reads a byte range of the table file.
   *
   * @param options.mayJoin whether the read may be coalesced with adjacent reads, in which case
   *   they fail together
   */
  #read({ offset, size }: BlockHandle, { mayJoin = false } = {}): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      if (offset < 0 || offset + size > this.#sizeBytes)
        throw new DpsError('DATA_LOSS', 'the block is outside the table file')
      const read = { offset, size, resolve, reject }
      if (!mayJoin) return this.#readRun([read])
      if (this.#waiting.push(read) > 1) return
      process.nextTick(() => {
        for (const run of runsOf(this.#waiting.splice(0))) this.#readRun(run)
      })
    })
  }

  /**
   * Reads a run of nearly adjacent ranges with one `readv` call, each into its own buffer. If the
   * call fails, all of the reads fail.
   */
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
      // On some systems, `readv` stops at the first empty buffer.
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

/** A byte range of a table that covers several coalesced reads. */
interface Span extends BlockHandle {
  reads: Read[]
}

/** Groups reads that overlap or are close together into spans. */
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

/** Groups reads into runs in which consecutive reads are less than one block apart. */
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
  /** The open table, available once `table` has resolved. */
  opened?: Table
  /**
   * Reference count: one per active reader, plus one for the cache. The file is closed when it
   * drops to zero.
   */
  users: number
}

/** An LRU cache that keeps the 64 most recently read tables open. */
export class OpenTables {
  readonly #closing = new Set<Promise<void>>()
  readonly #tables = new LRUCache<string, Shared>({
    max: OPEN_TABLES_MAX,
    dispose: (shared) => this.#leave(shared),
  })

  /**
   * Opens a table and passes it to `work`. The table stays open at least until `work` has finished.
   */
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
      // The failure may be transient, so evict the table and let the next reader reopen it.
      if (this.#tables.peek(file.path) === shared) this.#tables.delete(file.path)
      throw error
    } finally {
      this.#leave(shared)
    }
  }

  /** Returns a table if it is already open. The result is valid only until the next `await`. */
  ifOpen(path: string): Table | undefined {
    return this.#tables.get(path)?.opened
  }

  /**
   * Closes all cached tables. A table that is being read is closed when the read finishes. Later
   * reads reopen their tables.
   */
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
