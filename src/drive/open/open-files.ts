/**
 * Provides POSIX-style file access (open, sync, lock, rename, unlink and close) to the clients of
 * this node, such as a mount.
 *
 * The consistency model is close-to-open, as in NFS. All handles on a file on this node share one
 * `OpenFile` and see each other's writes immediately. Other nodes see changes only after a sync,
 * unlock or close commits them (see `write-back.ts`), and opening or locking a file picks up the
 * latest committed version. Without locks, the last commit wins. A handle opened with an expected
 * version is the exception: it shares nothing, and its commit fails if the entry has changed.
 *
 * Every operation that modifies a file's namespace entry runs in that file's `commits` queue, so
 * that a commit cannot race with a rename or unlink and bring back the old name.
 *
 * Partial writes must never become visible. A client holds its handles under a lease, and if it
 * stops renewing the lease, its unfinished changes are discarded instead of committed. If this node
 * loses its lock session, the locked files are fenced: their changes are dropped and they must be
 * reopened, because another node may now hold the locks.
 *
 * If the commit of a closed file fails, the file stays in memory and the commit is retried in the
 * background until it succeeds or the node stops.
 */
import { randomUUID } from 'node:crypto'
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  DpsError,
  FairLimit,
  nowNs,
  PacedWorker,
  type Part,
  type Party,
  SerialQueue,
  systemTime,
  toDpsError,
  withDeadline,
} from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import {
  type Attributes,
  type ChangeFeed,
  type CommandOf,
  checkVersion,
  END_OF_FILE,
  type EntryInfo,
  entryIn,
  type FileLock,
  type LockedFile,
  type LockKind,
  type LockRange,
  limitOf,
  locksOf,
  mayWrite,
  placeOf,
  plainPath,
  quotaExceeded,
  quotasAbove,
  ROOT_DIRECTORY,
  resolveAttributes,
  S3_LOCK_ATTRIBUTE,
  S3_VERSIONS_ATTRIBUTE,
  scopeOfCaller,
  statEntry,
  UPLOADS_BUDGET,
  unsetAttributes,
  type View,
  withUserAttribute,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import type { CallOptions } from '../../read/index.js'
import type { Namespace } from '../namespace/namespace.js'
import { type PathRights, versionsOfPath } from '../namespace/placed-versions.js'
import { allowanceAt, checkQuota, type GarbageBudget } from '../namespace/quotas.js'
import type { ExpectedVersion } from '../namespace/types.js'
import { contentOfCheckpoint, dropCheckpoint, saveCheckpoint } from './checkpoints.js'
import { type Client, clientKey, type Handle, type HandleOwner, Handles } from './handles.js'
import { MappingClaims } from './mapping-claims.js'
import {
  checkNotLost,
  type EntryPlace,
  finish,
  type HeldLock,
  type NamedFile,
} from './named-file.js'
import { entryPlaceOf, NamedFiles } from './named-files.js'
import {
  type LockOutcome,
  NodeLocks,
  type NodeLocksComponents,
  type WantedLock,
} from './node-locks.js'
import { type CommittedFile, OpenFile, type OpenFileComponents } from './open-file.js'
import { CommitSeries } from './series.js'
import { Staging, type StagingComponents } from './staging.js'
import { Thinning } from './thinning.js'
import { WriteBack, type WriteBackComponents, type WriteBackOptions } from './write-back.js'

/** Idle time after which a client's lease expires and its handles are closed. */
const LEASE_MS = 60_000
/** Interval between retries of the failed commits of closed files. */
const RETRY_MS = 5_000
/**
 * Maximum time to wait for pending commits when the node stops. The wait is limited because nothing
 * can be committed without a quorum.
 */
const STOP_MS = 4_000
/**
 * Maximum number of byte ranges that can be locked through this node, across all users. It is
 * limited because every member has to store the locks.
 */
const LOCKED_RANGES_MAX = 65_536
const FILE_LOCK_KINDS = ['flock', 'range', 'mapping'] as const
/** Error codes that indicate that a commit conflicted with another change to the entry. */
const CONFLICTS: ReadonlySet<string> = new Set(['ABORTED', 'ALREADY_EXISTS', 'NOT_FOUND'])
/** Error codes that indicate that a commit's caller has lost write permission. */
const REFUSALS: ReadonlySet<string> = new Set(['PERMISSION_DENIED', 'UNAUTHENTICATED'])
/**
 * Per-node budget for uncommitted changes under a quota. It is twice the quota, because programs
 * may write a range more than once before closing the file.
 */
const OPEN_FILES_BUDGET = {
  ...UPLOADS_BUDGET,
  factor: 2,
  name: 'openFiles',
}
/** Marks a commit that no client waits for. */
const UNAWAITED = AbortSignal.abort()

export interface OpenFilesComponents
  extends Omit<OpenFileComponents, 'memory' | 'staging'>,
    Omit<WriteBackComponents, 'thinning'> {
  writes: OpenFileComponents['writes'] & WriteBackComponents['writes']
  store: OpenFileComponents['store'] & StagingComponents['store']
  metadata: WriteBackComponents['metadata'] & NodeLocksComponents['metadata']
  clock: NodeLocksComponents['clock']
  peerId: string
  namespace: Pick<Namespace, 'move' | 'remove' | 'mkdir' | 'putFile' | 'join'>
  feed: Pick<ChangeFeed, 'read'>
  garbageBudget: GarbageBudget
  log: Log
}

export interface OpenOptions extends HandleOwner {
  /** Identifies the client, so that its handles can be closed together. */
  client: string
  canWrite?: boolean
  /**
   * Creates the file if it does not exist, like `O_CREAT` in open(2). The next three options
   * correspond to `O_EXCL`, `O_TRUNC` and `O_APPEND`.
   */
  create?: boolean
  exclusive?: boolean
  truncate?: boolean
  append?: boolean
  /** Commits a newly created file before the call returns. */
  wait?: boolean
  /**
   * Version that the file must have; 0 means that it must not exist. With this option, the handle
   * does not share its state with other handles. If the entry changes in the meantime, the commit
   * fails with ABORTED or ALREADY_EXISTS and the changes are discarded.
   */
  version?: number
  attributes?: Partial<Attributes>
  /** True if the client keeps its changes until they are committed. See `NamedFile.isReplayed`. */
  replays?: boolean
}

/** Content to copy from: a checkpoint, or a current or earlier version of the file at a path. */
export type StoredSource = { checkpoint: string } | { path: string; cid: CID }

type Remover = Pick<OpenOptions, 'client' | 'owner'>

interface RenameOptions {
  noReplace?: boolean
  versionFrom?: number
  versionTo?: number
}

/**
 * Manages files that are modified in place, with close-to-open consistency: other nodes see the
 * changes after `sync`, `unlock` or `close`. Paths follow the same rules as in `Namespace`. An
 * `owner` is the name of the principal that opened the handle.
 */
export class OpenFiles implements Part {
  readonly serviceId = 'open-files'
  readonly #components: OpenFilesComponents & OpenFileComponents
  readonly #writeBack: WriteBack
  readonly #thinning: Thinning
  readonly #locks: NodeLocks
  readonly #mappings: MappingClaims
  readonly #lockedRanges = new FairLimit(LOCKED_RANGES_MAX)
  readonly #handles = new Handles()
  readonly #files = new NamedFiles()
  /** Closed files whose commit has failed and will be retried. */
  readonly #unsaved = new Set<NamedFile>()
  /**
   * Files under a quota that may have uncommitted changes, including files that no longer have a
   * path.
   */
  readonly #changing = new Set<NamedFile>()
  readonly #worker: PacedWorker
  /** Commits of closed files that are still in progress. */
  readonly #releases = new Set<Promise<void>>()
  #nextId = 0
  #isStopping = false
  readonly #stopping = new AbortController()
  #following: Promise<void> | undefined

  constructor(components: OpenFilesComponents) {
    const staging = new Staging(components, this.#stopping)
    this.#components = { ...components, staging, memory: { usedBytes: 0 } }
    this.#locks = new NodeLocks(components, () => this.#fence(), FILE_LOCK_KINDS)
    this.#mappings = new MappingClaims(this.#locks)
    this.#thinning = new Thinning(components)
    const committing = { ...this.#components, thinning: this.#thinning }
    this.#writeBack = new WriteBack(committing, this.#locks, this.#files)
    this.#worker = new PacedWorker(
      { ...systemTime, log: components.log },
      (signal) => this.#tidy(signal),
      {
        name: 'open-files',
        retryMinMs: RETRY_MS,
      },
    )
  }

  /**
   * Starts the background maintenance, measures the staging space, and starts tracking moves made
   * by other nodes.
   */
  async start(): Promise<void> {
    this.#worker.start()
    this.#thinning.start()
    await this.#components.staging.measure().catch(() => {})
    const { signal } = this.#stopping
    this.#following = this.#files.follow(this.#components, { signal }).catch(() => {})
  }

  /**
   * Closes all handles, discarding unfinished writes, and waits briefly for the closed files to be
   * committed. Then releases this node's locks, except those that their clients will retake.
   */
  async stop(): Promise<void> {
    this.#isStopping = true
    // Don't wait for the worker yet, because it may be in a commit that is waiting for free space.
    const tidied = this.#worker.stop()
    const ended = this.#handles.takeIdle(0).map((client) => this.#abandon(client))
    const all = Promise.allSettled([tidied, ...ended, ...this.#releases])
    await withDeadline(STOP_MS, 'closing the open files', () => all).catch(() => {})
    this.#stopping.abort(
      new DpsError('UNAVAILABLE', 'the node is stopping', { reason: 'NODE_STOPPING' }),
    )
    await this.#following
    await this.#thinning.stop()
    await this.#writeBack.stop()
    await tidied
    await this.#locks.stop({ keepsLocks: true })
  }

  /**
   * Finishes the shared writes, so that garbage collection can free what their leases protect. See
   * {@link WriteBack.endSharedWrites}.
   */
  endSharedWrites(): Promise<void> {
    return this.#writeBack.endSharedWrites()
  }

  /**
   * Opens or creates a file. A client that is idle for a minute loses its handles; see
   * {@link keepOpen}.
   *
   * @throws NOT_FOUND if the file does not exist and `create` is not set; ALREADY_EXISTS if it
   *   exists and both `create` and `exclusive` are set; FAILED_PRECONDITION for a folder or
   *   symbolic link; ABORTED if the file is not at the expected version; RESOURCE_EXHAUSTED if
   *   there are too many clients or handles
   */
  async open(
    path: string,
    { client: clientId, canWrite = false, ...options }: OpenOptions,
    call: CallOptions = {},
  ): Promise<{ handle: Handle; created: boolean }> {
    const client = this.#handles.clientOf(clientId, options)
    this.#handles.checkHandleLimit(client)
    const { named, created } = await this.#find(path, options, call)
    const { truncate = false, append: appends = false, wait = false } = options
    const isWriting = created || (truncate && canWrite)
    const handle = this.#handles.add({ named, canWrite, appends, client, isWriting })
    if (isWriting) noteChange(handle, call)
    if (canWrite) named.isReplayed = options.replays === true && named.isReplayed !== false
    if (truncate && canWrite) named.file.resize(0)
    if (created && wait) {
      try {
        await this.#commit(named, { isNew: true })
      } catch (error) {
        await this.close(handle, { discard: true })
        throw error
      }
    }
    return { handle, created }
  }

  /**
   * Returns an open handle by ID.
   *
   * @throws FAILED_PRECONDITION if the owner has no such handle
   */
  handle(id: number, owner: string): Handle {
    return this.#handles.get(id, owner)
  }

  /**
   * Returns an open handle, as {@link handle} does, and marks it as writing. Call this before every
   * change.
   *
   * @throws FAILED_PRECONDITION if there is no such handle, the handle is read-only, or the file
   *   has lost a lock or some writes
   */
  writable(id: number, owner: string, { caller }: CallOptions = {}): Handle {
    const handle = this.handle(id, owner)
    checkNotLost(handle.named)
    if (!handle.canWrite) {
      throw new DpsError('FAILED_PRECONDITION', 'the file was opened read-only')
    }
    handle.isWriting = true
    noteChange(handle, { caller })
    return handle
  }

  /**
   * Records how many programs have written through a handle that they share. If the number has
   * changed, the version that the next commit replaces is never thinned.
   */
  noteWriters(handle: Handle, writers: number): void {
    if (handle.canWrite && writers !== (handle.writers ?? 0)) handle.named.series.restart()
    handle.writers = writers
  }

  /**
   * Checks that the quotas allow a file to reach `sizeBytes`. Call this before making the change.
   *
   * @param writtenBytes the number of new bytes that the change writes
   * @throws RESOURCE_EXHAUSTED if the change would exceed the quota of a folder that contains the
   *   file
   */
  async checkQuota({ named }: Handle, sizeBytes: number, writtenBytes = 0): Promise<void> {
    const { quotaFolder, place, file } = named
    if (quotaFolder === undefined) return
    const view = await this.#components.metadata.read({ stale: true })
    if (sizeBytes > 0) this.#checkUncommitted(view, named, quotaFolder)
    if (place !== undefined && sizeBytes > file.committed.sizeBytes) {
      const room = allowanceAt(view, { directoryId: place.directoryId, names: [place.name] }, named)
      checkQuota(room, sizeBytes + this.#files.growthOf(quotaFolder, named))
    }
    if (sizeBytes > 0)
      this.#components.garbageBudget.takeWrite(
        { quotas: quotasAbove(view, quotaFolder) },
        writtenBytes,
      )
  }

  /**
   * Limits the uncommitted data under a quota. Without this check, a client could fill the node's
   * disk by overwriting the same range or by writing to removed files.
   *
   * @throws RESOURCE_EXHAUSTED if the limit is exceeded
   */
  #checkUncommitted(view: View, named: NamedFile, quotaFolder: number): void {
    const [quota] = quotasAbove(view, quotaFolder)
    if (quota === undefined) return
    let bytes = 0
    for (const other of this.#changing) {
      if (other.quotaFolder === quotaFolder) bytes += other.file.uncommittedBytes
    }
    if (!named.file.isClosed) this.#changing.add(named)
    if (bytes > limitOf(OPEN_FILES_BUDGET, quota.limitBytes).bytes)
      throw quotaExceeded(quota, OPEN_FILES_BUDGET, { scope: scopeOfCaller(view, named.caller) })
  }

  async #commit(named: NamedFile, options: WriteBackOptions = {}): Promise<void> {
    try {
      if (named.claim?.isLost && named.file.isChanged)
        await this.#claimAgain(named, named.claim.handle)
      await this.#writeBack.commit(named, options)
    } catch (error) {
      this.#failed(named, error)
    }
  }

  /**
   * Rethrows a commit error. If the changes can never be committed, discards them first, because
   * another caller's next commit would otherwise include them.
   */
  #failed(named: NamedFile, error: unknown): never {
    const { code } = toDpsError(error)
    const isRefused = named.caller !== undefined && REFUSALS.has(code)
    if (isRefused || (named.isConditional && CONFLICTS.has(code))) this.#lose(named, 'writes')
    throw error
  }

  /**
   * Commits all changes made to the file so far and waits for the commit, like fsync(2).
   *
   * @throws FAILED_PRECONDITION if the file has lost a lock or some writes; any error from the
   *   commit
   */
  async sync(handle: Handle, { signal: waiting }: AbortOptions = {}): Promise<void> {
    const { named } = handle
    checkNotLost(named)
    handle.isWriting = false
    await this.#commit(named, { isUrgent: true, waiting })
    // Check again, because nothing is committed if the lock was lost in the meantime.
    checkNotLost(named)
  }

  /**
   * Makes the file's current content durable under a name, without committing it. See
   * `checkpoints.ts`.
   *
   * @throws RESOURCE_EXHAUSTED if the cluster or a quota has no space for it
   */
  async saveCheckpoint({ named, client }: Handle, name: string, call: CallOptions): Promise<void> {
    const directoryId = named.quotaFolder ?? ROOT_DIRECTORY
    const file = { directoryId, names: [name] }
    const checkpoint = { owner: client.owner, name }
    await named.file.stage((staged) => {
      // An abandoned call must not replace a newer checkpoint that another node has saved.
      call.signal?.throwIfAborted()
      checkNotLost(named)
      return saveCheckpoint(this.#components, checkpoint, { staged, file }, call)
    })
  }

  /** Deletes one of an owner's checkpoints, if it exists. */
  dropCheckpoint(name: string, owner: string, call: CallOptions): Promise<void> {
    return dropCheckpoint(this.#components, { owner, name }, call)
  }

  /**
   * Copies a byte range from stored content into an open file, up to the end of the source. The
   * caller must be allowed to read the source's path.
   *
   * @throws NOT_FOUND if the source is no longer kept; RESOURCE_EXHAUSTED if a quota is exceeded
   */
  async copyStored(
    handle: Handle,
    source: StoredSource,
    { from, offset, length: wanted }: { from: number; offset: number; length: number },
    call: CallOptions & PathRights,
  ): Promise<void> {
    const view = await this.#components.metadata.read(call)
    const isOwn = 'checkpoint' in source
    const { cid, sizeBytes } = isOwn
      ? contentOfCheckpoint(view, { owner: handle.client.owner, name: source.checkpoint })
      : await versionWithCid(view, source, call)
    const length = Math.min(wanted, sizeBytes - from)
    if (length <= 0) return
    await this.checkQuota(handle, offset + length)
    await handle.named.file.copyStored(cid, { from, offset, length }, { isOwn })
  }

  /**
   * Closes a handle and resolves once the file's changes are committed. A failed commit is retried
   * in the background until it succeeds or the node stops. If the file was opened with an expected
   * version, its changes are discarded instead.
   *
   * @param options.discard discards the unfinished changes if this handle made any. All other
   *   handles on the file then fail too, because they share those changes
   * @param options.signal aborted once the client no longer waits. It doesn't cancel the commit
   */
  async close(
    handle: Handle,
    { discard = false, signal }: AbortOptions & { discard?: boolean } = {},
  ): Promise<void> {
    if (!this.#handles.remove(handle)) return
    const { named } = handle
    named.file.handles--
    try {
      await this.#closed(handle, discard, discard ? UNAWAITED : signal)
    } finally {
      if (named.claim?.handle === handle.id) named.claim = undefined
      // A failure here means that the cluster is unreachable, in which case the locks expire on
      // their own.
      const willRetake = this.#isStopping && named.isReplayed && signal === UNAWAITED
      if (!willRetake)
        await Promise.allSettled([this.#unlockAll(handle), this.#mappings.release(handle.id)])
    }
  }

  async #closed(
    { named, isWriting }: Handle,
    discard: boolean,
    waiting?: AbortSignal,
  ): Promise<void> {
    if (discard && isWriting && named.file.isUnfinished) {
      named.lost = 'writes'
      // Commit the changes of handles that were closed earlier, so that only the unfinished changes
      // are lost.
      await named.commits.run(() => this.#writeBack.commitNow(named, { waiting })).catch(() => {})
      this.#files.forget(named)
    }
    // Don't commit if the changes belong to other open handles, whose clients may be in the middle
    // of writing.
    if (!isWriting && named.file.handles > 0) return
    const release = this.#release(named, waiting)
    this.#releases.add(release)
    await release.finally(() => this.#releases.delete(release))
  }

  async #release(named: NamedFile, waiting: AbortSignal | undefined): Promise<void> {
    const { file, path } = named
    try {
      await this.#commit(named, { waiting })
    } catch (err) {
      this.#components.log.warn({ err, path }, 'could not commit a closed file')
      // Drop a conditional write, because its client retries, and every attempt would otherwise
      // stay queued here with its own copy of the data.
      if (named.isConditional) this.#lose(named, 'writes')
      this.#unsaved.add(named)
      throw err
    }
    this.#unsaved.delete(named)
    // Keep the file if it has been reopened. If it has also been closed again, that call finishes
    // the cleanup.
    const isPending = file.isChanged && named.place !== undefined
    if (file.handles > 0 || file.isClosed || isPending) return
    this.#files.forget(named)
    this.#changing.delete(named)
    await file.close()
  }

  /**
   * Acquires a cluster-wide lock on a byte range of the file, and then refreshes the file to the
   * content that the previous lock owner committed.
   *
   * @param options.waits waits while another owner holds the range, instead of returning `refused`
   * @throws RESOURCE_EXHAUSTED if there are too many locks
   */
  async lock(
    { id, named, client: { party } }: Handle,
    kind: LockKind,
    wanted: WantedLock,
    { waits, signal, caller }: CallOptions & { waits: boolean },
  ): Promise<LockOutcome> {
    checkNotLost(named)
    this.#checkLockRoom(party)
    const file = await this.#lockedFile(named, kind)
    const outcome = await this.#locks.lock(file, wanted, { waits, ...abortOf({ signal }) })
    if (outcome.state !== 'held') return outcome
    const { owner } = wanted
    const key = `${kind} ${owner}`
    const ranges = (named.locks.get(key)?.ranges ?? 0) + 1
    this.#setLock(named, key, { file, owner, handle: id, caller, party, ranges })
    const view = await this.#components.metadata.read()
    this.#countRanges(named, key, view)
    this.#upToDate(named, view)
    return outcome
  }

  /**
   * Gives the handle's client the exclusive, cluster-wide right to memory-map the file. The claim
   * is released when the handle is closed.
   *
   * @returns false if another client holds the claim
   */
  async claimMapping(handle: Handle, { caller }: CallOptions = {}): Promise<boolean> {
    const { id, named } = handle
    const file = await this.#lockedFile(named, 'mapping')
    // The handle may have been closed in the meantime.
    if (!this.#handles.find(id) || !(await this.#mappings.claim(handle, file))) return false
    named.claim = { ...named.claim, handle: id, caller }
    return true
  }

  /**
   * Reacquires a mapping claim after the node lost contact with the cluster. The client may
   * continue only if no other machine has used the file in the meantime.
   */
  async #claimAgain(named: NamedFile, handle: number): Promise<void> {
    const isGranted = await this.#mappings.renew(handle)
    const entry = this.#files.locate(named, await this.#components.metadata.read())
    const { cid } = named.file.committed
    if (!isGranted || (entry && !committedOf(entry).cid?.equals(cid))) this.#lose(named, 'lock')
    else if (named.claim) named.claim.isLost = false
  }

  /**
   * Returns the lock target for an open file. A new file is committed first, because other nodes
   * cannot know about it until then.
   */
  async #lockedFile(named: NamedFile, kind: LockKind): Promise<LockedFile> {
    const { file } = named
    if (named.place !== undefined && file.committed.version === 0) {
      const isEmpty = file.sizeBytes === 0 && !named.isConditional
      await this.#commit(named, { isUrgent: true, isNew: isEmpty }).catch(async (error) => {
        if (!isEmpty || toDpsError(error).code !== 'ALREADY_EXISTS') throw error
        // Another node created the file concurrently, so treat both as having opened the same file.
        const entry = this.#files.locate(named, await this.#components.metadata.read())
        if (entry?.kind !== 'file') throw error
        if (file.sizeBytes > 0) await this.#commit(named, { isUrgent: true })
        else file.replace(committedOf(entry), entry.attributes)
      })
    }
    const { id } = file.committed
    if (id !== undefined) return { kind, id, name: '' }
    named.lockName ??= randomUUID()
    return { kind, id: 0, name: named.lockName }
  }

  /**
   * Commits the file's changes and then unlocks a byte range, so that the next lock owner sees the
   * changes.
   *
   * @throws RESOURCE_EXHAUSTED if unlocking would split a range and there are too many locks; any
   *   error from the commit
   */
  async unlock(
    { named }: Handle,
    kind: LockKind,
    range: LockRange & { owner: string },
  ): Promise<void> {
    const key = `${kind} ${range.owner}`
    const held = named.locks.get(key)
    const { id } = named.file.committed
    if (held === undefined) {
      // The owner may have held the lock before this node restarted.
      if (id !== undefined)
        await this.#locks.unlock({ kind, id, name: '' }, range, { onlyUnclaimed: true })
      return
    }
    const { metadata } = this.#components
    const splits = rangesOf(await metadata.read({ stale: true }), held).some(
      ({ start, end }) => start < range.start && range.end < end,
    )
    if (splits) this.#checkLockRoom(held.party)
    try {
      await this.#commit(named, { isUrgent: true })
    } finally {
      await this.#locks.unlock(held.file, range)
      if (range.start === 0 && range.end === END_OF_FILE) this.#setLock(named, key, undefined)
      else this.#countRanges(named, key, await metadata.read({ stale: true }))
    }
  }

  #checkLockRoom(party: Party): void {
    if (this.#lockedRanges.fits(party, 1)) return
    throw new DpsError('RESOURCE_EXHAUSTED', `${party.name} has too many locks`, {
      hint: 'close some of the locked files',
    })
  }

  /**
   * Updates the number of ranges charged for a lock from the replicated state, because locking and
   * unlocking can merge and split ranges.
   */
  #countRanges(named: NamedFile, key: string, view: View): void {
    const held = named.locks.get(key)
    if (held !== undefined)
      this.#setLock(named, key, { ...held, ranges: Math.max(1, rangesOf(view, held).length) })
  }

  #setLock({ locks }: NamedFile, key: string, lock: HeldLock | undefined): void {
    const before = locks.get(key)
    if (before !== undefined) this.#lockedRanges.add(before.party, -before.ranges)
    if (lock === undefined) locks.delete(key)
    else {
      locks.set(key, lock)
      this.#lockedRanges.add(lock.party, lock.ranges)
    }
  }

  /**
   * Releases all locks acquired through a handle, for clients that close a file without unlocking
   * it or that have disappeared.
   */
  async #unlockAll({ id, named }: Handle): Promise<void> {
    for (const [key, { file, owner, handle }] of named.locks) {
      if (handle !== id) continue
      this.#setLock(named, key, undefined)
      await this.#locks.unlock(file, { owner, start: 0, end: END_OF_FILE })
    }
  }

  /** Returns another owner's lock that conflicts with the requested one, if any. */
  async conflict(
    { named }: Handle,
    kind: LockKind,
    wanted: WantedLock,
  ): Promise<FileLock | undefined> {
    return await this.#locks.conflict(await this.#lockedFile(named, kind), wanted)
  }

  /**
   * Discards the changes to all locked files after the lock session was lost, because other nodes
   * may now hold the locks.
   */
  #fence(): void {
    for (const named of this.#files.all()) {
      if (named.claim) named.claim.isLost = true
      if (named.locks.size === 0) continue
      this.#components.log.warn({ path: named.path }, 'lost the lock on an open file')
      this.#lose(named, 'lock')
      for (const key of named.locks.keys()) this.#setLock(named, key, undefined)
    }
  }

  #lose(named: NamedFile, lost: NamedFile['lost'] & string): void {
    this.#files.forget(named)
    named.lost = lost
  }

  /**
   * Moves an entry to exactly the given path, like rename(2). Open handles follow the file.
   *
   * @returns the entry's new version, or 0 for a new file that has not been committed yet
   * @throws ALREADY_EXISTS if `to` exists and `noReplace` is set; any error of `Namespace.move`
   */
  async rename(
    from: string,
    to: string,
    options: RenameOptions = {},
    call: CallOptions = {},
  ): Promise<{ version: number }> {
    const view = await this.#components.metadata.read({ stale: true })
    const moved = this.#files.at(entryPlaceOf(view, from))
    const replaced = this.#files.at(entryPlaceOf(view, to))
    // Hold both files' commit queues, because a concurrent commit would recreate the old name or
    // overwrite the moved file. They are taken in a fixed order to prevent deadlocks.
    const files = [...new Set([moved, replaced])].filter((each) => each !== undefined)
    const queues = files.sort((a, b) => b.id - a.id).map(({ commits }) => commits)
    const work = () => this.#rename([from, to], moved, options, call)
    return queues.reduce((next, queue) => () => queue.run(next), work)()
  }

  async #rename(
    [from, to]: readonly [string, string],
    moved: NamedFile | undefined,
    { noReplace = false, ...versions }: RenameOptions,
    call: CallOptions,
  ): Promise<{ version: number }> {
    const { metadata, namespace } = this.#components
    const isChecked = versions.versionFrom !== undefined || versions.versionTo !== undefined
    const view = await metadata.read({ stale: true })
    const isNew = moved?.file.committed.version === 0 && moved.place !== undefined
    if (isNew && !isChecked && !this.#isInUse(view, to)) {
      this.#renameNew(moved, view, to, noReplace)
      moved.caller = call.caller
      return { version: 0 }
    }
    try {
      if (isNew && !isChecked && moved.file.finished === undefined) finish(moved)
      if (moved !== undefined) await this.#writeBack.commitNow(moved)
    } catch (error) {
      this.#failed(moved!, error)
    }
    const options = { exactly: true, ...versions, ...(noReplace && { versionTo: 0 }) }
    const { version, path } = await namespace.move(from, to, options, call)
    this.#files.place(moved, entryPlaceOf(await metadata.read({ stale: true }), to), path)
    if (moved !== undefined) moved.file.committed = { ...moved.file.committed, version }
    return { version }
  }

  /**
   * Checks whether the entry at a path is locked, open on this node, or not a file. If so, a new
   * file must not take over the entry's ID, because the two would share their locks.
   */
  #isInUse(view: View, path: string): boolean {
    const place = entryPlaceOf(view, path)
    const { id, kind } = entryIn(view, place.directoryId, place.name) ?? {}
    if (id === undefined) return false
    if (kind !== 'file' || this.#files.at(place)?.file.handles) return true
    return FILE_LOCK_KINDS.some(
      (each) => locksOf(view, { kind: each, id, name: '' }).held.length > 0,
    )
  }

  /**
   * Renames a file that has not been committed yet. This is a local operation, so the cluster never
   * sees the original name.
   */
  #renameNew(moved: NamedFile, view: View, to: string, noReplace: boolean): void {
    const path = plainPath(to)
    const place = entryPlaceOf(view, path)
    const entry = entryIn(view, place.directoryId, place.name)
    if (noReplace && (entry !== undefined || this.#files.at(place) !== undefined)) {
      throw new DpsError('ALREADY_EXISTS', `${path} already exists`)
    }
    this.#files.place(moved, place, path)
  }

  /**
   * Removes a file, symbolic link or empty folder. Open handles remain usable until they are
   * closed.
   *
   * @param options.by the client that is removing the file. If it has just created the file, and
   *   nobody else has changed it, the file skips the trash
   * @throws the same errors as `Namespace.remove`
   */
  async unlink(
    path: string,
    { version, by, ...call }: CallOptions & ExpectedVersion & { by?: Remover | undefined } = {},
  ): Promise<void> {
    const view = await this.#components.metadata.read({ stale: true })
    const place = entryPlaceOf(view, path)
    const named = this.#files.at(place)
    const remove = async () => {
      // A file that has not been committed yet has no entry to remove.
      const isNew = named?.file.committed.version === 0 && named.place !== undefined
      if (version !== undefined || !isNew) {
        const temporary =
          by && (await this.#thinning.temporaryAt(place, clientKey(by.client, by.owner)))
        await this.#components.namespace.remove(path, { version, temporary }, call)
      }
      if (named !== undefined) this.#files.forget(named)
    }
    // Run in the file's commit queue, because a concurrent commit would bring the file back.
    await (named === undefined ? remove() : named.commits.run(remove))
  }

  /**
   * Sets a `user.*` extended attribute on an entry, or removes it if no value is given. A new file
   * has no entry until it is closed or synced, so the attribute is applied then.
   *
   * @throws INVALID_ARGUMENT if the name is not a `user.*` name; PERMISSION_DENIED for the
   *   attributes that store S3 locks and versioning; ALREADY_EXISTS or FAILED_PRECONDITION if the
   *   `exists` precondition fails; RESOURCE_EXHAUSTED if the attributes would become too large
   */
  async setUserAttribute(
    path: string,
    attribute: Pick<CommandOf<'setUserAttribute'>, 'name' | 'value' | 'exists' | 'expected'>,
    call: CallOptions = {},
  ): Promise<{ version: number }> {
    if (attribute.name === S3_LOCK_ATTRIBUTE || attribute.name === S3_VERSIONS_ATTRIBUTE) {
      throw new DpsError('PERMISSION_DENIED', `only S3 clients can change ${attribute.name}`)
    }
    const view = await this.#components.metadata.read({ stale: true })
    const place = placeOf(path)
    const named = place.names.length > 0 && this.#files.at(entryPlaceOf(view, path))
    const command = { type: 'setUserAttribute' as const, place, ...attribute }
    const set = () => this.#components.metadata.execute(command, call)
    if (!named) return set()
    return named.commits.run(async () => {
      const isNew = named.file.committed.version === 0 && named.place !== undefined
      if (!isNew || attribute.expected) return set()
      const user = named.userAttributes ?? new Map()
      const attributes = { ...named.file.attributes, user }
      named.userAttributes = withUserAttribute(attributes, attribute, path).user
      return { version: 0 }
    })
  }

  /**
   * Renews the lease on a client's handles.
   *
   * @param only if given, the client's other handles are closed and their changes are discarded
   * @returns the lease duration in milliseconds, and the number of the client's usable handles
   * @throws RESOURCE_EXHAUSTED if the client is new and there are too many clients
   */
  async keepOpen(
    client: string,
    owner: HandleOwner,
    only?: ReadonlySet<number>,
  ): Promise<{ leaseMs: number; handles: number }> {
    const { handles } = this.#handles.clientOf(client, owner)
    const others = [...handles].filter(({ id }) => only?.has(id) === false)
    await this.#abandon({ handles: new Set(others) })
    return { leaseMs: LEASE_MS, handles: [...handles].filter(({ named }) => !named.lost).length }
  }

  async #find(
    given: string,
    { create = false, exclusive = false, attributes, version }: Partial<OpenOptions>,
    options: AbortOptions,
  ): Promise<{ named: NamedFile; created: boolean }> {
    const view = await this.#components.metadata.read(options)
    const path = plainPath(given)
    const place = entryPlaceOf(view, path)
    const entry = entryIn(view, place.directoryId, place.name)
    const isConditional = version !== undefined
    if (isConditional) checkVersion(view, placeOf(path), version)
    const known = isConditional ? undefined : this.#openAt(place, entry, view)
    if (create && exclusive && (known ?? entry) !== undefined) {
      throw new DpsError('ALREADY_EXISTS', `${path} already exists`)
    }
    const quotaFolder = quotasAbove(view, place.directoryId)[0]?.directoryId
    if (known !== undefined) {
      known.quotaFolder = quotaFolder
      // Count the handle synchronously, so that the file cannot be closed in the meantime.
      known.file.handles++
      return { named: known, created: false }
    }
    if (entry === undefined && !create) throw new DpsError('NOT_FOUND', `${path} does not exist`)
    if (entry !== undefined && entry.fileId === undefined) {
      throw new DpsError('FAILED_PRECONDITION', `${path} is a ${entry.kind}`)
    }
    const wanted = { ...unsetAttributes('file', nowNs(this.#components.clock)), ...attributes }
    const folder = () => statEntry(view, { directoryId: place.directoryId, names: [] }).attributes
    const file = new OpenFile(
      this.#components,
      entry === undefined ? { version: 0, sizeBytes: 0 } : committedOf(entry),
      entry?.attributes ?? resolveAttributes('file', wanted, folder()),
      () => named.place && { directoryId: named.place.directoryId, names: [named.place.name] },
    )
    const named: NamedFile & { place: EntryPlace } = {
      id: this.#nextId++,
      file,
      place,
      path,
      quotaFolder,
      isConditional,
      commits: new SerialQueue(),
      series: new CommitSeries(this.#components.clock.now()),
      locks: new Map<string, HeldLock>(),
    }
    file.handles++
    this.#files.add(named)
    return { named, created: entry === undefined }
  }

  /**
   * Returns the open file at a location, taking into account moves that other nodes have just made.
   */
  #openAt(place: EntryPlace, entry: EntryInfo | undefined, view: View): NamedFile | undefined {
    const known = this.#files.at(place)
    if (known !== undefined) this.#upToDate(known, view)
    if (entry?.hasMoved && this.#files.at(place) === undefined) {
      const moved = this.#files.all().find(({ file }) => file.committed.id === entry.id)
      if (moved !== undefined) this.#upToDate(moved, view)
    }
    return this.#files.at(place)
  }

  /** Updates an open file with the changes that other nodes have committed. */
  #upToDate(named: NamedFile, view: View): void {
    const entry = this.#files.locate(named, view)
    const { file } = named
    const { version, id = entry?.id } = file.committed
    if (version === 0 || named.isConditional || view.appliedIndex < version) return
    if (entry?.kind !== 'file' || (entry.id !== id && !file.isChanged)) this.#files.forget(named)
    else if (entry.version > version && !file.isChanged)
      file.replace(committedOf(entry), entry.attributes)
  }

  async #tidy(signal: AbortSignal): Promise<number> {
    // Not awaited, because it takes long without a quorum.
    this.#locks.adopt().catch(() => {})
    for (const client of this.#handles.takeIdle(LEASE_MS)) await this.#abandon(client)
    for (const named of this.#unsaved) await this.#release(named, UNAWAITED).catch(() => {})
    this.#thinning.forgetOld()
    await this.#closeRevoked()
    await this.#components.staging.removeStrays({ signal }).catch(() => {})
    return RETRY_MS
  }

  /**
   * Closes the handles that hold locks for callers who have lost write access. Otherwise a caller
   * with only read access could hold those locks forever.
   */
  async #closeRevoked(): Promise<void> {
    const locked = [...this.#files.all()].filter(({ locks, claim }) => locks.size > 0 || claim)
    if (locked.length === 0) return
    const { metadata, clock } = this.#components
    const view = await metadata.read({ stale: true })
    const handles = locked.flatMap(({ locks, claim, path, formerPath = '/' }) =>
      [...locks.values(), ...(claim ? [claim] : [])]
        .filter(({ caller }) => !mayWrite(view, caller, path || formerPath, clock.now()))
        .flatMap(({ handle }) => this.#handles.find(handle) ?? []),
    )
    await this.#abandon({ handles: new Set(handles) })
  }

  /**
   * Closes a client's handles and discards its unfinished writes. A client that has disappeared may
   * have written only part of its data, which others must not see.
   */
  async #abandon({ handles }: Pick<Client, 'handles'>): Promise<void> {
    const close = (handle: Handle) =>
      this.close(handle, { discard: handle.isWriting, signal: UNAWAITED })
    await Promise.allSettled([...handles].map(close))
  }
}

async function versionWithCid(
  view: View,
  { path, cid }: { path: string; cid: CID },
  { caller, ...call }: CallOptions & PathRights,
): Promise<{ cid: CID; sizeBytes: number }> {
  const reader = caller && { ...caller, needs: 'read' as const }
  const past = await versionsOfPath(view, path, { ...call, caller: reader })
  const entries: Pick<EntryInfo, 'fileId' | 'sizeBytes'>[] = past.flatMap(
    ({ version: { entry } }) => (entry.kind === 'file' ? entry : []),
  )
  try {
    entries.push(statEntry(view, placeOf(path)))
  } catch (error) {
    if (toDpsError(error).code !== 'NOT_FOUND') throw error
  }
  const found = entries.find(({ fileId }) => fileId && cid.equals(cidOfBytes(fileId)))
  if (found !== undefined) return { cid, sizeBytes: found.sizeBytes }
  throw new DpsError('NOT_FOUND', `this version of ${path} is no longer kept`)
}

/** Records who is changing a file. The version that a handle first changes is never thinned. */
function noteChange(handle: Handle, { caller }: CallOptions): void {
  const { named, client, hasWritten } = handle
  named.caller = caller
  if (!hasWritten) named.series.restart()
  handle.hasWritten = true
  named.series.noteChange(client.key)
}

function rangesOf(view: View, { file, owner }: HeldLock): FileLock[] {
  return locksOf(view, file).held.filter((lock) => lock.owner === owner)
}

function committedOf({ version, id, fileId, sizeBytes }: EntryInfo): CommittedFile {
  return { version, id, sizeBytes, ...(fileId !== undefined && { cid: cidOfBytes(fileId) }) }
}

function abortOf({ signal }: CallOptions): AbortOptions {
  return signal === undefined ? {} : { signal }
}
