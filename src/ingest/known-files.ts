/**
 * Caches the result of reading each local file, so that unchanged files are not read again.
 *
 * A file counts as unchanged as long as its path, device, inode, size, mtime and ctime are the
 * same. A cached result is used only if all of the file's chunks are still stored, either locally
 * or on other nodes. Because the table is only a cache, writes are not synced and rows may be lost
 * at any time.
 */
import { createHash, randomInt } from 'node:crypto'
import type { BigIntStats } from 'node:fs'
import { type AbortOptions, bootId, SerialQueue, toDpsError } from '../base/index.js'
import { type Chunking, cidOf, type Digest, digestOf, treeBlocks } from '../content/index.js'
import type { ChunkStore, Lease, MetaDb } from '../store/index.js'
import type { Ingested } from './ingest.js'

/**
 * Time, in milliseconds, for which a file must have been unchanged before its result is cached. A
 * file that is written twice within one file system clock tick keeps the same timestamps, and a
 * tick on FAT is two seconds.
 */
const CLOCK_TICK_MS = 3_000
/**
 * Age, in milliseconds, below which a file's cached result is valid only until the next reboot.
 * Linux may write a file's data to disk up to 30 seconds after its timestamps, so a power failure
 * in between leaves old data with new timestamps.
 */
const WRITTEN_BACK_MS = 60_000
/** Maximum number of rows in the cache. Each row takes about 130 bytes. */
const ROWS_MAX = 2_000_000
const ROWS_TOGETHER = 1_000
/**
 * Total size, in bytes, of the files whose rows are buffered before a flush. It bounds how much
 * data is read again after a crash.
 */
const BYTES_TOGETHER = 64 * 1024 * 1024
const CHUNKS_TOGETHER = 512

/**
 * Size of a row in bytes. The fields are: format (1), boot ID (4), file identity (40), number of
 * chunks (8), manifest digest (32) and content hash (32).
 */
const ROW_BYTES = 117
const FORMAT = 1
const [BOOT_AT, IDENTITY_AT, CHUNKS_AT, MANIFEST_AT, CONTENT_AT] = [1, 5, 45, 53, 85]

export interface LocalFile {
  path: string
  stats: BigIntStats
}

export interface KnownFilesComponents {
  meta: MetaDb
  store: Pick<ChunkStore, 'has' | 'get'>
}

interface FindOptions extends AbortOptions {
  lease?: Lease
  /**
   * Checks whether other nodes store a file, in which case it does not need to be stored locally.
   */
  isKept?: ((cid: Ingested['cid']) => Promise<boolean>) | undefined
}

/** A cache of the CIDs of local files, so that an unchanged file is not read again. */
export class KnownFiles {
  readonly #store: KnownFilesComponents['store']
  readonly #table: ReturnType<typeof tableOf>
  readonly #rowsMax: number
  readonly #boot: number
  #waiting = new Map<string, Buffer>()
  #waitingBytes = 0
  #rows: number | undefined
  readonly #writing = new SerialQueue()

  constructor(
    { meta, store }: KnownFilesComponents,
    { rowsMax = ROWS_MAX, boot = currentBoot() } = {},
  ) {
    this.#store = store
    this.#table = tableOf(meta)
    this.#rowsMax = rowsMax
    this.#boot = boot
  }

  /**
   * Returns the cached result for each file, or undefined if the file must be read. The lease
   * protects the chunks of the files that were found from garbage collection.
   */
  async find(
    files: readonly LocalFile[],
    chunking: Chunking,
    options: FindOptions = {},
  ): Promise<(Ingested | undefined)[]> {
    const rows = await this.#table.getMany(files.map(({ path }) => keyOf(path, chunking)))
    const known = rows.map((row, i) => row && this.#parse(row, files[i]!.stats))
    // For a single-chunk file, checking these two digests is enough.
    const digests = known.flatMap((file) => (file ? [digestOf(file.cid), file.sha256] : []))
    if (digests.length === 0) return known
    const here = (await this.#store.has(digests, options)).values()
    const found: (Ingested | undefined)[] = []
    for (const file of known) {
      if (file === undefined) {
        found.push(undefined)
        continue
      }
      const [hasManifest, hasContent] = [here.next().value, here.next().value]
      const isStored =
        hasManifest &&
        (file.chunks === 0 || (file.chunks === 1 ? hasContent : await this.#hasTree(file, options)))
      found.push(isStored || (await options.isKept?.(file.cid)) ? file : undefined)
    }
    return found
  }

  /**
   * Caches the result of reading a file, unless the file had changed within 3 seconds before it was
   * read. Rows are buffered; see {@link flush}.
   *
   * @param readAtMs when reading started, in milliseconds since the epoch. The file must have
   *   matched `stats` both before and after the read
   */
  add(
    { path, stats }: LocalFile,
    chunking: Chunking,
    { cid, chunks, sha256 }: Ingested,
    readAtMs: number,
  ): void {
    const changedAtNs = stats.mtimeNs > stats.ctimeNs ? stats.mtimeNs : stats.ctimeNs
    const restedMs = readAtMs - Number(changedAtNs / 1_000_000n)
    if (restedMs <= CLOCK_TICK_MS) return
    const row = Buffer.alloc(ROW_BYTES)
    row[0] = FORMAT
    row.writeUInt32BE(restedMs > WRITTEN_BACK_MS ? ANY_BOOT : this.#boot, BOOT_AT)
    row.set(identityOf(stats), IDENTITY_AT)
    row.writeDoubleBE(chunks, CHUNKS_AT)
    row.set(digestOf(cid), MANIFEST_AT)
    row.set(sha256, CONTENT_AT)
    this.#waiting.set(keyOf(path, chunking), row)
    this.#waitingBytes += Number(stats.size)
    if (this.#waiting.size >= ROWS_TOGETHER || this.#waitingBytes >= BYTES_TOGETHER)
      void this.flush()
  }

  /**
   * Writes the buffered rows to the database. Never rejects, because a cache failure must not fail
   * a publish.
   */
  flush(): Promise<void> {
    return this.#writing.run(() => this.#write()).catch(() => {})
  }

  async #write(): Promise<void> {
    const waiting = [...this.#waiting]
    this.#waiting.clear()
    this.#waitingBytes = 0
    if (waiting.length === 0) return
    this.#rows ??= Number((await this.#table.get(ROWS)) ?? 0)
    // Clear the whole table when it is full. Rereading all files once is cheaper than finding the
    // rows of deleted files.
    if (this.#rows + waiting.length > this.#rowsMax) {
      await this.#table.clear()
      this.#rows = 0
    }
    this.#rows += waiting.length
    const rows = waiting.map(([key, value]) => ({ type: 'put' as const, key, value }))
    const count = { type: 'put' as const, key: ROWS, value: Buffer.from(String(this.#rows)) }
    await this.#table.batch([...rows, count])
  }

  #parse(bytes: Uint8Array, stats: BigIntStats): Ingested | undefined {
    const row = Buffer.from(bytes)
    if (row.length !== ROW_BYTES || row[0] !== FORMAT) return undefined
    if (![ANY_BOOT, this.#boot].includes(row.readUInt32BE(BOOT_AT))) return undefined
    if (!identityOf(stats).equals(row.subarray(IDENTITY_AT, CHUNKS_AT))) return undefined
    return {
      cid: cidOf('manifest', row.subarray(MANIFEST_AT, CONTENT_AT)),
      sizeBytes: Number(stats.size),
      chunks: row.readDoubleBE(CHUNKS_AT),
      newBytes: 0,
      sha256: row.subarray(CONTENT_AT),
    }
  }

  /** Checks whether all chunks and manifests of a file are in the local store. */
  async #hasTree({ cid }: Ingested, options: FindOptions): Promise<boolean> {
    const load = async (cid: Ingested['cid']) => {
      const found = await this.#store.get(digestOf(cid), options)
      return found?.bytes ?? new Uint8Array(0)
    }
    let digests: Digest[] = []
    const areHere = async () => {
      const here = await this.#store.has(digests, options)
      digests = []
      return here.every(Boolean)
    }
    try {
      for await (const { digest } of treeBlocks(cid, load, options)) {
        digests.push(digest)
        if (digests.length === CHUNKS_TOGETHER && !(await areHere())) return false
      }
      return await areHere()
    } catch (error) {
      // A manifest is missing or corrupt. Reading the file stores it again.
      if (['INVALID_ARGUMENT', 'DATA_LOSS'].includes(toDpsError(error).code)) return false
      throw error
    }
  }
}

const ANY_BOOT = 0

/**
 * Returns an ID for the current system boot, or a random one for this process if the system
 * provides no boot ID.
 */
function currentBoot(): number {
  const id = bootId()
  return id === undefined ? randomInt(1, 2 ** 32) : Number.parseInt(id.slice(0, 8), 16) || 1
}

/**
 * Database key of the counter of rows written since the table was last cleared. It cannot collide
 * with other keys, which are all longer.
 */
const ROWS = 'rows'

function keyOf(path: string, chunking: Chunking): string {
  const text = JSON.stringify([path, chunking])
  return createHash('sha256').update(text).digest('base64').slice(0, 24)
}

function identityOf({ dev, ino, size, mtimeNs, ctimeNs }: BigIntStats): Buffer {
  const identity = Buffer.alloc(CHUNKS_AT - IDENTITY_AT)
  const parts = [dev, ino, size, mtimeNs, ctimeNs]
  for (const [i, part] of parts.entries())
    identity.writeBigUInt64BE(BigInt.asUintN(64, part), 8 * i)
  return identity
}

function tableOf(meta: MetaDb) {
  return meta.sublevel<string, Uint8Array>('known-files', {
    keyEncoding: 'utf8',
    valueEncoding: 'view',
  })
}
