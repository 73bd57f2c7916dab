/**
 * Runs one attempt at putting a local file or folder into the namespace, and reports an event for
 * each entry.
 *
 * All entries of the attempt go through a single write, so they form one change for `undo`. The
 * folder walk does not wait for each commit: entries are added to the write and reported once they
 * are committed. The number of pending reports is bounded, so a slow consumer applies backpressure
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

import { type EventQueue, toDpsError } from '../../base/index.js'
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
  type EntryChange,
  type EntryInfo,
  EXTENT_BYTES,
  joinPath,
  type Place,
  type PutItem,
  pathAt,
  type StateReader,
  type View,
} from '../../metadata/index.js'
import type { UserDelays } from '../../observability/index.js'
import type { ChunkStore } from '../../store/index.js'
import type { FileWriter, WantedCopies, Write, Writes, WrittenFile } from '../../write/index.js'
import type { Drafts } from './drafts.js'
import type { Destination } from './paths.js'
import { attributesOfPut, fileItem, ingestOf } from './put-file.js'
import { type OwnEntry, planAttempt } from './repeated-put.js'
import type { ExpectedVersion, PutAdded, PutEvent, PutOptions, PutSummary } from './types.js'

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
  writes: Pick<Writes, 'begin' | 'nodes' | 'copiesOnline'>
  metadata: StateReader
  store: Pick<ChunkStore, 'put'>
  known: KnownFiles
  drafts: Pick<Drafts, 'using'>
  hashes: HashPool
  slabs: SlabPool
  userDelays?: UserDelays | undefined
}

export interface PutRunInit {
  options: PutOptions
  view: View
  /** Log index from just before the put's first attempt. Set only for a retry. */
  since: number | undefined
  chunking: Chunking
  /** The redundancy that the storage policy requires for each file. */
  wanted: WantedCopies
  caller: Caller | undefined
  push: EventQueue<PutEvent>['push']
  signal: AbortSignal
  /** Cancels the put with `reason` by aborting `signal`. */
  stop(reason: unknown): void
}

type Stored = Ingested & WrittenFile
type EntryReport = Omit<PutAdded, 'type' | 'version' | 'replaced'>

/**
 * One attempt at putting a local file or folder. Call `onlyFile` or `folder`, then `end`, and
 * always call `close` afterwards.
 */
export class PutRun {
  readonly progress: ProgressReporter
  readonly #init: PutRunInit
  readonly #write: Write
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
  /** The lowest number of copies among all files stored so far. */
  #fewestCopies: number | undefined

  constructor(components: PutRunComponents, init: PutRunInit, write: Write) {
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
        lease: write.lease,
        isKept: (cid) => write.isKept(cid),
        forceRead: options.forceRead ?? false,
        onKnown: (bytes) => this.progress.skipped(bytes),
      },
    )
  }

  /** Stores and commits a single file, unless an earlier attempt has already done so. */
  onlyFile(local: LocalFile, at: Destination): Promise<void> {
    const { view, since, options } = this.#init
    this.#path = at.path
    const { done, ...expected } = planAttempt(view, at, ownFile(local), { ...options, since })
    if (done !== undefined) return this.#skipped(done, at.path)
    return this.#put(local, at, (file) => {
      const item = fileItem(file, at.place, attributesOf(local.stats), { ...options, ...expected })
      return this.#commitOnly(item, file, at)
    })
  }

  async #commitOnly(item: PutItem, file: Stored, at: Destination): Promise<void> {
    this.#isFinished = true
    const committed = await this.#write.commit(item, file)
    this.#path = committed.path ?? at.path
    this.#countCopies(committed.copies)
    await this.#added(addedFile({ ...file, ...committed, path: this.#path }))
  }

  /**
   * Creates the destination folder if necessary, and recursively adds the contents of the local
   * folder to the write.
   */
  async folder({ path: local, stats }: LocalFile, at: Destination): Promise<void> {
    const attributes = attributesOfPut(attributesOf(stats), this.#init.options)
    const { version: expected, ttlMs } = this.#init.options
    const made = await this.#write.add({
      place: at.place,
      content: FOLDER,
      attributes,
      ...(expected !== undefined && { expected }),
      ...(ttlMs !== undefined && { ttlMs }),
    })
    const { directoryId = 0, version, replaced, path = at.path } = await made.outcome
    this.#path = path
    if (!replaced) await this.#added({ ...folderReport(path), version, replaced })
    const place = { directoryId, names: [] }
    await this.#children(await this.#files.list(local), place, path)
    if (!replaced) await this.#write.add({ place, content: RESTORED, attributes })
    this.#folder = place
  }

  async #subfolder({ path: local, stats }: LocalEntry, place: Place, path: string): Promise<void> {
    const children = await this.#files.list(local)
    const attributes = attributesOfPut(attributesOf(stats), this.#init.options)
    const item = { place, content: FOLDER, attributes }
    const { outcome } = await this.#write.add(item)
    const made = outcome.then(
      async ({ version, replaced, directoryId, path: now = path }) => {
        if (!replaced) await this.#added({ ...folderReport(now), version, replaced })
        return replaced ? undefined : directoryId
      },
      (error) => this.#refused(path, error),
    )
    await this.#children(children, place, path)
    // Adding entries has changed the folder's modification time, so restore it. This is not
    // awaited, so that the walk can continue.
    const restored = made.then(async (directoryId) => {
      if (directoryId === undefined) return
      const self = { directoryId, names: [] }
      await this.#write.add({ place: self, content: RESTORED, attributes })
    })
    this.#track(restored)
  }

  #children(
    children: AsyncIterable<LocalEntry | LostEntry>,
    { directoryId, names }: Place,
    folder: string,
  ): Promise<void> {
    const { options } = this.#init
    const placeOf = (name: string) => ({ directoryId, names: [...names, name] })
    return this.#walker.walk<LocalEntry, void>(children, {
      folder: (child) => this.#subfolder(child, placeOf(child.name), joinPath(folder, child.name)),
      file: (child) => {
        const at = { place: placeOf(child.name), path: joinPath(folder, child.name) }
        const { policy, attributes } = options
        return this.#unlessNewer(at, ownFile(child), (expected) =>
          this.#put(child, at, (file) => {
            const how = { policy, attributes, ...expected }
            const item = fileItem(file, at.place, attributesOf(child.stats), how)
            return this.#add(item, fileReport(file, at.path), file)
          }),
        )
      },
      symlink: ({ name, stats }, target) => {
        const attributes = attributesOfPut(attributesOf(stats), options)
        const [place, path] = [placeOf(name), joinPath(folder, name)]
        return this.#unlessNewer({ place, path }, { target }, ({ version: expected }) =>
          this.#add(
            { place, content: { kind: 'symlink', target }, attributes, expected },
            { ...EMPTY_REPORT, path, kind: 'symlink' },
          ),
        )
      },
    })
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

  /**
   * Adds an entry to the write and reports it once it is committed. Does not wait for the commit
   * unless too many reports are pending.
   */
  async #add(item: PutItem, said: EntryReport, file?: WrittenFile): Promise<void> {
    const { outcome } = await this.#write.add(item, file)
    const told = outcome.then(
      ({ version, replaced, unchanged = false, updated = false, path = said.path, copies }) => {
        if (file !== undefined) this.#countCopies(copies)
        return this.#added({ ...said, path, version, replaced, unchanged, updated })
      },
      (error) => this.#refused(said.path, error),
    )
    this.#track(told.then(() => {}))
    if (this.#reporting.size >= REPORTS_AHEAD_MAX) await Promise.race(this.#reporting)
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
    // Reporting a folder may add another entry that restores its modification time, so loop until
    // nothing is pending.
    while (this.#reporting.size > 0) {
      await this.#write.drain()
      await Promise.all(this.#reporting)
    }
    if (!this.#isFinished) await this.#write.finish()
    if (this.#folder !== undefined) {
      const view = await this.#metadata.read({ stale: true })
      this.#path = pathAt(view, this.#folder) ?? this.#path
    }
    const { file: files, directory: directories, symlink: symlinks } = this.#counts
    await this.#init.push({
      type: 'summary',
      path: this.#path,
      change: this.#write.change,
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
    this.progress.end()
    this.#write.close()
  }

  /**
   * Stores a local file's data, through a draft if the file is large.
   *
   * @param add adds the stored file's entry to the write
   */
  async #put(
    local: LocalFile,
    { place, path }: Destination,
    add: (file: Stored) => Promise<void>,
  ): Promise<void> {
    const { writes, drafts } = this.#components
    const { signal } = this.#init
    const write = this.#write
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
    const { ingested, changed, isKnown } = await this.#files.store(file, { signal, sink })
    const { cid, sizeBytes } = ingested
    const written = await (isKnown
      ? this.#write.addStored(cid, sizeBytes)
      : sink.finish(cid, sizeBytes))
    if (changed) this.#notice('CHANGED', `${file.path} changed while it was being read`, file.path)
    return { ...ingested, ...written, ...(isKnown && { newBytes: 0 }) }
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

  /**
   * Reports that the cluster rejected one entry. Failures of the put as a whole are thrown by its
   * commits instead.
   */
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

const FOLDER = { kind: 'directory' as const }
const RESTORED = { kind: 'directory' as const, restore: true }
const EMPTY_REPORT = { cid: '', sizeBytes: 0, chunks: 0, newBytes: 0 }

type FileFacts = Pick<Ingested, 'cid' | 'sizeBytes' | 'chunks' | 'newBytes'>

/** Builds the `added` event for a committed file. */
export function addedFile(file: FileFacts & EntryChange & { path: string }): PutAdded {
  const { path, version, replaced, unchanged, updated } = file
  const flags = { ...(unchanged && { unchanged }), ...(updated && { updated }) }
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
): Pick<PutSummary, 'copies' | 'copiesWanted' | 'erasureCode' | 'members'> {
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
