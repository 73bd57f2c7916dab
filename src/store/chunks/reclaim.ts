/**
 * Gives disk space back: copies the live records of sparse ranges of the log to its end, then
 * clears and compacts only those ranges.
 *
 * The dead bytes of a range are its size on this disk minus its live records, which the index can tell.
 * Quarantined records stay where they are, because a later read may succeed.
 */
import { type Digest, decodeRecordHeader } from '../../content/index.js'
import type { IndexMove } from './chunk-index.js'
import type { NewRecord } from './chunk-log.js'
import type { ReclaimOptions } from './chunk-store.js'
import type { Databases } from './databases.js'
import { headerOfKey, type Location, locationOf, recordBytes, sequenceOfKey } from './keys.js'
import type { Damaged, RecordReader } from './record-reader.js'

/**
 * Ranges are whole segments. A segment is as large as two tables, because clearing also rewrites
 * the tables at both edges.
 */
const SEGMENT_BYTES = 64 * 1024 * 1024
/**
 * A segment is cleared when at most this share of it is live: at most two bytes are copied for
 * each byte gained.
 */
const LIVE_SHARE_MAX = 2 / 3
/** The same on a disk that is nearly full. */
const LIVE_SHARE_MAX_IF_FULL = 0.9
/** Free space that copying leaves for the databases. */
const SPARE_BYTES = 4 * 1024 * 1024
/**
 * The segment that is being written is closed early only when it has at least this many dead
 * bytes.
 */
const OPEN_SEGMENT_DEAD_BYTES_MIN = 1024 * 1024
/** Largest number of adjacent segments cleared together. It bounds the time of one compaction. */
const SEGMENTS_AT_ONCE = 16
const COPY_BYTES_AT_ONCE = 8 * 1024 * 1024

export interface ReclaimComponents {
  databases: Databases
  reads: RecordReader
  freeBytes(): Promise<number>
  /** Tries to have so many bytes free. */
  makeRoom(bytes: number): Promise<unknown>
  /** Whether space is so short that it is worth more copying. */
  isAlmostFull: boolean
  /** Every live record with a smaller sequence is in the index. */
  indexedBelow(): number
  damaged(digest: Digest, read: Damaged): Promise<void>
}

export async function reclaim(
  components: ReclaimComponents,
  { signal, erase = [] }: ReclaimOptions,
): Promise<{ reclaimedBytes: number }> {
  // Data that is only in the memtable takes no measurable disk space, so it is written to tables
  // first.
  await components.databases.log.flush()
  let reclaimedBytes = 0
  const erased = new Set(erase.map((sequence) => Math.floor(sequence / SEGMENT_BYTES)))
  const ranges = await sparseRanges(components, erased, signal)
  // The emptiest first, because they make room for the copies of the others.
  for (const range of ranges.sort((a, b) => a.liveBytes - b.liveBytes)) {
    signal?.throwIfAborted()
    const neededBytes = range.liveBytes + SPARE_BYTES
    // Clearing may also rewrite the tables at both edges.
    await components.makeRoom(neededBytes + SEGMENT_BYTES)
    if (range.liveBytes > 0 && (await components.freeBytes()) < neededBytes) break
    reclaimedBytes += await clearRange(components, range, signal)
  }
  return { reclaimedBytes }
}

interface Range {
  from: number
  to: number
}

interface SparseRange extends Range {
  liveBytes: number
}

/** @param erased segments that count as sparse in any case */
async function sparseRanges(
  { databases, indexedBelow, freeBytes, isAlmostFull }: ReclaimComponents,
  erased: ReadonlySet<number>,
  signal: AbortSignal | undefined,
): Promise<SparseRange[]> {
  const shareMax = isAlmostFull ? LIVE_SHARE_MAX_IF_FULL : LIVE_SHARE_MAX
  const isSparse = (liveBytes: number, bytes: number, deadBytesMin: number) =>
    liveBytes <= bytes * shareMax && bytes - liveBytes > deadBytesMin
  const copiedBytesMax = (await freeBytes()) / 2
  const { log, index } = databases
  const live = new Map<number, number>()
  for await (const entries of index.list({ ...(signal && { signal }) })) {
    for (const { at } of entries) {
      const segment = Math.floor(at.sequence / SEGMENT_BYTES)
      live.set(segment, (live.get(segment) ?? 0) + recordBytes(at.sizeBytes))
    }
  }
  const openSegment = Math.floor(log.nextSequence / SEGMENT_BYTES)
  const openBytes = await log.sizeBytes(openSegment * SEGMENT_BYTES, log.nextSequence)
  if (
    erased.has(openSegment) ||
    isSparse(live.get(openSegment) ?? 0, openBytes, OPEN_SEGMENT_DEAD_BYTES_MIN)
  ) {
    log.skipTo((openSegment + 1) * SEGMENT_BYTES)
  }
  const end = Math.floor(Math.min(indexedBelow(), log.nextSequence) / SEGMENT_BYTES)
  const quarantined = new Set(
    index.quarantinedRecords().map(({ sequence }) => Math.floor(sequence / SEGMENT_BYTES)),
  )
  const ranges: SparseRange[] = []
  let segment = 0
  while (true) {
    // Finds the next segment that has any record, and so skips segments that were cleared before.
    const [key] = await log.keys({
      gte: segment * SEGMENT_BYTES,
      lt: end * SEGMENT_BYTES,
      limit: 1,
    })
    if (key === undefined) return ranges
    segment = Math.floor(sequenceOfKey(key) / SEGMENT_BYTES)
    const from = segment * SEGMENT_BYTES
    const to = from + SEGMENT_BYTES
    // Other disks of the node have the rest of the segment.
    const bytes = Math.min(SEGMENT_BYTES, await log.sizeBytes(from, to))
    const liveBytes = live.get(segment) ?? 0
    if (erased.has(segment) || (isSparse(liveBytes, bytes, 0) && !quarantined.has(segment))) {
      const last = ranges.at(-1)
      const isNext = last?.to === from && to - last.from <= SEGMENTS_AT_ONCE * SEGMENT_BYTES
      if (isNext && last.liveBytes + liveBytes <= copiedBytesMax) {
        last.to = to
        last.liveBytes += liveBytes
      } else ranges.push({ from, to, liveBytes })
    }
    segment++
  }
}

/** @returns the number of bytes gained: the size of the range's tables minus the copied bytes. */
async function clearRange(
  components: ReclaimComponents,
  { from, to }: Range,
  signal: AbortSignal | undefined,
): Promise<number> {
  const { databases, indexedBelow } = components
  const { log } = databases
  const before = await log.sizeBytes(from, to)
  const moved = await copyLive(components, { from, to }, signal)
  // The order matters, and each step is durable before the next: copies, index entries, deletion.
  for (const gap of gapsBetween(databases.index.quarantinedRecords(), { from, to })) {
    await databases.checkpoint(indexedBelow(), gap)
    await log.clear(gap.from, gap.to)
  }
  await databases.checkpoint(indexedBelow())
  return Math.max(0, before - moved)
}

/** The parts of a range without these records, which are in ascending order. */
function* gapsBetween(records: readonly Location[], range: Range): Generator<Range> {
  let { from } = range
  for (const { sequence, sizeBytes } of records) {
    if (sequence < range.from || sequence >= range.to) continue
    if (from < sequence) yield { from, to: sequence }
    from = sequence + recordBytes(sizeBytes)
  }
  if (from < range.to) yield { from, to: range.to }
}

async function copyLive(
  components: ReclaimComponents,
  { from, to }: Range,
  signal: AbortSignal | undefined,
): Promise<number> {
  const { databases, reads } = components
  const { log, index } = databases
  let copiedBytes = 0
  let records: NewRecord[] = []
  let bytes = 0
  const copy = async () => {
    if (records.length === 0) return
    // Sequences are taken in the same turn as the append, because keys must be written in their
    // order.
    const copies = records.map((record): NewRecord => {
      const sequence = log.reserve(record.at.sizeBytes)
      return { ...record, at: { ...record.at, sequence } }
    })
    await log.append(copies)
    await log.sync()
    await index.move(
      copies.map(({ digest, at }, i): IndexMove => ({ digest, at, from: records[i]!.at.sequence })),
    )
    copiedBytes += bytes
    records = []
    bytes = 0
  }
  for await (const keys of log.keysFrom(from, to)) {
    signal?.throwIfAborted()
    const entries = keys.flatMap((key) => {
      try {
        const header = decodeRecordHeader(headerOfKey(key))
        return [{ digest: header.digest, at: locationOf(header, sequenceOfKey(key)) }]
      } catch {
        // A damaged header has no digest, so the record can't be in the index.
        return []
      }
    })
    const current = await index.find(entries.map(({ digest }) => digest))
    for (const [i, { digest, at }] of entries.entries()) {
      const indexed = current[i]
      if (indexed?.sequence !== at.sequence) continue
      const read = await reads.read(digest, at)
      if (read === undefined || read.at.sequence !== at.sequence) continue
      if (!('bytes' in read)) {
        await components.damaged(digest, read)
        continue
      }
      records.push({ digest, at: indexed, bytes: read.bytes })
      bytes += recordBytes(at.sizeBytes)
      if (bytes >= COPY_BYTES_AT_ONCE) await copy()
    }
  }
  await copy()
  return copiedBytes
}
