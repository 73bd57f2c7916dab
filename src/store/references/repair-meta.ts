/** Replaces a damaged `meta/`, and saves the roots that nothing else knows: pins, and the contents of former clusters. */
import { rename, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { batches, syncFolder, systemClock } from '../../base/index.js'
import { cidOfBytes, parseCid } from '../../content/index.js'
import { isUnreadable, levelCode } from '../../leveldb/index.js'
import type { Log } from '../../observability/index.js'
import { bothCopies, bytesTable, type MetaDb, openMeta, REPAIRED, textTable } from './meta.js'
import { RECOUNT } from './references.js'
import { type PinRow, Roots, rowOf } from './roots.js'

const COPIED_TOGETHER = 1000

/**
 * Checks all files of the closed database. If it is damaged or has a bad sector, it is kept as `<path>.damaged`. A root that is in only
 * one of its two rows is saved too.
 *
 * @param others further sublevels that are saved, as far as they can be read
 * @throws the errors of {@link openMeta}
 */
export async function repairMeta(
  path: string,
  log: Log,
  others: readonly string[] = [],
): Promise<void> {
  const [repaired, aside] = [path + REPAIRED, `${path}.damaged`]
  const old = await openMeta(path)
  try {
    const failure = await old.checkTables().catch((error) => error)
    if (failure === undefined) return
    if (old.damage() === undefined && failure.cause?.code !== 'EIO') throw failure
    await rm(repaired, { recursive: true, force: true })
    const meta = await openMeta(repaired)
    try {
      for (const name of others) await copyRows(old, meta, name)
      await copyRoots(old, meta)
    } finally {
      await meta.close()
    }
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

async function copyRows(from: MetaDb, to: MetaDb, name: string): Promise<void> {
  const table = bytesTable(to, name)
  const rows = readable(bytesTable(from, name))
  for await (const page of batches(rows, COPIED_TOGETHER)) {
    await table.batch(
      page.map(([key, value]) => ({ type: 'put', key, value })),
      { sync: true } as object,
    )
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

async function copyRoots(from: MetaDb, to: MetaDb): Promise<void> {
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
  for (const [key, [clusterId]] of await readBoth(from, 'former')) {
    const cid = attempt(() => cidOfBytes(Buffer.from(key, 'latin1')))
    if (cid !== undefined) roots.former.put(batch, cid, clusterId!)
  }
  roots.setFiles(batch, pins)
  await batch.put(RECOUNT, '1', { sublevel: textTable(to, 'refs-flags') }).write({ sync: true })
}

/** @returns the one or two values of each key, by the key's bytes as Latin-1 */
async function readBoth(meta: MetaDb, name: string): Promise<Map<string, string[]>> {
  const rows = new Map<string, string[]>()
  for (const table of bothCopies(meta, name)) {
    for await (const [bytes, value] of readable(table)) {
      const key = Buffer.from(bytes).toString('latin1')
      rows.set(key, [...(rows.get(key) ?? []), Buffer.from(value).toString()])
    }
  }
  return rows
}

function attempt<T>(parse: () => T): T | undefined {
  try {
    return parse()
  } catch {
    return undefined
  }
}
