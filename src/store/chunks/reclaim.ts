/**
 * Gives disk space back: copies the live records of sparse ranges of the log to its end, then
 * clears and compacts only those ranges.
 *
 * The counts of the regions, and the places to erase, say where to look. Whether a record is live is asked of the index, for each one.
 * Nothing is cleared until both agree.
 * Quarantined records stay where they are, because a later read may succeed.
 */
import { type AbortOptions, DiskFullError, type DpsError } from '../../base/index.js'
import type { Digest } from '../../content/index.js'
import type { IndexMove } from './chunk-index.js'
import type { ChunkLog, NewRecord } from './chunk-log.js'
import type { ReclaimOptions } from './chunk-store.js'
import type { Databases } from './databases.js'
import { type Location, recordBytes, recordOfKey, type SequenceRange } from './keys.js'
import type { Damaged, RecordReader } from './record-reader.js'
import { GRADE, REGION_BYTES, RegionChanges, regionOf } from './regions.js'

/** Free space that copying leaves for the databases. */
const SPARE_BYTES = 4 * 1024 * 1024
/**
 * The region that is being written is closed early only when it has at least this many dead
 * bytes.
 */
const OPEN_REGION_DEAD_BYTES_MIN = 1024 * 1024
/** Largest number of adjacent regions that are cleared together, unless nothing in them is live. */
const REGIONS_AT_ONCE = 16
const COPY_BYTES_AT_ONCE = 8 * 1024 * 1024
/** Copying so little is worth it even if enough was gained. */
const CHEAP_BYTES = REGION_BYTES / 16
/** With this much free beside the copies, full log files and the tables at both edges of a range fit in any case. */
const AMPLE_BYTES = 2 * REGION_BYTES
/** With less, the copies are written as a table after each step of this size. */
const TIGHT_COPY_BYTES_AT_ONCE = 4 * 1024 * 1024

export interface ReclaimComponents {
  databases: Databases
  reads: RecordReader
  freeBytes(): Promise<number>
  /** Tries to have so many bytes free, and keeps puts from taking them. */
  makeRoom(bytes: number): Promise<unknown>
  /** Whether space is so short that it is worth more copying. */
  isAlmostFull: boolean
  /** Every live record with a smaller sequence is in the index. */
  indexedBelow(): number
  /** Indexes all that was put so far. */
  settle(): Promise<void>
  damaged(digest: Digest, read: Damaged): Promise<void>
  /** Repairs the entries and the counts of a region. */
  reindex(region: number): Promise<void>
}

/** @returns `noRoom` if it has left ranges, because the disk has no room to rewrite them */
export async function reclaim(
  components: ReclaimComponents,
  { enoughBytes = Number.POSITIVE_INFINITY, ...options }: ReclaimOptions,
): Promise<{ reclaimedBytes: number; noRoom?: DpsError }> {
  let reclaimedBytes = 0
  const ranges = await sparseRanges(components, Number.isFinite(enoughBytes))
  // The emptiest first, and of those the longest, because they make room for the copies of the others.
  ranges.sort((a, b) => a.liveBytes - b.liveBytes || b.regions.length - a.regions.length)
  let noRoom: DpsError | undefined
  for (const range of ranges) {
    options.signal?.throwIfAborted()
    const isErasing = components.databases.index.toErase.length > 0
    if (reclaimedBytes >= enoughBytes && range.liveBytes > CHEAP_BYTES && !isErasing) break
    const { isTight, neededBytes } = await prepare(components, range)
    if (neededBytes === undefined) {
      reclaimedBytes += await clearRange(components, range, { ...options, isTight })
      continue
    }
    const what = `${components.databases.log.volumes.path} can't be rewritten`
    const needed = `${Math.ceil(neededBytes / 1e6)} MB`
    noRoom ??= new DiskFullError(`${what}: its disk has less than ${needed} free`, {
      hint: 'free space on that disk',
    })
  }
  return { reclaimedBytes, ...(noRoom && { noRoom }) }
}

/**
 * Makes room for clearing a range. If LevelDB runs out of space midway, it keeps what it has written, and may lack the
 * room to open again.
 *
 * @returns `neededBytes` if the range must not be begun, because less than that is free
 */
async function prepare(
  { databases, makeRoom, freeBytes }: ReclaimComponents,
  range: SparseRange,
): Promise<{ isTight: boolean; neededBytes?: number }> {
  const { log } = databases
  const { liveBytes } = range
  await makeRoom(liveBytes + SPARE_BYTES + 2 * log.volumes.tableBytes)
  if ((await freeBytes()) >= liveBytes + AMPLE_BYTES) return { isTight: false }
  const lacking = async (bytes: number) => {
    const neededBytes = bytes + (liveBytes > 0 ? SPARE_BYTES : Math.min(bytes, SPARE_BYTES))
    // Others write meanwhile.
    await makeRoom(neededBytes + SPARE_BYTES)
    return (await freeBytes()) < neededBytes ? { isTight: true, neededBytes } : undefined
  }
  // A step is in the log file and in its table at once. After a crash, opening writes that table again.
  let passingBytes = 2 * Math.min(liveBytes, TIGHT_COPY_BYTES_AT_ONCE)
  if (liveBytes > 0 || range.to > log.volumes.last.first) {
    const refusal = await lacking(Math.max(await log.unflushedBytes(), liveBytes + passingBytes))
    if (refusal !== undefined) return refusal
    // Otherwise the copies would share a table with the end of the range, and be written once more.
    await log.flush()
  }
  for (const gap of clearableParts(databases, range))
    passingBytes = Math.max(passingBytes, await log.bytesToClear(gap))
  return (await lacking(liveBytes + passingBytes)) ?? { isTight: true }
}

/** The place of a record, as `ChunkIndex.toErase` names it. */
export function placeOf({ volumes }: ChunkLog, { sequence }: Location): number {
  return Math.max(regionOf(sequence) * REGION_BYTES, volumes.of(sequence)?.first ?? 0)
}

interface SparseRange extends SequenceRange {
  regions: number[]
  liveBytes: number
}

interface CopyOptions extends AbortOptions {
  isTight: boolean
}

/** @param isSparing joins only regions that are cheap to clear, so that the others can be left out */
async function sparseRanges(
  components: ReclaimComponents,
  isSparing: boolean,
): Promise<SparseRange[]> {
  const { databases, indexedBelow, freeBytes, isAlmostFull } = components
  const { log, index } = databases
  const erasable = index.toErase.filter((place) => log.volumes.of(place)?.damage === undefined)
  const erased = new Set(erasable.map(regionOf))
  const sparse = await index.nominated(isAlmostFull ? GRADE.holey : GRADE.sparse)
  for (const { sequence } of index.quarantinedRecords()) sparse.delete(regionOf(sequence))
  for (const region of sparse.keys()) if (isDamaged(log, region)) sparse.delete(region)
  const uses = await index.uses([...erased])
  for (const [i, region] of [...erased].entries()) sparse.set(region, uses[i]!)
  const open = regionOf(log.nextSequence)
  if (erased.has(open) || (sparse.get(open)?.deadBytes ?? 0) > OPEN_REGION_DEAD_BYTES_MIN) {
    log.skipTo((open + 1) * REGION_BYTES)
  }
  // Otherwise a busy disk would leave out the region that was just closed.
  if (erased.size > 0) await components.settle()
  const end = regionOf(Math.min(indexedBelow(), log.nextSequence))
  const copiedBytesMax = isSparing ? CHEAP_BYTES : (await freeBytes()) / 2
  const ranges: SparseRange[] = []
  for (const [region, { liveBytes }] of [...sparse].sort(([a], [b]) => a - b)) {
    if (region >= end) break
    const from = region * REGION_BYTES
    const to = from + REGION_BYTES
    const last = ranges.at(-1)
    const joinedBytes = (last?.liveBytes ?? 0) + liveBytes
    const fits = (last?.regions.length ?? 0) < REGIONS_AT_ONCE && joinedBytes <= copiedBytesMax
    // A long range of dead records may contain a whole volume, which is deleted without a compaction.
    if (last?.to === from && (fits || joinedBytes === 0)) {
      Object.assign(last, { to, liveBytes: joinedBytes }).regions.push(region)
    } else ranges.push({ from, to, liveBytes, regions: [region] })
  }
  return ranges
}

/** @returns the number of bytes gained: those of the dead records */
async function clearRange(
  components: ReclaimComponents,
  { from, to, regions }: SparseRange,
  options: CopyOptions,
): Promise<number> {
  const { databases, indexedBelow } = components
  const { log, index } = databases
  const listed = new RegionChanges()
  let movedBytes = await copyLive(components, { from, to }, { ...options, listed })
  for (const region of regions) {
    if (isDamaged(log, region)) continue
    if (await index.isEmptied(region, listed.get(region)?.liveBytes ?? 0)) continue
    await components.reindex(region)
    const again = { from: region * REGION_BYTES, to: (region + 1) * REGION_BYTES }
    movedBytes += await copyLive(components, again, options)
  }
  // Listing may have repaired a volume. The records that it has lost must be in quarantine before anything is cleared.
  await databases.checkRepairs()
  // Looked up now: the sequences of a deleted volume count as those of the one before it.
  const places = index.toErase
    .filter((place) => place >= from && place < to)
    .map((place) => ({ place, volume: log.volumes.of(place) }))
  // The order matters, and each step is durable before the next: copies, index entries, deletion.
  for (const gap of clearableParts(databases, { from, to })) {
    await databases.clear(gap, indexedBelow(), options)
  }
  // The corrupt files that repairs have kept may contain purged bytes too, even if the chunk has moved since.
  if (places.length > 0) await log.volumes.deleteLostFiles()
  const deadBytes = await index.cleared(
    regions.filter((region) => !isDamaged(log, region)),
    // A volume may have turned out to be damaged meanwhile.
    places.filter(({ volume }) => volume?.damage === undefined).map(({ place }) => place),
  )
  await databases.checkpoint(indexedBelow())
  return Math.max(0, deadBytes - movedBytes)
}

function isDamaged(log: ChunkLog, region: number): boolean {
  const from = region * REGION_BYTES
  return log.volumes.damagedWithin({ from, to: from + REGION_BYTES }).length > 0
}

/** A range without its damaged volumes and its quarantined records. */
function clearableParts({ log, index }: Databases, range: SequenceRange): SequenceRange[] {
  const quarantined = index
    .quarantinedRecords()
    .map(({ sequence, sizeBytes }) => ({ from: sequence, to: sequence + recordBytes(sizeBytes) }))
  return [...gapsBetween([...log.volumes.damagedWithin(range), ...quarantined], range)]
}

/** The parts of a range that are outside of all of `kept`. */
function* gapsBetween(kept: SequenceRange[], range: SequenceRange): Generator<SequenceRange> {
  let { from } = range
  for (const each of kept.sort((a, b) => a.from - b.from)) {
    if (each.from >= range.to) break
    if (from < each.from) yield { from, to: each.from }
    from = Math.max(from, each.to)
  }
  if (from < range.to) yield { from, to: range.to }
}

/** @param options.listed gets all records of the range */
async function copyLive(
  components: ReclaimComponents,
  { from, to }: SequenceRange,
  { signal, isTight, listed }: CopyOptions & { listed?: RegionChanges },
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
    if (isTight) await log.flush()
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
    const entries = keys.flatMap((key) => recordOfKey(key) ?? [])
    const current = await index.find(entries.map(({ digest }) => digest))
    for (const entry of entries) listed?.stored(entry)
    for (const [i, { digest, at }] of entries.entries()) {
      const indexed = current[i]
      if (indexed?.sequence !== at.sequence) continue
      const read = await reads.read(digest, at)
      if (read === undefined || read.at.sequence !== at.sequence) continue
      if (!('bytes' in read)) {
        await components.damaged(digest, read)
        continue
      }
      if (isTight && bytes + recordBytes(at.sizeBytes) > TIGHT_COPY_BYTES_AT_ONCE) await copy()
      records.push({ digest, at: indexed, bytes: read.bytes })
      bytes += recordBytes(at.sizeBytes)
      if (bytes >= COPY_BYTES_AT_ONCE) await copy()
    }
  }
  await copy()
  return copiedBytes
}
