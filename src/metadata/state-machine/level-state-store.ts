/**
 * Stores the replicated state in LevelDB. Each generation is a separate database in
 * `<directory>/state-<n>/`.
 */
import { mkdir, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError, memoryFor, renamePath } from '../../base/index.js'
import {
  deleteLevel,
  levelBytes,
  levelError,
  type OpenChecked,
  openFullyChecked,
  type ScrubbedDb,
  type ScrubOptions,
  sweepDeletedLevels,
} from '../../leveldb/index.js'
import { type LevelSnapshot, readPage } from './level-cursor.js'
import type {
  CursorRange,
  GenerationOptions,
  StateGeneration,
  StateStore,
  StoreCursor,
  StoreSnapshot,
  StoreWrite,
} from './state-store.js'
import { CORRUPT_STATE_HINT } from './values.js'

const NAME = /^state-(\d{1,15})$/
/** Name of the directory to which {@link LevelStateStore.setAside} moves a corrupt state. */
export const CORRUPT_STATE_DIRECTORY = 'state.damaged'

const levelInit = () => ({
  // The write buffer coalesces a second or two of batches in memory, which mostly benefits session
  // records.
  writeBufferSize: memoryFor('metadataWrites'),
  maxFileSize: 8 * 2 ** 20,
  cacheSize: memoryFor('stateBlocks'),
})

/**
 * Number of writes passed to LevelDB before yielding to the event loop. This takes a few
 * milliseconds.
 */
const TURN_WRITES = 4096

/** A {@link StateStore} that keeps each generation in its own LevelDB database. */
export class LevelStateStore implements StateStore {
  readonly #directory: string
  readonly #openChecked: OpenChecked

  constructor(directory: string, openChecked = openFullyChecked) {
    this.#openChecked = openChecked
    this.#directory = directory
  }

  /** Lists the numbers of the generations on disk, in ascending order. */
  async generations(): Promise<number[]> {
    const names = await readdir(this.#directory).catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return []
      throw error
    })
    return names
      .flatMap((name) => {
        const match = NAME.exec(name)
        return match === null ? [] : [Number(match[1])]
      })
      .sort((a, b) => a - b)
  }

  /** Opens the database of a generation, creating it if it doesn't exist. */
  async open(
    generation: number,
    { onCorruption }: GenerationOptions = {},
  ): Promise<StateGeneration> {
    const path = this.pathOf(generation)
    await mkdir(path, { recursive: true })
    // Leftovers of deleted databases only waste space, so failing to remove them must not prevent
    // startup.
    await sweepDeletedLevels(this.#directory).catch(() => {})
    const fail = (error: DpsError) => opened.fail(error)
    // Verify compactions, because nothing else would reveal that one has dropped rows.
    const db = await this.#openChecked(path, levelInit(), fail, { checksMerges: true })
    const opened: LevelGeneration = new LevelGeneration(generation, path, db, onCorruption)
    return opened
  }

  /** Deletes the database of a generation that is not open. Idempotent. */
  async remove(generation: number): Promise<void> {
    await deleteLevel(this.pathOf(generation))
  }

  /**
   * Moves a corrupt generation to `state.damaged` for inspection, replacing any previous contents
   * of that directory.
   */
  async setAside(generation: number): Promise<void> {
    const aside = join(this.#directory, CORRUPT_STATE_DIRECTORY)
    await rm(aside, { recursive: true, force: true })
    await renamePath(this.pathOf(generation), aside).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT') throw error
    })
  }

  /** Returns the path of a generation's directory. */
  pathOf(generation: number): string {
    return join(this.#directory, `state-${generation}`)
  }
}

class LevelGeneration implements StateGeneration {
  readonly generation: number
  readonly #path: string
  readonly #db: ScrubbedDb
  readonly #onCorruption: GenerationOptions['onCorruption']
  #failure: DpsError | undefined

  constructor(
    generation: number,
    path: string,
    db: ScrubbedDb,
    onCorruption: GenerationOptions['onCorruption'],
  ) {
    this.generation = generation
    this.#path = path
    this.#db = db
    this.#onCorruption = onCorruption
  }

  /** Reports corruption. All later writes reject with this error. */
  fail(error: DpsError): void {
    this.#failure ??= error
    this.#onCorruption?.(error)
  }

  #readError(cause: unknown): DpsError {
    const error = levelError(cause, this.#path)
    if (error.code !== 'DATA_LOSS') return error
    this.fail(error)
    return new DpsError('DATA_LOSS', error.message, { cause, hint: CORRUPT_STATE_HINT })
  }

  scrub(options?: ScrubOptions): Promise<void> {
    return this.#db.scrub(options)
  }

  sizeBytes(): Promise<number> {
    return levelBytes(this.#db, this.#path)
  }

  get(key: Uint8Array): Uint8Array | undefined {
    return this.#get(key)
  }

  #get(key: Uint8Array, snapshot?: LevelSnapshot): Uint8Array | undefined {
    try {
      this.#db.verifySync(key)
      // abstract-level takes a faster path when no options are passed.
      return snapshot ? this.#db.getSync(key, { snapshot }) : this.#db.getSync(key)
    } catch (error) {
      throw this.#readError(error)
    }
  }

  cursor(range: CursorRange): StoreCursor {
    return this.#cursor(range)
  }

  #cursor({ gte, lt, reverse = false }: CursorRange, shared?: LevelSnapshot): StoreCursor {
    if (this.#db.status !== 'open') {
      throw new DpsError('UNAVAILABLE', `${this.#path} is closed`)
    }
    // Take the snapshot synchronously, so that the cursor doesn't see writes made after this call.
    const snapshot = shared ?? this.#db.snapshot()
    let rest: CursorRange | undefined = { gte, lt, reverse }
    return {
      next: async (limit) => {
        if (rest === undefined) return []
        try {
          // Verify before and after reading, because only the tables at the start of a page are
          // known in advance.
          await this.#db.verify([reverse ? rest.lt : rest.gte])
          const page = await readPage(this.#db, snapshot, rest, Math.max(1, limit))
          await this.#db.verify([page.stretch])
          rest = page.rest
          return page.rows
        } catch (error) {
          throw this.#readError(error)
        }
      },
      close: async () => (shared === undefined ? snapshot.close() : undefined),
    }
  }

  async write(writes: readonly StoreWrite[]): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure
    try {
      // A chained batch uses a tenth of the main-thread time that an array of operations would.
      const batch = this.#db.batch()
      for (const { key, value } of writes) {
        if (value === undefined) batch.del(key)
        else batch.put(key, value)
        if (batch.length % TURN_WRITES === 0) await new Promise((next) => setImmediate(next))
      }
      await batch.write({ sync: true } as object)
    } catch (error) {
      this.#failure = levelError(error, this.#path)
      throw this.#failure
    }
  }

  snapshot(): StoreSnapshot {
    if (this.#failure !== undefined) throw this.#failure
    const snapshot = this.#db.snapshot()
    return {
      get: (key) => this.#get(key, snapshot),
      cursor: (range) => this.#cursor(range, snapshot),
      close: () => snapshot.close(),
    }
  }

  async close(): Promise<void> {
    await this.#db.close().catch((error) => {
      throw new DpsError('UNAVAILABLE', `could not close ${this.#path}`, { cause: error })
    })
  }
}
