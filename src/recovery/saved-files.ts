import type { FileHandle } from 'node:fs/promises'
import type { CID } from 'multiformats/cid'
import { type AbortOptions, readAhead, toDpsError, writeSparse } from '../base/index.js'
import {
  cidOf,
  cidOfBytes,
  type FileChunk,
  fileChunks,
  type LoadManifest,
  sha256,
} from '../content/index.js'
import {
  type DirectoryId,
  type EntryInfo,
  type FileId,
  listEntries,
  namespaceTotals,
  placeOf,
  type SizedContent,
  statEntry,
  type View,
} from '../metadata/index.js'

/** A file, folder or symlink, as the metadata lists it. */
export type SavedEntry = EntryInfo

export interface SavedBlocks {
  /** `load` returns verified bytes, and throws NOT_FOUND or DATA_LOSS for a block that is lost. */
  open(root: CID): { load: LoadManifest; close?(): void }
  /** What else is known about a file that is incomplete. */
  explain(fileId: FileId): Omit<MissingParts, 'missingBytes'>
}

/** Describes a file that could not be restored completely. */
export interface MissingParts {
  missingBytes: number
  /** Names of other nodes that have copies of the file, or had them. */
  nodes?: string[]
  /** Why the bytes are missing, for people. */
  reason?: string
}

const AHEAD_BYTES = 8 * 2 ** 20
const BATCH_BYTES = 2 * 2 ** 20

/** A read-only namespace with the contents of its files, from salvaged disks or a vault snapshot. */
export class SavedFiles {
  readonly #view: View
  readonly #blocks: SavedBlocks

  constructor(view: View, blocks: SavedBlocks) {
    this.#view = view
    this.#blocks = blocks
  }

  /** The size of all different contents. */
  get sizeBytes(): number {
    return namespaceTotals(this.#view).sizeBytes
  }

  /**
   * @param path in the cluster, like `/photos/a.jpg`
   * @throws NOT_FOUND if it doesn't exist
   */
  stat(path: string): SavedEntry {
    return statEntry(this.#view, placeOf(path))
  }

  async *entries(directoryId: DirectoryId, options: AbortOptions = {}): AsyncGenerator<SavedEntry> {
    for await (const page of listEntries(this.#view, directoryId, options)) yield* page
  }

  /** All bytes of a small file. Undefined if some are lost. */
  bytesOf(fileId: FileId): Promise<Uint8Array | undefined> {
    return this.#reading(fileId, async (cid, load) => {
      const pieces: Uint8Array[] = []
      for await (const { digest, offset } of fileChunks(cid, load))
        pieces.push(await load(cidOf('chunk', digest), { offset }))
      return Buffer.concat(pieces)
    }).catch(unlessLost)
  }

  /** Whether a local file of the right size has the bytes of this content. Compares it with the manifests' digests. */
  async isIn(fileId: FileId, file: FileHandle, { signal }: AbortOptions): Promise<boolean> {
    const compare = async (cid: CID, load: LoadManifest) => {
      for await (const chunk of fileChunks(cid, load)) {
        signal?.throwIfAborted()
        if ((await readWritten(file, chunk)) === undefined) return false
      }
      return true
    }
    return (await this.#reading(fileId, compare).catch(unlessLost)) ?? false
  }

  /**
   * Writes a content to an open local file, and checks every chunk. Chunks that are there already,
   * from an interrupted attempt, are not written again. Chunks that are lost are left out.
   *
   * @returns what is missing, or undefined if the file is complete
   */
  async copy(
    { fileId, sizeBytes }: SizedContent,
    to: FileHandle,
    { signal, onBytes }: AbortOptions & { onBytes(bytes: number): void },
  ): Promise<MissingParts | undefined> {
    const { size: writtenBytes } = await to.stat()
    let missingBytes = sizeBytes
    const batch = new WriteBatch(to)
    const copyAll = async (cid: CID, load: LoadManifest) => {
      const fetch = async (chunk: FileChunk) => {
        const { digest, offset } = chunk
        const written =
          offset + chunk.sizeBytes <= writtenBytes ? await readWritten(to, chunk) : undefined
        return {
          chunk,
          isWritten: written !== undefined,
          bytes: written ?? (await load(cidOf('chunk', digest), { offset }).catch(unlessLost)),
        }
      }
      for await (const { chunk, isWritten, bytes } of readAhead(
        fileChunks(cid, load),
        fetch,
        AHEAD_BYTES,
        (each) => each.sizeBytes,
      )) {
        signal?.throwIfAborted()
        onBytes(chunk.sizeBytes)
        if (bytes === undefined) continue
        if (chunk.offset >= writtenBytes) await batch.add(bytes, chunk.offset)
        // Wrong bytes of an earlier attempt must be overwritten, also with zeros.
        else if (!isWritten) await writeAt(to, bytes, chunk.offset)
        missingBytes -= bytes.length
      }
      await batch.flush()
      await to.truncate(sizeBytes)
      return missingBytes === 0
    }
    // It fails if a list of chunks is lost.
    if (await this.#reading(fileId, copyAll).catch(unlessLost)) return undefined
    await batch.flush()
    return { missingBytes, ...this.#blocks.explain(fileId) }
  }

  async #reading<T>(
    fileId: FileId,
    work: (cid: CID, load: LoadManifest) => Promise<T>,
  ): Promise<T> {
    const cid = cidOfBytes(fileId)
    const { load, close } = this.#blocks.open(cid)
    try {
      return await work(cid, load)
    } finally {
      close?.()
    }
  }
}

/** Joins consecutive chunks into one sparse write, because each write waits for another thread. */
class WriteBatch {
  readonly #file: FileHandle
  readonly #pieces: Uint8Array[] = []
  #start = 0
  #end = 0

  constructor(file: FileHandle) {
    this.#file = file
  }

  async add(bytes: Uint8Array, offset: number): Promise<void> {
    if (offset !== this.#end || offset - this.#start >= BATCH_BYTES) await this.flush()
    if (this.#pieces.length === 0) this.#start = offset
    this.#pieces.push(bytes)
    this.#end = offset + bytes.length
  }

  flush(): Promise<void> {
    return writeSparse(this.#file, this.#pieces.splice(0), this.#start)
  }
}

/** A single write may stop early, for example when the disk is nearly full. */
async function writeAt(file: FileHandle, bytes: Uint8Array, position: number): Promise<void> {
  for (let done = 0; done < bytes.length; ) {
    const { bytesWritten } = await file.write(bytes, done, bytes.length - done, position + done)
    done += bytesWritten
  }
}

/** Returns undefined unless the file already has the right bytes at this place. */
async function readWritten(file: FileHandle, chunk: FileChunk): Promise<Uint8Array | undefined> {
  const bytes = new Uint8Array(chunk.sizeBytes)
  const { bytesRead } = await file.read(bytes, 0, bytes.length, chunk.offset)
  return bytesRead === bytes.length && Buffer.compare(sha256(bytes), chunk.digest) === 0
    ? bytes
    : undefined
}

function unlessLost(error: unknown): undefined {
  const { code } = toDpsError(error)
  if (code !== 'NOT_FOUND' && code !== 'DATA_LOSS') throw error
}
