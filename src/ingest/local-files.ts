/** Reads local files and folders for publish and put. */

import type { AbortOptions } from '../base/index.js'
import type { Chunking } from '../content/index.js'
import type { Lease } from '../store/index.js'
import { SMALL_FILE_BYTES } from './file-limit.js'
import type { Ingest, Ingested, IngestOptions } from './ingest.js'
import type { KnownFiles, LocalFile } from './known-files.js'
import {
  type FoundEntry,
  type ListFolderOptions,
  type LostEntry,
  listFolder,
} from './list-folder.js'
import { readFile } from './read-file.js'
import type { SmallReads } from './small-reads.js'

/** Minimum number of small files for which a batched read in a worker thread is worthwhile. */
const TOGETHER_MIN = 16

export interface LocalEntry extends FoundEntry {
  /** The cached result of an earlier read, if the file has not changed since. */
  known: Ingested | undefined
  /**
   * Set for a small file that is being stored as part of a batch. Resolves to its result, or to
   * undefined if the file could not be read.
   */
  storing?: (() => Promise<Ingested | undefined>) | undefined
}

export interface LocalFilesComponents {
  ingest: Ingest
  known: Pick<KnownFiles, 'find' | 'add'>
  /** If set, small files are read and stored in batches while their folder is being listed. */
  smallReads?: SmallReads
}

export interface LocalFilesInit {
  chunking: Chunking
  /**
   * The lease that protects the stored chunks. It is undefined if nothing is stored here, in which
   * case cached results are only used if there is `isKept`.
   */
  lease: Lease | undefined
  /** Reads every file, even unchanged ones. */
  forceRead: boolean
  /** Checks whether other nodes store a file, in which case it does not need to be read again. */
  isKept?(cid: Ingested['cid']): Promise<boolean>
  /** Called with the size of each file that does not need to be read. */
  onKnown(bytes: number): void
}

/**
 * Lists and stores local files. Files that `KnownFiles` reports as unchanged are not read again.
 */
export class LocalFiles {
  readonly #components: LocalFilesComponents
  readonly #init: LocalFilesInit

  constructor(components: LocalFilesComponents, init: LocalFilesInit) {
    this.#components = components
    this.#init = init
  }

  /**
   * Lists a folder sorted by name in byte order, with the cached result for each unchanged file.
   * Rejects if the folder cannot be listed.
   */
  async list(
    folder: string,
    { filter, ...options }: ListFolderOptions = {},
  ): Promise<AsyncIterable<LocalEntry | LostEntry>> {
    return this.#entries(await listFolder(folder, { ...options, filter }), options)
  }

  /**
   * Yields the entries of each page, prefetching the next page while the caller processes the
   * current one.
   */
  async *#entries(
    pages: AsyncIterable<(FoundEntry | LostEntry)[]>,
    options: AbortOptions,
  ): AsyncGenerator<LocalEntry | LostEntry> {
    const iterator = pages[Symbol.asyncIterator]()
    const nextPage = async () => {
      const { done, value: page } = await iterator.next()
      return done ? undefined : this.#withKnown(page, options)
    }
    for (let page = await nextPage(); page !== undefined; ) {
      const next = nextPage()
      next.catch(() => {})
      yield* page
      page = await next
    }
  }

  async #withKnown(
    page: readonly (FoundEntry | LostEntry)[],
    options: AbortOptions,
  ): Promise<(LocalEntry | LostEntry)[]> {
    const files = page.filter(
      (entry): entry is FoundEntry => 'stats' in entry && entry.stats.isFile(),
    )
    const known = await this.#known(files, options)
    const knownOf = new Map(files.map((file, i) => [file.name, known[i]]))
    const small = files.filter(({ stats }, i) => !known[i] && stats.size <= SMALL_FILE_BYTES)
    const storingOf = this.#beginTogether(small, options)
    return page.map((entry) =>
      'error' in entry
        ? entry
        : { ...entry, known: knownOf.get(entry.name), storing: storingOf.get(entry) },
    )
  }

  #beginTogether(
    files: readonly LocalFile[],
    options: AbortOptions,
  ): Map<LocalFile, LocalEntry['storing']> {
    const { smallReads } = this.#components
    if (smallReads === undefined || files.length < TOGETHER_MIN) return new Map()
    const all = this.#storeTogether(smallReads, files, options)
    // Any error is thrown later, when the result for one of the files is requested.
    all.catch(() => {})
    return new Map(files.map((file) => [file, async () => (await all).get(file)]))
  }

  async #storeTogether(
    smallReads: SmallReads,
    files: readonly LocalFile[],
    options: AbortOptions,
  ): Promise<Map<LocalFile, Ingested>> {
    const { ingest, known } = this.#components
    const { chunking } = this.#init
    const readAtMs = Date.now()
    const contents = await smallReads.read(files)
    const read = files.filter((_, i) => contents[i] !== undefined)
    const ingested = await ingest.manySmall(
      contents.filter((bytes) => bytes !== undefined),
      options,
    )
    const stored = new Map(read.map((file, i) => [file, ingested[i]!]))
    if (!this.#isCached) return stored
    for (const [file, result] of stored) known.add(file, chunking, result, readAtMs)
    return stored
  }

  get #isCached(): boolean {
    return this.#init.lease !== undefined || this.#init.isKept !== undefined
  }

  async #known(
    files: readonly LocalFile[],
    options: AbortOptions,
  ): Promise<(Ingested | undefined)[]> {
    const { chunking, lease, forceRead, isKept } = this.#init
    if (!this.#isCached || forceRead || files.length === 0) return files.map(() => undefined)
    return await this.#components.known.find(files, chunking, { ...options, lease, isKept })
  }

  /**
   * Stores a file. If it is already stored, `isKnown` is true and the sink receives nothing.
   * `changed` is true if the file was modified while it was being read.
   */
  async store(
    file: LocalFile & Partial<LocalEntry>,
    options: IngestOptions = {},
  ): Promise<{ ingested: Ingested; changed: boolean; isKnown: boolean }> {
    const { chunking, onKnown } = this.#init
    const { ingest, known: knownFiles } = this.#components
    const stored = await file.storing?.()
    if (stored !== undefined) return { ingested: stored, changed: false, isKnown: false }
    const known = 'known' in file ? file.known : (await this.#known([file], options))[0]
    if (known !== undefined) {
      onKnown(known.sizeBytes)
      return { ingested: known, changed: false, isKnown: true }
    }
    const readAtMs = Date.now()
    const { ingested, changed } = await readFile(ingest, file, options)
    if (!changed && this.#isCached) knownFiles.add(file, chunking, ingested, readAtMs)
    return { ingested, changed, isKnown: false }
  }
}
