/** Buffers one command's changes to the storage usage of folders. See `usage.ts`. Pure. */

import type { DpsError } from '../../../base/index.js'
import type {
  Amount,
  CountedAs,
  DirectoryRecord,
  NamespaceEntry,
  PastVersion,
  UsageRecord,
} from '../../../wire/state/types.js'
import type { RecordTransaction, Slot } from '../../state-machine/index.js'
import { stateError } from '../../state-machine/index.js'
import { usageKey } from '../keys.js'
import { DEPTH_MAX } from '../limits.js'
import { DETACHED, type NamespaceTree } from '../records.js'
import type { DirectoryId } from '../types.js'
import {
  amountOf,
  amountOfPast,
  emptyUsage,
  kindOfPast,
  metadataEntries,
  USAGE,
  USAGE_KINDS,
  type Usage,
  type UsageKind,
} from '../usage.js'

/** A command's view of folder usage. Every change is propagated to the folder's ancestors. */
export class UsageTransaction {
  readonly #records: RecordTransaction
  readonly #tree: Pick<NamespaceTree, 'directory'>
  /** Cache of usage slots by directory id, because building a state key is slow. */
  readonly #slots = new Map<DirectoryId, Slot<UsageRecord>>()
  /** The usage of each changed folder before it was changed. */
  #before = new Map<DirectoryId, Usage>()
  /** Number of usage record lookups so far. They count towards the command's lookup limit. */
  lookups = 0

  constructor(records: RecordTransaction, tree: Pick<NamespaceTree, 'directory'>) {
    this.#records = records
    this.#tree = tree
  }

  /** Returns a folder's usage, which is all zeros if it has no record. */
  get(id: DirectoryId): UsageRecord {
    this.lookups++
    return this.#slot(id).now ?? emptyUsage(id, this.#tree.directory(id))
  }

  /**
   * Returns the folders whose usage has changed since the last call, each with its previous usage.
   */
  takeChanged(): ReadonlyMap<DirectoryId, Usage> {
    const before = this.#before
    this.#before = new Map()
    return before
  }

  /**
   * Updates the usage of a folder and its ancestors when one of its entries is added, changed or
   * removed.
   */
  entryChanged(
    folder: DirectoryId,
    before: NamespaceEntry | undefined,
    now: NamespaceEntry | undefined,
  ): void {
    const [old, next] = [amountOf(before), amountOf(now)]
    this.#add(folder, 'files', {
      bytes: next.bytes - old.bytes,
      entries: next.entries - old.entries,
    })
  }

  /**
   * Updates the subtree heights of a folder's ancestors. Call it after the folder has been charged
   * to a new parent.
   *
   * @throws INVALID_ARGUMENT if the nesting depth would exceed {@link DEPTH_MAX}, or if the parent
   *   is an upload
   */
  folderPlaced(id: DirectoryId, parentId: DirectoryId): void {
    // An upload is charged to a different folder, so its actual ancestors would never see its
    // height.
    if (this.get(parentId).countedAs === 'uploads') throw folderInUpload()
    let { height } = this.get(id)
    for (let at = parentId; at !== DETACHED; ) {
      const above = this.get(at)
      if (above.height >= ++height) return
      if (height > DEPTH_MAX) throw tooDeep()
      this.#set(at, { ...above, height })
      at = above.parentId
    }
  }

  /**
   * Charges everything in the folder `id` to the folder `parentId` as an unfinished upload.
   * @throws INVALID_ARGUMENT if the upload contains subfolders or would be charged to itself
   */
  countAsUpload(id: DirectoryId, parentId: DirectoryId, reservedBytes?: number): void {
    if (this.get(id).height > 0) throw folderInUpload()
    this.move(id, { parentId, countedAs: 'uploads', reservedBytes })
    this.folderPlaced(id, parentId)
  }

  /**
   * Accounts for a change in a folder's user attributes. Call it before the folder's attributes are
   * changed or its record is deleted, and after the record is created.
   */
  attributesChanged(
    id: DirectoryId,
    before: DirectoryRecord | undefined,
    now: DirectoryRecord | undefined,
  ): void {
    if (before?.attributes.user === now?.attributes.user) return
    const entries = metadataEntries(now?.attributes) - metadataEntries(before?.attributes)
    this.#add(id, 'files', { bytes: 0, entries })
  }

  /** Updates the usage when a past version is added, changed or removed. */
  pastChanged(before: PastVersion | undefined, now: PastVersion | undefined): void {
    // Add before subtracting, so that the usage record of a removed folder isn't deleted in
    // between.
    if (now) this.#add(now.directoryId, kindOfPast(now), amountOfPast(now))
    if (before) this.#add(before.directoryId, kindOfPast(before), negated(amountOfPast(before)))
    if (now?.entry.kind !== 'directory' || (before && kindOfPast(before) === kindOfPast(now)))
      return
    const id = now.entry.directoryId
    // An aborted upload is kept only for a locked history, and does not appear in anyone's trash.
    const isUpload = this.get(id).countedAs === 'uploads'
    this.move(id, { countedAs: isUpload ? 'history' : kindOfPast(now) })
  }

  /**
   * Charges a folder's entire usage to a different parent, or to a different usage category.
   *
   * @throws INVALID_ARGUMENT if the folder would be charged to itself or to one of its descendants
   */
  move(
    id: DirectoryId,
    to: Partial<Pick<UsageRecord, 'parentId' | 'countedAs' | 'reservedBytes'>>,
  ): void {
    for (let at = to.parentId ?? DETACHED; at !== DETACHED; at = this.get(at).parentId) {
      if (at === id) throw stateError('uploadInItself')
    }
    const before = this.get(id)
    const now = { ...before, ...to }
    this.#set(id, now)
    for (const kind of USAGE_KINDS) this.#add(now.parentId, above(now, kind), passedUp(now, kind))
    for (const kind of USAGE_KINDS)
      this.#add(before.parentId, above(before, kind), negated(passedUp(before, kind)))
  }

  #add(folder: DirectoryId, counted: CountedAs, amount: Amount): void {
    let { bytes, entries } = amount
    if (bytes === 0 && entries === 0) return
    for (let id = folder, kind = counted; id !== DETACHED && kind !== 'nothing'; ) {
      const record = this.get(id)
      if (!this.#before.has(id)) this.#before.set(id, record)
      const sum = {
        bytes: inRange(record[kind].bytes + bytes),
        entries: inRange(record[kind].entries + entries),
      }
      const changed = { ...record, [kind]: sum }
      this.#set(id, changed)
      if (record.reservedBytes) {
        const [was, now] = [passedUp(record, kind), passedUp(changed, kind)]
        bytes = now.bytes - was.bytes
        entries = now.entries - was.entries
      }
      kind = above(record, kind)
      id = record.parentId
    }
  }

  #set(id: DirectoryId, record: UsageRecord): void {
    const isNeeded =
      record.countedAs === 'uploads' || USAGE_KINDS.some((kind) => record[kind].entries > 0)
    this.#records.set(this.#slot(id), isNeeded ? record : undefined)
  }

  #slot(id: DirectoryId): Slot<UsageRecord> {
    const slot = this.#slots.get(id) ?? this.#records.slot(usageKey(id), USAGE)
    this.#slots.set(id, slot)
    return slot
  }
}

function tooDeep(): DpsError {
  return stateError('tooDeep', DEPTH_MAX)
}

function folderInUpload(): DpsError {
  return stateError('folderInUpload')
}

/** Returns the category under which a folder's usage of the given kind is charged to its parent. */
function above({ countedAs }: UsageRecord, kind: UsageKind): CountedAs {
  return kind === 'files' ? countedAs : kind
}

/**
 * Returns the amount that a folder's usage of the given kind adds to its parent. An upload is
 * charged at least its declared size.
 */
function passedUp(record: UsageRecord, kind: UsageKind): Amount {
  const { reservedBytes, [kind]: amount } = record
  if (!reservedBytes || above(record, kind) !== 'uploads' || kind !== 'files') return amount
  // Report at least one entry, because usage records without entries are not stored.
  return { bytes: Math.max(amount.bytes, reservedBytes), entries: Math.max(amount.entries, 1) }
}

function negated({ bytes, entries }: Amount): Amount {
  return { bytes: -bytes, entries: -entries }
}

/**
 * Clamps a usage total to the range of non-negative safe integers. The total can exceed that range,
 * because copies of a file count with their full size but take no space.
 */
function inRange(sum: number): number {
  return Math.min(Math.max(0, sum), Number.MAX_SAFE_INTEGER)
}
