/**
 * A temporary peer's substitute for a chunk store. It keeps manifests in memory, and records where
 * each chunk is located in the user's files.
 */
import { constants } from 'node:fs'
import { open } from 'node:fs/promises'
import { LRUCache } from 'lru-cache'
import { DpsError } from '../base/index.js'
import {
  compareDigests,
  type Digest,
  DiscoveryIndex,
  digestKey,
  type FileChunk,
  localPath,
  sha256,
} from '../content/index.js'

/** Approximate memory overhead of one entry, in bytes, excluding the block's data. */
const ENTRY_BYTES = 200
/**
 * Maximum number of locations recorded per chunk. A chunk that appears in several files can be
 * served as long as one of these is unchanged.
 */
const PLACES_PER_CHUNK_MAX = 4
/**
 * Flags for opening a served file. Without `O_NONBLOCK`, a file that was replaced by a pipe would
 * block a thread forever.
 */
const READ_FLAGS = constants.O_RDONLY | (constants.O_NONBLOCK ?? 0)
/** The error codes that mean a path no longer refers to the same file. */
const GONE = ['ENOENT', 'ENOTDIR', 'EISDIR', 'ESPIPE', 'ELOOP']

/** A local file from which chunks are served. */
export interface ServedFile {
  /**
   * The paths at which the file may be found. A download in progress has two, because it is renamed
   * when it completes.
   */
  readonly paths: readonly string[]
  /**
   * Called whenever a chunk of the file can't be served. Set only for published files.
   *
   * @param error the read error, or undefined if the file was modified or deleted
   */
  onUnreadable?(error: unknown): void
}

interface Place {
  file: ServedFile
  offset: number
  sizeBytes: number
}

/** The blocks that a temporary peer can serve, indexed by digest. */
export class FileBlocks {
  readonly #blocks: LRUCache<string, Uint8Array | Place[]>
  readonly #index = new DiscoveryIndex()

  /**
   * Creates an empty index.
   *
   * @param memoryBytes the memory limit, above which the least recently used blocks are evicted
   */
  constructor(memoryBytes: number) {
    this.#blocks = new LRUCache({
      maxSize: memoryBytes,
      sizeCalculation: (block) => ENTRY_BYTES + (block instanceof Uint8Array ? block.length : 0),
      onInsert: (_, key) => this.#index.add(key),
      dispose: (_, key, reason) => reason === 'set' || this.#index.delete(key),
    })
  }

  /** Stores a verified block in memory. Its bytes must not be modified afterwards. */
  keep(digest: Digest, bytes: Uint8Array): void {
    this.#blocks.set(digestKey(digest), bytes)
  }

  /**
   * Returns a block that was stored with {@link keep}, or undefined if there is none or it has been
   * evicted.
   */
  kept(digest: Digest): Uint8Array | undefined {
    const block = this.#blocks.get(digestKey(digest))
    return block instanceof Uint8Array ? block : undefined
  }

  /** Records the location of a chunk in a local file, so that it can be served from there. */
  locate(file: ServedFile, { digest, offset, sizeBytes }: FileChunk): void {
    const key = digestKey(digest)
    const places = this.#blocks.get(key) ?? []
    if (places instanceof Uint8Array || places.at(-1)?.file === file) return
    if (places.length < PLACES_PER_CHUNK_MAX)
      this.#blocks.set(key, [...places, { file, offset, sizeBytes }])
  }

  /**
   * Returns the size of each block, or undefined for an unknown block. It doesn't read any files.
   */
  async info(digests: readonly Digest[]): Promise<({ sizeBytes: number } | undefined)[]> {
    return digests.map((digest) => {
      const block = this.#blocks.get(digestKey(digest))
      return block instanceof Uint8Array ? { sizeBytes: block.length } : block?.[0]
    })
  }

  /** Returns the digest of the known block that has this discovery key, if there is one. */
  async find(key: Uint8Array): Promise<Digest | undefined> {
    return this.#index.find(key)
  }

  /** Returns whether each digest belongs to a known block. It doesn't read any files. */
  async has(digests: readonly Digest[]): Promise<boolean[]> {
    return digests.map((digest) => this.#blocks.has(digestKey(digest)))
  }

  /**
   * Returns the verified bytes of a block, which the caller must not modify. Returns undefined if
   * the block is unknown, or if the downloaded file that contained it is gone.
   *
   * @throws DATA_LOSS with the reason SOURCE_CHANGED if its published files were modified, or
   *   without a reason if they are unreadable. The messages contain no paths, because they are sent
   *   to untrusted peers
   */
  async get(digest: Digest): Promise<{ bytes: Uint8Array } | undefined> {
    const block = this.#blocks.get(digestKey(digest))
    if (block === undefined || block instanceof Uint8Array) return block && { bytes: block }
    let failure: unknown
    for (const place of block) {
      const bytes = await readVerified(place, digest).catch((error) => {
        failure = error
      })
      if (bytes !== undefined) return { bytes }
      place.file.onUnreadable?.(failure)
    }
    if (block[0]!.file.onUnreadable === undefined) return undefined
    if (failure !== undefined) throw new DpsError('DATA_LOSS', "the publisher can't read the file")
    throw new DpsError('DATA_LOSS', 'the file has changed', { reason: 'SOURCE_CHANGED' })
  }
}

/**
 * Reads a chunk from a local file and verifies its digest. Returns undefined if the file is gone or
 * the data doesn't match, and rethrows other file system errors.
 */
async function readVerified(place: Place, digest: Digest): Promise<Uint8Array | undefined> {
  const bytes = Buffer.allocUnsafeSlow(place.sizeBytes)
  for (const path of place.file.paths) {
    try {
      await readInto(bytes, path, place.offset)
      if (compareDigests(sha256(bytes), digest) === 0) return bytes
    } catch (error) {
      if (!GONE.includes((error as NodeJS.ErrnoException).code ?? '')) throw error
    }
  }
  return undefined
}

/**
 * Fills `bytes` from a file, padding with zeros past its end, because a download doesn't write
 * trailing zeros until it is complete.
 */
async function readInto(bytes: Uint8Array, path: string, offset: number): Promise<void> {
  const file = await open(localPath(path), READ_FLAGS)
  try {
    for (let done = 0; done < bytes.length; ) {
      const { bytesRead } = await file.read(bytes, done, bytes.length - done, offset + done)
      if (bytesRead === 0) return void bytes.fill(0, done)
      done += bytesRead
    }
  } finally {
    await file.close()
  }
}
