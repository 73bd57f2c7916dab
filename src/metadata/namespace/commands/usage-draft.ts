/** The usage of folders, as one command changes it. Pure. See `usage.ts`. */

import { DpsError } from '../../../base/index.js'
import type {
  Amount,
  CountedAs,
  DirectoryRecord,
  NamespaceEntry,
  PastVersion,
  UsageRecord,
} from '../../../wire/state/types.js'
import type { RecordDraft, Slot } from '../../machine/index.js'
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

export class UsageDraft {
  readonly #records: RecordDraft
  readonly #tree: Pick<NamespaceTree, 'directory'>
  /** A second index of the slots, because building a key is slow. */
  readonly #slots = new Map<DirectoryId, Slot<UsageRecord>>()
  /** What the changed folders used before. */
  #before = new Map<DirectoryId, Usage>()
  /** How often a record was looked up. */
  lookups = 0

  constructor(records: RecordDraft, tree: Pick<NamespaceTree, 'directory'>) {
    this.#records = records
    this.#tree = tree
  }

  get(id: DirectoryId): UsageRecord {
    this.lookups++
    return this.#slot(id).now ?? emptyUsage(id, this.#tree.directory(id))
  }

  /** The folders that have changed since the last call, with what they used before. */
  takeChanged(): ReadonlyMap<DirectoryId, Usage> {
    const before = this.#before
    this.#before = new Map()
    return before
  }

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
   * Call it after a folder was counted in a new parent.
   *
   * @throws INVALID_ARGUMENT if a folder would be deeper than {@link DEPTH_MAX}, or in an upload
   */
  folderPlaced(id: DirectoryId, parentId: DirectoryId): void {
    // An upload counts for another folder, so the folders above it wouldn't learn of its height.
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

  /** Counts all that is below a folder as an upload for another folder. @throws INVALID_ARGUMENT */
  countAsUpload(id: DirectoryId, parentId: DirectoryId, reservedBytes?: number): void {
    if (this.get(id).height > 0) throw folderInUpload()
    this.move(id, { parentId, countedAs: 'uploads', reservedBytes })
    this.folderPlaced(id, parentId)
  }

  /** Call it before the record of a folder gets other attributes or is dropped, and after it was created. */
  attributesChanged(
    id: DirectoryId,
    before: DirectoryRecord | undefined,
    now: DirectoryRecord | undefined,
  ): void {
    if (before?.attributes.user === now?.attributes.user) return
    const entries = metadataEntries(now?.attributes) - metadataEntries(before?.attributes)
    this.#add(id, 'files', { bytes: 0, entries })
  }

  pastChanged(before: PastVersion | undefined, now: PastVersion | undefined): void {
    // Adds first, so that the record of a removed folder doesn't vanish in between.
    if (now) this.#add(now.directoryId, kindOfPast(now), amountOfPast(now))
    if (before) this.#add(before.directoryId, kindOfPast(before), negated(amountOfPast(before)))
    if (now?.entry.kind !== 'directory' || (before && kindOfPast(before) === kindOfPast(now)))
      return
    const id = now.entry.directoryId
    // Only a locked history keeps an aborted upload, and nobody finds it in their trash.
    const isUpload = this.get(id).countedAs === 'uploads'
    this.move(id, { countedAs: isUpload ? 'history' : kindOfPast(now) })
  }

  /**
   * Counts all that is below a folder for another parent, or as another kind.
   *
   * @throws INVALID_ARGUMENT if the folder would count for itself
   */
  move(
    id: DirectoryId,
    to: Partial<Pick<UsageRecord, 'parentId' | 'countedAs' | 'reservedBytes'>>,
  ): void {
    for (let at = to.parentId ?? DETACHED; at !== DETACHED; at = this.get(at).parentId) {
      if (at === id)
        throw new DpsError('INVALID_ARGUMENT', "a folder can't be in an upload for itself")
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
  return new DpsError(
    'INVALID_ARGUMENT',
    `folders can be nested at most ${DEPTH_MAX} levels deep`,
    {
      hint: 'choose a place nearer to the top; a moved folder counts with the most levels that it has had',
    },
  )
}

function folderInUpload(): DpsError {
  return new DpsError('INVALID_ARGUMENT', "an unfinished upload can't contain folders")
}

/** What a kind of a folder counts as in the folder above. */
function above({ countedAs }: UsageRecord, kind: UsageKind): CountedAs {
  return kind === 'files' ? countedAs : kind
}

/** What a kind of a folder adds to the folder above. An upload counts with the size that it has announced. */
function passedUp(record: UsageRecord, kind: UsageKind): Amount {
  const { reservedBytes, [kind]: amount } = record
  if (!reservedBytes || above(record, kind) !== 'uploads' || kind !== 'files') return amount
  // A record without entries isn't kept.
  return { bytes: Math.max(amount.bytes, reservedBytes), entries: Math.max(amount.entries, 1) }
}

function negated({ bytes, entries }: Amount): Amount {
  return { bytes: -bytes, entries: -entries }
}

/** Copies take no space, so their sizes can add up to more than a number holds. */
function inRange(sum: number): number {
  return Math.min(Math.max(0, sum), Number.MAX_SAFE_INTEGER)
}
