/** The pages that one replica has stored. Opened at the first use, because short commands rarely need them. */
import { rename, rm } from 'node:fs/promises'
import { toDpsError } from '../../base/index.js'
import type { HistoryKeys } from '../../chain/index.js'
import type { Log } from '../../observability/index.js'
import { asideOf, PageStore } from './page-store.js'

/** The name of the folder with the pages of sealed states. It is beside the state of the replica. */
export const PAGES_DIRECTORY = 'pages'

/** Damaged pages are moved aside. The next seal builds new ones from the state. */
export class StoredPages {
  readonly #log: Log
  readonly #path: string
  readonly #keys: HistoryKeys | undefined
  #opened: Promise<PageStore> | undefined
  /** Called when a reader has found a damaged page. */
  onDamage: () => void = () => {}

  /** @param path the directory of the pages */
  constructor({ log, keys }: { log: Log; keys?: HistoryKeys | undefined }, path: string) {
    this.#log = log
    this.#keys = keys
    this.#path = path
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
      if (isDamage(failure)) await this.#moveAside(failure)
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
    try {
      return await PageStore.open(this.#path, this.#keys)
    } catch (error) {
      if (!isDamage(error)) throw error
      await this.#moveAside(error)
      return PageStore.open(this.#path, this.#keys)
    }
  }

  async #moveAside(err: unknown): Promise<void> {
    const movedTo = asideOf(this.#path)
    await rm(movedTo, { recursive: true, force: true })
    await rename(this.#path, movedTo)
    this.#log.warn(
      { component: 'history', err, movedTo },
      'moved damaged pages of the history aside; the next block makes new ones',
    )
  }

  async close(): Promise<void> {
    const store = await this.#opened?.catch(() => undefined)
    this.#opened = undefined
    await store?.close()
  }
}

function isDamage(error: unknown): boolean {
  return toDpsError(error).code === 'DATA_LOSS'
}
