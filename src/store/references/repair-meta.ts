/**
 * Rebuilds a corrupt `meta/` database, preserving the rows that keep chunks: pins, leases, and the
 * objects placed by the current or a former cluster. The node recomputes everything else. If pins
 * may have been lost, no chunk is freed until the user accepts the loss.
 */
import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { batches, renamePath, systemClock, toDpsError, writeFileDurably } from '../../base/index.js'
import { cidOfBytes, parseCid } from '../../content/index.js'
import {
  type Losses,
  levelBytes,
  MIRROR,
  notedLogEnd,
  replaceLevel,
  salvageLevel,
  scanLevel,
} from '../../leveldb/index.js'
import { silentLog } from '../../observability/index.js'
import {
  bothCopies,
  bytesTable,
  CORRUPT_FILE,
  IRREPLACEABLE,
  type MetaComponents,
  type MetaDb,
  openMeta,
  REPAIRED,
  textTable,
  UNCONFIRMED_FILE,
} from './meta.js'
import { claimedBy, claimsOf, ENDED_AT } from './pin-claims.js'
import { PLACED_BY, RECOUNT } from './references.js'
import { type PinRow, Roots, rowOf } from './roots.js'
import { type RootRow, readRootsCopy } from './roots-copy.js'

const COPIED_TOGETHER = 1000

/**
 * Selects rows to preserve in a repair. Maps a sublevel name to a function that returns a row's new
 * value, or undefined to drop the row.
 */
export type SavedRows = Record<string, (value: Uint8Array, key: string) => Uint8Array | undefined>

const LEASES: SavedRows = { leases: (value) => value, 'lease-digests': (value) => value }

export interface MetaRepairOptions extends Omit<MetaComponents, 'verifiesAll'> {
  /** Additional rows that a repair preserves, if they are readable. */
  saved?: SavedRows
  /**
   * True if the user explicitly requested a repair. All tables are then verified, and any loss of
   * pins is accepted.
   * @default false
   */
  isAsked?: boolean
}

/**
 * Opens the `meta/` database like {@link openMeta}, but rebuilds it first if it is corrupt. The
 * corrupt database is kept as `<path>.damaged`.
 *
 * @throws FAILED_PRECONDITION (exit code 11) if another process is using the database, or
 *   RESOURCE_EXHAUSTED if there is not enough free space to rebuild it
 */
export async function openOrRepairMeta(
  path: string,
  { saved = {}, isAsked = false, ...components }: MetaRepairOptions = {},
): Promise<MetaDb> {
  const { log = silentLog, freeUpSpace } = components
  if (isAsked) await rm(join(path, UNCONFIRMED_FILE), { force: true })
  const isMarked = existsSync(join(path, CORRUPT_FILE))
  let cause: unknown
  try {
    if (!isMarked) return await openMeta(path, { ...components, verifiesAll: isAsked })
  } catch (error) {
    if (toDpsError(error).code !== 'DATA_LOSS') throw error
    cause = error
  }
  try {
    // We need space for both the salvaged rows and the new database.
    await freeUpSpace?.(2 * (await levelBytes(undefined, path)))
    const mayLackPins = await rebuild(path, { saved, isMarked, isAsked })
    const pins = mayLackPins ? '. Some pins may be missing; check with: dps-node pin ls' : ''
    log.warn({ component: 'store', err: cause }, `rebuilt the corrupt database ${path}${pins}`)
  } catch (error) {
    // On a full disk, a database that still opens is better than none. It stays marked as corrupt.
    if (toDpsError(error).code !== 'RESOURCE_EXHAUSTED' || !isMarked || isAsked) throw error
  }
  return openMeta(path, components)
}

/**
 * Salvages a corrupt database and replaces it with a rebuilt one.
 *
 * @returns whether irreplaceable rows may have been lost
 */
async function rebuild(
  path: string,
  { saved, isMarked, isAsked }: { saved: SavedRows; isMarked: boolean; isAsked: boolean },
): Promise<boolean> {
  const [salvaged, repaired] = [`${path}.salvaged`, path + REPAIRED]
  const logEnd = await notedLogEnd(path)
  const syncedTo = logEnd === 'none' ? undefined : logEnd
  // If the files show no fault, LevelDB has already compacted the corrupt table, and we can't tell
  // which rows were dropped.
  const isExplained = (await scanLevel(path, { readsTables: true, syncedTo })).faults.length > 0
  // A power failure can leave a hole after the last synced write. Only a hole before that position
  // can have contained a pin.
  const mayHaveHadPin = ({ number, bytes }: Losses['logs'][number]) =>
    logEnd !== 'none' && (!logEnd || (number - logEnd.number || bytes - logEnd.bytes) < 0)
  try {
    const losses = await salvageLevel(path, salvaged, { syncedTo })
    const roots = await readRootsCopy(path)
    const mayLackRows =
      !isExplained ||
      existsSync(join(path, UNCONFIRMED_FILE)) ||
      losses.logs.some(mayHaveHadPin) ||
      IRREPLACEABLE.some(
        (name) => touches(losses, `!${name}!`) && touches(losses, `!${MIRROR}!!${name}!`),
      )
    const mayLackPins = mayLackRows && roots === undefined
    if (mayLackRows && roots !== undefined) await addRoots(salvaged, roots)
    const isLossless = isExplained && !isMarked && losses.logs.length + losses.ranges.length === 0
    await rm(repaired, { recursive: true, force: true })
    await (isLossless ? renamePath(salvaged, repaired) : copyRoots(salvaged, repaired, saved))
    if (mayLackPins && !isAsked) await writeFileDurably(join(repaired, UNCONFIRMED_FILE), '')
    await replaceLevel(path, repaired, `${path}.damaged`)
    return mayLackPins
  } catch (error) {
    // Delete the partial result, because the disk may be full.
    if (existsSync(path)) await rm(repaired, { recursive: true, force: true }).catch(() => {})
    throw error
  } finally {
    await rm(salvaged, { recursive: true, force: true })
  }
}

/** Checks whether the lost key ranges may include keys with this prefix. */
function touches({ ranges }: Losses, prefix: string): boolean {
  const [gte, lt] = [Buffer.from(prefix), Buffer.from(`${prefix.slice(0, -1)}"`)]
  return ranges.some(({ first, last }) => first.compare(lt) < 0 && last.compare(gte) >= 0)
}

async function addRoots(path: string, roots: readonly RootRow[]): Promise<void> {
  const meta = await openMeta(path)
  try {
    const sublevels = new Map(IRREPLACEABLE.map((name) => [name, bytesTable(meta, name)]))
    for await (const rows of batches(roots, COPIED_TOGETHER)) {
      const batch = meta.batch()
      for (const [name, key, value] of rows) {
        const sublevel = sublevels.get(name)
        batch.put(Buffer.from(key, 'base64'), Buffer.from(value, 'base64'), { sublevel })
      }
      await batch.write({ sync: true })
    }
  } finally {
    await meta.close()
  }
}

/**
 * Copies the roots, leases and other preserved rows to a new database. A root is preserved even if
 * only one of its two mirrored rows has survived.
 */
async function copyRoots(fromPath: string, toPath: string, others: SavedRows): Promise<void> {
  const from = await openMeta(fromPath)
  try {
    const to = await openMeta(toPath)
    try {
      await copyPins(from, to)
      await copyHeld(from, to)
      await copyRows(from, to, { ...LEASES, ...others })
    } finally {
      await to.close()
    }
  } finally {
    await from.close()
  }
}

async function copyRows(from: MetaDb, to: MetaDb, saved: SavedRows): Promise<void> {
  for (const [name, newValue] of Object.entries(saved)) {
    const sublevel = bytesTable(to, name)
    for await (const page of batches(bytesTable(from, name).iterator(), COPIED_TOGETHER)) {
      const batch = to.batch()
      for (const [key, old] of page) {
        const value = newValue(old, textOf(key))
        if (value !== undefined) batch.put(key, value, { sublevel })
      }
      await batch.write({ sync: true })
    }
  }
}

/** Copies the pins to the new database, and requests a recount of the references. */
async function copyPins(from: MetaDb, to: MetaDb): Promise<void> {
  const roots = new Roots(to, systemClock)
  const batch = to.batch()
  let pins = 0
  for (const [key, texts] of await readBoth(from, 'pins')) {
    const cid = attempt(() => parseCid(key))
    if (cid === undefined) continue
    const rows = texts.flatMap((text) => attempt(() => rowOf(key, text)) ?? [])
    const row: PinRow = rows[0] ?? { name: '', createdAt: 0 }
    const { expiresAt, ...rest } = row
    const forEver = { ...rest, ...claimedBy(claimsOf(row).map(({ by }) => ({ by }))) }
    // Keep the expiry time only if both copies agree, because a corrupt date must not expire the
    // pin.
    const isSure = rows.length === 2 && texts[0] === texts[1]
    // An ended pin must not become public again.
    const isEnded = expiresAt === ENDED_AT && rows.every((each) => each.expiresAt === ENDED_AT)
    roots.setPin(batch, cid, undefined, isSure || isEnded ? row : forEver)
    pins++
  }
  roots.setFiles(batch, pins)
  await batch.put(RECOUNT, '1', { sublevel: textTable(to, 'refs-flags') }).write({ sync: true })
}

/**
 * Copies the placed objects as objects of a former cluster, as if this node had left it. If the
 * node is still a member, it later compares them with the cluster state and releases those that are
 * not placed on it. Otherwise it retains them, because it may hold their last copies.
 */
async function copyHeld(from: MetaDb, to: MetaDb): Promise<void> {
  const { former } = new Roots(to, systemClock)
  let placedBy = ''
  for await (const [key, value] of bytesTable(from, 'refs-flags').iterator())
    if (textOf(key) === PLACED_BY) placedBy = textOf(value)
  for (const name of ['placed', 'former']) {
    for (const table of bothCopies(from, name)) {
      for await (const page of batches(table.iterator(), COPIED_TOGETHER)) {
        const batch = to.batch()
        for (const [key, value] of page) {
          const cid = attempt(() => cidOfBytes(key))
          if (cid !== undefined)
            former.put(batch, cid, name === 'placed' ? placedBy : textOf(value))
        }
        await batch.write({ sync: true })
      }
    }
  }
}

/**
 * Reads a mirrored sublevel together with its mirror.
 *
 * @returns the one or two values that were found for each key
 */
async function readBoth(meta: MetaDb, name: string): Promise<Map<string, string[]>> {
  const rows = new Map<string, string[]>()
  for (const table of bothCopies(meta, name)) {
    for await (const [bytes, value] of table.iterator()) {
      const key = textOf(bytes)
      rows.set(key, [...(rows.get(key) ?? []), textOf(value)])
    }
  }
  return rows
}

function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString()
}

function attempt<T>(parse: () => T): T | undefined {
  try {
    return parse()
  } catch {
    return undefined
  }
}
