/**
 * Stores the small files of a write under an erasure code.
 *
 * Files that arrive together form a bundle, which is coded as one extent and committed by one command.
 * A bundle stays in memory until every slice is durable. If a holder is missing or fails, or the bundle
 * is too small to deserve an extent, its files get full copies, and the rewriter codes them later.
 */
import type { CID } from 'multiformats/cid'
import type { ByteWindow } from '../base/index.js'
import { runs, toDpsError } from '../base/index.js'
import { digestKey, type ErasureCode } from '../content/index.js'
import { blocksOf, SLAB_BYTES } from '../ingest/index.js'
import {
  BUNDLES_LEVEL,
  contentOf,
  DEFAULT_POLICY,
  extentWith,
  type PutItem,
  policyOfNew,
  readFeatureLevel,
  type View,
} from '../metadata/index.js'
import type { NewChunk } from '../store/index.js'
import type { Copies, ExtentCopies } from './copies.js'
import { type EndedExtent, type ExtentWriter, isWorthCoding, SMALL_BYTES } from './extent-writer.js'

/** Minimum size, in bytes, of a coded bundle. Each coded extent adds several rows to the state. */
const CODED_BYTES_MIN = 1024 * 1024
/** Number of full bundles that fit into the window, so that some are sent while others are synced. */
const BUNDLES_PER_WINDOW = 4

/** A small file that has not been sent yet. */
export interface BufferedFile {
  cid: CID
  sizeBytes: number
  /** Its chunks and manifests. The bundle that stores the file empties this list. */
  blocks: NewChunk[]
}

export interface BundlesComponents {
  code: ErasureCode
  /** The storage policy that has this code. */
  policy: string
  copies: Pick<Copies, 'beginOwn'>
  /** Starts a coded extent with a holder for every slice, or returns undefined. */
  beginAttempt(): ExtentCopies | undefined
  writerOf(copies: ExtentCopies): ExtentWriter
  /** Limits the memory of the bundles that are being stored, across all writes. */
  window: ByteWindow
  /** Makes the blocks on this node durable. */
  barrier(): Promise<void>
  view(): Promise<View>
  signal: AbortSignal
}

/** A file in a bundle, with its entry if that is known. */
type BundledFile = BufferedFile & { item?: PutItem | undefined }

/** Where each file was stored, by {@link keyOf}. */
type Stored = Map<string, EndedExtent>

/** Files that are stored together. Add them, and then call `seal` or `end`. */
export class Bundle {
  readonly #bundles: Bundles
  readonly #files = new Map<string, BundledFile>()
  #sizeBytes = 0
  #sealed: ReturnType<Bundles['store']> | undefined

  constructor(bundles: Bundles) {
    this.#bundles = bundles
  }

  get isFull(): boolean {
    return this.#sizeBytes >= this.#bundles.fullBytes
  }

  add(file: BufferedFile, item?: PutItem): this {
    const blocks = file.blocks.splice(0)
    if (this.#files.has(keyOf(file))) return this
    this.#files.set(keyOf(file), { ...file, blocks, item })
    this.#sizeBytes += file.sizeBytes
    return this
  }

  /** Starts storing the files. Resolves once they fit into the window, and never rejects. */
  seal(): Promise<void> {
    this.#sealed ??= this.#bundles.store([...this.#files.values()], this.#sizeBytes)
    this.#files.clear()
    return this.#sealed.admitted
  }

  /**
   * Seals the bundle, and waits until it is durable. Files that share an extent get the same object.
   *
   * @throws the errors of `ExtentWriter`
   */
  async end(file: BufferedFile): Promise<EndedExtent> {
    await this.seal()
    return (await this.#sealed!.stored).get(keyOf(file))!
  }
}

/** Stores the bundles of one write. */
export class Bundles {
  /** The size, in bytes, from which a bundle takes no more files. */
  readonly fullBytes: number
  readonly #components: BundlesComponents
  /** The files of the latest bundles, which may not be committed yet. */
  #recent: ReadonlySet<string>[] = []

  constructor(components: BundlesComponents) {
    this.#components = components
    this.fullBytes = components.window.sizeBytes / BUNDLES_PER_WINDOW
  }

  /** See {@link Bundle.seal}. */
  store(files: readonly BundledFile[], sizeBytes: number) {
    const { window, signal } = this.#components
    const earlier = this.#recent
    this.#recent = [new Set(files.map(keyOf)), ...earlier.slice(0, 2 * BUNDLES_PER_WINDOW)]
    // A tiny put doesn't queue behind an import.
    const isTiny = sizeBytes < CODED_BYTES_MIN
    const acquired = isTiny ? Promise.resolve(nothing) : window.acquire(sizeBytes, { signal })
    const stored = acquired.then((release) => this.#store(files, earlier).finally(release))
    stored.catch(nothing)
    return { stored, admitted: acquired.then(nothing, nothing) }
  }

  async #store(files: readonly BundledFile[], earlier: ReadonlySet<string>[]): Promise<Stored> {
    const view = await this.#components.view()
    const isNew = (file: BufferedFile) =>
      contentOf(view, file.cid.bytes) === undefined &&
      !earlier.some((keys) => keys.has(keyOf(file)))
    // Chunks of similar sizes need the least parity.
    const coded = files
      .filter((file) => this.#hasPolicy(view, file) && !hasCopies(view, file))
      .sort((a, b) => b.sizeBytes - a.sizeBytes)
    // Known files are only needed if the cluster has lost them, so they must not add to the new ones.
    const groups =
      readFeatureLevel(view) >= BUNDLES_LEVEL
        ? [coded.filter(isNew), coded.filter((file) => !isNew(file))]
        : coded.map((file) => [file])
    const stored: Stored = new Map()
    const keep = async (some: readonly BufferedFile[], end: Promise<EndedExtent | undefined>) => {
      const ended = await end
      if (ended !== undefined) for (const file of some) stored.set(keyOf(file), ended)
    }
    await Promise.all(groups.map((group) => keep(group, this.#code(group))))
    const left = files.filter((file) => !stored.has(keyOf(file)))
    // A silent holder is only replaced if its extent is small.
    const copied: BufferedFile[][] = []
    for await (const run of runs(left, SMALL_BYTES)) copied.push(run)
    await Promise.all(copied.map((run) => keep(run, this.#copy(run))))
    return stored
  }

  /** An extent is stored in one way, so a subfolder with its own policy must not share it. */
  #hasPolicy(view: View, { item }: BundledFile): boolean {
    if (item?.content.kind !== 'file' || item.content.policy !== DEFAULT_POLICY) return true
    try {
      return policyOfNew(view, item.place) === this.#components.policy
    } catch {
      // The commit reports what is wrong with the place.
      return true
    }
  }

  /** Resolves to undefined unless every slice has been stored. */
  async #code(files: readonly BufferedFile[]): Promise<EndedExtent | undefined> {
    const { code, beginAttempt, writerOf, signal } = this.#components
    const blocks = blocksOf(files).map((block) => ({ ...block, sizeBytes: block.bytes.length }))
    const sizeBytes = blocks.reduce((sum, block) => sum + block.sizeBytes, 0)
    const copies = sizeBytes >= CODED_BYTES_MIN && isWorthCoding(blocks, code) && beginAttempt()
    if (!copies) return undefined
    const writer = writerOf(copies)
    try {
      for await (const run of runs(blocks, SLAB_BYTES)) await writer.add(run)
      const ended = await writer.end(files.map(({ cid }) => cid))
      if (ended.copies > code.parity) return { ...ended, isBundle: files.length > 1 }
    } catch {
      signal.throwIfAborted()
    }
    await copies.abandon()
    return undefined
  }

  async #copy(files: readonly BufferedFile[], needsOwn = false): Promise<EndedExtent> {
    const { copies, writerOf, barrier, signal } = this.#components
    const own = copies.beginOwn([], { needsOwn })
    const writer = writerOf(own)
    try {
      await writer.add(blocksOf(files))
      // The commit's own barrier may have run before these blocks were stored.
      const ending = writer.end(files.map(({ cid }) => cid))
      const [ended] = await Promise.all([ending, own.isOwn && barrier()])
      return ended
    } catch (error) {
      if (own.isOwn || signal.aborted || toDpsError(error).reason === 'DISK_FULL') throw error
      // All chosen holders have failed. A copy on this node can be sent to others.
      await own.abandon()
      return this.#copy(files, true)
    }
  }
}

/** Checks whether the cluster has full copies of a file. Only another full copy can add to them. */
function hasCopies(view: View, { cid }: BufferedFile): boolean {
  const extent = extentWith(view, cid.bytes)
  return extent !== undefined && extent.coding === undefined
}

function keyOf({ cid }: BufferedFile): string {
  return digestKey(cid.bytes)
}

function nothing(): void {}
