/**
 * Reads the chunks of many files in the order that is most efficient for their source. A large plan
 * spills to disk, so its size is not limited by memory.
 */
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

/**
 * A verified piece of a file, or a marker for the end of the file. The bytes are valid only until
 * the next piece is requested. In an end marker, `missing` is undefined if the file is complete.
 */
export type FilePiece<File> = { file: File; number: number } & (
  | { bytes: Uint8Array; offset: number }
  | { bytes?: undefined; missing: MissingParts | undefined }
)

/**
 * One step of a read plan: either a chunk of the file identified by `number` or, if there is no
 * digest, the end of that file. `unlistedBytes` is the file's size minus the total size of its
 * chunks, and may be negative.
 */
type Step =
  | (FileChunk & { number: number })
  | { number: number; digest?: undefined; unlistedBytes: number | undefined }

const EMPTY = cidOf('chunk', sha256(new Uint8Array()))
const AHEAD_BYTES = 8 * 2 ** 20
/**
 * The fixed cost of one read, expressed in bytes. It limits how many tiny chunks are read ahead.
 */
const STEP_BYTES = 64 * 1024
/**
 * Maximum number of files in a plan if the source has no preferred read order. A longer plan would
 * gain nothing, and a failing disk should be read as early as possible.
 */
const UNORDERED_FILES_MAX = 1000

/**
 * Collects the chunks of many files, and then reads them in one pass. Call {@link add} for each
 * file, and then {@link read} once. Methods rethrow the source's errors, except those for lost
 * blocks.
 */
export class ReadPlan<File> {
  readonly #blocks: SavedBlocks
  readonly #files: ScratchTable<SizedContent & { file: File }>
  readonly #steps: ScratchTable<Step>

  constructor(blocks: SavedBlocks) {
    this.#blocks = blocks
    this.#files = blocks.scratch.table()
    this.#steps = blocks.scratch.table()
  }

  /** True if the caller should read this plan now, and start a new one for the remaining files. */
  get isFull(): boolean {
    return this.#blocks.order === undefined && this.#files.size >= UNORDERED_FILES_MAX
  }

  /**
   * Reads the manifests of a file, and adds its chunks to the plan.
   *
   * @param file identifies the file to the caller. It can be any value that a {@link ScratchTable}
   *   can store.
   * @param options.written the output of an interrupted attempt. Chunks that are already correct in
   *   it are skipped.
   * @returns the total size of the skipped chunks, in bytes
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
    // Passing the size avoids reading a single-chunk file here. The size is verified later when the
    // chunk is read, but that never happens for an empty file.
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

  /**
   * Yields the pieces of all files in the plan. Chunks of different files may be interleaved, but
   * each file's end marker comes after all of its chunks. Lost chunks are skipped.
   */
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

  /**
   * Yields each step of the plan with its bytes. A chunk is loaded individually if the source has
   * no preferred order, or if the ordered read did not return it.
   */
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

/** Checks whether a local file contains this chunk at the chunk's offset. */
export async function hasChunk(file: FileHandle, chunk: FileChunk): Promise<boolean> {
  const bytes = Buffer.allocUnsafe(chunk.sizeBytes)
  const { bytesRead } = await file.read(bytes, 0, bytes.length, chunk.offset)
  return bytesRead === bytes.length && Buffer.compare(sha256(bytes), chunk.digest) === 0
}

/** Ignores the error for a lost block (NOT_FOUND or DATA_LOSS), and rethrows any other error. */
export function unlessLost(error: unknown): undefined {
  const { code } = toDpsError(error)
  if (code !== 'NOT_FOUND' && code !== 'DATA_LOSS') throw error
}
