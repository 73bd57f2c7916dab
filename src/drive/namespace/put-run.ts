/**
 * Runs one attempt at putting a local file or folder into the namespace, and reports an event for
 * each entry.
 *
 * Folders, links, small files and files that the cluster already has go to the intake. Large files
 * go through a write. All of them form one change for `undo`. The
 * folder walk does not wait for each commit: entries are reported once they are committed.
 * The number of pending reports is bounded, so a slow consumer applies backpressure
 * to the walk.
 *
 * A folder put is not atomic. If the cluster rejects one entry, that entry is reported as a notice
 * and counted as failed, and the walk continues. Children are addressed relative to the directory
 * ID of the top folder, so renaming that folder during the put does no harm. Adding children
 * changes a folder's modification time, so the time of a newly created folder is restored
 * afterwards.
 *
 * Several mechanisms keep a retry cheap and safe. A file that is unchanged since it was last read,
 * and that the cluster still has, is not read again. Entries that an earlier attempt committed are
 * skipped, and entries that someone else has changed since then are not overwritten (see
 * `repeated-put.ts`). In a cluster of several nodes, very large files save their progress in a
 * draft.
 */

import { DpsError, type EventQueue, toDpsError } from '../../base/index.js'
import {
  type Chunking,
  cidOfBytes,
  formatCid,
  type HashPool,
  type SlabPool,
  sliceCount,
} from '../../content/index.js'
import {
  attributesOf,
  type ChunkSink,
  FolderWalker,
  type Ingested,
  type KnownFiles,
  type LocalEntry,
  type LocalFile,
  LocalFiles,
  type LostEntry,
  ProgressReporter,
} from '../../ingest/index.js'
import {
  type Caller,
  type EntryInfo,
  EXTENT_BYTES,
  joinPath,
  type Place,
  type PutItem,
  pathAt,
  type StateReader,
  type View,
} from '../../metadata/index.js'
import { type RequestIds, requestIdsOf, type UserDelays } from '../../observability/index.js'
import type { ChunkStore, NewChunk } from '../../store/index.js'
import {
  BUNDLE_ENTRIES,
  bundleBytes,
  type Committed,
  type FileWriter,
  isEntryRejected,
  type SharedChange,
  SMALL_BYTES,
  type SmallPutResult,
  SmallSink,
  type WantedCopies,
  type Write,
  type Writes,
  type WrittenFile,
} from '../../write/index.js'
import type { Drafts } from './drafts.js'
import type { Destination } from './paths.js'
import { attributesOfPut, fileItem, ingestOf } from './put-file.js'
import { type OwnEntry, planAttempt } from './repeated-put.js'
import type { ExpectedVersion, PutAdded, PutEvent, PutOptions, Redundancy } from './types.js'

/**
 * Maximum number of entries with undelivered events. At this limit, the folder walk waits for the
 * consumer.
 */
const REPORTS_AHEAD_MAX = 8192

/**
 * Size, in bytes, above which a file is stored through a draft, so that the data already sent to
 * other nodes survives an interrupted put.
 */
const DRAFT_BYTES_MIN = 4 * EXTENT_BYTES

export interface PutRunComponents {
  writes: Pick<Writes, 'begin' | 'isKept' | 'putSmall' | 'readyForSmall' | 'nodes' | 'copiesOnline'>
  metadata: StateReader
  store: Pick<ChunkStore, 'put'>
  known: KnownFiles
  drafts: Pick<Drafts, 'using'>
  hashes: HashPool
  slabs: SlabPool
  userDelays?: UserDelays | undefined
}

export interface PutRunInit extends RequestIds {
  options: PutOptions
  view: View
  /** Log index from just before the put's first attempt. Set only for a retry. */
  since: number | undefined
  chunking: Chunking
  /** The redundancy that the storage policy requires for each file. */
  wanted: WantedCopies
  caller: Caller | undefined
  change: SharedChange
  clusterId: string
  push: EventQueue<PutEvent>['push']
  signal: AbortSignal
  /** Cancels the put with `reason` by aborting `signal`. */
  stop(reason: unknown): void
}

type Stored = Ingested & WrittenFile
/** A file for the intake. It has no blocks if the cluster already has it. */
type Held = Ingested & { blocks: readonly NewChunk[] | undefined }

/** A folder whose entries are being added. */
interface Parent {
  place: Place
  path: string
  /** Settles once the folder is committed, and never rejects. */
  made: Promise<unknown>
  /** The number of the group in which it goes to the intake. */
  group: number
  /** Its entries that have no outcome yet. */
  pending: Set<Promise<unknown>>
}

type EntryReport = Omit<PutAdded, 'type' | 'version' | 'replaced'>

/**
 * One attempt at putting a local file or folder. Call `onlyFile` or `folder`, then `end`, and
 * always call `close` afterwards.
 */
export class PutRun {
  readonly progress: ProgressReporter
  readonly #init: PutRunInit
  #write: Write | undefined
  readonly #walker: FolderWalker
  readonly #reporting = new Set<Promise<void>>()
  readonly #files: LocalFiles
  readonly #components: PutRunComponents
  readonly #metadata: PutRunComponents['metadata']
  /** Path of the file or folder that is being put. */
  #path = ''
  /**
   * The top folder, addressed by its directory ID, which does not change if the folder is renamed.
   */
  #folder: Place | undefined
  readonly #counts = { file: 0, directory: 0, symlink: 0 }
  #sizeBytes = 0
  #newBytes = 0
  /** Number of entries that the cluster has rejected. */
  #refusals = 0
  #isFinished = false
  /** The entries that go to the intake next, and the size of their data. */
  #group = { number: 0, starts: [] as (() => void)[], sizeBytes: 0 }
  /** The lowest number of copies among all files stored so far. */
  #fewestCopies: number | undefined
  /** Number of running calls of `#withoutGroups`. */
  #pauses = 0

  /** @param write may be undefined for a file that {@link isSmallFile} */
  constructor(components: PutRunComponents, init: PutRunInit, write: Write | undefined) {
    const { chunking, push, options } = init
    this.#init = init
    this.#metadata = components.metadata
    this.#components = components
    this.#write = write
    const { signal, stop } = init
    this.#walker = new FolderWalker({ signal, notify: push, onFailure: stop, needsText: true })
    this.progress = new ProgressReporter(push)
    this.#files = new LocalFiles(
      {
        ingest: ingestOf(
          components,
          chunking,
          (bytes) => this.progress.read(bytes),
          components.userDelays?.importThrottle(),
        ),
        known: components.known,
      },
      {
        chunking,
        lease: write?.lease,
        isKept: (cid) => this.#isKept(cid),
        forceRead: options.forceRead ?? false,
        onKnown: (bytes) => this.progress.skipped(bytes),
      },
    )
  }

  /** Stores and commits a single file, unless an earlier attempt has already done so. */
  async onlyFile(local: LocalFile, at: Destination): Promise<void> {
    const { view, since, options } = this.#init
    this.#path = at.path
    const { done, ...expected } = planAttempt(view, at, ownFile(local), { ...options, since })
    if (done !== undefined) return this.#skipped(done, at.path)
    const itemOf = (file: Ingested) =>
      fileItem(file, at.place, attributesOf(local.stats), { ...options, ...expected })
    const commitLarge = async (file: Stored) => {
      this.#isFinished = true
      await this.#addedOnly(file, await this.#write!.commit(itemOf(file), file))
    }
    if (!isSmallFile(local)) return this.#putLarge(local, at, commitLarge)
    await this.#components.writes.readyForSmall(this.#init, { signal: this.#init.signal })
    const file = await this.#readSmall(local)
    if ('end' in file) return commitLarge(file)
    const outcome = this.#toIntake(itemOf(file), file.blocks)
    this.#handOver()
    await this.#addedOnly(file, await outcome)
  }

  async #addedOnly(file: FileFacts, committed: Committed): Promise<void> {
    this.#path = committed.path ?? this.#path
    this.#countCopies(committed.copies)
    await this.#added(addedFile({ ...file, ...committed, path: this.#path }))
  }

  /**
   * Creates the destination folder if necessary, and recursively adds the contents of the local
   * folder.
   */
  async folder({ path: local, stats }: LocalFile, at: Destination): Promise<void> {
    const attributes = attributesOfPut(attributesOf(stats), this.#init.options)
    const { version: expected, ttlMs } = this.#init.options
    const made = this.#toIntake({
      place: at.place,
      content: FOLDER,
      attributes,
      ...(expected !== undefined && { expected }),
      ...(ttlMs !== undefined && { ttlMs }),
    })
    this.#handOver()
    const { directoryId = 0, version, replaced, path = at.path } = await made
    this.#path = path
    if (!replaced) await this.#added({ ...folderReport(path), version, replaced })
    const place = { directoryId, names: [] }
    const folder = { place, path, made, group: -1, pending: new Set<Promise<unknown>>() }
    await this.#children(await this.#files.list(local), folder)
    if (!replaced) this.#track(this.#restore(folder, directoryId, attributes))
    this.#folder = place
  }

  async #subfolder(
    { path: local, stats }: LocalEntry,
    at: Destination,
    parent: Parent,
  ): Promise<void> {
    const children = await this.#files.list(local)
    const attributes = attributesOfPut(attributesOf(stats), this.#init.options)
    const { number: group } = this.#group
    const outcome = this.#toIntake({ place: at.place, content: FOLDER, attributes })
    const made = childOf(parent, outcome)
    const told = outcome.then(
      async ({ version, replaced, directoryId, path = at.path }) => {
        if (!replaced) await this.#added({ ...folderReport(path), version, replaced })
        return replaced ? undefined : directoryId
      },
      (error) => this.#failed(at.path, error),
    )
    told.catch(() => {})
    const folder = { ...at, made, group, pending: new Set<Promise<unknown>>() }
    await this.#children(children, folder)
    // This is not awaited, so that the walk can continue.
    await this.#pace(
      told.then((id) => (id === undefined ? id : this.#restore(folder, id, attributes))),
    )
  }

  /** Restores the modification time of a new folder, once all of its entries have changed it. */
  async #restore(
    { pending }: Parent,
    directoryId: number,
    attributes: PutItem['attributes'],
  ): Promise<void> {
    await Promise.all(pending)
    const place = { directoryId, names: [] }
    await this.#toIntake({ place, content: RESTORED, attributes }).catch((error) => {
      if (!isEntryRejected(error)) this.#init.stop(error)
    })
  }

  #children(children: AsyncIterable<LocalEntry | LostEntry>, parent: Parent): Promise<void> {
    const { options } = this.#init
    const { directoryId, names } = parent.place
    const destinationOf = (name: string) => ({
      place: { directoryId, names: [...names, name] },
      path: joinPath(parent.path, name),
    })
    return this.#walker.walk<LocalEntry, void>(children, {
      folder: (child) => this.#subfolder(child, destinationOf(child.name), parent),
      file: (child) => {
        const at = destinationOf(child.name)
        return this.#unlessNewer(at, ownFile(child), (expected) =>
          this.#file(child, at, expected, parent),
        )
      },
      symlink: ({ name, stats }, target) => {
        const attributes = attributesOfPut(attributesOf(stats), options)
        const { place, path } = destinationOf(name)
        return this.#unlessNewer({ place, path }, { target }, ({ version: expected }) => {
          const item = {
            place,
            content: { kind: 'symlink' as const, target },
            attributes,
            expected,
          }
          return this.#report(
            this.#toIntake(item),
            { ...EMPTY_REPORT, path, kind: 'symlink' },
            parent,
          )
        })
      },
    })
  }

  /** Stores a file of a folder, and starts its commit. */
  async #file(
    local: LocalEntry,
    at: Destination,
    expected: ExpectedVersion,
    parent: Parent,
  ): Promise<void> {
    const { policy, attributes } = this.#init.options
    const itemOf = (file: Ingested) =>
      fileItem(file, at.place, attributesOf(local.stats), { policy, attributes, ...expected })
    const addLarge = async (file: Stored) => {
      // The write doesn't know what the intake has yet to commit.
      if (parent.group === this.#group.number) this.#handOver()
      await parent.made
      const { outcome } = await this.#write!.add(itemOf(file), file)
      await this.#report(outcome, fileReport(file, at.path), parent, { isLarge: true })
    }
    const { known } = local
    let file: Held
    if (known !== undefined && (await this.#isKept(known.cid))) {
      this.progress.skipped(known.sizeBytes)
      file = { ...known, blocks: undefined }
    } else if (known !== undefined || local.stats.size > SMALL_BYTES) {
      const putting = this.#putLarge(local, at, addLarge)
      // A very large file might take hours.
      return local.stats.size <= EXTENT_BYTES ? putting : this.#withoutGroups(putting)
    } else {
      const read = await this.#readSmall(local)
      if ('end' in read) return addLarge(read)
      file = read
    }
    await this.#report(this.#toIntake(itemOf(file), file.blocks), fileReport(file, at.path), parent)
  }

  async #isKept(cid: Ingested['cid']): Promise<boolean> {
    const { wanted, signal } = this.#init
    const view = await this.#metadata.read({ stale: true, signal })
    return await this.#components.writes.isKept(view, cid, wanted)
  }

  /** Reads a file into memory. If it has grown since it was listed, a write stores it instead. */
  async #readSmall(local: LocalFile): Promise<Held | Stored> {
    const { writes } = this.#components
    const { signal } = this.#init
    const sink = new SmallSink(async () => {
      this.#write ??= await writes.begin(this.#init)
      return this.#write.beginFile()
    })
    const { isKnown, ...file } = await this.#read(local, sink, signal)
    if (isKnown) {
      if (await this.#isKept(file.cid)) return { ...file, blocks: undefined }
      // Only the local store has its chunks, and no lease protects them.
      return this.#readSmall({ ...local, known: undefined } as LocalEntry)
    }
    const written = await (await sink.large)?.finish(file.cid, file.sizeBytes)
    return written ? { ...file, ...written } : { ...file, blocks: sink.blocks }
  }

  /** Sends all entries straight to the intake until `work` has settled. */
  async #withoutGroups(work: Promise<void> | undefined): Promise<void> {
    this.#pauses++
    this.#handOver()
    try {
      await work
    } finally {
      this.#pauses--
    }
  }

  /**
   * Adds an entry to the next group for the intake, and resolves once it is committed. Under an
   * erasure code, a group fills a bundle. The intake can't know that more files will follow, so on
   * idle disks it would flush for every few of them, and store tiny ones as full copies first.
   */
  #toIntake(item: PutItem, blocks?: readonly NewChunk[]): Promise<SmallPutResult> {
    const { wanted, caller, change, clusterId, signal } = this.#init
    const put = { clusterId, item, blocks, wanted, caller, change, ...requestIdsOf(this.#init) }
    const group = this.#group
    const outcome = new Promise<SmallPutResult>((resolve) => {
      group.starts.push(() => resolve(this.#components.writes.putSmall(put, { signal })))
    })
    for (const { bytes } of blocks ?? []) group.sizeBytes += bytes.length
    const isFull = group.sizeBytes >= bundleBytes() || group.starts.length >= BUNDLE_ENTRIES
    // Only data is worth holding back, and whatever must stay in order with it.
    const mayWait = group.sizeBytes > 0 && wanted.code !== undefined && this.#pauses === 0
    if (isFull || !mayWait) this.#handOver()
    return outcome
  }

  #handOver(): void {
    const { number, starts } = this.#group
    this.#group = { number: number + 1, starts: [], sizeBytes: 0 }
    for (const start of starts) start()
  }

  /**
   * Calls `put` for an entry of a folder, unless an earlier attempt or another writer has stored an
   * entry at that path since the put began.
   */
  async #unlessNewer(
    at: Destination,
    own: OwnEntry,
    put: (expected: ExpectedVersion) => Promise<void>,
  ): Promise<void> {
    const { view, since } = this.#init
    let plan: ReturnType<typeof planAttempt>
    try {
      plan = planAttempt(view, at, own, { since })
    } catch (error) {
      return this.#refused(at.path, error)
    }
    await (plan.done ? this.#skipped(plan.done, at.path) : put(plan))
  }

  /** Reports an entry that an earlier attempt has already stored. */
  #skipped({ kind, fileId, sizeBytes, version }: EntryInfo, path: string): Promise<void> {
    const entry = { ...EMPTY_REPORT, path, kind, version, replaced: true, unchanged: true }
    if (fileId === undefined) return this.#added(entry)
    const cid = cidOfBytes(fileId)
    this.progress.skipped(sizeBytes)
    this.#countCopies(this.#components.writes.copiesOnline(this.#init.view, cid))
    return this.#added({ ...entry, cid: formatCid(cid), sizeBytes })
  }

  /** Reports an entry once it is committed. Waits only if the walk is too far ahead. */
  #report(
    outcome: Promise<Committed & { newBytes?: number }>,
    said: EntryReport,
    parent: Parent,
    { isLarge = false } = {},
  ): Promise<void> {
    childOf(parent, outcome)
    const told = outcome.then(
      ({
        version,
        replaced,
        unchanged = false,
        updated = false,
        keptPolicy,
        path = said.path,
        copies,
        newBytes = said.newBytes,
      }) => {
        if (said.kind === 'file') this.#countCopies(copies)
        const flags = { replaced, unchanged, updated, ...(keptPolicy && { keptPolicy }) }
        return this.#added({ ...said, path, newBytes, version, ...flags })
      },
      // If a command of the write fails as a whole, the write itself throws.
      (error) => (isLarge ? this.#refused(said.path, error) : this.#failed(said.path, error)),
    )
    return this.#pace(told)
  }

  async #pace(told: Promise<void>): Promise<void> {
    const { signal } = this.#init
    this.#track(told)
    // The oldest report may need an entry that hasn't joined a group yet.
    if (this.#reporting.size >= REPORTS_AHEAD_MAX)
      await this.#withoutGroups(this.#reporting.values().next().value)
    await this.#components.writes.readyForSmall(this.#init, { signal })
  }

  #track(told: Promise<void>): void {
    const telling: Promise<void> = told
      .catch(() => {})
      .finally(() => {
        this.#reporting.delete(telling)
      })
    this.#reporting.add(telling)
  }

  /** Waits until everything is committed, closes the transaction, and reports the summary. */
  async end(): Promise<void> {
    this.#handOver()
    await this.#write?.drain()
    await Promise.all(this.#reporting)
    this.#init.signal.throwIfAborted()
    if (!this.#isFinished) await this.#write?.finish()
    if (this.#folder !== undefined) {
      const view = await this.#metadata.read({ stale: true })
      this.#path = pathAt(view, this.#folder) ?? this.#path
    }
    const { file: files, directory: directories, symlink: symlinks } = this.#counts
    await this.#init.push({
      type: 'summary',
      path: this.#path,
      change: this.#init.change.number,
      files,
      directories,
      symlinks,
      sizeBytes: this.#sizeBytes,
      newBytes: this.#newBytes,
      failed: this.#walker.failed + this.#refusals,
      ...copiesSummary(this.#components.writes, this.#init.wanted, this.#fewestCopies),
    })
  }

  #countCopies(copies = 1): void {
    this.#fewestCopies = Math.min(copies, this.#fewestCopies ?? copies)
  }

  /** Releases the write and abandons any entries that were not committed. Must be called last. */
  close(): void {
    if (this.#reporting.size > 0) this.#init.stop(new DpsError('CANCELLED', 'the put has ended'))
    this.progress.end()
    this.#write?.close()
  }

  /**
   * Stores a local file's data with the write, through a draft if the file is large.
   *
   * @param add adds the stored file's entry to the write
   */
  async #putLarge(
    local: LocalFile,
    { place, path }: Destination,
    add: (file: Stored) => Promise<void>,
  ): Promise<void> {
    const { writes, drafts } = this.#components
    const { signal } = this.#init
    const write = this.#write!
    const sizeBytes = Number(local.stats.size)
    // On a single node a draft gains nothing: a retry rereads the file anyway, and the local store
    // never writes a chunk twice.
    if (sizeBytes <= DRAFT_BYTES_MIN || writes.nodes().length === 1 || write.wanted.isWhole)
      return await add(await this.#store(local, write.beginFile(), signal))
    const view = await this.#metadata.read({ signal })
    const draft = { path, name: local.path }
    const init = { view, place, write, sizeBytes, draft, isLocal: true, signal }
    await drafts.using(init, async (sink, signal) => {
      await add(await this.#store(local, sink, signal))
      await write.drain()
    })
  }

  async #store(
    file: LocalFile,
    sink: Pick<FileWriter, 'add' | 'finish'>,
    signal: AbortSignal,
  ): Promise<Stored> {
    const { isKnown, ...ingested } = await this.#read(file, sink, signal)
    const { cid, sizeBytes } = ingested
    const written = await (isKnown
      ? this.#write!.addStored(cid, sizeBytes)
      : sink.finish(cid, sizeBytes))
    return { ...ingested, ...written, ...(isKnown && { newBytes: 0 }) }
  }

  /** Passes a file's blocks to `sink`, unless the file is unchanged and already stored. */
  async #read(
    file: LocalFile,
    sink: ChunkSink,
    signal: AbortSignal,
  ): Promise<Ingested & { isKnown: boolean }> {
    const { ingested, changed, isKnown } = await this.#files.store(file, { signal, sink })
    if (changed) this.#notice('CHANGED', `${file.path} changed while it was being read`, file.path)
    return { ...ingested, isKnown }
  }

  async #added({ unchanged, updated, ...entry }: Omit<PutAdded, 'type'>): Promise<void> {
    this.#counts[entry.kind]++
    if (entry.kind === 'file') this.progress.files++
    this.#sizeBytes += entry.sizeBytes
    this.#newBytes += entry.newBytes
    await this.#init.push({
      type: 'added',
      ...entry,
      ...(unchanged && { unchanged }),
      ...(updated && { updated }),
    })
  }

  /** Handles an error of the intake. Unless it concerns only this entry, it ends the put. */
  #failed(path: string, error: unknown): undefined {
    if (!isEntryRejected(error)) this.#init.stop(error)
    return this.#refused(path, error)
  }

  /** Reports that the cluster rejected one entry. */
  #refused(path: string, error: unknown): undefined {
    if (this.#init.signal.aborted) return undefined
    const { code, message } = toDpsError(error)
    this.#refusals++
    this.#notice(code, message, path)
    return undefined
  }

  #notice(code: string, message: string, path: string): void {
    this.#init.push({ type: 'notice', code, message, path })
  }
}

/** Checks whether a source is a file for the intake. */
export function isSmallFile({ stats }: LocalFile): boolean {
  return stats.isFile() && stats.size <= SMALL_BYTES
}

const FOLDER = { kind: 'directory' as const }
const RESTORED = { kind: 'directory' as const, restore: true }
const EMPTY_REPORT = { cid: '', sizeBytes: 0, chunks: 0, newBytes: 0 }

/** Counts an entry as pending in its folder. Resolves once it has an outcome, and never rejects. */
function childOf({ pending }: Parent, outcome: Promise<unknown>): Promise<unknown> {
  const end = () => pending.delete(settled)
  const settled: Promise<unknown> = outcome.then(end, end)
  pending.add(settled)
  return settled
}

type FileFacts = Pick<Ingested, 'cid' | 'sizeBytes' | 'chunks' | 'newBytes'>

/** Builds the `added` event for a committed file. */
export function addedFile(
  file: FileFacts & Omit<Committed, 'copies'> & { path: string },
): PutAdded {
  const { path, version, replaced, unchanged, updated, keptPolicy } = file
  const flags = {
    ...(unchanged && { unchanged }),
    ...(updated && { updated }),
    ...(keptPolicy && { keptPolicy }),
  }
  return { type: 'added', ...fileReport(file, path), version, replaced, ...flags }
}

/**
 * Builds the redundancy fields of a put's summary.
 *
 * @param copies the lowest number of copies among the put's files
 */
export function copiesSummary(
  writes: Pick<Writes, 'nodes'>,
  { code, copies: wanted }: WantedCopies,
  copies = 1,
): Redundancy {
  const members = writes.nodes().filter(({ isCounted }) => isCounted).length
  if (code === undefined || members < sliceCount(code)) {
    return { copies, copiesWanted: Math.min(wanted, members), members }
  }
  return {
    copies,
    copiesWanted: code.parity + 1,
    erasureCode: `${code.data}+${code.parity}`,
    members,
  }
}

function fileReport({ cid, sizeBytes, chunks, newBytes }: FileFacts, path: string): EntryReport {
  return { path, kind: 'file', cid: formatCid(cid), sizeBytes, chunks, newBytes }
}

function ownFile({ stats }: LocalFile): OwnEntry {
  return { sizeBytes: Number(stats.size), mtimeNs: attributesOf(stats).mtimeNs }
}

function folderReport(path: string): EntryReport {
  return { ...EMPTY_REPORT, path, kind: 'directory' }
}
