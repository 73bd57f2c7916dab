/**
 * Finds the files that a drive lists but can't read, and restores their data from other sources.
 *
 * Sources are judged by their chunks, not by the names that they list. A restored file keeps its
 * CID, so its paths, versions and links stay as they are.
 */
import { type AbortOptions, forEachConcurrently, toDpsError } from '../base/index.js'
import { cidOfBytes, formatCid } from '../content/index.js'
import {
  type ContentUse,
  clusterPins,
  coldStateOf,
  coldVaultOf,
  contentKey,
  contentOf,
  type FileId,
  firstStoredAs,
  KeptFiles,
  segmentsOf,
  type View,
} from '../metadata/index.js'
import { copiesOfContent, rewriteContent, type Writes } from '../write/index.js'
import { CombinedReader, type DriveData, type SourceData } from './combined-reader.js'
import type { FileCounts, SourceFacts, UnreadableFacts } from './facts.js'

export interface DamagedDrive extends DriveData {
  /** Returns true for a file or segment that is known to be readable. The others are checked. */
  isSafe(fileId: FileId): boolean
}

/** The outcome for one file. If `path` is empty, another `sizeBytes` have been read. */
export interface RestoredFile {
  path: string
  sizeBytes: number
  /** True for an earlier version, a file in the trash or a pin. */
  isPast?: boolean
  failure?: string
}

type Use = Omit<ContentUse, 'isSealed'>

const CHECKS_AT_ONCE = 16
const WRITES_AT_ONCE = 8
const EXAMPLES = 3
const PROGRESS_BYTES = 2 ** 20

/**
 * Counts the unreadable files, and sets `supplies` on the facts of each source that has data.
 *
 * @throws any error from the vault's store
 */
export async function surveyUnreadable(
  drive: DamagedDrive,
  sources: readonly SourceData[],
  described: readonly SourceFacts[],
  options: AbortOptions,
): Promise<UnreadableFacts> {
  const [all, restorable] = [new Tally(), new Tally()]
  const together = new CombinedReader(drive, sources, options)
  const singles = sources.map((source) => {
    const reader = sources.length > 1 ? new CombinedReader(drive, [source], options) : undefined
    return { location: source.location, reader, tally: new Tally() }
  })
  await eachUnreadable(drive, CHECKS_AT_ONCE, options, async (file) => {
    all.add(file)
    if (!(await together.has(file.fileId))) return
    restorable.add(file)
    for (const { reader, tally } of singles)
      if (reader === undefined || (await reader.has(file.fileId))) tally.add(file)
  })
  for (const { location, tally } of singles)
    described.find((each) => each.location === location)!.supplies = tally.counts
  return { all: all.counts, restorable: restorable.counts }
}

/**
 * Stores the unreadable files again, if the sources can complete them. The sources are not modified,
 * and repeating an interrupted run copies only the remaining files.
 *
 * @throws RESOURCE_EXHAUSTED if the drive is full, UNAVAILABLE without a quorum
 */
export async function restoreUnreadable(
  { writes, read }: { writes: Pick<Writes, 'begin'>; read(options: AbortOptions): Promise<View> },
  drive: DamagedDrive,
  sources: readonly SourceData[],
  { onFile, signal }: { onFile(file: RestoredFile): unknown; signal: AbortSignal },
): Promise<void> {
  const { view } = drive
  const reader = new CombinedReader(drive, sources, { signal })
  let readBytes = 0
  const restore = async (fileId: FileId) => {
    const [cid, content] = [cidOfBytes(fileId), contentOf(view, fileId)]
    if (content === undefined) return
    const { load, close } = reader.open(cid)
    const loadFirst: typeof load = async (block, where) => {
      const bytes = await load(block, where)
      readBytes += bytes.length
      if (readBytes < PROGRESS_BYTES) return bytes
      const progress = { path: '', sizeBytes: readBytes }
      readBytes = 0
      await onFile(progress)
      return bytes
    }
    const wanted = copiesOfContent(view, cid, content, 1)
    const write = await writes.begin({ wanted, caller: undefined, loadFirst, signal })
    try {
      await rewriteContent(write, cid, content, { sources: intactSegments(drive, fileId) })
    } finally {
      write.close()
      close()
    }
  }
  // Several paths and versions may have the same content.
  const attempts = new Map<string, Promise<void>>()
  await eachUnreadable(drive, WRITES_AT_ONCE, { signal }, async (use) => {
    const { path, fileId, sizeBytes, kind } = use
    if (!(await reader.has(fileId))) return
    const file = { path, sizeBytes, isPast: kind !== 'file' }
    const attempt = attempts.get(contentKey(fileId)) ?? restore(fileId)
    attempts.set(contentKey(fileId), attempt)
    try {
      await attempt
      await onFile(file)
    } catch (error) {
      if (toDpsError(error).code === 'RESOURCE_EXHAUSTED') throw error
      // This throws if the drive is at fault, and not the file.
      await read({ signal })
      await onFile({ ...file, failure: toDpsError(error).message })
    }
  })
}

/** Returns the segments that a file can keep, so that only its damaged parts are written. */
function intactSegments({ view, isSafe }: DamagedDrive, fileId: FileId) {
  const [_index, ...segments] = segmentsOf(view, fileId) ?? []
  return segments
    .filter((each) => {
      const { vault, fault } = contentOf(view, each.fileId) ?? {}
      return vault === undefined ? isSafe(each.fileId) : fault === undefined
    })
    .map((each) => cidOfBytes(each.fileId))
}

/**
 * Calls `use` for each file, earlier version and pin that the drive can't read from its own disks.
 * A cold file counts only if its vault has lost it, because that vault may just be offline.
 */
async function eachUnreadable(
  drive: DamagedDrive,
  concurrency: number,
  options: AbortOptions,
  use: (file: Use) => Promise<void>,
): Promise<void> {
  const { view, isSafe } = drive
  const alone = new CombinedReader(drive, [], options)
  const isDoubtful = ({ fileId, sizeBytes }: Use) =>
    coldStateOf(view, fileId)?.state === 'lost' ||
    (sizeBytes > 0 && !coldVaultOf(view, firstStoredAs(view, fileId)) && !isSafe(fileId))
  for await (const page of allUses(view, options)) {
    await forEachConcurrently(concurrency, page.filter(isDoubtful), async (file) => {
      if (!(await alone.has(file.fileId))) await use(file)
    })
  }
}

async function* allUses(view: View, options: AbortOptions): AsyncGenerator<Use[]> {
  // A folder that the leader is pruning has no path.
  for await (const page of (await KeptFiles.read(view, options)).all())
    yield page.filter(({ names }) => names.length > 0)
  for await (const { fileId, sizeBytes } of clusterPins(view, options))
    yield [{ kind: 'pin', path: formatCid(cidOfBytes(fileId)), fileId, sizeBytes }]
}

/** Adds up files. Identical content counts once towards the size. */
class Tally {
  readonly counts: FileCounts = { count: 0, pastCount: 0, sizeBytes: 0, examples: [] }
  readonly #seen = new Set<string>()

  add({ kind, path, fileId, sizeBytes }: Use): void {
    const { counts } = this
    if (kind !== 'file') counts.pastCount++
    else if (counts.count++ < EXAMPLES) counts.examples.push(path)
    if (!this.#seen.has(contentKey(fileId))) counts.sizeBytes += sizeBytes
    this.#seen.add(contentKey(fileId))
  }
}
