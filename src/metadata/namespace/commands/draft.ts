/**
 * The namespace as one command sees it: the state, with the changes of the command on top. Pure. A command
 * that fails discards its draft.
 */

import { assert, DpsError, UPLOADS_FOLDER } from '../../../base/index.js'
import type {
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
  LedgerDraft,
  type NewReference,
  pastPolicy,
  refer,
  referCopy,
  segmentPolicy,
  unrefer,
} from '../../contents/index.js'
import {
  type ApplyContext,
  type KeyText,
  type RecordCodec,
  RecordDraft,
  type Slot,
  textOfKey,
} from '../../machine/index.js'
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
import { bucketIsNoFolder, isBucketName, s3BucketName } from '../bucket-names.js'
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
  trashKey,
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
import { FolderPolicyDraft } from './folder-policy-draft.js'
import { NotesDraft } from './notes-draft.js'
import { PublicAccessDraft } from './public-access-draft.js'
import { QuotaDraft } from './quota-draft.js'
import { UsageDraft } from './usage-draft.js'

export class NamespaceDraft implements NamespaceTree {
  readonly nowNs: bigint
  /** The version of all entries that this command changes: its log index, which no entry had before. */
  readonly version: number
  /** The leader's time. */
  readonly nowMs: number
  /** The time that has certainly come. Locks of objects end by it. */
  readonly confirmedMs: number
  /** True if the true time may be later than `nowMs`. */
  readonly isTimeEstimated: boolean
  /** Set if the caller may use only some folders. The draft checks each place, entry and past version that a command uses. */
  readonly scope: FolderScope | undefined
  /** Also true without a caller. Only admins may take something out of the sealed states. */
  readonly isAdmin: boolean
  /** A device may be stolen, so it leaves no rule behind that would endanger files after its removal. */
  readonly isDevice: boolean
  /** The caller as versions name it. */
  readonly actor: string | undefined
  readonly #records: RecordDraft
  readonly ledger: LedgerDraft
  /** The policies of folders. */
  readonly policies: FolderPolicyDraft
  readonly usage: UsageDraft
  readonly quotas: QuotaDraft
  readonly publicAccess: PublicAccessDraft
  /**
   * A second index of some slots. Commands look up the same directory several times, and building its key is
   * slower.
   */
  readonly #directories = new Map<DirectoryId, Slot<DirectoryRecord>>()
  #lastEntry: { directory: DirectoryId; name: string; slot: Slot<NamespaceEntry> } | undefined
  /** The entries that this command has set or removed. */
  readonly #written = new Map<Slot<NamespaceEntry>, EntryName>()
  /** Counts the calls, and not the reads of the state, so it is the same on every member. */
  #lookups = 0
  /** Set by commands that can be undone: who makes the change, and its number. */
  author: { readonly by: string; readonly change: number } | undefined
  /** Set by a command that moves an entry. */
  move: { readonly from: EntryName; readonly to: EntryName } | undefined
  /** Set by commands that bring back what was there. A bucket with the name of a folder must not prevent that. */
  isRestoring = false

  constructor(context: ApplyContext) {
    const { view, timeMs, index, rights } = context
    this.scope = rights && FolderScope.of(this, rights)
    this.isAdmin = rights?.isAdmin ?? true
    this.isDevice = rights?.isDevice ?? false
    this.actor = rights?.actor
    this.#records = new RecordDraft(view)
    this.ledger = new LedgerDraft(this.#records, context)
    this.version = index
    this.policies = new FolderPolicyDraft({
      records: this.#records,
      ledger: this.ledger,
      tree: this,
      version: index,
      isAdmin: this.isAdmin,
    })
    this.usage = new UsageDraft(this.#records, this)
    this.quotas = new QuotaDraft({
      records: this.#records,
      tree: this,
      usage: this.usage,
      scope: rights?.paths,
    })
    this.publicAccess = new PublicAccessDraft(this.#records)
    this.nowMs = timeMs
    this.confirmedMs = context.confirmedMs ?? timeMs
    this.isTimeEstimated = context.isTimeEstimated ?? false
    // Cut to 64 bits, as the codec does, so that an absurd clock gives the same value before and after
    // writing.
    this.nowNs = BigInt.asIntN(64, BigInt(Math.trunc(timeMs)) * 1_000_000n)
  }

  #next(counter: 'nextId' | 'nextNumber'): number {
    const totals = this.totals()
    this.#set(this.#totals(), { ...totals, [counter]: totals[counter] + 1 })
    return totals[counter]
  }

  /** The identity of a new file or symlink: that of the entry that it replaces, if that is of the same kind. */
  identityFor(kind: 'file' | 'symlink', replaced?: NamespaceEntry): EntryIdentity {
    if (replaced?.kind !== kind) return { id: this.#next('nextId') }
    const { id, hasMoved } = replaced
    return hasMoved ? { id, hasMoved } : { id }
  }

  /** Whether an entry has this id, also in a removed folder. @param seenAt any position that it has had */
  isInUse(id: NamespaceId, { directoryId, name }: EntryName): boolean {
    const entry = this.entry(directoryId, name)
    if (entry !== undefined && idOf(entry) === id) return true
    return this.record(positionKey(id), POSITIONS) !== undefined
  }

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

  directory(id: DirectoryId): DirectoryRecord | undefined {
    const record = this.#directory(id).now
    this.#lookups += 1 + Math.floor((record?.name.length ?? 0) / NAME_CHARS_PER_LOOKUP)
    return record
  }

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

  /** Creates the record of a directory. The caller adds the entry that refers to it. */
  addDirectory(
    record: Omit<DirectoryRecord, 'version' | 'treeVersion' | 'ctimeNs' | 'entries'>,
  ): DirectoryId {
    const id = this.#next('nextId')
    const { version, nowNs: ctimeNs } = this
    this.setDirectory(id, { ...record, entries: 0, ctimeNs, version, treeVersion: version })
    this.#count({ directories: 1 })
    return id
  }

  /** Removes the record of a directory, which must be empty. */
  dropDirectory(id: DirectoryId): void {
    assert(this.directory(id)?.entries === 0, `directory ${id} goes with entries in it`)
    this.usage.attributesChanged(id, this.directory(id), undefined)
    this.usage.move(id, { countedAs: 'nothing' })
    this.#set(this.#directory(id), undefined)
    // All policies of folders are in one record, which is built anew.
    if (this.policies.hasOwn(id)) this.#lookups += FOLDER_POLICIES_MAX
    this.policies.release(id)
    this.setFolderWindow(id, undefined)
    this.#count({ directories: -1 })
  }

  /** Removes the directory and everything below it from the namespace. Its entries are pruned later. */
  detach(id: DirectoryId): void {
    const record = this.directory(id)
    assert(record !== undefined, `directory ${id} is detached and does not exist`)
    this.usage.move(id, { countedAs: 'nothing' })
    this.setDirectory(id, { ...record, parentId: DETACHED })
    this.#records.flag(trashKey(id), true)
  }

  /** Removes the directory from the namespace. It keeps its entries, because it becomes a past version. */
  setAside(id: DirectoryId): void {
    const record = this.directory(id)
    assert(record !== undefined, `directory ${id} is removed and does not exist`)
    if (record.entries > 0) this.policies.setAside(id)
    this.setDirectory(id, { ...record, parentId: DETACHED })
  }

  /** Brings back a directory that was set aside. The caller adds the entry that refers to it. */
  reattach(id: DirectoryId, where: Pick<DirectoryRecord, 'parentId' | 'name'>): void {
    const record = this.directory(id)
    assert(record !== undefined, `directory ${id} is restored and does not exist`)
    this.setDirectory(id, { ...record, ...where })
  }

  isDetached(id: DirectoryId): boolean {
    return this.directory(id)?.parentId === DETACHED
  }

  /** Removes the record of a detached directory after its last entry was pruned. */
  dropDetached(id: DirectoryId): void {
    this.dropDirectory(id)
    this.#records.flag(trashKey(id), false)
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

  entry(directory: DirectoryId, name: string): NamespaceEntry | undefined {
    this.#lookups++
    return this.#entry(directory, name).now
  }

  /**
   * Sets or removes an entry and updates the entry count of its directory. The caller must release the
   * content or directory to which the previous entry referred.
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
      throw new DpsError('FAILED_PRECONDITION', `a bucket can only contain files, no ${entry.kind}`)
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

  /** Protects the read-only folders below an entry, and the one that contains it. */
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
    // The caller may create a missing folder of their own. Implicit folders go with their last key of S3.
    const isUnused = old?.isImplicit && old.entries === 0
    const isRemoval = (old !== undefined || after === undefined) && !isUnused
    const isNewFile = before === undefined && next === undefined
    if (isRemoval || isNewFile) scope.checkParent(at)
  }

  /** A new folder with the name of a bucket would not have its objects, and S3 clients would never see the folder. */
  #checkNoBucket(directory: DirectoryId, name: string): void {
    if (directory !== ROOT_DIRECTORY || this.isRestoring) return
    if (this.entry(directory, s3BucketName(name)))
      throw bucketIsNoFolder('FAILED_PRECONDITION', name)
  }

  /** Changes an entry without changing its directory's times. */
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

  /** Gives a file a policy of its own, or with `default` that of its folder. */
  setFilePolicy(directory: DirectoryId, name: string, file: FileEntry, policy: string): void {
    const changed = this.policies.changed(file, policy, false)
    this.changeEntry(directory, name, this.policies.placed(directory, changed))
  }

  /** Gives a file the policy of its folder, unless it has its own. Readers of the feed are not notified. */
  inheritPolicy(directory: DirectoryId, name: string, file: FileEntry): void {
    const inheriting = this.policies.placed(directory, file)
    if (inheriting === file) return
    this.policies.entryChanged({ directoryId: directory, name }, file, inheriting)
    this.#set(this.#entry(directory, name), inheriting)
  }

  /** The file keeps its version, and readers of the feed are not notified. */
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

  *changedEntries(): Generator<EntryName & { kind: 'added' | 'changed' | 'removed' }> {
    for (const [{ wasThere, now, changed }, entry] of this.#written) {
      if (!changed || (now === undefined && !wasThere)) continue
      const kind = now === undefined ? 'removed' : wasThere ? 'changed' : 'added'
      yield { ...entry, kind }
    }
  }

  /** Directories whose attributes were set. A new directory is only among the changed entries. */
  *changedDirectories(): Generator<DirectoryId> {
    for (const [id, { wasThere, now }] of this.#directories) {
      // Adding and removing entries also changes the record, but not its version.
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

  /** Adds a reference to the content. @throws the errors of {@link refer}; RESOURCE_EXHAUSTED */
  keep(fileId: FileId, reference: NewReference): void {
    if (!this.hasContent(fileId)) this.#countContent(reference.sizeBytes, 1)
    refer(this.ledger, fileId, reference)
  }

  /** False for a content that is only a segment of other files. */
  hasContent(fileId: FileId): boolean {
    return isNamed(this.ledger.content(fileId))
  }

  /** Adds the reference of another entry with the same content. @returns the entry */
  referCopy(file: FileEntry): FileEntry {
    referCopy(this.ledger, file.fileId, file.policy)
    return file
  }

  /** True when a command that can end early must do so. Large files have many extents, and deep folders need many lookups. */
  get isSpent(): boolean {
    return this.ledger.extentChanges >= COMMAND_EXTENTS_MAX || !this.hasLookupsLeft
  }

  get hasLookupsLeft(): boolean {
    return this.#lookups + this.usage.lookups < COMMAND_LOOKUPS_MAX
  }

  /** Call it before each item of a command, and each folder that it creates. @throws RESOURCE_EXHAUSTED */
  checkLookupsLeft(): void {
    if (this.hasLookupsLeft) return
    throw new DpsError('RESOURCE_EXHAUSTED', 'too many changes at once in such deep folders', {
      hint: 'change fewer files and folders at a time, or move their folder nearer to the top',
    })
  }

  /** Removes the reference of a deleted entry or pin. */
  unrefer({ fileId, policy }: Pick<FileEntry, 'fileId' | 'policy'>): void {
    const { sizeBytes = 0 } = this.ledger.content(fileId) ?? {}
    unrefer(this.ledger, fileId, policy)
    if (!this.hasContent(fileId)) this.#countContent(sizeBytes, -1)
  }

  /** A past version keeps the reference of an entry. @returns the entry */
  referAsPast(file: FileEntry): FileEntry {
    changeReference(this.ledger, file.fileId, file.policy, pastPolicy(file.policy))
    return file
  }

  /** An entry takes over the reference of a past version. */
  referAgain({ fileId, policy }: FileEntry): void {
    changeReference(this.ledger, fileId, pastPolicy(policy), policy)
  }

  #countContent(sizeBytes: number, by: 1 | -1): void {
    if (this.totals().sizeBytes + by * sizeBytes > Number.MAX_SAFE_INTEGER) {
      throw new DpsError('RESOURCE_EXHAUSTED', 'all contents together have too many bytes')
    }
    this.#count({ contents: by, sizeBytes: by * sizeBytes })
  }

  pastVersion(number: number): PastVersion | undefined {
    const version = this.#slot(pastVersionKey(number), PAST_VERSIONS).now
    if (version !== undefined) this.scope?.checkPast(version)
    return version
  }

  addPastVersion(version: PastVersion): void {
    const number = this.#next('nextNumber')
    this.#set(this.#records.newSlot(pastVersionKey(number), PAST_VERSIONS), version)
    this.usage.pastChanged(undefined, version)
    this.#indexPast(number, version, true)
    if (version.isHistoryOnly && !isOnlyMarker(version)) return
    this.#records.flag(pastNameKey(version.directoryId, version.name, number), true)
  }

  /** Takes a past version out of all listings. It keeps its content until it is dropped. */
  keepForHistory(number: number, version: PastVersion): void {
    this.changePastVersion(number, { ...version, isHistoryOnly: true })
    this.#records.flag(pastNameKey(version.directoryId, version.name, number), false)
  }

  changePastVersion(number: number, version: PastVersion): void {
    const slot = this.#slot(pastVersionKey(number), PAST_VERSIONS)
    this.usage.pastChanged(slot.now, version)
    this.#set(slot, version)
  }

  /** Removes the record. The caller must use or release the content or directory of the entry. */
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

  get windows(): UndoWindows {
    const clusterMs = this.#slot(UNDO_WINDOW_KEY, UNDO_WINDOW, UNDO_WINDOW_MS).now!
    return new UndoWindows(this, { clusterMs, folders: this.#folderNumbers(FOLDER_WINDOWS_KEY) })
  }

  setUndoWindow(windowMs: number): void {
    this.#set(this.#slot(UNDO_WINDOW_KEY, UNDO_WINDOW), windowMs)
  }

  /** With undefined, the folder has the window of the folder above it. @throws RESOURCE_EXHAUSTED */
  setFolderWindow(id: DirectoryId, windowMs: number | undefined): void {
    const folders = this.#folderNumbers(FOLDER_WINDOWS_KEY)
    if (windowMs !== undefined && !folders.has(id) && folders.size >= FOLDER_WINDOWS_MAX) {
      const message = `${FOLDER_WINDOWS_MAX} folders have a time of their own already`
      throw new DpsError('RESOURCE_EXHAUSTED', message, { hint: 'list them: dps-node trash keep' })
    }
    this.#setFolderNumber(FOLDER_WINDOWS_KEY, id, windowMs)
    if (windowMs === undefined) this.#setFolderNumber(MOVED_IN_KEY, id, undefined)
  }

  /**
   * Call it when an entry comes into a folder from another window, or from a past version. The window 0 destroys files at
   * once, and this must not let a writer take a file of another folder out of the states that were sealed before.
   */
  noteMoveInto(id: DirectoryId): void {
    const { windows } = this
    if (windows.windowMs(id) > 0) return
    this.#setFolderNumber(MOVED_IN_KEY, windows.sourceOf(id), this.version)
  }

  /** The log index of the last {@link noteMoveInto} where the window of this folder applies. 0: there was none. */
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

  /** Whether a kept state, or one that is being signed, contains an entry that existed in this span. */
  isSealed(span: Span): boolean {
    return isRetained(sealedStates(this.ledger.view), span)
  }

  /** Whether a sealed state that nobody can delete yet contains an entry that existed in this span. */
  isLocked(span: Span): boolean {
    const retention = this.retention
    if (retention.lockMs === 0) return false
    const blocks = this.#slot(RETAINED_KEY, RETAINED, []).now!
    return isRetained(lockedBlocks(blocks, retention), span)
  }

  get retention(): Retention {
    return this.#slot(RETENTION_KEY, RETENTION, DEFAULT_RETENTION).now!
  }

  transaction(id: number): TransactionRecord | undefined {
    return this.#transaction(id).now
  }

  /** @throws FAILED_PRECONDITION if it is closed */
  openTransaction(id: number): TransactionRecord {
    const transaction = this.transaction(id)
    if (transaction !== undefined) return transaction
    throw new DpsError('FAILED_PRECONDITION', `transaction ${id} is over`, {
      hint: 'its lease ran out: put it again',
    })
  }

  /** The transaction no longer keeps these segments. @param only @default all */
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

  setTransaction(id: number, record: TransactionRecord | undefined): void {
    if (record === undefined) this.releaseSegments(id)
    this.#set(this.#transaction(id), record)
  }

  #transaction(id: number): Slot<TransactionRecord> {
    return this.#slot(transactionKey(id), TRANSACTIONS)
  }

  record<T>(key: KeyText, codec: RecordCodec<T>): T | undefined {
    return this.#slot(key, codec).now
  }

  /** Sets or removes a record that has no method of its own here. */
  setRecord<T>(key: KeyText, record: T | undefined, codec: RecordCodec<T>): void {
    this.#set(this.#slot(key, codec), record)
  }

  /** Notes what the command has added or moved, so that it can be undone. */
  note(): void {
    const { author, move } = this
    if (author === undefined) return
    const { windows } = this
    const all = move === undefined ? [...this.#added()] : [this.#noted(move.to)]
    // The parts of an upload are no change of a person. Without one of them, the file would have a gap.
    const changed = all.filter((entry) => !this.#isOfUpload(entry))
    // Without a trash, undoing an addition would destroy it.
    const added = changed.filter(({ directoryId }) => windows.windowMs(directoryId) > 0)
    if (added.length < changed.length) this.noteIrreversible(author.by)
    if (added.length === 0) return
    const note = { ...author, index: this.version, timeMs: this.nowMs, added }
    const movedFrom = move && { directoryId: move.from.directoryId, name: move.from.name }
    const keptSinceMs = this.confirmedMs - windows.longestMs
    new NotesDraft(this.#records).add(movedFrom ? { ...note, movedFrom } : note, keptSinceMs)
  }

  /** Notes that a change of this node can't be undone, so that `undo` doesn't take an older one for the last. */
  noteIrreversible(by: string | undefined, index = this.version): void {
    if (!by) return
    const slot = this.#slot(irreversibleKey(by), LOG_INDEX, 0)
    if (slot.now! < index) this.#set(slot, index)
  }

  /** Whether it is the folder of all uploads, that of one, or a part. */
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

  /** Writes each directory above the changes once, however many entries the command has changed. */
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

  /** Runs one of several steps. If it throws or exceeds a quota, its changes are undone. */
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
