/**
 * Stores the pages of sealed states in LevelDB. Each stored state is a *version*, numbered by the
 * index of the log entry at which it was sealed.
 *
 * Versions share most of their pages, so the store doesn't keep a page list per version. Instead it
 * tracks *uses*: a use is a run of consecutive versions that all contain a page. Adding a version
 * records only the uses that start and end there, and removing one visits only the uses that ended
 * with it. The cost of both depends on the size of the change rather than on the size of the state.
 *
 * A version becomes visible only after all of its pages are durable, and the newest version is
 * never removed. Callers must serialize all changes, and must not remove a version while `isRead`
 * is true. Pages that readers find corrupt are collected in `corrupt` until they are replaced.
 *
 * | key | value |
 * |---|---|
 * | `v/` version | root (32 bytes) |
 * | `l/` | u64 index and name of the epoch that the newest version's state had reached |
 * | `k/` | the id of the key that all pages are encrypted with |
 * | `i/` name (32 bytes) | u64 page number, u64 version at which its latest use started, u64 number of uses |
 * | `e/` version, name | for a use that ended just before this version, the u64 version at which it started |
 *
 * The pages themselves are stored by number; see `page-files.ts`. They are compressed with raw
 * DEFLATE, and then encrypted if there is a key.
 */
import { rm } from 'node:fs/promises'
import { deflateRawSync, inflateRawSync } from 'node:zlib'
import { assert, DpsError, toDpsError, yieldEvery } from '../../base/index.js'
import { levelError, openFullyChecked } from '../../leveldb/index.js'
import {
  type HistoryKey,
  type HistoryKeys,
  keyIdOf,
  type NewPage,
  type PageName,
  type PageSource,
  pageName,
  type TreeUpdate,
} from '../../signed-history/index.js'
import {
  bytesOfKey,
  type EpochPosition,
  type KeyPart,
  keyOf,
  rangeOf,
  readU64,
  textOfKey,
} from '../state-machine/index.js'
import { type OpenDb, type PageBatch, PageFiles } from './page-files.js'

/** A sealed state whose pages are all stored. */
export interface SealedVersion {
  /** The index of the log entry at which the state was sealed. */
  readonly index: number
  readonly root: PageName
}

/** The differences between a new version and the previous one. */
export interface NextVersion extends TreeUpdate {
  /**
   * Additional pages that only the new version contains, and that were already written with
   * `stage`.
   */
  readonly staged?: ReadonlySet<PageName>
  /**
   * The log position of this version, used later to check whether it is part of a given state's
   * history.
   */
  readonly position?: EpochPosition
}

interface Use {
  /** The number under which the page is stored. */
  number: number
  /** The version at which the page's latest use started. */
  since: number
  /**
   * Number of uses of the page, where a use is a run of consecutive versions that contain it. A
   * page that is removed and later added again has several. The page is deleted once none of its
   * uses includes a stored version.
   */
  uses: number
}

/**
 * Key prefixes of the page store. They are not listed with the replicated state's prefixes, because
 * the store has its own database.
 */
const KEY = { versions: 'v/', uses: 'i/', ended: 'e/', key: 'k/', latest: 'l/' } as const
const USES_HEX = Buffer.from(KEY.uses).toString('hex')
const PAGE_BYTES_MAX = 2 ** 16
const NAME_BYTES = 32
/**
 * Number of pages to process before yielding to the event loop. Reading or compressing this many
 * takes about two milliseconds.
 */
const TURN_PAGES = 32
/** Number of pages that are re-encrypted in one write. */
const ENCRYPTED_TOGETHER = 512

interface PageStoreStart {
  versions: SealedVersion[]
  keys: HistoryKeys | undefined
}

/** Returns the path that a pages directory is moved to when it is corrupt. */
export function corruptPathOf(path: string): string {
  return `${path}.damaged`
}

/**
 * Decrypts and decompresses a stored page. Throws if the page is corrupt.
 *
 * @throws FAILED_PRECONDITION if the page's key is unknown
 */
export function unpackPage(stored: Uint8Array, keys: HistoryKeys | undefined): Uint8Array {
  const compressed = keyIdOf(stored) === undefined ? stored : keys!.decrypt(stored)
  return inflateRawSync(compressed, { maxOutputLength: PAGE_BYTES_MAX, chunkSize: 4096 })
}

/**
 * Stores the pages of a replica's sealed states. Callers must serialize all changes, but may read
 * at any time.
 */
export class PageStore implements PageSource {
  readonly #path: string
  readonly #files: PageFiles
  #versions: SealedVersion[]
  #readers = 0
  readonly #corrupt = new Set<PageName>()
  /** The numbers of the pages that {@link stage} has written, by page name. */
  readonly #staged = new Map<PageName, number>()
  /** Called when a reader finds a corrupt page. */
  onCorruption: () => void = () => {}

  readonly #keys: HistoryKeys | undefined
  /** The key used to encrypt new pages. */
  #key: HistoryKey | undefined

  private constructor(path: string, files: PageFiles, { versions, keys }: PageStoreStart) {
    this.#path = path
    this.#keys = keys
    this.#files = files
    this.#versions = versions
  }

  /**
   * Opens the page store at `path`, creating it if necessary.
   *
   * @param openDb opens each of the store's databases
   * @throws DATA_LOSS if the files are corrupt
   * @throws RESOURCE_EXHAUSTED if the disk is full
   */
  static async open(
    path: string,
    keys?: HistoryKeys,
    openDb: OpenDb = (path, init) => openFullyChecked(path, init, () => {}),
  ): Promise<PageStore> {
    const files = await PageFiles.open(path, openDb)
    try {
      const versions: SealedVersion[] = []
      for (const [key, value] of await files.rows(rangeOf(KEY.versions))) {
        versions.push({ index: readU64(key, 2), root: hexOf(value, 0) })
      }
      // The first version is stored in several steps. If no version exists, any pages are left over
      // from an interrupted attempt.
      if (versions.length === 0) await files.clear()
      const store = new PageStore(path, files, { versions, keys })
      const id = store.#keyId()
      store.#key = id === undefined ? undefined : keys?.find(id)
      return store
    } catch (error) {
      await files.close()
      throw levelError(error, path)
    }
  }

  /** True while there are active readers, in which case no version may be removed. */
  get hasReaders(): boolean {
    return this.#readers > 0
  }

  /**
   * Registers a reader, which prevents versions from being removed. Call this before choosing a
   * version to read.
   *
   * @returns a function that must be called exactly once, when reading has finished
   */
  read(): () => void {
    this.#readers++
    return () => {
      this.#readers--
    }
  }

  /** The stored versions, oldest first. */
  get versions(): readonly SealedVersion[] {
    return this.#versions
  }

  /** The log position of the newest version, if it is known. */
  get position(): EpochPosition | undefined {
    const value = this.#read(KEY.latest)
    return value && { index: readU64(value, 0), epoch: textOfKey(value.subarray(8)) }
  }

  /**
   * Returns a page, decrypted and decompressed, or undefined if it is not stored. The page's hash
   * is not verified.
   *
   * @throws DATA_LOSS if the page can't be read or decoded
   */
  get(name: PageName): Uint8Array | undefined {
    try {
      const number = this.#useOf(name)?.number ?? this.#staged.get(name)
      const stored = number === undefined ? undefined : this.#files.page(number)
      return stored && unpackPage(stored, this.#keys)
    } catch (cause) {
      if (cause instanceof DpsError && cause.code !== 'DATA_LOSS') throw cause
      this.reportCorruption(name)
      throw new DpsError('DATA_LOSS', `page ${name} is damaged`, { cause })
    }
  }

  /** Returns a page if it is stored and its hash matches its name, or undefined otherwise. */
  intact(name: PageName): Uint8Array | undefined {
    try {
      const bytes = this.get(name)
      if (bytes === undefined || pageName(bytes) === name) return bytes
      this.reportCorruption(name)
    } catch (error) {
      if (toDpsError(error).code !== 'DATA_LOSS') throw error
    }
    return undefined
  }

  /**
   * The pages that readers have found to be corrupt or missing, and that have not been replaced
   * yet.
   */
  get corrupt(): ReadonlySet<PageName> {
    return this.#corrupt
  }

  /** Records that a page is corrupt or missing, and calls `onCorruption` so that it can be repaired. */
  reportCorruption(name: PageName): void {
    this.#corrupt.add(name)
    this.onCorruption()
  }

  /**
   * Encrypts all existing and future pages with this key, and deletes any corrupt store that was
   * moved aside. Does nothing if the pages already use this key, and is safe to repeat after an
   * interruption.
   */
  async encryptWith(key: HistoryKey | undefined): Promise<void> {
    if (key === undefined || this.#keyId() === key.id) return
    this.#key = key
    const encrypt = (pages: readonly [number, Uint8Array][]) =>
      this.#files.write(async (batch) => {
        const turn = yieldEvery(TURN_PAGES)
        for (const [number, stored] of pages) {
          batch.replacePage(number, this.#pack(this.#readable(stored)))
          await turn()
        }
      })
    let pages: [number, Uint8Array][] = []
    for await (const page of this.#files.pages()) {
      if (keyIdOf(page[1]) === key.id || pages.push(page) < ENCRYPTED_TOGETHER) continue
      await encrypt(pages)
      pages = []
    }
    await encrypt(pages)
    // The files contain the old versions of the pages until they are compacted. The key id is
    // recorded last, so that this is repeated after a crash.
    await this.#files.compactPages()
    // An empty store has only just replaced the corrupt one, and still needs to salvage its pages.
    if (this.#versions.length > 0)
      await rm(corruptPathOf(this.#path), { recursive: true, force: true })
    await this.#files.write(async (batch) => put(batch, [KEY.key], Buffer.from(key.id, 'hex')))
  }

  /**
   * Unpacks a stored page, substituting an empty page if it is corrupt. Readers then report that
   * page, and it gets repaired.
   */
  #readable(stored: Uint8Array): Uint8Array {
    try {
      return unpackPage(stored, this.#keys)
    } catch (error) {
      if (error instanceof DpsError && error.code !== 'DATA_LOSS') throw error
      return new Uint8Array(0)
    }
  }

  #keyId(): string | undefined {
    const id = this.#read(KEY.key)
    return id && Buffer.from(id).toString('hex')
  }

  #pack(page: Uint8Array): Uint8Array {
    const compressed = deflateRawSync(page)
    return this.#key === undefined ? compressed : this.#key.encrypt(compressed)
  }

  /** Returns the names of all stored pages. */
  async names(): Promise<PageName[]> {
    const rows = await this.#files.rows(rangeOf(KEY.uses))
    return rows.map(([key]) => hexOf(key, 2))
  }

  #useOf(name: PageName): Use | undefined {
    const value = this.#files.get(Buffer.from(`${USES_HEX}${name}`, 'hex'))
    return (
      value && { number: readU64(value, 0), since: readU64(value, 8), uses: readU64(value, 16) }
    )
  }

  #read(...key: KeyPart[]): Uint8Array | undefined {
    return this.#files.get(bytesOfKey(keyOf(...key)))
  }

  /**
   * Stores a batch of the first version's pages ahead of `add`, so that they don't all have to fit
   * in memory at once.
   */
  async addPages(index: number, pages: Iterable<NewPage>): Promise<void> {
    assert(this.#versions.length === 0, 'later versions are stored as a whole')
    await this.#files.write((batch) => this.#putPages(batch, index, pages))
  }

  /**
   * Writes pages that the next version may need ahead of `add`, so that they don't all have to fit
   * in memory at once. Staged pages can be read until the next `add` or `remove`. They count as
   * free until `add` references them, so an interruption doesn't leak space.
   */
  async stage(pages: ReadonlyMap<PageName, Uint8Array>): Promise<void> {
    const numbers = new Map<PageName, number>()
    await this.#files.write(async (batch) => {
      const turn = yieldEvery(TURN_PAGES)
      for (const [name, bytes] of pages) {
        const number = batch.addPage(this.#pack(bytes))
        batch.freePage(number)
        numbers.set(name, number)
        await turn()
      }
    })
    for (const [name, number] of numbers) this.#staged.set(name, number)
  }

  /**
   * Atomically stores the next version. It survives power loss once the promise resolves.
   *
   * @param update the differences from the previous version
   */
  async add(
    index: number,
    { root, added, removed, staged = new Set(), position }: NextVersion,
  ): Promise<void> {
    const pages = [...added].map(([name, bytes]) => ({ name, bytes }))
    await this.#files.write(async (batch) => {
      await this.#putPages(batch, index, pages)
      const turn = yieldEvery(TURN_PAGES)
      for (const name of staged) {
        const known = this.#useOf(name)
        const number = known?.number ?? this.#staged.get(name)
        assert(number !== undefined, 'the page is staged')
        if (known === undefined) batch.keepPage(number)
        putUse(batch, name, { number, since: index, uses: (known?.uses ?? 0) + 1 })
        await turn()
      }
      for (const name of removed) {
        put(batch, [KEY.ended, index, bytesOfHex(name)], u64(this.#useOf(name)?.since ?? 0))
        await turn()
      }
      put(batch, [KEY.versions, index], bytesOfHex(root))
      if (position === undefined) batch.del(bytesOfKey(KEY.latest))
      else put(batch, [KEY.latest], bytesOfKey(keyOf(position.index, position.epoch)))
    })
    this.#versions = [...this.#versions, { index, root }]
    this.#staged.clear()
  }

  /**
   * Stores a batch of pages for a version that is older than the newest one, ahead of `insert`.
   * Safe to repeat after an interruption.
   */
  async addOlderPages(index: number, pages: Iterable<NewPage>): Promise<void> {
    const next = this.#versions.find((version) => version.index > index)
    assert(next !== undefined, 'a newer version is stored')
    await this.#files.write(async (batch) => {
      const turn = yieldEvery(TURN_PAGES)
      for (const { name, bytes } of pages) {
        await turn()
        const known = this.#useOf(name)
        const number = known?.number ?? batch.addPage(this.#pack(bytes))
        if (known !== undefined && this.#corrupt.has(name)) {
          batch.replacePage(number, this.#pack(bytes))
        }
        // The new use ends just before the next version. An existing use that ends there may
        // already start earlier.
        const ended = this.#read(KEY.ended, next.index, bytesOfHex(name))
        if (ended !== undefined && readU64(ended, 0) <= index) continue
        put(batch, [KEY.ended, next.index, bytesOfHex(name)], u64(index))
        const uses = (known?.uses ?? 0) + (ended === undefined ? 1 : 0)
        putUse(batch, name, { number, since: known?.since ?? index, uses })
      }
    })
    for (const { name } of pages) this.#corrupt.delete(name)
  }

  /** Registers an older version after `addOlderPages` has stored all of its pages. */
  async insert(version: SealedVersion): Promise<void> {
    await this.#files.write(async (batch) => {
      put(batch, [KEY.versions, version.index], bytesOfHex(version.root))
    })
    this.#versions = [...this.#versions, version].sort((a, b) => a.index - b.index)
  }

  /** Replaces corrupt or missing pages with intact copies. */
  async replace(pages: Iterable<NewPage>): Promise<void> {
    await this.#files.write(async (batch) => {
      for (const { name, bytes } of pages) {
        const since = this.#versions[0]?.index ?? 0
        const use = this.#useOf(name)
        if (use !== undefined) batch.replacePage(use.number, this.#pack(bytes))
        else putUse(batch, name, { number: batch.addPage(this.#pack(bytes)), since, uses: 1 })
      }
    })
    for (const { name } of pages) this.#corrupt.delete(name)
  }

  async #putPages(batch: PageBatch, since: number, pages: Iterable<NewPage>): Promise<void> {
    const turn = yieldEvery(TURN_PAGES)
    for (const { name, bytes } of pages) {
      const known = this.#useOf(name)
      const number = known?.number ?? batch.addPage(this.#pack(bytes))
      // If there is no version yet, a known page is left over from an interrupted attempt.
      const earlier = this.#versions.length === 0 ? 0 : (known?.uses ?? 0)
      putUse(batch, name, { number, since, uses: earlier + 1 })
      await turn()
    }
  }

  /**
   * Deletes an old version, along with the pages that no other version contains. The newest version
   * is never deleted.
   */
  async remove(index: number): Promise<void> {
    const at = this.#versions.findIndex((version) => version.index === index)
    const next = this.#versions[at + 1]
    if (at === -1 || next === undefined) return
    const previous = this.#versions[at - 1]?.index ?? 0
    // Remove the version from the list before deleting its pages, so that no reader starts using
    // them.
    this.#versions = this.#versions.toSpliced(at, 1)
    // Before the oldest version, there may be uses from versions that were never fetched
    // completely.
    const ended = await this.#endedUses(at === 0 ? 0 : index + 1, next.index)
    const left = new Map<PageName, Use>()
    await this.#files.write(async (batch) => {
      const turn = yieldEvery(TURN_PAGES)
      for (const { key, name, since } of ended) {
        await turn()
        // This use still includes an earlier stored version.
        if (since <= previous) continue
        batch.del(key)
        const use = left.get(name) ?? this.#useOf(name)
        if (use !== undefined) left.set(name, { ...use, uses: use.uses - 1 })
      }
      for (const [name, use] of left) {
        if (use.uses > 0) {
          putUse(batch, name, use)
          continue
        }
        batch.del(bytesOfKey(keyOf(KEY.uses, bytesOfHex(name))))
        batch.freePage(use.number)
      }
      batch.del(bytesOfKey(keyOf(KEY.versions, index)))
    })
    this.#staged.clear()
    await this.#files.deleteFree(left.size)
    // Corrupt pages that only this version contained no longer need to be repaired.
    for (const name of this.#corrupt)
      if (this.#useOf(name) === undefined) this.#corrupt.delete(name)
  }

  /** Returns the page uses that ended just before any version from `from` to `to`, inclusive. */
  async #endedUses(from: number, to: number) {
    const range = {
      gte: bytesOfKey(keyOf(KEY.ended, from)),
      lt: bytesOfKey(keyOf(KEY.ended, to + 1)),
    }
    const rows = await this.#files.rows(range)
    return rows.map(([key, value]) => ({
      key,
      name: hexOf(key, key.length - NAME_BYTES),
      since: readU64(value, 0),
    }))
  }

  /** Closes the store's databases. */
  async close(): Promise<void> {
    await this.#files.close()
  }
}

function put(batch: PageBatch, key: readonly KeyPart[], value: Uint8Array): void {
  batch.put(bytesOfKey(keyOf(...key)), value)
}

function putUse(batch: PageBatch, name: PageName, { number, since, uses }: Use): void {
  put(batch, [KEY.uses, bytesOfHex(name)], u64(number, since, uses))
}

/** Encodes each value as an 8-byte big-endian integer. */
function u64(...values: number[]): Uint8Array {
  return bytesOfKey(keyOf('', ...values))
}

function bytesOfHex(name: PageName): Uint8Array {
  return new Uint8Array(Buffer.from(name, 'hex'))
}

function hexOf(bytes: Uint8Array, at: number): string {
  return Buffer.from(textOfKey(bytes.subarray(at, at + NAME_BYTES)), 'latin1').toString('hex')
}
