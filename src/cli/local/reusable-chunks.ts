/**
 * Finds the chunks of a new version in the local files that it updates, so that `get --force`
 * downloads only what has changed, even if a file was renamed.
 *
 * The local files are never trusted: a chunk is verified again when it is read. Reused chunks are not
 * offered to other peers, because a hostile manifest could list the digest of a private file.
 */
import { closeSync, openSync, read } from 'node:fs'
import { lstat, readdir } from 'node:fs/promises'
import { join, sep } from 'node:path'
import { promisify } from 'node:util'
import { fileSystemSpace } from '../../base/index.js'
import {
  AUTO_CHUNKING,
  type Chunking,
  compareDigests,
  cutPieces,
  digestKey,
  fastCdcChunking,
  fixedChunking,
  localPath,
  MAX_CHUNK_BYTES,
  MIN_CHUNK_BYTES,
  nameOfBytes,
  sha256,
} from '../../content/index.js'
import type { ChunkDigest } from '../api/downloaders.js'
import { READ_FLAGS } from './read-flags.js'

/** A smaller file is downloaded again, which costs no more than asking for its digest. */
const FILE_BYTES_MIN = 1024
/** Limits on the local entries that are listed and the chunks that are indexed, to bound memory. */
const ENTRIES_MAX = 200_000
const CHUNKS_MAX = 1_000_000
/** Maximum number of replaced files that are kept open, because other files may need their chunks. */
const HELD_FILES_MAX = 64
/**
 * Maximum number of chunkings for which all files are read. A publisher could otherwise cause one
 * such pass for each of its files, by giving each another chunk size.
 */
const CHUNKINGS_MAX = 3
const READ_BYTES = 1024 * 1024

interface OldFile {
  path: string
  sizeBytes: number
  /** Its descriptor, if it has been replaced. */
  held?: number
}

/** Where a chunk was found. */
interface OldChunk {
  file: OldFile
  offset: number
}

/** The found chunks, by the key of their digest. */
type OldChunks = Map<string, OldChunk>

/** A chunk of the new version that a local file has. */
export interface ReusableChunk {
  /** Its offset in the new file. */
  offset: number
  /** Returns the verified bytes, or undefined if the local file has changed since. */
  read(): Promise<Uint8Array | undefined>
}

/**
 * The files at or below a path before an update. A file is read only when a download may profit from
 * it. Call `close` when done.
 */
export class ReusableChunks {
  readonly #byPath = new Map<string, OldFile>()
  readonly #bySize = new Map<number, OldFile[]>()
  /** The indexes that several downloads share, by the files and the chunking that they cover. */
  readonly #indexes = new Map<string, Promise<OldChunks>>()
  readonly #chunkings = new Set<string>()
  readonly #held: number[] = []
  readonly #signal: AbortSignal
  /** How many more bytes the replaced files may occupy on the disk. */
  #heldBytesLeft = 0
  #entriesLeft = ENTRIES_MAX

  /** Lists the files at or below `path`, without following symlinks. Unreadable ones are skipped. */
  static async of(path: string, signal: AbortSignal): Promise<ReusableChunks> {
    const chunks = new ReusableChunks(signal)
    await chunks.#list(path)
    const { freeBytes = 0 } = (await fileSystemSpace(path).catch(() => {})) ?? {}
    // Windows can't replace a file while it is open.
    if (process.platform !== 'win32') chunks.#heldBytesLeft = freeBytes / 4
    return chunks
  }

  private constructor(signal: AbortSignal) {
    this.#signal = signal
  }

  /** Checks whether a file other than the one at `path` has exactly this size. */
  hasOtherOfSize(sizeBytes: number, path: string): boolean {
    return this.#bySize.get(sizeBytes)?.some((file) => file.path !== path) === true
  }

  /**
   * Returns the chunks of a new file that are available locally, in order. It searches the other
   * files only if the previous file at `path` has less than half of them.
   */
  async find(listed: AsyncIterable<ChunkDigest>, path: string): Promise<ReusableChunk[]> {
    if (this.#byPath.size === 0) return []
    const chunks: (ChunkDigest & { offset: number })[] = []
    let offset = 0
    for await (const { digest, sizeBytes } of listed) {
      if (chunks.push({ digest, sizeBytes, offset }) === CHUNKS_MAX) break
      offset += sizeBytes
    }
    if (chunks.length === 0) return []
    const indexes = await this.#indexesFor(chunks, path)
    return chunks.flatMap((chunk) => {
      const key = digestKey(chunk.digest)
      const found = indexes.find((index) => index.has(key))?.get(key)
      return found ? [{ offset: chunk.offset, read: () => readVerified(found, chunk) }] : []
    })
  }

  /** Keeps the data of the file at `path` readable, if there is space. Call it before replacing it. */
  hold(path: string): void {
    const file = this.#byPath.get(path)
    if (file === undefined || file.held !== undefined) return
    if (this.#held.length === HELD_FILES_MAX || file.sizeBytes > this.#heldBytesLeft) return
    try {
      file.held = openSync(localPath(path), READ_FLAGS)
      this.#held.push(file.held)
      this.#heldBytesLeft -= file.sizeBytes
    } catch {
      // Its chunks are downloaded instead.
    }
  }

  /** Records that a file or folder was renamed. */
  noteMoved(from: string, to: string): void {
    for (const file of this.#byPath.values())
      if (file.path === from || file.path.startsWith(from + sep))
        file.path = to + file.path.slice(from.length)
  }

  /** Closes the replaced files, which frees their space. No read may be running. */
  close(): void {
    for (const held of this.#held.splice(0)) closeSync(held)
  }

  async #list(path: string): Promise<void> {
    this.#signal.throwIfAborted()
    const stats = await lstat(localPath(path)).catch(() => undefined)
    if (stats?.isDirectory()) {
      const names = await readdir(localPath(path), { encoding: 'buffer' }).catch(() => [])
      for (const name of names.map(nameOfBytes))
        if (!name.endsWith('.dps-part') && this.#entriesLeft-- > 0)
          await this.#list(join(path, name))
    } else if (stats?.isFile() && stats.size >= FILE_BYTES_MIN) {
      const file = { path, sizeBytes: stats.size }
      this.#byPath.set(path, file)
      const same = this.#bySize.get(stats.size)
      if (same === undefined) this.#bySize.set(stats.size, [file])
      else same.push(file)
    }
  }

  async #indexesFor(chunks: readonly ChunkDigest[], path: string): Promise<OldChunks[]> {
    const { sizeBytes } = chunks[0]!
    if (chunks.length === 1) {
      const files = this.#bySize.get(sizeBytes) ?? []
      return [await this.#shared(`${sizeBytes}`, () => files, fixedChunking(MAX_CHUNK_BYTES))]
    }
    const chunking = likelyChunking(chunks)
    const previous = this.#byPath.get(path)
    const own = await this.#index(previous ? [previous] : [], chunking)
    const found = chunks.filter(({ digest }) => own.has(digestKey(digest)))
    if (2 * found.length >= chunks.length) return [own]
    const key = JSON.stringify(chunking)
    if (this.#chunkings.size < CHUNKINGS_MAX) this.#chunkings.add(key)
    if (!this.#chunkings.has(key)) return [own]
    const large = () => [...this.#byPath.values()].filter((f) => f.sizeBytes >= MIN_CHUNK_BYTES)
    return [own, await this.#shared(key, large, chunking)]
  }

  /** Returns the index for `key`, and builds it on first use. */
  #shared(key: string, files: () => OldFile[], chunking: Chunking): Promise<OldChunks> {
    const index = this.#indexes.get(key) ?? this.#index(files(), chunking)
    this.#indexes.set(key, index)
    return index
  }

  async #index(files: readonly OldFile[], chunking: Chunking): Promise<OldChunks> {
    const index: OldChunks = new Map()
    for (const file of files) {
      let offset = 0
      for await (const chunk of cutPieces(piecesOf(file), chunking)) {
        this.#signal.throwIfAborted()
        if (index.set(digestKey(sha256(chunk)), { file, offset }).size === CHUNKS_MAX) return index
        offset += chunk.length
      }
    }
    return index
  }
}

/** Guesses from its first chunks how a file was split. A wrong guess only finds fewer chunks. */
function likelyChunking([first, second]: readonly ChunkDigest[]): Chunking {
  const { sizeBytes } = first!
  if (sizeBytes === AUTO_CHUNKING.steps[0]!.sizeBytes) return AUTO_CHUNKING
  const isFixed = sizeBytes === second?.sizeBytes || Number.isInteger(Math.log2(sizeBytes))
  const isAllowed = sizeBytes >= MIN_CHUNK_BYTES && sizeBytes <= MAX_CHUNK_BYTES
  return isFixed && isAllowed ? fixedChunking(sizeBytes) : fastCdcChunking()
}

/** Reads a file up to its end or its first error. */
async function* piecesOf(file: OldFile): AsyncGenerator<Uint8Array> {
  for (let offset = 0; offset < file.sizeBytes; ) {
    const piece = await readAt(file, offset, Math.min(READ_BYTES, file.sizeBytes - offset))
    if (piece.length === 0) return
    offset += piece.length
    yield piece
  }
}

async function readVerified({ file, offset }: OldChunk, { digest, sizeBytes }: ChunkDigest) {
  const bytes = await readAt(file, offset, sizeBytes)
  return compareDigests(sha256(bytes), digest) === 0 ? bytes : undefined
}

/** Reads up to `length` bytes, and none if the file is unreadable. */
async function readAt(file: OldFile, offset: number, length: number): Promise<Uint8Array> {
  const buffer = Buffer.allocUnsafe(length)
  let opened: number | undefined
  try {
    // This is synchronous, so that the file can't be replaced between the check and the call.
    if (file.held === undefined) opened = openSync(localPath(file.path), READ_FLAGS)
    const { bytesRead } = await promisify(read)((opened ?? file.held)!, buffer, 0, length, offset)
    return buffer.subarray(0, bytesRead)
  } catch {
    return buffer.subarray(0, 0)
  } finally {
    if (opened !== undefined) closeSync(opened)
  }
}
