/**
 * Manages one replica's page store. The store is opened on first use, because short-lived commands
 * rarely need it.
 */
import { rm } from 'node:fs/promises'
import { type DpsError, renamePath, toDpsError } from '../../base/index.js'
import type { OpenChecked } from '../../leveldb/index.js'
import type { Log } from '../../observability/index.js'
import type { HistoryKeys } from '../../signed-history/index.js'
import { corruptPathOf, PageStore } from './page-store.js'
import { SalvagedPages } from './salvaged-pages.js'

/**
 * Name of the folder that holds the pages of sealed states. It is stored next to the replica's
 * state.
 */
export const PAGES_DIRECTORY = 'pages'

export interface StoredPagesComponents {
  log: Log
  keys: HistoryKeys | undefined
  openChecked: OpenChecked
}

/**
 * Opens a replica's page store on demand, and moves it aside if it is corrupt. The sealer then
 * fills a new store from the state, from {@link salvaged} and from other members.
 */
export class StoredPages {
  readonly #log: Log
  readonly #path: string
  readonly #keys: HistoryKeys | undefined
  readonly #openChecked: OpenChecked
  /** The pages that can still be read from the store that was last moved aside. */
  readonly salvaged: SalvagedPages
  #opened: Promise<PageStore> | undefined
  /** The corruption that scrubbing found in the open files, if any. {@link reopen} clears it. */
  fileCorruption: DpsError | undefined
  /** Called when a reader finds a corrupt page, and when `fileCorruption` is set. */
  onCorruption: () => void = () => {}

  /**
   * Creates the manager without opening the store.
   *
   * @param path the pages directory
   */
  constructor({ log, keys, openChecked }: StoredPagesComponents, path: string) {
    this.#log = log
    this.#keys = keys
    this.#openChecked = openChecked
    this.#path = path
    this.salvaged = new SalvagedPages(corruptPathOf(path), keys)
  }

  /**
   * Returns the page store, opening it if necessary. A corrupt store is moved aside and replaced
   * with an empty one.
   *
   * @throws RESOURCE_EXHAUSTED if the disk is full
   */
  open(): Promise<PageStore> {
    return this.#opened ?? this.#keep(this.#open())
  }

  /**
   * Reopens the store after a failure, moving it aside first if it is corrupt. The previous
   * `PageStore` can no longer be used.
   */
  reopen(failure: unknown): Promise<PageStore> {
    const failed = this.#opened
    const reopen = async () => {
      await (await failed?.catch(() => undefined))?.close()
      const reason = this.fileCorruption ?? failure
      this.fileCorruption = undefined
      if (isCorruption(reason)) await this.#moveAside(reason)
      return this.#open()
    }
    return this.#keep(reopen())
  }

  #keep(opening: Promise<PageStore>): Promise<PageStore> {
    const opened = opening.then((store) => {
      store.onCorruption = () => this.onCorruption()
      return store
    })
    this.#opened = opened
    opened.catch(() => {
      this.#opened = undefined
    })
    return opened
  }

  async #open(): Promise<PageStore> {
    const onCorruption = (error: DpsError) => {
      this.fileCorruption = error
      this.onCorruption()
    }
    const open = () =>
      PageStore.open(this.#path, this.#keys, (path, init) =>
        this.#openChecked(path, init, onCorruption),
      )
    try {
      return await open()
    } catch (error) {
      if (!isCorruption(error)) throw error
      await this.#moveAside(error)
      return open()
    }
  }

  async #moveAside(err: unknown): Promise<void> {
    const movedTo = corruptPathOf(this.#path)
    await this.salvaged.close()
    await rm(movedTo, { recursive: true, force: true })
    await renamePath(this.#path, movedTo)
    this.#log.warn(
      { component: 'history', err, movedTo },
      'the pages of the history are corrupt; rebuilding them from the intact ones',
    )
  }

  /** Closes the page store, if it is open, and the salvaged pages. */
  async close(): Promise<void> {
    const store = await this.#opened?.catch(() => undefined)
    this.#opened = undefined
    await store?.close()
    await this.salvaged.close()
  }
}

function isCorruption(error: unknown): boolean {
  return toDpsError(error).code === 'DATA_LOSS'
}
