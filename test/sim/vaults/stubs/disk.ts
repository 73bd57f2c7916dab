/**
 * LevelDB and the file system, as far as the local indexes of vaults need them. A path is
 * `PROCESS/INDEX`.
 */
import { basename, dirname } from 'node:path'
import { MetaOnDisk, MetaRows } from '../../files/meta.js'
import { processNamed } from '../processes.js'

export { realpath } from 'node:fs/promises'
export { levelError } from '../../../../src/leveldb/index.js'

export function levelDb(path: string): MetaOnDisk {
  const { indexes, life } = processNamed(dirname(path))
  const rows = indexes.get(basename(path)) ?? new MetaRows()
  indexes.set(basename(path), rows)
  return new MetaOnDisk(rows, life, 'view')
}

export async function openScrubbed(create: () => MetaOnDisk): Promise<MetaOnDisk> {
  const db = create()
  await db.open()
  return Object.assign(db, { verify: async () => {}, verifySync: () => {} })
}

export async function mkdir(): Promise<void> {}

export async function readdir(path: string): Promise<string[]> {
  return [...processNamed(path).indexes.keys()]
}

export async function rename(from: string, to: string): Promise<void> {
  const { indexes, life } = processNamed(dirname(from))
  await life.check()
  const rows = indexes.get(basename(from))
  indexes.delete(basename(from))
  if (rows !== undefined) indexes.set(basename(to), rows)
}

export async function rm(path: string): Promise<void> {
  const { indexes, life } = processNamed(dirname(path))
  await life.check()
  indexes.delete(basename(path))
}
