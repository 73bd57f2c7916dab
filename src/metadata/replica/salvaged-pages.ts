/**
 * Salvages the readable pages of a corrupt page store that was set aside. A page is identified by
 * its hash, so it is valid no matter where it was found. A replica can therefore fetch old states
 * from here just as it does from another member, which lets a single node keep its history.
 */
import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { type AbortOptions, batches, toDpsError } from '../../base/index.js'
import { type LevelDb, levelDb, openLevel, readableRows } from '../../leveldb/index.js'
import {
  type HistoryKeys,
  type NewPage,
  type PageName,
  pageName,
} from '../../signed-history/index.js'
import { unpackPage } from './page-store.js'
import type { RemotePageSource } from './state-fetcher.js'

/**
 * Name of a database inside the set-aside folder that maps page names to the salvaged pages, still
 * compressed and encrypted.
 */
const BY_NAME = 'by-name'
/** The key that is written last, to mark the salvage database as complete. */
const COMPLETE = Uint8Array.of(0)
const SIZES = { writeBufferSize: 4 << 20, maxFileSize: 8 << 20, cacheSize: 1 << 20 }
/** Number of pages to salvage per batch. Unpacking this many takes a few milliseconds. */
const PAGES_AT_ONCE = 64

/** A page source that serves the readable pages of a corrupt page store that was set aside. */
export class SalvagedPages implements RemotePageSource {
  readonly #path: string
  readonly #keys: HistoryKeys | undefined
  #db: LevelDb | undefined

  /**
   * Creates the page source without accessing the disk.
   *
   * @param path the folder that was set aside, which doesn't have to exist
   */
  constructor(path: string, keys: HistoryKeys | undefined) {
    this.#path = path
    this.#keys = keys
  }

  /** True if there is a set-aside page store to salvage pages from. */
  get canAsk(): boolean {
    return existsSync(this.#path)
  }

  /**
   * Returns the requested pages, omitting any that could not be salvaged. The first call scans the
   * whole folder. Calls must not overlap.
   */
  async fetch(names: readonly PageName[], options: AbortOptions = {}): Promise<NewPage[]> {
    if (!this.canAsk) return []
    this.#db ??= await this.#open(options)
    const found = await this.#db.getMany(names.map((name) => Buffer.from(name, 'hex')))
    const pages = found.flatMap((stored) => (stored && this.#pageOf(stored)) ?? [])
    return pages.filter(({ name }) => names.includes(name))
  }

  /** Closes the salvage database. The next {@link fetch} reopens it. */
  async close(): Promise<void> {
    const db = this.#db
    this.#db = undefined
    await db?.close()
  }

  async #open({ signal }: AbortOptions): Promise<LevelDb> {
    const path = join(this.#path, BY_NAME)
    const open = () => openLevel(() => levelDb(path, SIZES), path, { readsTables: true })
    const db = await open().catch(async (error) => {
      if (toDpsError(error).code !== 'DATA_LOSS') throw error
      await rm(path, { recursive: true })
      return open()
    })
    try {
      if (await db.has(COMPLETE)) return db
      const rows = readableRows(this.#path, { ranges: [], logs: [] })
      for await (const batch of batches(rows, PAGES_AT_ONCE)) {
        signal?.throwIfAborted()
        const puts = batch.flatMap(([, value]) => {
          const page = this.#pageOf(value)
          return page ? { type: 'put' as const, key: Buffer.from(page.name, 'hex'), value } : []
        })
        await db.batch(puts, { sync: true })
      }
      await db.put(COMPLETE, COMPLETE)
      return db
    } catch (error) {
      await db.close()
      throw error
    }
  }

  #pageOf(stored: Uint8Array): NewPage | undefined {
    try {
      const bytes = unpackPage(stored, this.#keys)
      return { name: pageName(bytes), bytes }
    } catch {
      return undefined
    }
  }
}
