/** Fetches, verifies and stores one file, or one folder with everything in it. */
import type { CID } from 'multiformats/cid'
import { batches, childController, copyBytes, DpsError, everyMs, Limit } from '../base/index.js'
import {
  cidOf,
  type Digest,
  type DirectoryEntry,
  digestOf,
  fileChunks,
  formatCid,
  type HashPool,
  kindOf,
  type LoadManifest,
  openEntry,
  openRoot,
  type SlabPool,
  walkFolder,
} from '../content/index.js'
import type { Offer } from '../exchange/index.js'
import type { EntryKind } from '../ingest/index.js'
import type { ChunkStore, Lease } from '../store/index.js'
import type { ContentSession } from './network.js'
import { allSettledOrThrow, type ChunkRun, fetchInRuns, wrongFileHash } from './runs.js'
import { SmallFileFetcher } from './small-files.js'
import type { FetchEvent } from './types.js'

/**
 * Maximum size, in bytes, of a chunk that gets a dedicated buffer, so that the shared slabs remain
 * available for large chunks.
 */
const SMALL_BYTES_MAX = 32 * 1024
/** Maximum number of large files in a folder that are fetched concurrently. */
const FILES_AT_ONCE = 32
/**
 * Number of file downloads that are started as one batch, with at most two batches in flight.
 * Batching lets small files share lookups, messages and writes.
 */
const GROUP_FILES = 128
/** Number of chunks whose local presence is checked in one lookup. */
const LOOKUP_CHUNKS = 512
const PROGRESS_EVERY_MS = 100

export interface FetchRunComponents {
  store: Pick<ChunkStore, 'put' | 'has' | 'get' | 'stats'>
  hashes: HashPool
  slabs: SlabPool
  /** Returns the SHA-256 hash of a composed file, if the cluster knows it. */
  hashOf?(cid: CID): Promise<Digest | undefined>
  /** Checks whether the cluster has this file, in which case its declared size can be trusted. */
  isOfCluster?(cid: CID): Promise<boolean>
}

interface ChunkRef {
  digest: Digest
  sizeBytes: number
}

export type Root = Awaited<ReturnType<typeof openRoot>>

export interface FetchedRoot {
  kind: EntryKind
  sizeBytes: number
}

interface FileInit {
  signal: AbortSignal
  load: LoadManifest
}

/** The state of one fetch in progress. */
export class FetchRun {
  /** Maximum number of entries in a folder, or undefined to use the default. */
  maxEntries: number | undefined
  /** Maximum declared size of the content, in bytes, or undefined for no limit. */
  sizeBytesMax: number | undefined
  /** True if the fetched data doesn't have to be stored locally. */
  isOptional = false
  /** The offer through which peers can read fetched chunks from memory until they are stored. */
  offer: Offer | undefined
  reportsFolder = false
  fetchedBytes = 0
  chunks = 0
  /** Loads a block, and stores it under the lease. */
  readonly load: LoadManifest
  readonly #components: FetchRunComponents
  readonly #session: ContentSession
  readonly #lease: Lease
  readonly #push: (event: FetchEvent) => Promise<void> | undefined
  readonly #limit = new Limit(FILES_AT_ONCE)
  readonly #progress: () => void
  #doneBytes = 0
  #totalBytes = 0

  constructor(
    load: LoadManifest,
    components: FetchRunComponents,
    session: ContentSession,
    lease: Lease,
    push: (event: FetchEvent) => Promise<void> | undefined,
  ) {
    this.#components = components
    this.#session = session
    this.#lease = lease
    this.#push = push
    this.load = load
    this.#progress = everyMs(PROGRESS_EVERY_MS, () => {
      push({ type: 'progress', doneBytes: this.#doneBytes, totalBytes: this.#totalBytes })
    })
  }

  /**
   * Fetches and stores the file or folder with this CID, and returns its kind and size.
   *
   * @throws RESOURCE_EXHAUSTED if it is larger than the disk
   */
  async root(cid: CID, signal: AbortSignal): Promise<FetchedRoot> {
    if (kindOf(cid) === 'chunk') {
      const { store } = this.#components
      const [digest, options] = [digestOf(cid), { lease: this.#lease }]
      const [here] = await store.has([digest], options)
      const bytes = await this.load(cid, { signal })
      if (!here) this.fetchedBytes = bytes.length
      // The chunk may have been read from a disk that doesn't count for this store.
      if (!here && !(await store.has([digest]))[0])
        await store.put([{ digest, kind: 'chunk', bytes }], options)
      return { kind: 'file', sizeBytes: bytes.length }
    }
    const root = await openRoot(cid, this.load, { signal })
    this.#totalBytes = root.sizeBytes
    await this.#refuseWhatCannotFit(cid, root.sizeBytes)
    if (root.kind === 'file') await this.#file(cid, root, { signal, load: this.load })
    else await this.#directory(cid, signal)
    this.#push({ type: 'progress', doneBytes: root.sizeBytes, totalBytes: root.sizeBytes })
    return { kind: root.kind, sizeBytes: root.sizeBytes }
  }

  /**
   * Rejects a file or folder whose declared size exceeds the disk's capacity, before anything is
   * written.
   */
  async #refuseWhatCannotFit(cid: CID, sizeBytes: number): Promise<void> {
    if (sizeBytes > (this.sizeBytesMax ?? sizeBytes)) {
      const message = `${formatCid(cid)} has ${sizeBytes} bytes, but only ${this.sizeBytesMax} are allowed`
      throw new DpsError('RESOURCE_EXHAUSTED', message)
    }
    const { store, isOfCluster } = this.#components
    const { freeBytes, bytes } = await store.stats()
    if (sizeBytes <= freeBytes + bytes) return
    if (this.isOptional && (await isOfCluster?.(cid))) return
    throw new DpsError(
      'RESOURCE_EXHAUSTED',
      `not enough free space: the download needs ${sizeBytes} bytes, but the disk has only ${freeBytes} free`,
      { hint: `download part of it with: dps-node cat ${formatCid(cid)} --offset N --length N` },
    )
  }

  async #directory(cid: CID, signal: AbortSignal): Promise<void> {
    const controller = childController(signal)
    /** Maps each file in progress, in walk order, to the total size of all files before it. */
    const running = new Map<Promise<void>, number>()
    let walkedBytes = 0
    let onGroupEnded = () => {}
    let failure: { error: unknown } | undefined
    const maxEntries = this.maxEntries
    const options = { signal: controller.signal, ...(maxEntries && { maxEntries }) }
    const small = this.#smallFileFetcher(controller.signal)
    const report = everyMs(PROGRESS_EVERY_MS, () => {
      const [storedBytes = walkedBytes] = running.values()
      const sizeBytes = this.#totalBytes
      this.#push({ type: 'folder', cid: formatCid(cid), sizeBytes, storedBytes })
    })
    try {
      for await (const { entry, isRepeated } of walkFolder(cid, this.load, options)) {
        if (isRepeated) {
          walkedBytes += entry.sizeBytes
          this.#doneBytes += entry.sizeBytes
          this.#progress()
        }
        if (entry.kind !== 'file') continue
        const fetch = () => this.#entryFile(entry, small, controller.signal)
        const task = (entry.sizeBytes <= SMALL_BYTES_MAX ? fetch() : this.#limit.run(fetch))
          .catch((error) => {
            failure ??= { error }
            controller.abort(error)
          })
          .finally(() => {
            running.delete(task)
            if (this.reportsFolder && failure === undefined) report()
            if (running.size <= GROUP_FILES) onGroupEnded()
          })
        running.set(task, walkedBytes)
        walkedBytes += entry.sizeBytes
        if (running.size >= 2 * GROUP_FILES) {
          await new Promise<void>((resolve) => {
            onGroupEnded = resolve
          })
        }
      }
    } catch (error) {
      failure ??= { error }
    }
    await Promise.all(running.keys())
    controller.dispose()
    if (failure !== undefined) throw failure.error
  }

  #smallFileFetcher(signal: AbortSignal): SmallFileFetcher {
    const { store } = this.#components
    const get = (digest: Digest) => getIfIntact(store, digest, signal)
    const components = { store, getIfIntact: get, session: this.#session, lease: this.#lease }
    return new SmallFileFetcher(components, signal)
  }

  async #entryFile(
    entry: Extract<DirectoryEntry, { cid: CID }>,
    small: SmallFileFetcher,
    signal: AbortSignal,
  ): Promise<void> {
    if (kindOf(entry.cid) === 'chunk') {
      await this.#smallRun([{ digest: digestOf(entry.cid), sizeBytes: entry.sizeBytes }], signal)
      return
    }
    const fetchedBytes = entry.sizeBytes <= SMALL_BYTES_MAX ? await small.fetch(entry) : undefined
    if (fetchedBytes !== undefined) {
      this.chunks++
      this.fetchedBytes += fetchedBytes
      this.#doneBytes += entry.sizeBytes
      return this.#progress()
    }
    const load = this.#keeping(entry.cid)
    const root = await openEntry(entry, load, { signal })
    if (root.kind === 'file') await this.#file(entry.cid, root, { signal, load })
  }

  /**
   * Returns a manifest loader that caches `root`, because fetching a file needs its root several
   * times.
   */
  #keeping(root: CID): LoadManifest {
    let kept: Promise<Uint8Array> | undefined
    return (cid, options) => {
      if (!cid.equals(root)) return this.load(cid, options)
      kept ??= Promise.resolve(this.load(cid, options))
      return kept
    }
  }

  async #file(cid: CID, root: Root & { kind: 'file' }, init: FileInit): Promise<void> {
    const { signal } = init
    this.chunks += root.chunks
    const missing = await this.#missingBytes(cid, init)
    if (missing === 0) {
      this.#doneBytes += root.sizeBytes
      this.#progress()
      return
    }
    const small = root.sizeBytes <= SMALL_BYTES_MAX
    const digest = small
      ? await this.#smallFile(cid, init, missing === root.sizeBytes)
      : await this.#longFile(cid, root.chunks, signal)
    const expected = root.sha256 ?? (await this.#components.hashOf?.(cid))
    if (digest !== undefined && expected !== undefined && !equal(digest, expected))
      throw wrongFileHash(cid)
  }

  async #missingBytes(cid: CID, { signal, load }: FileInit): Promise<number> {
    let missing = 0
    for await (const refs of batches(fileChunks(cid, load, { signal }), LOOKUP_CHUNKS)) {
      const here = await this.#components.store.has(
        refs.map(({ digest }) => digest),
        { lease: this.#lease, signal },
      )
      for (const [i, ref] of refs.entries()) if (!here[i]) missing += ref.sizeBytes
    }
    return missing
  }

  async #smallFile(
    cid: CID,
    { signal, load }: FileInit,
    isAllMissing: boolean,
  ): Promise<Digest | undefined> {
    const refs: ChunkRef[] = []
    for await (const ref of fileChunks(cid, load, { signal })) refs.push(ref)
    const bytes = Buffer.concat(await this.#smallRun(refs, signal, isAllMissing))
    // The hash of a single chunk is its digest, which was verified when the chunk arrived.
    return refs.length === 1 ? refs[0]!.digest : this.#components.hashes.digest(bytes)
  }

  async #smallRun(
    refs: readonly ChunkRef[],
    signal: AbortSignal,
    isAllMissing = false,
  ): Promise<Uint8Array[]> {
    const { store } = this.#components
    const all: Uint8Array[] = []
    for (const { digest, sizeBytes } of refs) {
      const cid = cidOf('chunk', digest)
      const options = { signal, lease: this.#lease }
      const [here] = isAllMissing ? [false] : await store.has([digest], options)
      const local = here ? await getIfIntact(store, digest, signal) : undefined
      const bytes = local ?? (await this.#session.fetch({ cid, sizeBytes }, undefined, { signal }))
      if (local === undefined) await store.put([{ digest, kind: 'chunk', bytes }], options)
      all.push(bytes)
      if (!here) this.fetchedBytes += sizeBytes
      this.#doneBytes += sizeBytes
      this.#progress()
    }
    return all
  }

  /**
   * Fetches and stores a large file in batches of consecutive chunks.
   *
   * @returns the hash of the whole file, or undefined if it has only one chunk
   */
  async #longFile(cid: CID, chunks: number, signal: AbortSignal): Promise<Digest | undefined> {
    const { hashes, slabs } = this.#components
    const whole = chunks > 1 ? hashes.stream() : undefined
    try {
      await fetchInRuns(fileChunks(cid, this.load, { signal }), slabs, {
        signal,
        fill: (run, signal) => this.#run(run, signal),
        consume: (bytes) => whole?.update(bytes),
        release: (run) => this.offer?.release(run.map(({ digest }) => digest)),
      })
      return await whole?.digest()
    } finally {
      whole?.close()
    }
  }

  async #run(run: ChunkRun, signal: AbortSignal): Promise<void> {
    const { store } = this.#components
    const here = await store.has(
      run.map(({ digest }) => digest),
      { lease: this.#lease, signal },
    )
    const fetched = await allSettledOrThrow(
      run.map(async ({ digest, into, offset }, i) => {
        const local = here[i] ? await getIfIntact(store, digest, signal) : undefined
        if (local !== undefined) copyBytes(into, local)
        else {
          const ref = { cid: cidOf('chunk', digest), sizeBytes: into.length, offset }
          await this.#session.fetch(ref, into, { signal })
        }
        this.#doneBytes += into.length
        this.#progress()
        return local === undefined ? { digest, bytes: into, kind: 'chunk' as const } : undefined
      }),
    )
    const fresh = fetched.filter((chunk) => chunk !== undefined)
    if (fresh.length > 0) {
      await store.put(fresh, { signal, lease: this.#lease })
      for (const { bytes } of fresh) this.fetchedBytes += bytes.length
    }
  }
}

/** Returns a locally stored chunk, or undefined if it is missing or corrupt. */
export async function getIfIntact(
  store: Pick<ChunkStore, 'get'>,
  digest: Digest,
  signal?: AbortSignal,
): Promise<Uint8Array | undefined> {
  try {
    return (await store.get(digest, { signal }))?.bytes
  } catch (error) {
    if (error instanceof DpsError && error.code === 'DATA_LOSS') return undefined
    throw error
  }
}

function equal(a: Uint8Array, b: Uint8Array): boolean {
  return Buffer.compare(a, b) === 0
}
