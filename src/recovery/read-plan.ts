/** Reads the chunks of many files in the order that suits their source. A large plan goes to the disk, so it may have any size. */
import type { FileHandle } from 'node:fs/promises'
import { type AbortOptions, readAhead, toDpsError } from '../base/index.js'
import {
  cidOf,
  cidOfBytes,
  type Digest,
  type FileChunk,
  fileChunks,
  sha256,
} from '../content/index.js'
import type { SizedContent } from '../metadata/index.js'
import { type ScratchTable, sortable } from '../vault/index.js'
import type { MissingParts, SavedBlocks } from './saved-blocks.js'

/** Verified bytes of a file, which are valid until the next piece is asked for, or its end. At the end, `missing` is undefined if the file is complete. */
export type FilePiece<File> = { file: File; number: number } & (
  | { bytes: Uint8Array; offset: number }
  | { bytes?: undefined; missing: MissingParts | undefined }
)

/** A chunk of the file with this number, or without a digest its end. `unlistedBytes` is negative if the chunks are too long. */
type Step =
  | (FileChunk & { number: number })
  | { number: number; digest?: undefined; unlistedBytes: number | undefined }

const EMPTY = cidOf('chunk', sha256(new Uint8Array()))
const AHEAD_BYTES = 8 * 2 ** 20
/** What a read costs, as bytes. It limits the number of tiny chunks that are ahead. */
const STEP_BYTES = 64 * 1024
/** A source without an order gains nothing from a long plan, and a dying disk should give its bytes early. */
const UNORDERED_FILES_MAX = 1000

/** Add files, and then read once. Methods throw the errors of the source, except those for lost blocks. */
export class ReadPlan<File> {
  readonly #blocks: SavedBlocks
  readonly #files: ScratchTable<SizedContent & { file: File }>
  readonly #steps: ScratchTable<Step>

  constructor(blocks: SavedBlocks) {
    this.#blocks = blocks
    this.#files = blocks.scratch.table()
    this.#steps = blocks.scratch.table()
  }

  /** True if it is better to read now, and to begin another plan. */
  get isFull(): boolean {
    return this.#blocks.order === undefined && this.#files.size >= UNORDERED_FILES_MAX
  }

  /**
   * Reads the manifests of a file, and notes its chunks.
   *
   * @param file anything that a {@link ScratchTable} keeps
   * @param options.written what an interrupted attempt has written. Chunks that are right there are left out
   * @returns the bytes of those chunks
   */
  async add(
    file: File,
    { fileId, sizeBytes }: SizedContent,
    { written, signal }: AbortOptions & { written?: FileHandle | undefined } = {},
  ): Promise<number> {
    const number = this.#files.size
    await this.#files.set(`${number}`, { file, fileId, sizeBytes })
    const own = sortable(number)
    const cid = cidOfBytes(fileId)
    const { load, close } = this.#blocks.open(cid)
    let unlistedBytes: number | undefined = sizeBytes
    let writtenBytes = 0
    let lastPlace = ''
    // Saves a read of a file that is one chunk. Its size is checked when that is read, but an empty one never is.
    const known = sizeBytes > 0 || cid.equals(EMPTY) ? { rawSizeBytes: sizeBytes } : {}
    try {
      for await (const chunk of fileChunks(cid, load, known)) {
        signal?.throwIfAborted()
        unlistedBytes -= chunk.sizeBytes
        if (written && (await hasChunk(written, chunk))) {
          writtenBytes += chunk.sizeBytes
          continue
        }
        const place = this.#placeOf(chunk.digest)
        if (place > lastPlace) lastPlace = place
        await this.#steps.push({ ...chunk, number }, place + own)
      }
      if (unlistedBytes === 0) unlistedBytes = undefined
    } catch (error) {
      unlessLost(error)
    } finally {
      close?.()
    }
    await this.#steps.push({ number, unlistedBytes }, lastPlace + own)
    return writtenBytes
  }

  /** The chunks of different files are mixed, but the end of each file follows all of its chunks. Lost chunks are left out. */
  async *read({ signal }: AbortOptions = {}): AsyncGenerator<FilePiece<File>> {
    const lostBytes = new Map<number, number>()
    let last: { number: number; planned: SizedContent & { file: File } } | undefined
    for await (const [step, bytes] of this.#loaded()) {
      signal?.throwIfAborted()
      const { number } = step
      if (last?.number !== number) last = { number, planned: this.#files.get(`${number}`)! }
      const { file, fileId } = last.planned
      if (step.digest === undefined) {
        const isComplete = !lostBytes.has(number) && step.unlistedBytes === undefined
        const missingBytes = (lostBytes.get(number) ?? 0) + Math.abs(step.unlistedBytes ?? 0)
        lostBytes.delete(number)
        const missing = isComplete ? undefined : { missingBytes, ...this.#blocks.explain(fileId) }
        yield { file, number, missing }
      } else if (bytes?.length === step.sizeBytes)
        yield { file, number, bytes, offset: step.offset }
      else lostBytes.set(number, (lostBytes.get(number) ?? 0) + step.sizeBytes)
    }
    await this.#files.drop()
    await this.#steps.drop()
  }

  /** Loads chunks one by one if the source has no order, or has not got them in it. */
  async *#loaded(): AsyncGenerator<[Step, Uint8Array | undefined]> {
    const blocks = this.#blocks
    const sessions = new Map<number, ReturnType<SavedBlocks['open']>>()
    const load = async (step: Step): Promise<[Step, Uint8Array | undefined]> => {
      if (step.digest === undefined) return [step, undefined]
      const { number, digest, offset } = step
      const session =
        sessions.get(number) ?? blocks.open(cidOfBytes(this.#files.get(`${number}`)!.fileId))
      sessions.set(number, session)
      return [step, await session.load(cidOf('chunk', digest), { offset }).catch(unlessLost)]
    }
    const weightOf = (step: Step) => STEP_BYTES + (step.digest ? step.sizeBytes : 0)
    const steps = this.#steps.values()
    const read = blocks.order?.read(steps) ?? readAhead(steps, load, AHEAD_BYTES, weightOf)
    try {
      for await (const [step, bytes] of read) {
        yield blocks.order && bytes === undefined ? await load(step) : [step, bytes]
        if (step.digest !== undefined) continue
        sessions.get(step.number)?.close?.()
        sessions.delete(step.number)
      }
    } finally {
      for (const { close } of sessions.values()) close?.()
    }
  }

  #placeOf(digest: Digest): string {
    return this.#blocks.order?.placeOf(digest) ?? ''
  }
}

/** Whether a local file has the bytes of this chunk at its place. */
export async function hasChunk(file: FileHandle, chunk: FileChunk): Promise<boolean> {
  const bytes = Buffer.allocUnsafe(chunk.sizeBytes)
  const { bytesRead } = await file.read(bytes, 0, bytes.length, chunk.offset)
  return bytesRead === bytes.length && Buffer.compare(sha256(bytes), chunk.digest) === 0
}

/** Throws every error except those for a block that is lost. */
export function unlessLost(error: unknown): undefined {
  const { code } = toDpsError(error)
  if (code !== 'NOT_FOUND' && code !== 'DATA_LOSS') throw error
}
