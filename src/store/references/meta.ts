/**
 * The `meta/` database: small records of one node, in sublevels (pins, reference counts, leases).
 * Other modules get their own sublevels from the composition root.
 */
import { existsSync } from 'node:fs'
import { readFile, rename } from 'node:fs/promises'
import { join } from 'node:path'
import type { AbstractBatchOperation } from 'abstract-level'
import { DpsError, memoryFor, systemTime } from '../../base/index.js'
import {
  MIRROR,
  mirroredLevel,
  openLevel,
  type ReopeningLevel,
  TableScrubber,
} from '../../leveldb/index.js'
import { type Log, silentLog } from '../../observability/index.js'
import { REPAIR_HINT } from '../chunks/volumes.js'
import { writeFileDurably } from '../disk/write-file.js'

/** A wrong row in these sublevels could delete a needed chunk. */
const MIRRORED = ['refs', 'pins', 'placed', 'former', 'kept']
/** In the directory of the database. It says what is damaged, because LevelDB may remove that file. */
const DAMAGED_FILE = 'DAMAGED'
/** The ending of the directory in which a repair builds the new database. */
export const REPAIRED = '.repaired'
/** Of the tables, a start checks this much. */
const SCRUB_STEP_BYTES = 4 * 2 ** 20

/** The `meta/` database of a node, with UTF-8 keys. See docs/internals/formats.md#meta. */
export type MetaDb = ReopeningLevel<string, Uint8Array> & {
  /** The damage that was found, also before this start. No chunk may be freed until it is repaired. */
  damage(): DpsError | undefined
  /** Reads the tables now: all, or those with some keys. @throws DATA_LOSS, UNAVAILABLE */
  scrub: TableScrubber['checkAll']
}

export interface MetaComponents {
  log?: Log
  /** Tries to free space after a write has failed. */
  makeRoom?: (neededBytes: number) => Promise<unknown>
}

/** One write of a batch. Each sublevel encodes its own keys and values. */
export type MetaRow = AbstractBatchOperation<MetaDb, string | Uint8Array, string | Uint8Array>

/** A sublevel whose keys and values are bytes. */
export function bytesTable(meta: MetaDb, name: string) {
  return meta.sublevel<Uint8Array, Uint8Array>(name, { keyEncoding: 'view', valueEncoding: 'view' })
}

/** A sublevel whose keys and values are text. */
export function textTable(meta: MetaDb, name: string) {
  return meta.sublevel<string, string>(name, { keyEncoding: 'utf8', valueEncoding: 'utf8' })
}

/** A mirrored sublevel and its copy, as bytes. Only for listing. */
export function bothCopies(meta: MetaDb, name: string) {
  const encodings = { keyEncoding: 'view', valueEncoding: 'view' }
  return [name, [MIRROR, name]].map((path) =>
    meta.sublevel<Uint8Array, Uint8Array>(path, encodings),
  )
}

/**
 * Opens the database, and creates it if needed. Its tables are scrubbed until `db.close()`. A damaged database is never
 * recreated automatically, because it holds the pins.
 *
 * @throws FAILED_PRECONDITION (exit 11) when another process uses it; DATA_LOSS when it is too damaged to be opened
 */
export async function openMeta(
  path: string,
  { log = silentLog, makeRoom }: MetaComponents = {},
): Promise<MetaDb> {
  // A repair was interrupted between its two renames.
  if (!existsSync(path) && existsSync(path + REPAIRED)) await rename(path + REPAIRED, path)
  const mark = new DamageMark(path, log)
  await mark.load()
  const onMismatch = (sublevel: string) =>
    mark.note(`${path} is damaged: a row of "${sublevel}" differs from its copy`)
  const make = () =>
    mirroredLevel<string, Uint8Array>(
      path,
      { keyEncoding: 'utf8', valueEncoding: 'view', writeBufferSize: memoryFor('referenceWrites') },
      { sublevels: MIRRORED, onMismatch, makeRoom },
    )
  let wasTried = false
  const open = () => {
    wasTried = true
    return openLevel(make, path, {
      hint: `move ${path} aside and start again: chunks stay, pins must be added again`,
    })
  }
  const onError = (err: unknown) => log.warn({ component: 'store', err }, 'could not check meta/')
  const scrubber = new TableScrubber(
    { ...systemTime, log },
    { name: 'meta-scrub', stepBytes: SCRUB_STEP_BYTES, isReplaceable: () => true, onError },
  )
  const scrubbed = await scrubber
    .openWith(path, open, ({ message }) => mark.note(message))
    .catch(async (error) => {
      if (wasTried || !(error instanceof DpsError) || error.code !== 'DATA_LOSS') throw error
      mark.note(error.message)
      // Opening removes a damaged log.
      await mark.saved
      return open()
    })
  const db: MetaDb = Object.assign(scrubbed as ReopeningLevel<string, Uint8Array>, {
    damage: () => mark.damage,
    scrub: (options) => mark.after(scrubber.checkAll(options)),
  } satisfies Partial<MetaDb>)
  const close = () => Promise.allSettled([scrubber.stop(), mark.saved]).then(() => {})
  db.attachResource({ close, [Symbol.asyncDispose]: close })
  scrubber.start()
  return db
}

/** Remembers the first damage, also over restarts. */
class DamageMark {
  readonly #file: string
  readonly #log: Log
  damage: DpsError | undefined
  saved: Promise<void> | undefined

  constructor(path: string, log: Log) {
    this.#file = join(path, DAMAGED_FILE)
    this.#log = log
  }

  async load(): Promise<void> {
    if (existsSync(this.#file)) this.#set(await readFile(this.#file, 'utf8'))
  }

  note(message: string): DpsError {
    if (this.damage !== undefined) return this.damage
    this.saved = writeFileDurably(this.#file, message)
    this.saved.catch((err) =>
      this.#log.warn({ component: 'store', err }, 'could not note the damage'),
    )
    return this.#set(message)
  }

  /** Waits for a check. @throws the damage, also if the check didn't find it */
  async after(check: Promise<void>): Promise<void> {
    await check.finally(() => {
      if (this.damage !== undefined) throw this.damage
    })
  }

  #set(message: string): DpsError {
    const damage = new DpsError('DATA_LOSS', `${message}. No space is freed until it is repaired`, {
      hint: REPAIR_HINT,
    })
    this.#log.error({ component: 'store', hint: REPAIR_HINT }, damage.message)
    this.damage = damage
    return damage
  }
}
