/**
 * Reclaims disk space. The live records in sparse ranges of the log are copied to its end, and then
 * only those ranges are cleared and compacted.
 *
 * The region counters and the list of places to erase select the candidate ranges. The index is
 * then consulted for each record to decide whether it is live. Nothing is cleared until the
 * counters and the index agree.
 *
 * Quarantined records are left in place, because a later read may succeed.
 */
import { type AbortOptions, DiskFullError, type DpsError } from '../../base/index.js'
import type { Digest } from '../../content/index.js'
import type { IndexMove } from './chunk-index.js'
import type { ChunkLog, NewRecord } from './chunk-log.js'
import type { ReclaimOptions } from './chunk-store.js'
import type { Databases } from './databases.js'
import { type Location, recordBytes, recordOfKey, type SequenceRange } from './keys.js'
import type { CorruptRecord, RecordReader } from './record-reader.js'
import { GRADE, REGION_BYTES, RegionChanges, regionOf } from './regions.js'

/** Free space, in bytes, that is left for the databases when live records are copied. */
const SPARE_BYTES = 4 * 1024 * 1024
/**
 * Number of dead bytes above which the region currently being written is closed early, so that it
 * can be reclaimed.
 */
const OPEN_REGION_DEAD_BYTES_MIN = 1024 * 1024
/**
 * Maximum number of adjacent regions that are cleared together. The limit doesn't apply if they
 * have no live records.
 */
const REGIONS_AT_ONCE = 16
/**
 * Maximum number of mostly live regions that a thorough run clears. It is enough for a small store,
 * where the holes are noticeable, and adds only seconds on a large one.
 */
const THOROUGH_REGIONS = 4
const COPY_BYTES_AT_ONCE = 8 * 1024 * 1024
/**
 * Amount of live data, in bytes, up to which a range is cheap enough to reclaim even after the
 * requested space has been freed.
 */
const CHEAP_BYTES = REGION_BYTES / 16
/**
 * Free space, in bytes, that is always sufficient to clear a range, not counting the copies of its
 * live records. It covers full log files and the tables at both edges of the range.
 */
const AMPLE_BYTES = 2 * REGION_BYTES
/**
 * Number of bytes to copy per step when free space is tight. The copies are flushed to a table
 * after each step.
 */
const TIGHT_COPY_BYTES_AT_ONCE = 4 * 1024 * 1024

export interface ReclaimComponents {
  databases: Databases
  reads: RecordReader
  freeBytes(): Promise<number>
  /** Tries to free up the given number of bytes, and prevents puts from using that space. */
  freeUpSpace(bytes: number): Promise<unknown>
  /** Whether free space is so low that denser regions are worth reclaiming too. */
  isAlmostFull: boolean
  /** Returns a sequence number below which every live record is indexed. */
  indexedBelow(): number
  /** Makes all earlier puts durable and indexes them. */
  settle(): Promise<void>
  onCorrupt(digest: Digest, read: CorruptRecord): Promise<void>
  /** Repairs the index entries and counters of a region. */
  reindex(region: number): Promise<void>
}

/**
 * Reclaims the space of dead records in sparse regions, and erases the records that are due for
 * erasure.
 *
 * @returns the number of bytes reclaimed. `noRoom` is set if ranges were skipped because there was
 *   not enough free space to rewrite them
 */
export async function reclaim(
  components: ReclaimComponents,
  { enoughBytes = Number.POSITIVE_INFINITY, isThorough = false, ...options }: ReclaimOptions,
): Promise<{ reclaimedBytes: number; noRoom?: DpsError }> {
  let reclaimedBytes = 0
  const ranges = await sparseRanges(components, Number.isFinite(enoughBytes), isThorough)
  // Process the emptiest ranges first, and among those the longest, because they free up space for
  // the other ranges' copies.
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
      hint: 'free up space on that disk',
    })
  }
  return { reclaimedBytes, ...(noRoom && { noRoom }) }
}

/**
 * Frees up the space needed to clear a range. This must happen first, because if LevelDB runs out
 * of space midway, it keeps what it has written and may not have enough space to reopen.
 *
 * @returns an object whose `neededBytes` is set if there is not enough free space, in which case
 *   the range must be skipped
 */
async function prepare(
  { databases, freeUpSpace, freeBytes }: ReclaimComponents,
  range: SparseRange,
): Promise<{ isTight: boolean; neededBytes?: number }> {
  const { log } = databases
  const { liveBytes } = range
  await freeUpSpace(liveBytes + SPARE_BYTES + 2 * log.volumes.tableBytes)
  if ((await freeBytes()) >= liveBytes + AMPLE_BYTES) return { isTight: false }
  const lacking = async (bytes: number) => {
    const neededBytes = bytes + (liveBytes > 0 ? SPARE_BYTES : Math.min(bytes, SPARE_BYTES))
    // Ask for extra, because other writes continue in the meantime.
    await freeUpSpace(neededBytes + SPARE_BYTES)
    return (await freeBytes()) < neededBytes ? { isTight: true, neededBytes } : undefined
  }
  // The copies of one step exist in the log file and in a table at the same time. After a crash,
  // opening writes that table again.
  let passingBytes = 2 * Math.min(liveBytes, TIGHT_COPY_BYTES_AT_ONCE)
  if (liveBytes > 0 || range.to > log.volumes.last.first) {
    const refusal = await lacking(Math.max(await log.unflushedBytes(), liveBytes + passingBytes))
    if (refusal !== undefined) return refusal
    // Flush now, or the copies would share a table with the end of the range and be rewritten
    // again.
    await log.flush()
  }
  for (const gap of clearableParts(databases, range))
    passingBytes = Math.max(passingBytes, await log.bytesToClear(gap))
  return (await lacking(liveBytes + passingBytes)) ?? { isTight: true }
}

/**
 * Returns the place that contains a record: the first sequence number of its region within its
 * volume. See `ChunkIndex.toErase`.
 */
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

/**
 * Returns the ranges of adjacent regions that are worth clearing or must be erased.
 *
 * @param isSparing merges only regions that are cheap to clear, so that the expensive ones can be
 *   skipped
 * @param isThorough adds the mostly live regions that have the most dead bytes
 */
async function sparseRanges(
  components: ReclaimComponents,
  isSparing: boolean,
  isThorough: boolean,
): Promise<SparseRange[]> {
  const { databases, indexedBelow, freeBytes, isAlmostFull } = components
  const { log, index } = databases
  const erasable = index.toErase.filter((place) => log.volumes.of(place)?.corruption === undefined)
  const erased = new Set(erasable.map(regionOf))
  const sparse = await index.reclaimCandidates(isAlmostFull ? GRADE.holey : GRADE.sparse)
  if (isThorough) {
    const holey = [...(await index.reclaimCandidates(GRADE.holey))]
      .filter(([region, use]) => !sparse.has(region) && use.deadBytes > OPEN_REGION_DEAD_BYTES_MIN)
      .sort(([, a], [, b]) => b.deadBytes - a.deadBytes)
    for (const [region, use] of holey.slice(0, THOROUGH_REGIONS)) sparse.set(region, use)
  }
  for (const { sequence } of index.quarantinedRecords()) sparse.delete(regionOf(sequence))
  for (const region of sparse.keys()) if (isCorrupt(log, region)) sparse.delete(region)
  const uses = await index.regionUsage([...erased])
  for (const [i, region] of [...erased].entries()) sparse.set(region, uses[i]!)
  const open = regionOf(log.nextSequence)
  if (erased.has(open) || (sparse.get(open)?.deadBytes ?? 0) > OPEN_REGION_DEAD_BYTES_MIN) {
    log.skipTo((open + 1) * REGION_BYTES)
  }
  // Index the pending puts, or a busy disk would skip the region that was just closed.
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
    // Always merge fully dead regions: a long dead range may contain a whole volume, which is
    // deleted without a compaction.
    if (last?.to === from && (fits || joinedBytes === 0)) {
      Object.assign(last, { to, liveBytes: joinedBytes }).regions.push(region)
    } else ranges.push({ from, to, liveBytes, regions: [region] })
  }
  return ranges
}

/**
 * Copies the live records out of a range, then deletes the range.
 *
 * @returns the number of bytes reclaimed, which is the size of the dead records
 */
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
    if (isCorrupt(log, region)) continue
    if (await index.isEmptied(region, listed.get(region)?.liveBytes ?? 0)) continue
    await components.reindex(region)
    const again = { from: region * REGION_BYTES, to: (region + 1) * REGION_BYTES }
    movedBytes += await copyLive(components, again, options)
  }
  // Listing may have triggered a volume repair. Any records that it lost must be quarantined before
  // anything is cleared.
  await databases.checkRepairs()
  // Look up the volumes now, because the sequence numbers of a deleted volume resolve to the
  // preceding volume.
  const places = index.toErase
    .filter((place) => place >= from && place < to)
    .map((place) => ({ place, volume: log.volumes.of(place) }))
  // The order matters: copies, then index entries, then deletion. Each step is durable before the
  // next one starts.
  for (const gap of clearableParts(databases, { from, to })) {
    await databases.clear(gap, indexedBelow(), options)
  }
  // The corrupt files that repairs have set aside may also contain purged data, even if the chunk
  // has moved since.
  if (places.length > 0) await log.volumes.deleteLostFiles()
  const deadBytes = await index.cleared(
    regions.filter((region) => !isCorrupt(log, region)),
    // A volume may have been found to be corrupt in the meantime.
    places.filter(({ volume }) => volume?.corruption === undefined).map(({ place }) => place),
  )
  await databases.checkpoint(indexedBelow())
  return Math.max(0, deadBytes - movedBytes)
}

function isCorrupt(log: ChunkLog, region: number): boolean {
  const from = region * REGION_BYTES
  return log.volumes.corruptWithin({ from, to: from + REGION_BYTES }).length > 0
}

/**
 * Returns the parts of a range that may be cleared, which excludes corrupt volumes and quarantined
 * records.
 */
function clearableParts({ log, index }: Databases, range: SequenceRange): SequenceRange[] {
  const quarantined = index
    .quarantinedRecords()
    .map(({ sequence, sizeBytes }) => ({ from: sequence, to: sequence + recordBytes(sizeBytes) }))
  return [...gapsBetween([...log.volumes.corruptWithin(range), ...quarantined], range)]
}

/** Yields the parts of `range` that don't overlap any range in `kept`. */
function* gapsBetween(kept: SequenceRange[], range: SequenceRange): Generator<SequenceRange> {
  let { from } = range
  for (const each of kept.sort((a, b) => a.from - b.from)) {
    if (each.from >= range.to) break
    if (from < each.from) yield { from, to: each.from }
    from = Math.max(from, each.to)
  }
  if (from < range.to) yield { from, to: range.to }
}

/**
 * Copies the live records of a range to the end of the log, updates their index entries, and
 * returns the number of bytes copied.
 *
 * @param options.listed accumulates every record in the range, whether live or dead
 */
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
    // Reserve the sequence numbers in the same event loop turn as the append, because keys must be
    // written in order.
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
        await components.onCorrupt(digest, read)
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
