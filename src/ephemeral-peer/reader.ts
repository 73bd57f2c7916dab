/**
 * Reads one file or folder from other peers without a chunk store, and shares the data that it has
 * received.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError, toDpsError } from '../base/index.js'
import {
  cidOf,
  compareDigests,
  type DirectoryEntry,
  digestOf,
  directoryEntries,
  type FileChunk,
  fileChunks,
  formatCid,
  type HashPool,
  type LoadManifest,
  openRoot,
  type RootInfo,
  type SlabPool,
  walkFolder,
} from '../content/index.js'
import type { FetchSession, Offer } from '../exchange/index.js'
import { allSettledOrThrow, type BlockRef, fetchInRuns, wrongFileHash } from '../read/index.js'
import type { FileBlocks, ServedFile } from './file-blocks.js'

export interface TemporaryReaderComponents {
  session: FetchSession
  offer: Offer
  blocks: FileBlocks
  hashes: HashPool
  slabs: SlabPool
  /** Cancels all reads. */
  signal: AbortSignal
}

export interface FileReadOptions extends AbortOptions {
  /**
   * Offset of the first byte to read.
   * @default 0
   */
  offset?: number
  /**
   * Maximum number of bytes to read.
   * @default to the end
   */
  length?: number
  /**
   * The local file that `consume` writes to. If it is set, received chunks are served to other
   * fetchers from this file.
   */
  file?: ServedFile
  /**
   * Receives the data in order. The buffer is valid only until the promise resolves, and calls
   * never overlap.
   */
  consume(bytes: Uint8Array, offset: number): Promise<void>
}

/**
 * Reads the files and folders under one root CID, verifying all data. The methods throw the errors
 * of `FetchSession`, and INVALID_ARGUMENT if a manifest is malformed.
 *
 * After one block has timed out, all later fetches fail immediately, because each file in a folder
 * would otherwise wait for the same peers again. These errors have the reason NODE_UNREACHABLE.
 */
export class TemporaryReader {
  readonly #components: TemporaryReaderComponents
  #timeout: DpsError | undefined

  constructor(components: TemporaryReaderComponents) {
    this.#components = components
  }

  /** Returns the ids of the peers that have sent data. */
  peers(): string[] {
    return this.#components.session.peers()
  }

  /**
   * Resolves a path under a CID, and returns the CID, kind and size of the file or folder there.
   *
   * @param names the path components, or an empty array for the CID itself
   * @throws NOT_FOUND if the path doesn't exist, INVALID_ARGUMENT if it includes a symlink or
   *   continues past a file
   */
  async resolve(root: CID, names: readonly string[]): Promise<RootInfo & { cid: CID }> {
    let cid = root
    for (const name of names) {
      const { value: entry } = await directoryEntries(cid, this.#load, { from: name }).next()
      if (entry?.name !== name)
        throw new DpsError('NOT_FOUND', `'${name}' does not exist in ${formatCid(cid)}`)
      if (entry.kind === 'symlink')
        throw new DpsError('INVALID_ARGUMENT', `'${name}' is a symlink to '${entry.target}'`)
      cid = entry.cid
    }
    return { ...(await openRoot(cid, this.#load)), cid }
  }

  /**
   * Validates a folder's structure and entry count before anything is written, because a few
   * manifests can describe an unbounded number of entries.
   *
   * @throws the errors of `walkFolder`
   */
  async checkFolder(folder: CID, maxEntries: number): Promise<void> {
    const { signal } = this.#components
    for await (const _ of walkFolder(folder, this.#load, { maxEntries, signal }));
  }

  /** Lists a folder's entries, sorted bytewise by name. */
  entries(folder: CID): AsyncIterable<DirectoryEntry> {
    return directoryEntries(folder, this.#load)
  }

  /** Lists the chunks of a file in order. */
  chunks(file: CID): AsyncIterable<FileChunk> {
    return fileChunks(file, this.#load)
  }

  /**
   * Reads a whole small file into memory.
   *
   * @throws INVALID_ARGUMENT if the CID is a folder, or the file is larger than `sizeMaxBytes`
   */
  async readSmall(cid: CID, sizeMaxBytes: number): Promise<Uint8Array> {
    const root = await openRoot(cid, this.#load)
    if (root.kind !== 'file' || root.sizeBytes > sizeMaxBytes)
      throw new DpsError(
        'INVALID_ARGUMENT',
        `${formatCid(cid)} is not a file of at most ${sizeMaxBytes} bytes`,
      )
    const pieces: Uint8Array[] = []
    for await (const { digest, sizeBytes } of this.chunks(cid))
      pieces.push(await this.#block(cidOf('chunk', digest), sizeBytes))
    const bytes = Buffer.concat(pieces)
    if (root.sha256 && compareDigests(await this.#components.hashes.digest(bytes), root.sha256))
      throw wrongFileHash(cid)
    return bytes
  }

  /**
   * Reads a byte range of a file in order, reading ahead as far as free slabs allow.
   *
   * @throws DATA_LOSS after reading a whole file that doesn't match the SHA-256 digest in its
   *   manifest, and the errors of `consume`
   */
  async read(cid: CID, options: FileReadOptions): Promise<void> {
    const { hashes, slabs, blocks, offer } = this.#components
    const { offset = 0, length = Number.POSITIVE_INFINITY, file, consume } = options
    const root = await openRoot(cid, this.#load)
    const expected = root.kind === 'file' && offset === 0 && length >= root.sizeBytes && root.sha256
    const whole = expected ? hashes.stream() : undefined
    try {
      await fetchInRuns(fileChunks(cid, this.#load, { offset, length }), slabs, {
        signal: options.signal ?? this.#components.signal,
        fill: (run, signal) =>
          allSettledOrThrow(run.map((chunk) => this.#fetchInto(chunk, file, signal))),
        consume: async (bytes, run) => {
          const start = run[0]!.offset
          const wanted = bytes.subarray(Math.max(0, offset - start), offset + length - start)
          await allSettledOrThrow([consume(wanted, Math.max(offset, start)), whole?.update(bytes)])
          if (file !== undefined) for (const chunk of run) blocks.locate(file, chunk)
        },
        release: (run) => offer.release(run.map(({ digest }) => digest)),
      })
      if (expected && compareDigests(await whole!.digest(), expected)) throw wrongFileHash(cid)
    } finally {
      whole?.close()
    }
  }

  #fetchInto(
    { digest, into }: FileChunk & { into: Uint8Array },
    file: ServedFile | undefined,
    signal: AbortSignal,
  ): Promise<Uint8Array> {
    const { offer } = this.#components
    const ref = { cid: cidOf('chunk', digest), sizeBytes: into.length, offer: file && offer }
    return this.#fetch(ref, into, signal)
  }

  async #fetch(
    ref: BlockRef & { sizeBytes?: number },
    into: Uint8Array | undefined,
    signal: AbortSignal,
  ): Promise<Uint8Array> {
    if (this.#timeout !== undefined) throw this.#timeout
    try {
      return await this.#components.session.fetch(ref, into, { signal })
    } catch (cause) {
      const { code, message } = toDpsError(cause)
      if (code !== 'UNAVAILABLE' && code !== 'NOT_FOUND') throw cause
      const hint = 'run the command again when the publisher is back online'
      this.#timeout ??= new DpsError(code, message, { cause, reason: 'NODE_UNREACHABLE', hint })
      throw this.#timeout
    }
  }

  readonly #load: LoadManifest = (cid, options) => this.#block(cid, undefined, options?.signal)

  /**
   * Loads a manifest or a small chunk, and caches it in memory for other fetchers and later calls.
   */
  async #block(
    cid: CID,
    sizeBytes?: number,
    signal = this.#components.signal,
  ): Promise<Uint8Array> {
    const { offer, blocks } = this.#components
    const kept = blocks.kept(digestOf(cid))
    if (kept !== undefined && kept.length === (sizeBytes ?? kept.length)) return kept
    if (kept !== undefined)
      throw new DpsError(
        'DATA_LOSS',
        `${formatCid(cid)} does not have the size given in its manifest`,
      )
    const ref = { cid, offer, ...(sizeBytes !== undefined && { sizeBytes }) }
    const bytes = await this.#fetch(ref, undefined, signal)
    blocks.keep(digestOf(cid), bytes)
    return bytes
  }
}
