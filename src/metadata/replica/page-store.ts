/**
 * Stores the pages of sealed states in LevelDB. The number of a version is the index of the log entry at
 * which it was sealed. Versions share pages. A *use* of a page is a range of consecutive versions that all
 * contain the page. So a new version writes only the differences from the version before.
 *
 * | key | value |
 * |---|---|
 * | `v/` version | root (32 bytes) |
 * | `l/` | u64 index and name of the epoch that the state of the newest version had reached |
 * | `k/` | the id of the key with which all pages are encrypted |
 * | `i/` name (32 bytes) | u64 number, u64 version in which its latest use began, u32 uses |
 * | `e/` version, name | u64 version in which the use began that ended before this version |
 *
 * The pages themselves have numbers, see `page-files.ts`. They are compressed with raw DEFLATE, then encrypted if
 * there is a key.
 */
import { rm } from 'node:fs/promises'
import { deflateRawSync, inflateRawSync } from 'node:zlib'
import { assert, DpsError, toDpsError, yieldEvery } from '../../base/index.js'
import {
  type HistoryKey,
  type HistoryKeys,
  keyIdOf,
  type NewPage,
  type PageName,
  type PageSource,
  pageName,
  type TreeUpdate,
} from '../../chain/index.js'
import { levelError, openFullyChecked } from '../../leveldb/index.js'
import {
  bytesOfKey,
  type EpochPosition,
  type KeyPart,
  keyOf,
  rangeOf,
  readU64,
  textOfKey,
} from '../machine/index.js'
import { type OpenDb, type PageBatch, PageFiles } from './page-files.js'

/** A sealed state whose pages are all stored. */
export interface SealedVersion {
  /** The index of the log entry at which the state was sealed. */
  readonly index: number
  readonly root: PageName
}

/** The differences of a version from the one before. */
export interface NextVersion extends TreeUpdate {
  /** Further pages that only the new version has. They were passed to `stage`. */
  readonly staged?: ReadonlySet<PageName>
  /** Tells later whether the version is in the past of a state. */
  readonly position?: EpochPosition
}

interface Use {
  /** The number under which the page is stored. */
  number: number
  /** The version in which the latest use of the page began. */
  since: number
  /**
   * A page that is removed and written again later has several uses. It is deleted when no stored version is
   * in any of them.
   */
  uses: number
}

/** This store has a database of its own, so these prefixes are not in the list of the state's. */
const KEY = { versions: 'v/', uses: 'i/', ended: 'e/', key: 'k/', latest: 'l/' } as const
const USES_HEX = Buffer.from(KEY.uses).toString('hex')
const PAGE_BYTES_MAX = 2 ** 16
const NAME_BYTES = 32
/** Reading or compressing this many pages takes about two milliseconds. */
const TURN_PAGES = 32
/** Pages that are encrypted in one write. */
const ENCRYPTED_TOGETHER = 512

interface PageStoreStart {
  versions: SealedVersion[]
  keys: HistoryKeys | undefined
}

/** Where the pages of this directory go when they are damaged. */
export function asideOf(path: string): string {
  return `${path}.damaged`
}

/** Decrypts and decompresses a stored page. @throws if it is corrupt, and FAILED_PRECONDITION if its key is not known */
export function unpackPage(stored: Uint8Array, keys: HistoryKeys | undefined): Uint8Array {
  const compressed = keyIdOf(stored) === undefined ? stored : keys!.decrypt(stored)
  return inflateRawSync(compressed, { maxOutputLength: PAGE_BYTES_MAX, chunkSize: 4096 })
}

/** All changes must be made one after the other. Reading is possible at any time. */
export class PageStore implements PageSource {
  readonly #path: string
  readonly #files: PageFiles
  #versions: SealedVersion[]
  #readers = 0
  readonly #damaged = new Set<PageName>()
  /** The numbers of the pages that {@link stage} has written. */
  readonly #staged = new Map<PageName, number>()
  /** Called when a reader has found a damaged page. */
  onDamage: () => void = () => {}

  readonly #keys: HistoryKeys | undefined
  /** Encrypts new pages. */
  #key: HistoryKey | undefined

  private constructor(path: string, files: PageFiles, { versions, keys }: PageStoreStart) {
    this.#path = path
    this.#keys = keys
    this.#files = files
    this.#versions = versions
  }

  /**
   * @param openDb opens each of its databases
   * @throws DATA_LOSS if the files are damaged, RESOURCE_EXHAUSTED if the disk is full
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
      // The first version is stored in several steps. If no version exists, these steps were interrupted.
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

  /** True while somebody reads. Then no version may be removed. */
  get isRead(): boolean {
    return this.#readers > 0
  }

  /** Call this before choosing a version to read. @returns a function to be called once, after reading */
  read(): () => void {
    this.#readers++
    return () => {
      this.#readers--
    }
  }

  /** The stored versions, the oldest first. */
  get versions(): readonly SealedVersion[] {
    return this.#versions
  }

  /** The position of the newest version, if it is known. */
  get position(): EpochPosition | undefined {
    const value = this.#read(KEY.latest)
    return value && { index: readU64(value, 0), epoch: textOfKey(value.subarray(8)) }
  }

  get(name: PageName): Uint8Array | undefined {
    try {
      const number = this.#useOf(name)?.number ?? this.#staged.get(name)
      const stored = number === undefined ? undefined : this.#files.page(number)
      return stored && unpackPage(stored, this.#keys)
    } catch (cause) {
      if (cause instanceof DpsError && cause.code !== 'DATA_LOSS') throw cause
      this.reportDamage(name)
      throw new DpsError('DATA_LOSS', `page ${name} is damaged`, { cause })
    }
  }

  /** Returns the page if it is stored and its bytes have the right hash. Otherwise undefined. */
  intact(name: PageName): Uint8Array | undefined {
    try {
      const bytes = this.get(name)
      if (bytes === undefined || pageName(bytes) === name) return bytes
      this.reportDamage(name)
    } catch (error) {
      if (toDpsError(error).code !== 'DATA_LOSS') throw error
    }
    return undefined
  }

  /** The pages that readers have found damaged or missing, and that were not replaced since. */
  get damaged(): ReadonlySet<PageName> {
    return this.#damaged
  }

  reportDamage(name: PageName): void {
    this.#damaged.add(name)
    this.onDamage()
  }

  /**
   * Encrypts all pages with this key, also those that are stored already, and deletes damaged ones that were moved aside.
   * Does nothing if that was done before. After an interruption, it can be repeated.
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
    // Until then, the files still contain the pages as they were. The key is noted last, so a crash repeats this.
    await this.#files.compactPages()
    // An empty store has just replaced those pages, and still needs them.
    if (this.#versions.length > 0) await rm(asideOf(this.#path), { recursive: true, force: true })
    await this.#files.write(async (batch) => put(batch, [KEY.key], Buffer.from(key.id, 'hex')))
  }

  /** An empty page takes the place of a damaged one. Readers then report it, and it is replaced. */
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

  /** The names of all stored pages. */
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
   * Stores pages of the first version, before `add` stores the version itself. So they don't have to fit into
   * the memory.
   */
  async addPages(index: number, pages: Iterable<NewPage>): Promise<void> {
    assert(this.#versions.length === 0, 'later versions are stored as a whole')
    await this.#files.write((batch) => this.#putPages(batch, index, pages))
  }

  /**
   * Writes pages that the next version may need, so they don't have to fit into the memory. They can be read until the next
   * `add` or `remove`. They count as free until `add` names them, so an interruption leaves nothing behind for good.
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
   * Stores the next version, all or nothing. It survives power loss once this resolves.
   *
   * @param update the differences from the version before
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
   * Stores pages of a version that is older than the newest one, before `insert` stores the version itself. A
   * repetition after an interruption is harmless.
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
        if (known !== undefined && this.#damaged.has(name)) {
          batch.replacePage(number, this.#pack(bytes))
        }
        // The new use ends before the next version. Another use that ends there may begin earlier.
        const ended = this.#read(KEY.ended, next.index, bytesOfHex(name))
        if (ended !== undefined && readU64(ended, 0) <= index) continue
        put(batch, [KEY.ended, next.index, bytesOfHex(name)], u64(index))
        const uses = (known?.uses ?? 0) + (ended === undefined ? 1 : 0)
        putUse(batch, name, { number, since: known?.since ?? index, uses })
      }
    })
    for (const { name } of pages) this.#damaged.delete(name)
  }

  /** Stores a version whose pages were added by `addOlderPages`. */
  async insert(version: SealedVersion): Promise<void> {
    await this.#files.write(async (batch) => {
      put(batch, [KEY.versions, version.index], bytesOfHex(version.root))
    })
    this.#versions = [...this.#versions, version].sort((a, b) => a.index - b.index)
  }

  /** Replaces damaged pages. */
  async replace(pages: Iterable<NewPage>): Promise<void> {
    await this.#files.write(async (batch) => {
      for (const { name, bytes } of pages) {
        const since = this.#versions[0]?.index ?? 0
        const use = this.#useOf(name)
        if (use !== undefined) batch.replacePage(use.number, this.#pack(bytes))
        else putUse(batch, name, { number: batch.addPage(this.#pack(bytes)), since, uses: 1 })
      }
    })
    for (const { name } of pages) this.#damaged.delete(name)
  }

  async #putPages(batch: PageBatch, since: number, pages: Iterable<NewPage>): Promise<void> {
    const turn = yieldEvery(TURN_PAGES)
    for (const { name, bytes } of pages) {
      const known = this.#useOf(name)
      const number = known?.number ?? batch.addPage(this.#pack(bytes))
      // Before the first version, a known page is from an attempt that was interrupted.
      const earlier = this.#versions.length === 0 ? 0 : (known?.uses ?? 0)
      putUse(batch, name, { number, since, uses: earlier + 1 })
      await turn()
    }
  }

  /** Deletes an old version, with the pages that no other one has. The newest version stays. */
  async remove(index: number): Promise<void> {
    const at = this.#versions.findIndex((version) => version.index === index)
    const next = this.#versions[at + 1]
    if (at === -1 || next === undefined) return
    const previous = this.#versions[at - 1]?.index ?? 0
    // Before its pages are deleted, so that nobody begins to read them.
    this.#versions = this.#versions.toSpliced(at, 1)
    // Before the oldest version there may be uses of versions whose pages never arrived completely.
    const ended = await this.#endedUses(at === 0 ? 0 : index + 1, next.index)
    const left = new Map<PageName, Use>()
    await this.#files.write(async (batch) => {
      const turn = yieldEvery(TURN_PAGES)
      for (const { key, name, since } of ended) {
        await turn()
        // An earlier version is still in this use.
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
    // Nobody needs the damaged pages that only this version had.
    for (const name of this.#damaged)
      if (this.#useOf(name) === undefined) this.#damaged.delete(name)
  }

  /** The uses that ended before one of these versions. */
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

/** Big-endian, eight bytes each. */
function u64(...values: number[]): Uint8Array {
  return bytesOfKey(keyOf('', ...values))
}

function bytesOfHex(name: PageName): Uint8Array {
  return new Uint8Array(Buffer.from(name, 'hex'))
}

function hexOf(bytes: Uint8Array, at: number): string {
  return Buffer.from(textOfKey(bytes.subarray(at, at + NAME_BYTES)), 'latin1').toString('hex')
}
