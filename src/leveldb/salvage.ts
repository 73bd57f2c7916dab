/**
 * Salvages the readable rows of a corrupt database and copies them into a new one. The corrupt
 * files are never opened by LevelDB and are not modified.
 */
import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { batches, renamePath, syncFolder } from '../base/index.js'
import { levelDb, levelError, openLevel } from './database.js'
import { decodeBatch, type LevelEntry } from './entries.js'
import { fileReader, readWholeFile } from './file-reader.js'
import { runGuards } from './guards.js'
import { completeRecords, readLevelLog } from './log-format.js'
import { LOG_NAME, numberOf, TABLE_NAME } from './manifest.js'
import { endsBefore, type LevelFiles, type LogOffset, scanLevel } from './scan.js'
import { blocksOfTable } from './table.js'

const WRITTEN_TOGETHER = 1000
const SIZES = { writeBufferSize: 4 << 20, maxFileSize: 2 << 20, cacheSize: 1 << 20 }
const LAST_KEY = Buffer.alloc(64, 0xff)

/**
 * Describes the data that could not be read while salvaging a database. Affected rows may be
 * missing or stale, and deleted rows may reappear.
 */
export interface Losses {
  /** Key ranges that could not be read. Both bounds are inclusive. */
  ranges: { first: Buffer; last: Buffer }[]
  /**
   * The position of the first lost record in each missing or incomplete log. The lost records could
   * have contained any key.
   */
  logs: LogOffset[]
}

export interface SalvageOptions {
  /**
   * Discards all writes after the first lost log record. The result is then an earlier state of the
   * database, as after a crash, rather than a state with a gap.
   * @default false
   */
  stopsAtGap?: boolean
  /** The log position up to which records are known to have been synced. See `ScanOptions`. */
  syncedTo?: LogOffset | undefined
}

/**
 * A table or log that yields entries in key order. It is opened only when the merge reaches its
 * first key.
 */
interface Source {
  first: Buffer
  open(): Promise<Iterator<LevelEntry>>
}

/**
 * Copies all readable rows of a closed database into a new database and syncs them. Only a few
 * tables are held in memory at a time.
 *
 * @param to the destination, which is overwritten. It is deleted after a failure, because the disk
 *   may be full
 * @throws the errors described at `levelError`
 */
export async function salvageLevel(
  from: string,
  to: string,
  options: SalvageOptions = {},
): Promise<Losses> {
  await runGuards(from)
  const losses: Losses = { ranges: [], logs: [] }
  await rm(to, { recursive: true, force: true })
  try {
    const db = await openLevel(() => levelDb(to, SIZES), to)
    try {
      for await (const rows of batches(readableRows(from, losses, options), WRITTEN_TOGETHER)) {
        const puts = rows.map(([key, value]) => ({ type: 'put' as const, key, value }))
        await db.batch(puts, { sync: true })
      }
    } finally {
      await db.close()
    }
    return losses
  } catch (error) {
    await rm(to, { recursive: true, force: true }).catch(() => {})
    throw levelError(error, from)
  }
}

/**
 * Replaces a corrupt database with a rebuilt one. The corrupt database is kept at `aside` until the
 * next replacement. If the process crashes between the two renames, {@link finishReplacing}
 * completes the operation.
 */
export async function replaceLevel(path: string, rebuilt: string, aside: string): Promise<void> {
  await rm(aside, { recursive: true, force: true })
  await renamePath(path, aside)
  await renamePath(rebuilt, path)
  await syncFolder(dirname(path))
}

/**
 * Completes a {@link replaceLevel} that was interrupted by a crash. Call it before opening the
 * database.
 */
export async function finishReplacing(path: string, rebuilt: string): Promise<void> {
  if (!existsSync(path) && existsSync(rebuilt)) await renamePath(rebuilt, path)
}

/**
 * Yields the newest readable version of each row in a closed database, in key order.
 *
 * @param losses collects what could not be read. It is complete only once the iteration has
 *   finished
 */
export async function* readableRows(
  path: string,
  losses: Losses,
  options: SalvageOptions = {},
): AsyncGenerator<[key: Buffer, value: Buffer]> {
  const files = await scanLevel(path)
  const sources = [
    ...(await tableSources(path, files, losses)),
    ...(await logSources(path, files, losses, options)),
  ]
  for await (const { key, value } of newestEntries(sources)) {
    if (value !== undefined) yield [key, value]
  }
}

/**
 * Checks whether MANIFEST's list of tables can be trusted. If not, every table in the folder is
 * read, and sequence numbers decide which entries are current.
 */
function isListComplete({ manifest, missing }: LevelFiles): boolean {
  return manifest.fault === undefined && missing.length === 0
}

async function tableSources(path: string, files: LevelFiles, losses: Losses): Promise<Source[]> {
  const { manifest, names, missing } = files
  for (const name of missing) {
    const table = manifest.tables.get(numberOf(name))
    if (table !== undefined) losses.ranges.push({ first: table.first, last: table.last })
  }
  const sources: Source[] = []
  const read = fileReader()
  for (const name of names.filter((each) => TABLE_NAME.test(each))) {
    const listed = manifest.tables.get(numberOf(name))
    if (listed === undefined && isListComplete(files)) continue
    const file = join(path, name)
    const { first, last } = listed ?? { first: firstKeyOf(await read(file)), last: LAST_KEY }
    const open = async () => entriesOf(await readWholeFile(file), { first, last }, losses)
    sources.push({ first, open })
  }
  return sources
}

function firstKeyOf(table: Buffer): Buffer {
  const [block] = blocksOfTable(table)
  return Buffer.from(block?.entries?.[0]?.key ?? [])
}

function* entriesOf(
  table: Buffer,
  { first, last }: Losses['ranges'][number],
  losses: Losses,
): Generator<LevelEntry> {
  for (const { after, upTo, entries } of blocksOfTable(table)) {
    if (entries !== undefined) yield* entries
    // If the corrupt block starts at or after the last key, only the index was lost.
    else if (Buffer.compare(after, last) < 0) {
      losses.ranges.push({
        first: Buffer.from(Buffer.compare(after, first) > 0 ? after : first),
        last: Buffer.from(Buffer.compare(upTo, last) < 0 ? upTo : last),
      })
    }
  }
}

async function logSources(
  path: string,
  files: LevelFiles,
  losses: Losses,
  { stopsAtGap = false, syncedTo }: SalvageOptions,
): Promise<Source[]> {
  const { manifest, names, missing } = files
  for (const name of missing.filter((each) => LOG_NAME.test(each)))
    losses.logs.push({ number: numberOf(name), bytes: 0 })
  const logs = names.filter((name) => LOG_NAME.test(name) && numberOf(name) >= manifest.log)
  const sources: Source[] = []
  for (const name of logs.sort((a, b) => numberOf(a) - numberOf(b))) {
    if (stopsAtGap && losses.logs.length > 0) break
    const log = readLevelLog(await readWholeFile(join(path, name)))
    if (endsBefore(name, log, syncedTo) || log.corruptAt !== undefined)
      losses.logs.push({ number: numberOf(name), bytes: log.corruptAt ?? log.end })
    const entries = completeRecords(log, stopsAtGap ? log.corruptAt : undefined)
      .flatMap(decodeBatch)
      .sort((a, b) => Buffer.compare(a.key, b.key))
    if (entries[0] !== undefined)
      sources.push({ first: entries[0].key, open: async () => entries.values() })
  }
  return sources
}

/** Merges the sources, and keeps the entry with the highest sequence number for each key. */
async function* newestEntries(sources: readonly Source[]): AsyncGenerator<LevelEntry> {
  const waiting = sources.toSorted((a, b) => Buffer.compare(b.first, a.first))
  /** The next entry of each open source, sorted so that the smallest key is last. */
  const heads: { entry: LevelEntry; rest: Iterator<LevelEntry> }[] = []
  const advance = (rest: Iterator<LevelEntry>) => {
    const next = rest.next()
    if (next.done) return
    const at = heads.findLastIndex(({ entry }) => Buffer.compare(entry.key, next.value.key) > 0)
    heads.splice(at + 1, 0, { entry: next.value, rest })
  }
  let newest: LevelEntry | undefined
  while (heads.length + waiting.length > 0) {
    const [head, source] = [heads.at(-1), waiting.at(-1)]
    if (head === undefined || (source && Buffer.compare(source.first, head.entry.key) <= 0)) {
      advance(await waiting.pop()!.open())
      continue
    }
    const { entry, rest } = heads.pop()!
    advance(rest)
    if (newest?.key.equals(entry.key) && newest.sequence > entry.sequence) continue
    if (newest !== undefined && !newest.key.equals(entry.key)) yield newest
    newest = entry
  }
  if (newest !== undefined) yield newest
}
