/**
 * Repairs the index for a region whose counters disagree with its entries. See
 * docs/internals/store.md#corrupt-rows.
 *
 * An entry hidden by corruption is indistinguishable from that of a freed chunk. So every record in
 * the region is treated as live again, and garbage collection frees the unneeded ones a second
 * time.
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
  /** Returns a sequence number below which every live record is indexed. */
  indexedBelow(): number
  /** Makes all earlier puts durable and indexes them. */
  settle(): Promise<void>
}

/**
 * Rebuilds the index entries and counters of a region from its records. It must not run
 * concurrently with a collection or reclaim. A region that overlaps a corrupt volume is left
 * unchanged.
 */
export async function reindex(
  { databases, reads, indexedBelow, settle }: ReindexComponents,
  region: number,
  { signal }: AbortOptions = {},
): Promise<void> {
  const { log, index } = databases
  const isKept = databases.keptRecords()
  const [from, to] = [region * REGION_BYTES, (region + 1) * REGION_BYTES]
  // Close the region, because records appended to it from now on would be missing from the
  // counters.
  if (log.nextSequence >= from) log.skipTo(to)
  await settle()
  const records: IndexEntry[] = []
  for await (const keys of log.keysFrom(from, Math.min(to, indexedBelow()))) {
    signal?.throwIfAborted()
    records.push(...keys.flatMap((key) => recordOfKey(key) ?? []))
  }
  if (log.volumes.corruptWithin({ from, to }).length > 0) return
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
