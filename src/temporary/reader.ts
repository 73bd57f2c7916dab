/** Reads one content from other peers without a chunk store, and shares what has arrived. */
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
  /** Ends all reads. */
  signal: AbortSignal
}

export interface FileReadOptions extends AbortOptions {
  /** @default 0 */
  offset?: number
  /** @default to the end */
  length?: number
  /** The file to which `consume` writes. With it, other fetchers get the chunks that have arrived. */
  file?: ServedFile
  /** Gets the bytes in order. They are valid until it resolves, and the next call waits for that. */
  consume(bytes: Uint8Array, offset: number): Promise<void>
}

/**
 * Reads the files and folders below one root. All bytes are verified. The methods throw the errors of `FetchSession`, and
 * INVALID_ARGUMENT if a manifest is malformed.
 *
 * Once no peer has sent a block in time, all further fetches fail at once, because each file of a folder would otherwise wait
 * for the same peers again. These errors have the reason NODE_UNREACHABLE.
 */
export class TemporaryReader {
  readonly #components: TemporaryReaderComponents
  #timeout: DpsError | undefined

  constructor(components: TemporaryReaderComponents) {
    this.#components = components
  }

  /** The ids of the peers that have sent data. */
  peers(): string[] {
    return this.#components.session.peers()
  }

  /**
   * Describes the file or folder at a path below a CID.
   *
   * @param names one for each level. Empty for the CID itself
   * @throws NOT_FOUND if the path doesn't exist, INVALID_ARGUMENT at a symlink or below a file
   */
  async resolve(root: CID, names: readonly string[]): Promise<RootInfo & { cid: CID }> {
    let cid = root
    for (const name of names) {
      const { value: entry } = await directoryEntries(cid, this.#load, { from: name }).next()
      if (entry?.name !== name) throw new DpsError('NOT_FOUND', `no '${name}' in ${formatCid(cid)}`)
      if (entry.kind === 'symlink')
        throw new DpsError('INVALID_ARGUMENT', `'${name}' is a symlink to '${entry.target}'`)
      cid = entry.cid
    }
    return { ...(await openRoot(cid, this.#load)), cid }
  }

  /**
   * Checks the structure of a folder before anything is written, because a few manifests can describe any number of entries.
   *
   * @throws the errors of `walkFolder`
   */
  async checkFolder(folder: CID, maxEntries: number): Promise<void> {
    const { signal } = this.#components
    for await (const _ of walkFolder(folder, this.#load, { maxEntries, signal }));
  }

  /** Lists a folder in the byte order of its names. */
  entries(folder: CID): AsyncIterable<DirectoryEntry> {
    return directoryEntries(folder, this.#load)
  }

  /** Lists the chunks of a file in order. */
  chunks(file: CID): AsyncIterable<FileChunk> {
    return fileChunks(file, this.#load)
  }

  /** Returns a whole file. @throws INVALID_ARGUMENT for a folder, or if the file is larger than `sizeMaxBytes` */
  async readSmall(cid: CID, sizeMaxBytes: number): Promise<Uint8Array> {
    const root = await openRoot(cid, this.#load)
    if (root.kind !== 'file' || root.sizeBytes > sizeMaxBytes)
      throw new DpsError('INVALID_ARGUMENT', `${formatCid(cid)} is not a small file`)
    const pieces: Uint8Array[] = []
    for await (const { digest, sizeBytes } of this.chunks(cid))
      pieces.push(await this.#block(cidOf('chunk', digest), sizeBytes))
    const bytes = Buffer.concat(pieces)
    if (root.sha256 && compareDigests(await this.#components.hashes.digest(bytes), root.sha256))
      throw wrongFileHash(cid)
    return bytes
  }

  /**
   * Reads a range of a file in order. It fetches ahead as far as there are free slabs.
   *
   * @throws DATA_LOSS at the end of a whole file that doesn't match the SHA-256 in its manifest, and the errors of `consume`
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
      const hint = 'repeat the command when the publisher is back'
      this.#timeout ??= new DpsError(code, message, { cause, reason: 'NODE_UNREACHABLE', hint })
      throw this.#timeout
    }
  }

  readonly #load: LoadManifest = (cid) => this.#block(cid)

  /** Loads a manifest or a small chunk, and keeps it in memory for other fetchers and for the next call. */
  async #block(cid: CID, sizeBytes?: number): Promise<Uint8Array> {
    const { offer, blocks, signal } = this.#components
    const kept = blocks.kept(digestOf(cid))
    if (kept !== undefined && kept.length === (sizeBytes ?? kept.length)) return kept
    if (kept !== undefined)
      throw new DpsError('DATA_LOSS', `${formatCid(cid)} is not as long as its manifest says`)
    const ref = { cid, offer, ...(sizeBytes !== undefined && { sizeBytes }) }
    const bytes = await this.#fetch(ref, undefined, signal)
    blocks.keep(digestOf(cid), bytes)
    return bytes
  }
}
