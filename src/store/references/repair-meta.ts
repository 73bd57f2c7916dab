/** Replaces a damaged `meta/`, and saves the roots that nothing else knows: pins, and the contents of former clusters. */
import { rename, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { batches, DpsError, syncFolder, systemClock } from '../../base/index.js'
import { cidOfBytes, parseCid } from '../../content/index.js'
import type { Log } from '../../observability/index.js'
import {
  asideHint,
  bothCopies,
  bytesTable,
  type MetaDb,
  openMeta,
  REPAIRED,
  textTable,
} from './meta.js'
import { RECOUNT } from './references.js'
import { type PinRow, Roots, rowOf } from './roots.js'

const COPIED_TOGETHER = 1000

/**
 * Checks all files of the closed database. If it is damaged or has a bad sector, it is kept as `<path>.damaged`. A root that is in only
 * one of its two rows is saved too.
 *
 * @param others further sublevels that are saved, as far as they can be read
 * @throws the errors of {@link openMeta}. DATA_LOSS if neither copy of the roots can be read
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
      await copyRoots(old, meta, path)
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
  log.warn({ component: 'store', aside }, 'replaced the damaged meta/; check: dps-node pin ls')
}

async function copyRows(from: MetaDb, to: MetaDb, name: string): Promise<void> {
  const table = bytesTable(to, name)
  const rows = readable(bytesTable(from, name), [])
  for await (const page of batches(rows, COPIED_TOGETHER)) {
    await table.batch(
      page.map(([key, value]) => ({ type: 'put', key, value })),
      { sync: true } as object,
    )
  }
}

/** Lists rows until the first error, which it adds to `failures`. */
async function* readable(table: ReturnType<typeof bytesTable>, failures: unknown[]) {
  try {
    yield* table.iterator()
  } catch (error) {
    failures.push(error)
  }
}

async function copyRoots(from: MetaDb, to: MetaDb, path: string): Promise<void> {
  const roots = new Roots(to, systemClock)
  const batch = to.batch()
  let pins = 0
  for (const [key, texts] of await readBoth(from, 'pins', path)) {
    const cid = attempt(() => parseCid(key))
    if (cid === undefined) continue
    const rows = texts.flatMap((text) => attempt(() => rowOf(key, text)) ?? [])
    const { expiresAt, ...forEver }: PinRow = rows[0] ?? { name: '', createdAt: 0 }
    // A wrong date must not end the pin.
    const isSure = rows.length === 2 && texts[0] === texts[1] && expiresAt !== undefined
    roots.setPin(batch, cid, undefined, { ...forEver, ...(isSure && { expiresAt }) })
    pins++
  }
  for (const [key, [clusterId]] of await readBoth(from, 'former', path)) {
    const cid = attempt(() => cidOfBytes(Buffer.from(key, 'latin1')))
    if (cid !== undefined) roots.former.put(batch, cid, clusterId!)
  }
  roots.setFiles(batch, pins)
  await batch.put(RECOUNT, '1', { sublevel: textTable(to, 'refs-flags') }).write({ sync: true })
}

/** @returns the one or two values of each key, by the key's bytes as Latin-1 */
async function readBoth(meta: MetaDb, name: string, path: string): Promise<Map<string, string[]>> {
  const rows = new Map<string, string[]>()
  const failures: unknown[] = []
  for (const table of bothCopies(meta, name)) {
    for await (const [bytes, value] of readable(table, failures)) {
      const key = Buffer.from(bytes).toString('latin1')
      rows.set(key, [...(rows.get(key) ?? []), Buffer.from(value).toString()])
    }
  }
  if (failures.length < 2) return rows
  throw new DpsError('DATA_LOSS', `${path} can't be repaired: its list "${name}" is unreadable`, {
    cause: failures[0],
    hint: asideHint(path),
  })
}

function attempt<T>(parse: () => T): T | undefined {
  try {
    return parse()
  } catch {
    return undefined
  }
}
