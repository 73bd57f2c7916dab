/**
 * `NamespaceTransaction` is the namespace as one command sees it: the replicated state with the command's
 * own uncommitted changes on top. Pure.
 *
 * Changes are buffered in memory until `save`, and a command that fails simply discards its transaction,
 * so commands are atomic. A command with several items wraps each item in `step`, which rolls back
 * only that item if it fails.
 *
 * All changes to entries, directories and past versions go through this class, so that the
 * following is enforced in one place instead of in every command:
 *
 * - Derived data stays consistent: entry counts, totals, folder usage, tree versions, and the
 *   indexes of expiry times, moved entries, public files and past versions.
 * - A caller who is restricted to some folders is checked for every entry and past version that the
 *   command touches.
 * - Quotas are checked after each step, and once more at the end of the command (see `define.ts`).
 *
 * References to file content are not automatic. A command that replaces or removes an entry must
 * release the old entry or turn it into a past version (see `past.ts`).
 *
 * The work of one command is bounded by counting lookups and extent changes, because a timer would
 * give different results on different replicas. The counts are therefore part of a command's
 * behavior: adding a lookup can change where a large command stops.
 */

import { assert, UPLOADS_FOLDER } from '../../../base/index.js'
import type {
  ChangeNote,
  DirectoryRecord,
  EntryName,
  NamespaceEntry,
  NamespaceTotals,
  NotedEntry,
  PastVersion,
  TransactionRecord,
} from '../../../wire/state/types.js'
import {
  COMMAND_EXTENTS_MAX,
  changeReference,
  type FileId,
  isNamed,
  LedgerTransaction,
  type NewReference,
  pastPolicy,
  refer,
  referCopy,
  segmentPolicy,
  unrefer,
} from '../../contents/index.js'
import {
  DEFAULT_RETENTION,
  isRetained,
  lockedBlocks,
  RETAINED,
  RETAINED_KEY,
  RETENTION,
  RETENTION_KEY,
  type Retention,
  type Span,
  sealedStates,
} from '../../seals/index.js'
import {
  type ApplyContext,
  type KeyText,
  type RecordCodec,
  RecordTransaction,
  type Slot,
  stateError,
  textOfKey,
} from '../../state-machine/index.js'
import { bucketIsNotFolder, isBucketName, s3BucketName } from '../bucket-names.js'
import { identityOf, irreversibleKey, LOG_INDEX } from '../change-notes.js'
import {
  DIRECTORIES,
  ENTRIES,
  FOLDER_NUMBERS,
  PAST_VERSIONS,
  POSITIONS,
  TOTALS,
  TRANSACTIONS,
  UNDO_WINDOW,
} from '../codec.js'
import {
  detachedKey,
  directoryKey,
  entryKey,
  expiryKey,
  FOLDER_WINDOWS_KEY,
  MOVED_IN_KEY,
  pastIdKey,
  pastNameKey,
  pastVersionKey,
  positionKey,
  TOTALS_KEY,
  transactionKey,
  UNDO_WINDOW_KEY,
} from '../keys.js'
import {
  COMMAND_LOOKUPS_MAX,
  FOLDER_POLICIES_MAX,
  FOLDER_WINDOWS_MAX,
  NAME_CHARS_PER_LOOKUP,
  UNDO_WINDOW_MS,
} from '../limits.js'
import { DETACHED, FRESH_ROOT, FRESH_TOTALS, idOf, type NamespaceTree } from '../records.js'
import { FolderScope } from '../scope.js'
import {
  type DirectoryId,
  type EntryIdentity,
  type FileEntry,
  type NamespaceId,
  ROOT_DIRECTORY,
} from '../types.js'
import { NO_FOLDERS, UndoWindows } from '../undo-windows.js'
import { isOnlyMarker } from '../versioning.js'
import { FolderPolicyTransaction } from './folder-policy-transaction.js'
import { NotesTransaction } from './notes-transaction.js'
import { PublicAccessTransaction } from './public-access-transaction.js'
import { QuotaTransaction } from './quota-transaction.js'
import { UsageTransaction } from './usage-transaction.js'

/**
 * A command's view of the namespace, including its own changes. Call `save` to write the changes to
 * the state.
 */
export class NamespaceTransaction implements NamespaceTree {
  readonly nowNs: bigint
  /**
   * The version assigned to every entry that this command changes. It is the command's log index,
   * and therefore unique to this command.
   */
  readonly version: number
  /** The leader's time when it accepted the command, in milliseconds since the epoch. */
  readonly nowMs: number
  /**
   * The latest time that has definitely passed, ignoring suspicious clock jumps. Object locks
   * expire according to this time.
   */
  readonly confirmedMs: number
  /** True if `nowMs` is only an estimate, in which case the real time may be later. */
  readonly isTimeEstimated: boolean
  /**
   * The caller's folder restrictions, or undefined if there are none. They are enforced for every
   * path, entry and past version that the command uses.
   */
  readonly scope: FolderScope | undefined
  /**
   * True if the caller is an admin, or if the command has no caller. Only admins may delete data
   * that sealed states still contain.
   */
  readonly isAdmin: boolean
  /**
   * True if the caller is a device. Because a device can be stolen, it may not set rules that would
   * endanger files after it has been revoked.
   */
  readonly isDevice: boolean
  /** The caller's display name, as recorded in file versions. */
  readonly actor: string | undefined
  readonly storesErrorKinds: boolean
  /** The version of the command that is being applied. */
  readonly commandVersion: number
  readonly #records: RecordTransaction
  readonly ledger: LedgerTransaction
  /** The storage policies of folders, including this command's changes. */
  readonly policies: FolderPolicyTransaction
  readonly usage: UsageTransaction
  readonly quotas: QuotaTransaction
  readonly publicAccess: PublicAccessTransaction
  /**
   * Cache of directory slots by id. Commands look up the same directory repeatedly, and a lookup by
   * id is faster than building the state key each time.
   */
  readonly #directories = new Map<DirectoryId, Slot<DirectoryRecord>>()
  #lastEntry: { directory: DirectoryId; name: string; slot: Slot<NamespaceEntry> } | undefined
  /** The entries that this command has set or removed. */
  readonly #written = new Map<Slot<NamespaceEntry>, EntryName>()
  /**
   * Number of lookups that this command has made. Calls are counted instead of actual state reads,
   * so that the count is the same on every member.
   */
  #lookups = 0
  /**
   * The author and the change number that `undo` groups this command under. Set by commands that
   * can be undone.
   */
  author: { readonly by: string; readonly change: number } | undefined
  /** The source and destination of a move. Set by commands that move an entry. */
  move: { readonly from: EntryName; readonly to: EntryName } | undefined
  /**
   * Set by commands that restore earlier entries. A folder may then be restored even if a bucket
   * with the same name exists.
   */
  isRestoring = false

  constructor(context: ApplyContext) {
    const { view, timeMs, index, rights } = context
    this.scope = rights && FolderScope.of(this, rights)
    this.isAdmin = rights?.isAdmin ?? true
    this.isDevice = rights?.isDevice ?? false
    this.actor = rights?.actor
    this.storesErrorKinds = context.storesErrorKinds ?? false
    this.commandVersion = context.commandVersion
    this.#records = new RecordTransaction(view)
    this.ledger = new LedgerTransaction(this.#records, context)
    this.version = index
    this.policies = new FolderPolicyTransaction({
      records: this.#records,
      ledger: this.ledger,
      tree: this,
      version: index,
      isAdmin: this.isAdmin,
    })
    this.usage = new UsageTransaction(this.#records, this)
    this.quotas = new QuotaTransaction({
      records: this.#records,
      tree: this,
      usage: this.usage,
      scope: rights?.paths,
    })
    this.publicAccess = new PublicAccessTransaction(this.#records)
    this.nowMs = timeMs
    this.confirmedMs = context.confirmedMs ?? timeMs
    this.isTimeEstimated = context.isTimeEstimated ?? false
    // Truncate to 64 bits like the codec does, so that even an absurd clock yields the same value
    // before and after encoding.
    this.nowNs = BigInt.asIntN(64, BigInt(Math.trunc(timeMs)) * 1_000_000n)
  }

  #next(counter: 'nextId' | 'nextNumber'): number {
    const totals = this.totals()
    this.#set(this.#totals(), { ...totals, [counter]: totals[counter] + 1 })
    return totals[counter]
  }

  /**
   * Returns the identity for a new file or symlink. If it replaces an entry of the same kind, it
   * inherits that entry's identity. Otherwise it gets a new id.
   */
  identityFor(kind: 'file' | 'symlink', replaced?: NamespaceEntry): EntryIdentity {
    if (replaced?.kind !== kind) return { id: this.#next('nextId') }
    const { id, hasMoved } = replaced
    return hasMoved ? { id, hasMoved } : { id }
  }

  /**
   * Checks whether an entry with this id exists, even inside a removed folder.
   * @param seenAt any location that the entry has had
   */
  isInUse(id: NamespaceId, { directoryId, name }: EntryName): boolean {
    const entry = this.entry(directoryId, name)
    if (entry !== undefined && idOf(entry) === id) return true
    return this.record(positionKey(id), POSITIONS) !== undefined
  }

  /** Returns the namespace-wide counters, including this command's changes. */
  totals(): NamespaceTotals {
    return this.#totals().now as NamespaceTotals
  }

  #totals(): Slot<NamespaceTotals> {
    return this.#slot(TOTALS_KEY, TOTALS, FRESH_TOTALS)
  }

  #count(change: Partial<NamespaceTotals>): void {
    const slot = this.#totals()
    const totals = { ...(slot.now as NamespaceTotals) }
    for (const [name, by] of Object.entries(change) as [keyof NamespaceTotals, number][]) {
      totals[name] += by
      assert(totals[name] >= 0, `namespace: ${name} fell below zero`)
    }
    this.#set(slot, totals)
  }

  /**
   * Returns a directory's record, or undefined if it does not exist. Counts towards the command's
   * lookup limit.
   */
  directory(id: DirectoryId): DirectoryRecord | undefined {
    const record = this.#directory(id).now
    this.#lookups += 1 + Math.floor((record?.name.length ?? 0) / NAME_CHARS_PER_LOOKUP)
    return record
  }

  /**
   * Stores a directory's record and updates the folder usage. An implicit directory becomes
   * explicit if its version changes.
   */
  setDirectory(id: DirectoryId, record: DirectoryRecord): void {
    const slot = this.#directory(id)
    const before = slot.now
    const isChanged = record.isImplicit && before !== undefined && before.version !== record.version
    const { parentId } = record
    if (before !== undefined && before.parentId !== parentId && parentId !== DETACHED) {
      this.usage.move(id, { parentId, countedAs: 'files' })
    }
    this.#set(slot, isChanged ? { ...record, isImplicit: false } : record)
    this.usage.attributesChanged(id, before, record)
  }

  /**
   * Creates a directory record and returns its id. The caller must add the entry that refers to it.
   */
  addDirectory(
    record: Omit<DirectoryRecord, 'version' | 'treeVersion' | 'ctimeNs' | 'entries'>,
  ): DirectoryId {
    const id = this.#next('nextId')
    const { version, nowNs: ctimeNs } = this
    this.setDirectory(id, { ...record, entries: 0, ctimeNs, version, treeVersion: version })
    this.#count({ directories: 1 })
    return id
  }

  /** Deletes the record of an empty directory, along with its storage policy and undo window. */
  dropDirectory(id: DirectoryId): void {
    assert(this.directory(id)?.entries === 0, `directory ${id} goes with entries in it`)
    this.usage.attributesChanged(id, this.directory(id), undefined)
    this.usage.move(id, { countedAs: 'nothing' })
    this.#set(this.#directory(id), undefined)
    // All folder policies share one record, which has to be rebuilt.
    if (this.policies.hasOwn(id)) this.#lookups += FOLDER_POLICIES_MAX
    this.policies.release(id)
    this.setFolderWindow(id, undefined)
    this.#count({ directories: -1 })
  }

  /**
   * Detaches a directory and everything below it from the namespace, and queues its entries for
   * pruning.
   */
  detach(id: DirectoryId): void {
    const record = this.directory(id)
    assert(record !== undefined, `directory ${id} is detached and does not exist`)
    this.usage.move(id, { countedAs: 'nothing' })
    this.setDirectory(id, { ...record, parentId: DETACHED })
    this.#records.flag(detachedKey(id), true)
  }

  /**
   * Detaches a directory that is becoming a past version. Unlike `detach`, this does not queue its
   * entries for pruning.
   */
  setAside(id: DirectoryId): void {
    const record = this.directory(id)
    assert(record !== undefined, `directory ${id} is removed and does not exist`)
    if (record.entries > 0) this.policies.setAside(id)
    this.setDirectory(id, { ...record, parentId: DETACHED })
  }

  /**
   * Reattaches a directory that was detached with `setAside`. The caller must add the entry that
   * refers to it.
   */
  reattach(id: DirectoryId, where: Pick<DirectoryRecord, 'parentId' | 'name'>): void {
    const record = this.directory(id)
    assert(record !== undefined, `directory ${id} is restored and does not exist`)
    this.setDirectory(id, { ...record, ...where })
  }

  /**
   * Checks whether this directory itself is detached from the namespace. Its ancestors are not
   * checked.
   */
  isDetached(id: DirectoryId): boolean {
    return this.directory(id)?.parentId === DETACHED
  }

  /** Deletes the record of a detached directory once its last entry has been pruned. */
  dropDetached(id: DirectoryId): void {
    this.dropDirectory(id)
    this.#records.flag(detachedKey(id), false)
  }

  #directory(id: DirectoryId): Slot<DirectoryRecord> {
    let slot = this.#directories.get(id)
    if (slot === undefined) {
      const absent = id === ROOT_DIRECTORY ? FRESH_ROOT : undefined
      slot = this.#slot(directoryKey(id), DIRECTORIES, absent)
      this.#directories.set(id, slot)
    }
    return slot
  }

  /**
   * Returns the entry with this name in a directory, if any. Counts towards the command's lookup
   * limit.
   */
  entry(directory: DirectoryId, name: string): NamespaceEntry | undefined {
    this.#lookups++
    return this.#entry(directory, name).now
  }

  /**
   * Sets or removes an entry, and updates its directory's entry count and timestamps. The caller
   * must release the content or directory that the previous entry referred to.
   */
  setEntry(directory: DirectoryId, name: string, entry: NamespaceEntry | undefined): void {
    const slot = this.#entry(directory, name)
    const before = slot.now
    const isOnTheWay =
      before === undefined
        ? entry?.kind === 'directory'
        : before.kind === 'directory' && this.directory(before.directoryId)?.entries === 0
    this.scope?.checkEntry({ directoryId: directory, name }, isOnTheWay)
    if (this.scope?.hasReadOnlyFolders)
      this.#checkReadOnlyFolders(this.scope, { directoryId: directory, name }, before, entry)
    const by = (entry === undefined ? 0 : 1) - (before === undefined ? 0 : 1)
    const parent = this.directory(directory)
    assert(parent !== undefined, `directory ${directory} of an entry does not exist`)
    if (entry !== undefined && entry.kind !== 'file' && isBucketName(parent.name)) {
      throw stateError('notFileInBucket', entry.kind)
    }
    if (entry?.kind === 'directory' && before === undefined) this.#checkNoBucket(directory, name)
    if (before?.kind === 'directory') this.quotas.checkMovable(before.directoryId)
    this.usage.entryChanged(directory, before, entry)
    if (entry?.kind === 'directory') this.usage.folderPlaced(entry.directoryId, directory)
    this.publicAccess.entryChanged(directory, name, before, entry)
    this.setDirectory(directory, {
      ...parent,
      entries: parent.entries + by,
      attributes: { ...parent.attributes, mtimeNs: this.nowNs },
      ctimeNs: this.nowNs,
    })
    this.#set(slot, entry && this.policies.placed(directory, this.policies.admitted(entry, before)))
    this.policies.entryChanged({ directoryId: directory, name }, before, slot.now)
    this.#written.set(slot, { directoryId: directory, name })
    this.#indexExpiry(directory, name, before, entry)
    this.#indexPosition(before, undefined)
    this.#indexPosition(entry, { directoryId: directory, name })
    if (before?.kind !== entry?.kind) {
      if (before !== undefined) this.#countKind(before, -1)
      if (entry !== undefined) this.#countKind(entry, 1)
    }
  }

  /**
   * Rejects a change to an entry if it would modify a read-only folder below the entry, or a
   * read-only parent folder.
   */
  #checkReadOnlyFolders(
    scope: FolderScope,
    at: EntryName,
    before: NamespaceEntry | undefined,
    after: NamespaceEntry | undefined,
  ): void {
    const [old, next] = [before, after].map((entry) =>
      entry?.kind === 'directory' ? this.directory(entry.directoryId) : undefined,
    )
    if (old?.entries || next?.entries) scope.checkTree({ ...at, names: [at.name] })
    // Callers may create one of their own folders if it is missing. Implicit folders are removed
    // along with their last S3 key.
    const isUnused = old?.isImplicit && old.entries === 0
    const isRemoval = (old !== undefined || after === undefined) && !isUnused
    const isNewFile = before === undefined && next === undefined
    if (isRemoval || isNewFile) scope.checkParent(at)
  }

  /**
   * Rejects a new top-level folder that has the same name as a bucket. The folder would not contain
   * the bucket's objects, and S3 clients would never see it.
   */
  #checkNoBucket(directory: DirectoryId, name: string): void {
    if (directory !== ROOT_DIRECTORY || this.isRestoring) return
    if (this.entry(directory, s3BucketName(name)))
      throw bucketIsNotFolder('FAILED_PRECONDITION', name)
  }

  /** Updates an existing entry without changing its directory's timestamps. */
  changeEntry(directory: DirectoryId, name: string, entry: NamespaceEntry): void {
    this.scope?.checkEntry({ directoryId: directory, name })
    if (entry.kind === 'directory') this.scope?.checkTree({ directoryId: directory, names: [name] })
    const slot = this.#entry(directory, name)
    this.#indexExpiry(directory, name, slot.now, entry)
    this.usage.entryChanged(directory, slot.now, entry)
    this.policies.entryChanged({ directoryId: directory, name }, slot.now, entry)
    this.#set(slot, entry)
    this.#written.set(slot, { directoryId: directory, name })
  }

  /** Sets a file's own storage policy. With `default`, the file inherits its folder's policy. */
  setFilePolicy(directory: DirectoryId, name: string, file: FileEntry, policy: string): void {
    const changed = this.policies.changed(file, policy, false)
    this.changeEntry(directory, name, this.policies.placed(directory, changed))
  }

  /**
   * Applies the folder's storage policy to a file, unless the file has its own. Does not produce a
   * change feed event.
   *
   * @param isRemoved whether the folder was removed, in which case only public access is ended
   */
  inheritPolicy(directory: DirectoryId, name: string, file: FileEntry, isRemoved: boolean): void {
    const after = isRemoved ? this.policies.withdrawn(file) : this.policies.placed(directory, file)
    if (after === file) return
    this.policies.entryChanged({ directoryId: directory, name }, file, after)
    this.#set(this.#entry(directory, name), after)
  }

  /** Stores a file's SHA-1 without changing its version or producing a change feed event. */
  setSha1(directory: DirectoryId, name: string, file: FileEntry, sha1: Uint8Array): void {
    this.#set(this.#entry(directory, name), { ...file, sha1 })
  }

  #indexExpiry(
    directory: DirectoryId,
    name: string,
    before: NamespaceEntry | undefined,
    now: NamespaceEntry | undefined,
  ): void {
    const [old, next] = [before?.expiresAtMs, now?.expiresAtMs]
    if (old === next) return
    if (old !== undefined) this.#records.flag(expiryKey(old, directory, name), false)
    if (next !== undefined) this.#records.flag(expiryKey(next, directory, name), true)
  }

  #indexPosition(entry: NamespaceEntry | undefined, at: EntryName | undefined): void {
    if (entry === undefined || entry.kind === 'directory' || !entry.hasMoved) return
    this.setRecord(positionKey(entry.id), at, POSITIONS)
  }

  /** Yields the entries that this command has added, changed or removed. */
  *changedEntries(): Generator<EntryName & { kind: 'added' | 'changed' | 'removed' }> {
    for (const [{ wasThere, now, changed }, entry] of this.#written) {
      if (!changed || (now === undefined && !wasThere)) continue
      const kind = now === undefined ? 'removed' : wasThere ? 'changed' : 'added'
      yield { ...entry, kind }
    }
  }

  /**
   * Yields the existing directories whose attributes this command has set. New directories are
   * reported by `changedEntries` instead.
   */
  *changedDirectories(): Generator<DirectoryId> {
    for (const [id, { wasThere, now }] of this.#directories) {
      // Adding or removing entries also changes the record, but not its version.
      if (now?.version === this.version && (wasThere || id === ROOT_DIRECTORY)) yield id
    }
  }

  #countKind({ kind }: NamespaceEntry, by: number): void {
    if (kind === 'file') this.#count({ files: by })
    else if (kind === 'symlink') this.#count({ symlinks: by })
  }

  #entry(directory: DirectoryId, name: string): Slot<NamespaceEntry> {
    const last = this.#lastEntry
    if (last?.directory === directory && last.name === name) return last.slot
    const slot = this.#slot(entryKey(directory, name), ENTRIES)
    this.#lastEntry = { directory, name, slot }
    return slot
  }

  /**
   * Adds a reference to a file's content, so that the cluster keeps it.
   * @throws RESOURCE_EXHAUSTED if the total size would overflow, and the errors of {@link refer}
   */
  keep(fileId: FileId, reference: NewReference): void {
    if (!this.hasContent(fileId)) this.#countContent(reference.sizeBytes, 1)
    refer(this.ledger, fileId, reference)
  }

  /**
   * Checks whether the cluster stores this content as a file in its own right. Returns false if it
   * exists only as a segment of other files.
   */
  hasContent(fileId: FileId): boolean {
    return isNamed(this.ledger.content(fileId))
  }

  /**
   * Adds a reference to a file's content for a new copy of its entry.
   * @returns the given entry
   */
  referCopy(file: FileEntry): FileEntry {
    referCopy(this.ledger, file.fileId, file.policy)
    return file
  }

  /**
   * True if the command has used up its work budget, in which case a command that can stop early
   * must do so. The budget limits extent changes (for large files) and lookups (for deep folders).
   */
  get isBudgetExhausted(): boolean {
    return this.ledger.extentChanges >= COMMAND_EXTENTS_MAX || !this.hasLookupsLeft
  }

  /** True while the command is below its lookup limit, `COMMAND_LOOKUPS_MAX`. */
  get hasLookupsLeft(): boolean {
    return this.#lookups + this.usage.lookups < COMMAND_LOOKUPS_MAX
  }

  /**
   * Enforces the command's lookup limit. Call it before processing each item and before creating
   * each folder.
   * @throws RESOURCE_EXHAUSTED if the limit has been reached
   */
  checkLookupsLeft(): void {
    if (this.hasLookupsLeft) return
    throw stateError('tooManyLookups')
  }

  /** Releases the content reference held by a deleted entry or pin. */
  unrefer({ fileId, policy }: Pick<FileEntry, 'fileId' | 'policy'>): void {
    const { sizeBytes = 0 } = this.ledger.content(fileId) ?? {}
    unrefer(this.ledger, fileId, policy)
    if (!this.hasContent(fileId)) this.#countContent(sizeBytes, -1)
  }

  /**
   * Transfers an entry's content reference to a past version.
   * @returns the given entry
   */
  referAsPast(file: FileEntry): FileEntry {
    changeReference(this.ledger, file.fileId, file.policy, pastPolicy(file.policy))
    return file
  }

  /** Transfers a past version's content reference back to a current entry. */
  referAgain({ fileId, policy }: FileEntry): void {
    changeReference(this.ledger, fileId, pastPolicy(policy), policy)
  }

  #countContent(sizeBytes: number, by: 1 | -1): void {
    if (this.totals().sizeBytes + by * sizeBytes > Number.MAX_SAFE_INTEGER) {
      throw stateError('driveTooLarge')
    }
    this.#count({ contents: by, sizeBytes: by * sizeBytes })
  }

  /**
   * Returns the past version with this number, or undefined if it does not exist.
   * @throws PERMISSION_DENIED if the version is outside the caller's writable folders
   */
  pastVersion(number: number): PastVersion | undefined {
    const version = this.#slot(pastVersionKey(number), PAST_VERSIONS).now
    if (version !== undefined) this.scope?.checkPast(version)
    return version
  }

  /** Stores a past version under the next free number, and updates the usage and indexes. */
  addPastVersion(version: PastVersion): void {
    const number = this.#next('nextNumber')
    this.#set(this.#records.newSlot(pastVersionKey(number), PAST_VERSIONS), version)
    this.usage.pastChanged(undefined, version)
    this.#indexPast(number, version, true)
    if (version.isHistoryOnly && !isOnlyMarker(version)) return
    this.#records.flag(pastNameKey(version.directoryId, version.name, number), true)
  }

  /**
   * Hides a past version from all listings, so that it serves only retained states of the history.
   * Its content is kept until the version is dropped.
   */
  keepForHistory(number: number, version: PastVersion): void {
    this.changePastVersion(number, { ...version, isHistoryOnly: true })
    this.#records.flag(pastNameKey(version.directoryId, version.name, number), false)
  }

  /** Replaces the record of a past version and updates the usage. The indexes are not updated. */
  changePastVersion(number: number, version: PastVersion): void {
    const slot = this.#slot(pastVersionKey(number), PAST_VERSIONS)
    this.usage.pastChanged(slot.now, version)
    this.#set(slot, version)
  }

  /**
   * Removes a past version's record and returns it. The caller must reuse or release the entry's
   * content or directory.
   */
  takePastVersion(number: number): PastVersion | undefined {
    const slot = this.#slot(pastVersionKey(number), PAST_VERSIONS)
    const version = slot.now
    if (version === undefined) return undefined
    this.#set(slot, undefined)
    this.usage.pastChanged(version, undefined)
    this.#indexPast(number, version, false)
    this.#records.flag(pastNameKey(version.directoryId, version.name, number), false)
    return version
  }

  #indexPast(number: number, { entry, heirId }: PastVersion, isThere: boolean): void {
    if (entry.kind !== 'directory')
      this.#records.flag(pastIdKey(heirId ?? entry.id, number), isThere)
  }

  /** The undo windows of the cluster and its folders, including this command's changes. */
  get windows(): UndoWindows {
    const clusterMs = this.#slot(UNDO_WINDOW_KEY, UNDO_WINDOW, UNDO_WINDOW_MS).now!
    return new UndoWindows(this, { clusterMs, folders: this.#folderNumbers(FOLDER_WINDOWS_KEY) })
  }

  /** Sets the cluster-wide undo window, in milliseconds. */
  setUndoWindow(windowMs: number): void {
    this.#set(this.#slot(UNDO_WINDOW_KEY, UNDO_WINDOW), windowMs)
  }

  /**
   * Sets a folder's own undo window. With undefined, the folder inherits its parent's window.
   * @throws RESOURCE_EXHAUSTED if too many folders have their own window
   */
  setFolderWindow(id: DirectoryId, windowMs: number | undefined): void {
    const folders = this.#folderNumbers(FOLDER_WINDOWS_KEY)
    if (windowMs !== undefined && !folders.has(id) && folders.size >= FOLDER_WINDOWS_MAX) {
      throw stateError('tooManyWindows', FOLDER_WINDOWS_MAX)
    }
    this.#setFolderNumber(FOLDER_WINDOWS_KEY, id, windowMs)
    if (windowMs === undefined) this.#setFolderNumber(MOVED_IN_KEY, id, undefined)
  }

  /**
   * Records that an entry was restored into a folder, or moved there from a folder with a different
   * undo window. This matters if the folder's window is 0, which deletes files immediately: a
   * writer must not be able to exploit that to remove another folder's file from earlier sealed
   * states.
   */
  noteMoveInto(id: DirectoryId): void {
    const { windows } = this
    if (windows.windowMs(id) > 0) return
    this.#setFolderNumber(MOVED_IN_KEY, windows.sourceOf(id), this.version)
  }

  /**
   * Returns the log index of the last {@link noteMoveInto} in any folder that uses this folder's
   * undo window, or 0 if there was none.
   */
  movedInAt(source: DirectoryId): number {
    return this.#folderNumbers(MOVED_IN_KEY).get(source) ?? 0
  }

  #folderNumbers(key: KeyText): ReadonlyMap<DirectoryId, number> {
    return this.record(key, FOLDER_NUMBERS) ?? NO_FOLDERS
  }

  #setFolderNumber(key: KeyText, id: DirectoryId, number: number | undefined): void {
    const before = this.#folderNumbers(key)
    if (before.get(id) === number) return
    const numbers = new Map(before)
    if (number === undefined) numbers.delete(id)
    else numbers.set(id, number)
    this.setRecord(key, numbers.size === 0 ? undefined : numbers, FOLDER_NUMBERS)
  }

  /**
   * Checks whether an entry that existed during `span` is part of a retained state, or of a sealed
   * state that is still being signed.
   */
  isSealed(span: Span): boolean {
    return isRetained(sealedStates(this.ledger.view), span)
  }

  /**
   * Checks whether an entry that existed during `span` is part of a sealed state that is still
   * locked against deletion.
   */
  isLocked(span: Span): boolean {
    const retention = this.retention
    if (retention.lockMs === 0) return false
    const blocks = this.#slot(RETAINED_KEY, RETAINED, []).now!
    return isRetained(lockedBlocks(blocks, retention), span)
  }

  /** The retention settings of the sealed history. */
  get retention(): Retention {
    return this.#slot(RETENTION_KEY, RETENTION, DEFAULT_RETENTION).now!
  }

  /** Returns a write transaction's record, or undefined if it is closed. */
  transaction(id: number): TransactionRecord | undefined {
    return this.#transaction(id).now
  }

  /**
   * Returns the record of a write transaction that must still be open.
   * @throws FAILED_PRECONDITION if it is closed
   */
  requireOpenTransaction(id: number): TransactionRecord {
    const transaction = this.transaction(id)
    if (transaction !== undefined) return transaction
    throw stateError('transactionOver', id)
  }

  /**
   * Releases segments that a write transaction is keeping alive.
   * @param only the segments to release. By default, all are released
   */
  releaseSegments(id: number, only?: readonly { fileId: FileId }[]): void {
    const transaction = this.transaction(id)
    if (transaction?.held === undefined) return
    const { held, ...rest } = transaction
    const chosen = only && new Set(only.map(({ fileId }) => textOfKey(fileId)))
    const segments = held.segments.filter(({ fileId, isIndex }) => {
      if (chosen?.delete(textOfKey(fileId)) === false) return true
      unrefer(this.ledger, fileId, segmentPolicy(held.policy, { isIndex }))
      return false
    })
    this.setTransaction(id, segments.length === 0 ? rest : { ...rest, held: { ...held, segments } })
  }

  /**
   * Stores a write transaction's record. Passing undefined closes the transaction and releases its
   * segments.
   */
  setTransaction(id: number, record: TransactionRecord | undefined): void {
    if (record === undefined) this.releaseSegments(id)
    this.#set(this.#transaction(id), record)
  }

  #transaction(id: number): Slot<TransactionRecord> {
    return this.#slot(transactionKey(id), TRANSACTIONS)
  }

  /** Reads an arbitrary record. Use this for record types that have no dedicated method. */
  record<T>(key: KeyText, codec: RecordCodec<T>): T | undefined {
    return this.#slot(key, codec).now
  }

  /**
   * Sets or removes an arbitrary record. Use this for record types that have no dedicated method.
   */
  setRecord<T>(key: KeyText, record: T | undefined, codec: RecordCodec<T>): void {
    this.#set(this.#slot(key, codec), record)
  }

  /**
   * Writes a change note that lists the entries this command has added or moved, so that the
   * command can be undone.
   */
  writeChangeNote(): void {
    const { author, move } = this
    if (author === undefined) return
    const { windows } = this
    const all = move === undefined ? [...this.#added()] : [this.#noted(move.to)]
    // Upload parts are not user changes. Undoing one would leave a gap in the file.
    const changed = all.filter((entry) => !this.#isOfUpload(entry))
    // In a folder without a trash, undoing an addition would delete the entry permanently.
    const added = changed.filter(({ directoryId }) => windows.windowMs(directoryId) > 0)
    if (added.length < changed.length) this.noteIrreversible(author.by)
    if (added.length === 0) return
    const note = { ...author, index: this.version, timeMs: this.nowMs, added }
    const movedFrom = move && { directoryId: move.from.directoryId, name: move.from.name }
    this.#addNote(movedFrom ? { ...note, movedFrom } : note)
  }

  /** Records where a folder was before this command restored it to another location. */
  noteRestored({ directoryId, name }: EntryName, to: EntryName): void {
    const { version: index, nowMs: timeMs } = this
    const moved = { added: [this.#noted(to)], movedFrom: { directoryId, name }, isRestored: true }
    this.#addNote({ index, timeMs, by: '', change: index, ...moved })
  }

  #addNote(note: ChangeNote): void {
    new NotesTransaction(this.#records).add(note, this.confirmedMs - this.windows.longestMs)
  }

  /** Removes an entry that was added at a log index from the change notes, if it is recent. */
  retractAddition(entry: EntryName, index: number): void {
    new NotesTransaction(this.#records).retract(entry, index)
  }

  /**
   * Records that a change by the author `by` cannot be undone, so that `undo` doesn't mistake an
   * older change for the most recent one.
   */
  noteIrreversible(by: string | undefined, index = this.version): void {
    if (!by) return
    const slot = this.#slot(irreversibleKey(by), LOG_INDEX, 0)
    if (slot.now! < index) this.#set(slot, index)
  }

  /**
   * Checks whether an entry is the uploads folder, the folder of a single upload, or an upload
   * part.
   */
  #isOfUpload({ directoryId, name }: EntryName, levels = 2): boolean {
    if (directoryId === ROOT_DIRECTORY) return name === UPLOADS_FOLDER
    const above = levels > 0 ? this.directory(directoryId) : undefined
    return (
      above !== undefined &&
      this.#isOfUpload({ directoryId: above.parentId, name: above.name }, levels - 1)
    )
  }

  *#added(): Generator<NotedEntry> {
    for (const { kind, ...entry } of this.changedEntries()) {
      if (kind === 'added') yield this.#noted(entry)
    }
  }

  #noted({ directoryId, name }: EntryName): NotedEntry {
    const entry = this.entry(directoryId, name)
    assert(entry !== undefined, 'an added entry exists')
    const isDirectory = entry.kind === 'directory'
    return { directoryId, name, isDirectory, identity: identityOf(entry) }
  }

  /** Writes all changes of the command to the state. */
  save(): void {
    this.#raiseTreeVersions()
    this.#records.save()
  }

  /**
   * Updates `treeVersion` on all ancestors of the changed entries. Each directory is written once,
   * no matter how many entries have changed.
   */
  #raiseTreeVersions(): void {
    const changed = new Set(this.changedDirectories())
    for (const [{ now, changed: isChanged }, { directoryId }] of this.#written) {
      if (!isChanged) continue
      changed.add(directoryId)
      if (now?.kind === 'directory') changed.add(now.directoryId)
    }
    // The loop also visits the ids that it adds.
    for (const id of changed) {
      const slot = this.#directory(id)
      if (slot.now === undefined) continue
      this.#set(slot, { ...slot.now, treeVersion: this.version })
      if (slot.now.parentId !== DETACHED) changed.add(slot.now.parentId)
    }
  }

  /**
   * Runs one step of a multi-item command. If the step throws or exceeds a quota, its changes are
   * rolled back.
   */
  step<T>(work: () => T): T {
    return this.#records.step(() => {
      this.checkLookupsLeft()
      const result = work()
      this.quotas.check()
      return result
    })
  }

  #slot<T>(key: KeyText, codec: RecordCodec<T>, absent?: T): Slot<T> {
    return this.#records.slot(key, codec, absent)
  }

  #set<T>(slot: Slot<T>, value: T | undefined): void {
    this.#records.set(slot, value)
  }
}
