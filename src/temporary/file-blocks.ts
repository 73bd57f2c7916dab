/** What a temporary peer has instead of a chunk store: manifests in memory, and the places of chunks in the user's files. */
import { constants } from 'node:fs'
import { open } from 'node:fs/promises'
import { LRUCache } from 'lru-cache'
import { DpsError } from '../base/index.js'
import {
  compareDigests,
  type Digest,
  digestKey,
  type FileChunk,
  localPath,
  sha256,
} from '../content/index.js'

/** The approximate memory of one entry, without the bytes of a block. */
const ENTRY_BYTES = 200
/** A chunk that several files contain can be served as long as one of the first few is unchanged. */
const PLACES_PER_CHUNK_MAX = 4
/** Without `O_NONBLOCK`, a pipe that has replaced the file would block a thread for ever. */
const READ_FLAGS = constants.O_RDONLY | (constants.O_NONBLOCK ?? 0)
/** The errors which mean that the path no longer leads to the same file. */
const GONE = ['ENOENT', 'ENOTDIR', 'EISDIR', 'ESPIPE', 'ELOOP']

/** A file of this machine that contains chunks. */
export interface ServedFile {
  /** The paths that it may have. An unfinished download has two, because it will be renamed. */
  readonly paths: readonly string[]
  /** Only for a published file. Called whenever a chunk can't be served. @param error undefined if the file has changed or is gone */
  onUnreadable?(error: unknown): void
}

interface Place {
  file: ServedFile
  offset: number
  sizeBytes: number
}

/** The blocks that a temporary peer can serve, by their digests. */
export class FileBlocks {
  readonly #blocks: LRUCache<string, Uint8Array | Place[]>

  /** @param memoryBytes beyond this, the least recently used blocks are forgotten */
  constructor(memoryBytes: number) {
    this.#blocks = new LRUCache({
      maxSize: memoryBytes,
      sizeCalculation: (block) => ENTRY_BYTES + (block instanceof Uint8Array ? block.length : 0),
    })
  }

  /** Keeps a verified block in memory. Its bytes must not change afterwards. */
  keep(digest: Digest, bytes: Uint8Array): void {
    this.#blocks.set(digestKey(digest), bytes)
  }

  /** Returns a block that {@link keep} was given, unless it has been forgotten. */
  kept(digest: Digest): Uint8Array | undefined {
    const block = this.#blocks.get(digestKey(digest))
    return block instanceof Uint8Array ? block : undefined
  }

  /** Records that a file contains a chunk. */
  locate(file: ServedFile, { digest, offset, sizeBytes }: FileChunk): void {
    const key = digestKey(digest)
    const places = this.#blocks.get(key) ?? []
    if (places instanceof Uint8Array || places.at(-1)?.file === file) return
    if (places.length < PLACES_PER_CHUNK_MAX)
      this.#blocks.set(key, [...places, { file, offset, sizeBytes }])
  }

  /** Returns the size of each block, or undefined for an unknown one. Reads no file. */
  async info(digests: readonly Digest[]): Promise<({ sizeBytes: number } | undefined)[]> {
    return digests.map((digest) => {
      const block = this.#blocks.get(digestKey(digest))
      return block instanceof Uint8Array ? { sizeBytes: block.length } : block?.[0]
    })
  }

  /** Tells for each digest whether its block is known. Reads no file. */
  async has(digests: readonly Digest[]): Promise<boolean[]> {
    return digests.map((digest) => this.#blocks.has(digestKey(digest)))
  }

  /**
   * Returns the verified bytes of a block, or undefined if it is unknown or its download is gone. The caller must not change them.
   *
   * @throws DATA_LOSS with the reason SOURCE_CHANGED if its files have changed, and without a reason if they can't be read.
   * The messages go to strangers, so they contain no path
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

/** @returns undefined if the file is gone, or has other bytes there. @throws other errors of the file system */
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

/** Reads zeros beyond the end of the file, because a download doesn't write those at its end until it is complete. */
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
