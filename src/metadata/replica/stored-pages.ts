/** The pages that one replica has stored. Opened at the first use, because short commands rarely need them. */
import { rm } from 'node:fs/promises'
import { type DpsError, renamePath, toDpsError } from '../../base/index.js'
import type { HistoryKeys } from '../../chain/index.js'
import type { OpenChecked } from '../../leveldb/index.js'
import type { Log } from '../../observability/index.js'
import { asideOf, PageStore } from './page-store.js'
import { SalvagedPages } from './salvaged-pages.js'

/** The name of the folder with the pages of sealed states. It is beside the state of the replica. */
export const PAGES_DIRECTORY = 'pages'

export interface StoredPagesComponents {
  log: Log
  keys: HistoryKeys | undefined
  openChecked: OpenChecked
}

/** A corrupt store is moved aside. The sealer fills a new one from the state, from {@link salvaged}, and from other members. */
export class StoredPages {
  readonly #log: Log
  readonly #path: string
  readonly #keys: HistoryKeys | undefined
  readonly #openChecked: OpenChecked
  /** What can still be read of the store that was last moved aside. */
  readonly salvaged: SalvagedPages
  #opened: Promise<PageStore> | undefined
  /** Set when the check of the open files has found damage, until {@link reopen}. */
  fileDamage: DpsError | undefined
  /** Called when a reader has found a damaged page, and when `fileDamage` is set. */
  onDamage: () => void = () => {}

  /** @param path the directory of the pages */
  constructor({ log, keys, openChecked }: StoredPagesComponents, path: string) {
    this.#log = log
    this.#keys = keys
    this.#openChecked = openChecked
    this.#path = path
    this.salvaged = new SalvagedPages(asideOf(path), keys)
  }

  /** @throws RESOURCE_EXHAUSTED if the disk is full */
  open(): Promise<PageStore> {
    return this.#opened ?? this.#keep(this.#open())
  }

  /** Opens the files again after a failure of the store. The old store can't be used any more. */
  reopen(failure: unknown): Promise<PageStore> {
    const failed = this.#opened
    const reopen = async () => {
      await (await failed?.catch(() => undefined))?.close()
      const reason = this.fileDamage ?? failure
      this.fileDamage = undefined
      if (isDamage(reason)) await this.#moveAside(reason)
      return this.#open()
    }
    return this.#keep(reopen())
  }

  #keep(opening: Promise<PageStore>): Promise<PageStore> {
    const opened = opening.then((store) => {
      store.onDamage = () => this.onDamage()
      return store
    })
    this.#opened = opened
    opened.catch(() => {
      this.#opened = undefined
    })
    return opened
  }

  async #open(): Promise<PageStore> {
    const onDamage = (error: DpsError) => {
      this.fileDamage = error
      this.onDamage()
    }
    const open = () =>
      PageStore.open(this.#path, this.#keys, (path, init) =>
        this.#openChecked(path, init, onDamage),
      )
    try {
      return await open()
    } catch (error) {
      if (!isDamage(error)) throw error
      await this.#moveAside(error)
      return open()
    }
  }

  async #moveAside(err: unknown): Promise<void> {
    const movedTo = asideOf(this.#path)
    await this.salvaged.close()
    await rm(movedTo, { recursive: true, force: true })
    await renamePath(this.#path, movedTo)
    this.#log.warn(
      { component: 'history', err, movedTo },
      'the pages of the history are corrupt; rebuilding them from the intact ones',
    )
  }

  async close(): Promise<void> {
    const store = await this.#opened?.catch(() => undefined)
    this.#opened = undefined
    await store?.close()
    await this.salvaged.close()
  }
}

function isDamage(error: unknown): boolean {
  return toDpsError(error).code === 'DATA_LOSS'
}
