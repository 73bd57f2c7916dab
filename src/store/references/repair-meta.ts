/** Replaces a damaged `meta/`, and saves what keeps chunks: pins, the contents of this and of former clusters, and leases. */
import { rename, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { batches, syncFolder, systemClock } from '../../base/index.js'
import { cidOfBytes, parseCid } from '../../content/index.js'
import { isUnreadable, levelCode } from '../../leveldb/index.js'
import type { Log } from '../../observability/index.js'
import { bothCopies, bytesTable, type MetaDb, openMeta, REPAIRED, textTable } from './meta.js'
import { PLACED_BY, RECOUNT } from './references.js'
import { type PinRow, Roots, rowOf } from './roots.js'

const COPIED_TOGETHER = 1000

/** By the name of a sublevel: returns the value that a row gets, or undefined to drop it. */
export type SavedRows = Record<string, (value: Uint8Array, key: string) => Uint8Array | undefined>

const LEASES: SavedRows = { leases: (value) => value, 'lease-digests': (value) => value }

/**
 * Checks all files of the closed database. If it is damaged or has a bad sector, it is kept as `<path>.damaged`. A root that is in only
 * one of its two rows is saved too.
 *
 * @param others further rows that are saved, as far as they can be read
 * @throws the errors of {@link openMeta}
 */
export async function repairMeta(path: string, log: Log, others: SavedRows = {}): Promise<void> {
  const [repaired, aside] = [path + REPAIRED, `${path}.damaged`]
  const old = await openMeta(path)
  try {
    const failure = await old.scrub().catch((error) => error)
    if (failure === undefined) return
    if (old.damage() === undefined && failure.cause?.code !== 'EIO') throw failure
    await rm(repaired, { recursive: true, force: true })
    const meta = await openMeta(repaired)
    try {
      await copyPins(old, meta)
      await copyHeld(old, meta)
      await copyRows(old, meta, { ...LEASES, ...others })
    } finally {
      await meta.close()
    }
  } catch (error) {
    // The disk may be full.
    await rm(repaired, { recursive: true, force: true }).catch(() => {})
    throw error
  } finally {
    await old.close()
  }
  await rm(aside, { recursive: true, force: true })
  await rename(path, aside)
  await rename(repaired, path)
  await syncFolder(dirname(path))
  log.warn(
    { component: 'store', aside },
    'replaced the damaged meta/. Pins may be missing; add them again before the node runs. See: dps-node pin ls',
  )
}

async function copyRows(from: MetaDb, to: MetaDb, saved: SavedRows): Promise<void> {
  for (const [name, newValue] of Object.entries(saved)) {
    const sublevel = bytesTable(to, name)
    for await (const page of batches(readable(bytesTable(from, name)), COPIED_TOGETHER)) {
      const batch = to.batch()
      for (const [key, old] of page) {
        const value = newValue(old, textOf(key))
        if (value !== undefined) batch.put(key, value, { sublevel })
      }
      await batch.write({ sync: true })
    }
  }
}

/** Lists the rows that can be read. LevelDB skips the others, and says so at the end of the range. */
async function* readable(table: ReturnType<typeof bytesTable>) {
  const iterator = table.iterator()
  try {
    // One by one, because the page that has the error is lost.
    for (let rows = await iterator.nextv(1); rows.length > 0; rows = await iterator.nextv(1))
      yield* rows
  } catch (error) {
    if (levelCode(error) !== 'LEVEL_CORRUPTION' && !isUnreadable(error)) throw error
  } finally {
    await iterator.close()
  }
}

/** Also asks for a recount. */
async function copyPins(from: MetaDb, to: MetaDb): Promise<void> {
  const roots = new Roots(to, systemClock)
  const batch = to.batch()
  let pins = 0
  for (const [key, texts] of await readBoth(from, 'pins')) {
    const cid = attempt(() => parseCid(key))
    if (cid === undefined) continue
    const rows = texts.flatMap((text) => attempt(() => rowOf(key, text)) ?? [])
    const { expiresAt, ...forEver }: PinRow = rows[0] ?? { name: '', createdAt: 0 }
    // A wrong date must not end the pin.
    const isSure = rows.length === 2 && texts[0] === texts[1] && expiresAt !== undefined
    roots.setPin(batch, cid, undefined, { ...forEver, ...(isSure && { expiresAt }) })
    pins++
  }
  roots.setFiles(batch, pins)
  await batch.put(RECOUNT, '1', { sublevel: textTable(to, 'refs-flags') }).write({ sync: true })
}

/**
 * Placed contents become those of a former cluster, as if this node had left it. If it is still a member, it then
 * compares them with the state, and releases the others. If not, it may have their last copies.
 */
async function copyHeld(from: MetaDb, to: MetaDb): Promise<void> {
  const { former } = new Roots(to, systemClock)
  let placedBy = ''
  for await (const [key, value] of readable(bytesTable(from, 'refs-flags')))
    if (textOf(key) === PLACED_BY) placedBy = textOf(value)
  for (const name of ['placed', 'former']) {
    for (const table of bothCopies(from, name)) {
      for await (const page of batches(readable(table), COPIED_TOGETHER)) {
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

/** @returns the one or two values of each key */
async function readBoth(meta: MetaDb, name: string): Promise<Map<string, string[]>> {
  const rows = new Map<string, string[]>()
  for (const table of bothCopies(meta, name)) {
    for await (const [bytes, value] of readable(table)) {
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
