/**
 * The `meta/` database: small records of one node, in sublevels (pins, reference counts, leases).
 * Other modules get their own sublevels from the composition root.
 */
import type { AbstractBatchOperation } from 'abstract-level'
import { memoryFor } from '../../base/index.js'
import { openLevel, type ReopeningLevel, reopeningLevel } from '../../leveldb/index.js'

/** The `meta/` database of a node, with UTF-8 keys. See docs/formats.md#meta. */
export type MetaDb = ReopeningLevel<string, Uint8Array>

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

/**
 * Opens the database, and creates it if needed. Close it with `db.close()`.
 *
 * @param makeRoom tries to free space after a write has failed
 * @throws FAILED_PRECONDITION (exit 11) when another process uses it; DATA_LOSS when it is
 * damaged. A damaged database is never recreated automatically, because it holds the pins.
 */
export async function openMeta(
  path: string,
  makeRoom?: (neededBytes: number) => Promise<unknown>,
): Promise<MetaDb> {
  const make = () =>
    reopeningLevel<string, Uint8Array>(
      path,
      { keyEncoding: 'utf8', valueEncoding: 'view', writeBufferSize: memoryFor('referenceWrites') },
      makeRoom,
    )
  return openLevel(make, path, {
    hint: `move ${path} aside and start again: chunks stay, pins must be added again`,
  })
}
