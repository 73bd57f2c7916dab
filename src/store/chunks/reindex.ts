/**
 * Repairs the index for one region whose counts disagree with its entries. See docs/decisions/0131-damaged-rows.md.
 *
 * A hidden entry looks like that of a freed chunk. So all records of the region count as live again, and garbage
 * collection frees the unneeded ones once more.
 */
import { type AbortOptions, batches } from '../../base/index.js'
import { digestKey } from '../../content/index.js'
import type { IndexEntry, IndexMove } from './chunk-index.js'
import type { Databases } from './databases.js'
import { recordOfKey } from './keys.js'
import type { RecordReader } from './record-reader.js'
import { checksumOf, REGION_BYTES } from './regions.js'

const LOOKED_UP_TOGETHER = 1000

export interface ReindexComponents {
  databases: Databases
  reads: RecordReader
  /** Every live record with a smaller sequence is in the index. */
  indexedBelow(): number
  /** Indexes all that was put so far. */
  settle(): Promise<void>
}

/** No collection or reclaim may run meanwhile. Leaves a region of a damaged volume as it is. */
export async function reindex(
  { databases, reads, indexedBelow, settle }: ReindexComponents,
  region: number,
  { signal }: AbortOptions = {},
): Promise<void> {
  const { log, index } = databases
  const isKept = databases.keptRecords()
  const [from, to] = [region * REGION_BYTES, (region + 1) * REGION_BYTES]
  // New records would be missing in the counts.
  if (log.nextSequence >= from) log.skipTo(to)
  await settle()
  const records: IndexEntry[] = []
  for await (const keys of log.keysFrom(from, Math.min(to, indexedBelow()))) {
    signal?.throwIfAborted()
    records.push(...keys.flatMap((key) => recordOfKey(key) ?? []))
  }
  if (log.volumes.damagedWithin({ from, to }).length > 0) return
  const isReadable = async ({ digest, at }: IndexEntry) => {
    const read = await reads.read(digest, at)
    return read !== undefined && 'bytes' in read && read.at === at
  }
  const replaces = async (record: IndexEntry, entry: IndexEntry) => {
    const isHere = entry.at.sequence === record.at.sequence
    if (isHere && checksumOf(entry) === checksumOf(record)) return false
    if (entry.at.sequence > record.at.sequence && (await isReadable(entry))) return false
    return isReadable(record)
  }
  const latest = new Map(records.filter(isKept).map((record) => [digestKey(record.digest), record]))
  for await (const page of batches(latest.values(), LOOKED_UP_TOGETHER)) {
    signal?.throwIfAborted()
    const found = await index.find(page.map(({ digest }) => digest))
    const moves: IndexMove[] = []
    for (const [i, record] of page.entries()) {
      const at = found[i] ?? index.findQuarantined(record.digest)
      if (at === undefined || (await replaces(record, { ...record, at })))
        moves.push({ ...record, from: found[i]?.sequence })
    }
    await index.move(moves)
  }
  await index.reset(region, records)
}
