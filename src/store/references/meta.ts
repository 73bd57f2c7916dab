/**
 * Opens the `meta/` database, which holds a node's small local records (pins, reference counts,
 * leases) in sublevels. Other modules receive their own sublevels from the composition root.
 */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { AbstractBatchOperation } from 'abstract-level'
import { DpsError, memoryFor, writeFileDurably } from '../../base/index.js'
import {
  finishReplacing,
  MIRROR,
  mirroredLevel,
  openScrubbed,
  type ReopeningLevel,
  type Scrubbed,
} from '../../leveldb/index.js'
import { type Log, silentLog } from '../../observability/index.js'
import { REPAIR_HINT } from '../chunks/volumes.js'
import { type RootRow, RootsCopy } from './roots-copy.js'

/**
 * The sublevels that are stored twice, because a corrupt row in them could cause a needed chunk to
 * be deleted.
 */
const MIRRORED = ['refs', 'pins', 'placed', 'former', 'kept']
/**
 * The sublevels that are the only record of why certain chunks must be kept. All other sublevels
 * can be rebuilt or are needed only temporarily.
 */
export const IRREPLACEABLE = ['pins', 'former']
/**
 * Name of the file, in the database folder, that records detected corruption. It is needed because
 * LevelDB may delete the corrupt file itself.
 */
export const CORRUPT_FILE = 'DAMAGED'
/**
 * Name of the flag file that marks a rebuilt database as possibly missing irreplaceable rows, until
 * the user accepts the loss.
 */
export const UNCONFIRMED_FILE = 'UNCONFIRMED'
/** Suffix of the folder in which a repair builds the new database. */
export const REPAIRED = '.repaired'
/** Number of bytes of tables to verify at startup and in each scrub step. */
const SCRUB_STEP_BYTES = 4 * 2 ** 20

/** The `meta/` database of a node, with UTF-8 keys. See docs/internals/formats.md#meta. */
export type MetaDb = ReopeningLevel<string, Uint8Array> & {
  /**
   * Returns the error for any corruption detected by this process or an earlier one. No chunk may
   * be freed until the database is repaired.
   */
  corruption(): DpsError | undefined
  /**
   * Verifies the tables now, either all of them or those that overlap the given key ranges.
   *
   * @throws DATA_LOSS if the database is corrupt, or UNAVAILABLE if a table can't be read
   */
  scrub: Scrubbed['scrub']
}

export interface MetaComponents {
  log?: Log
  /** Tries to free up disk space after a write has failed. */
  freeUpSpace?: (neededBytes: number) => Promise<unknown>
  /**
   * Verifies all tables before the database is opened.
   * @default false
   */
  verifiesAll?: boolean
}

/** One operation in a batched write to `meta/`. Each sublevel encodes its own keys and values. */
export type MetaRow = AbstractBatchOperation<MetaDb, string | Uint8Array, string | Uint8Array>

/** Returns a sublevel of `meta/` with binary keys and values. */
export function bytesTable(meta: MetaDb, name: string) {
  return meta.sublevel<Uint8Array, Uint8Array>(name, { keyEncoding: 'view', valueEncoding: 'view' })
}

/** Returns a sublevel of `meta/` with UTF-8 keys and values. */
export function textTable(meta: MetaDb, name: string) {
  return meta.sublevel<string, string>(name, { keyEncoding: 'utf8', valueEncoding: 'utf8' })
}

/**
 * Returns a mirrored sublevel and its mirror, both with binary keys and values. Use them only for
 * listing.
 */
export function bothCopies(meta: MetaDb, name: string) {
  const encodings = { keyEncoding: 'view', valueEncoding: 'view' }
  return [name, [MIRROR, name]].map((path) =>
    meta.sublevel<Uint8Array, Uint8Array>(path, encodings),
  )
}

/**
 * Opens the `meta/` database, creating it if necessary, and scrubs its tables in the background
 * until `db.close()`. A node should call `openOrRepairMeta` instead.
 *
 * @throws FAILED_PRECONDITION (exit code 11) if another process is using the database, or DATA_LOSS
 *   if one of its files is corrupt
 */
export async function openMeta(
  path: string,
  { log = silentLog, freeUpSpace, verifiesAll = false }: MetaComponents = {},
): Promise<MetaDb> {
  await finishReplacing(path, path + REPAIRED)
  const mark = new CorruptionMark(path, log)
  await mark.load()
  const onMismatch = (sublevel: string) =>
    mark.note(`${path} is corrupt: a row in "${sublevel}" differs from its copy`)
  // A row and its copy are in the same log, so the next startup must be able to detect that the log
  // was truncated.
  const onWritten = (sublevels: ReadonlySet<string>) =>
    IRREPLACEABLE.some((name) => sublevels.has(name))
      ? Promise.all([scrubbed.noteLogEnd(), copy.invalidate()]).then(() => {})
      : undefined
  const make = () =>
    mirroredLevel<string, Uint8Array>(
      path,
      { keyEncoding: 'utf8', valueEncoding: 'view', writeBufferSize: memoryFor('referenceWrites') },
      { sublevels: MIRRORED, onMismatch, onWritten, freeUpSpace },
    )
  const scrubbed: ReopeningLevel<string, Uint8Array> & Scrubbed = await openScrubbed(make, path, {
    name: 'meta-scrub',
    log,
    stepBytes: SCRUB_STEP_BYTES,
    verifiesAll,
    onError: (err) => log.warn({ component: 'store', err }, 'could not verify the meta/ database'),
    onCorruption: ({ message }) => mark.note(message),
  })
  async function* rootRows(): AsyncGenerator<RootRow> {
    const base64 = (bytes: Uint8Array) => Buffer.from(bytes).toString('base64')
    for (const name of IRREPLACEABLE) {
      await scrubbed.verify([{ gte: Buffer.from(`!${name}!`), lt: Buffer.from(`!${name}"`) }])
      for await (const [key, value] of bytesTable(db, name).iterator())
        yield [name, base64(key), base64(value)]
    }
    if (mark.corruption !== undefined) throw mark.corruption
  }
  const copy = new RootsCopy(path, rootRows)
  const [{ scrub }, closeLevel] = [scrubbed, scrubbed.close.bind(scrubbed)]
  const db: MetaDb = Object.assign(scrubbed as ReopeningLevel<string, Uint8Array>, {
    corruption: () => mark.corruption,
    // Flush the copy first, because the rows can't be read once closing has started.
    close: () => copy.flush().then(closeLevel),
    scrub: (options) => mark.after(scrub(options)),
  } satisfies Partial<MetaDb>)
  const close = () => Promise.allSettled([mark.saved]).then(() => {})
  db.attachResource({ close, [Symbol.asyncDispose]: close })
  return db
}

/** Records the first corruption that is detected, and persists it across restarts. */
class CorruptionMark {
  readonly #path: string
  readonly #log: Log
  corruption: DpsError | undefined
  saved: Promise<void> | undefined

  constructor(path: string, log: Log) {
    this.#path = path
    this.#log = log
  }

  async load(): Promise<void> {
    const file = join(this.#path, CORRUPT_FILE)
    if (existsSync(file)) this.#set(unrepaired(await readFile(file, 'utf8')))
    else if (existsSync(join(this.#path, UNCONFIRMED_FILE))) this.#set(unconfirmed(this.#path))
  }

  note(message: string): DpsError {
    if (this.saved !== undefined) return this.corruption!
    this.saved = writeFileDurably(join(this.#path, CORRUPT_FILE), message)
    this.saved.catch((err) =>
      this.#log.warn({ component: 'store', err }, 'could not record that meta/ is corrupt'),
    )
    return this.#set(unrepaired(message))
  }

  /**
   * Waits for a check to finish.
   *
   * @throws the recorded corruption error, even if this check didn't detect it
   */
  async after(check: Promise<void>): Promise<void> {
    await check.finally(() => {
      if (this.corruption !== undefined) throw this.corruption
    })
  }

  #set(corruption: DpsError): DpsError {
    this.#log.error({ component: 'store', hint: corruption.hint }, corruption.message)
    this.corruption = corruption
    return corruption
  }
}

function unrepaired(message: string): DpsError {
  return new DpsError('DATA_LOSS', `${message}. No disk space will be freed until it is repaired`, {
    hint: REPAIR_HINT,
  })
}

function unconfirmed(path: string): DpsError {
  const message = `${path} was corrupt and has been rebuilt. The drive is not affected, but pins of published files may be missing, so no disk space will be freed for now`
  return new DpsError('DATA_LOSS', message, {
    hint: `re-add any missing pins, ${REPAIR_HINT}`,
  })
}
