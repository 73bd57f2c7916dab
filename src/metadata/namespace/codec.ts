/** Records of the namespace, and fields that its commands share. docs/formats.md describes the layouts. */

import { CID_BYTES, DIGEST_BYTES } from '../../content/index.js'
import { ObjectDetails } from '../../wire/metadata/buckets.js'
import {
  checkLayout,
  type PackedReader,
  type PackedWriter,
  type RecordCodec,
  readRecord,
  textBytesMax,
  unreadable,
} from '../machine/index.js'
import { flags, flagsOf } from './fields.js'
import { DETAILS_BYTES_MAX, LATER_MARKERS_MAX, USER_ATTRIBUTES_BYTES_MAX } from './limits.js'
import type {
  Attributes,
  DeleteMarker,
  DirectoryId,
  DirectoryRecord,
  EntryName,
  FileEntry,
  FolderQuota,
  NamespaceEntry,
  NamespaceTotals,
  PastVersion,
  Reservation,
  TransactionRecord,
  UserAttributes,
} from './types.js'

/** The first byte of every record except entries. A changed layout gets a new number. */
const LAYOUT = 1

/** The first byte of an entry is its position here, from 1. */
const KINDS = ['file', 'symlink', 'directory'] as const

const ATTRIBUTES_BYTES = 20
/** Kind, flags, expiry, id, attributes, time of change, version. */
const ENTRY_HEAD_BYTES = 2 + 8 + 8 + ATTRIBUTES_BYTES + 8 + 8
/** UTF-8 needs at most three bytes for each UTF-16 code unit. */
const CHAR_BYTES_MAX = 3

export const ENTRIES: RecordCodec<NamespaceEntry> = {
  encode: writeEntry,
  decode: (bytes) => readRecord('entry', bytes, readEntry),
  bytesMax: (entry) => {
    if (entry.kind === 'directory') return 18
    const common = ENTRY_HEAD_BYTES + userAttributesBytesMax(entry.attributes)
    if (entry.kind === 'symlink') return common + CHAR_BYTES_MAX * entry.target.length
    const origin = entry.origin
      ? 16 + textBytesMax(entry.origin.by) + textBytesMax(entry.origin.actor ?? '')
      : 0
    const details = 4 + (entry.details?.byteLength ?? 0)
    return (
      common +
      8 +
      CID_BYTES +
      DIGEST_BYTES +
      origin +
      details +
      CHAR_BYTES_MAX * entry.policy.length
    )
  },
}

function writeEntry(entry: NamespaceEntry, into: PackedWriter): void {
  const { expiresAtMs } = entry
  const user = entry.kind === 'directory' ? undefined : entry.attributes.user
  const hasMoved = entry.kind !== 'directory' && entry.hasMoved === true
  const file: Partial<FileEntry> = entry.kind === 'file' ? entry : {}
  const { origin, details, sha256, isInherited = false } = file
  into.u8(KINDS.indexOf(entry.kind) + 1)
  into.u8(
    flags(
      expiresAtMs !== undefined,
      !!user,
      hasMoved,
      !!origin,
      !!details,
      isInherited,
      !!sha256,
      !!origin?.actor,
    ),
  )
  if (expiresAtMs !== undefined) into.u64(expiresAtMs)
  if (entry.kind === 'directory') {
    into.u64(entry.directoryId)
    return
  }
  into.u64(entry.id)
  writeAttributes(into, entry.attributes)
  if (user) writeUserAttributes(into, user)
  into.i64(entry.ctimeNs)
  into.u64(entry.version)
  if (entry.kind === 'symlink') {
    into.lastText(entry.target)
    return
  }
  into.u64(entry.sizeBytes)
  into.bytes(entry.fileId)
  if (sha256) into.bytes(sha256)
  if (origin) {
    into.u64(origin.index)
    into.u64(origin.timeMs)
    into.text(origin.by)
    if (origin.actor) into.text(origin.actor)
  }
  if (details) writeDetails(into, details)
  into.lastText(entry.policy)
}

function readEntry(from: PackedReader): NamespaceEntry {
  const number = from.u8()
  const kind = KINDS[number - 1]
  if (kind === undefined) throw unreadable(`unknown kind ${number}`)
  const bits = flagsOf(from, kind === 'file' ? 8 : kind === 'symlink' ? 3 : 1)
  const expiresAtMs = bits & 1 ? from.u64() : undefined
  const entry = readEntryOfKind(from, kind, bits)
  if (expiresAtMs !== undefined) entry.expiresAtMs = expiresAtMs
  if (bits & 4 && entry.kind !== 'directory') entry.hasMoved = true
  return entry
}

function readEntryOfKind(
  from: PackedReader,
  kind: NamespaceEntry['kind'],
  bits: number,
): NamespaceEntry {
  if (kind === 'directory') return { kind, directoryId: from.u64() }
  const id = from.u64()
  const attributes = readAttributes(from)
  if (bits & 2) attributes.user = readUserAttributes(from)
  const ctimeNs = from.i64()
  const version = from.u64()
  if (kind === 'symlink') return { kind, id, target: from.lastText(), attributes, ctimeNs, version }
  const sizeBytes = from.u64()
  const fileId = from.bytes(CID_BYTES)
  const file: FileEntry = { kind, id, sizeBytes, fileId, attributes, ctimeNs, version, policy: '' }
  if (bits & 64) file.sha256 = from.bytes(DIGEST_BYTES)
  if (bits & 8) file.origin = { index: from.u64(), timeMs: from.u64(), by: from.text() }
  if (bits & 128) {
    if (file.origin === undefined) throw unreadable('an actor without an origin')
    file.origin.actor = from.text()
  }
  if (bits & 16) file.details = readDetails(from)
  if (bits & 32) file.isInherited = true
  file.policy = from.lastText()
  return file
}

export const DIRECTORIES: RecordCodec<DirectoryRecord> = {
  encode: (record, into) => {
    const { hold, isImplicit = false } = record
    const { user } = record.attributes
    into.u8(LAYOUT)
    into.u8(flags(isImplicit, !!user, !!hold))
    into.u64(record.parentId)
    into.u64(record.entries)
    writeAttributes(into, record.attributes)
    if (user) writeUserAttributes(into, user)
    into.i64(record.ctimeNs)
    into.u64(record.version)
    into.u64(record.treeVersion)
    if (hold) for (const timeMs of [hold.untilMs, hold.latestMs]) into.u64(timeMs)
    into.lastText(record.name)
  },
  decode: (bytes) => readRecord('directory', bytes, readDirectory),
  bytesMax: ({ name, attributes }) =>
    58 + ATTRIBUTES_BYTES + userAttributesBytesMax(attributes) + CHAR_BYTES_MAX * name.length,
}

function readDirectory(from: PackedReader): DirectoryRecord {
  checkLayout(from, LAYOUT)
  const bits = flagsOf(from, 3)
  const parentId = from.u64()
  const entries = from.u64()
  const attributes = readAttributes(from)
  if (bits & 2) attributes.user = readUserAttributes(from)
  const ctimeNs = from.i64()
  const version = from.u64()
  const treeVersion = from.u64()
  const record: DirectoryRecord = {
    parentId,
    name: '',
    entries,
    attributes,
    ctimeNs,
    version,
    treeVersion,
  }
  if (bits & 1) record.isImplicit = true
  if (bits & 4) record.hold = { untilMs: from.u64(), latestMs: from.u64() }
  record.name = from.lastText()
  return record
}

/** Where a file or symlink is that has moved. */
export const POSITIONS: RecordCodec<EntryName> = {
  encode: ({ directoryId, name }, into) => {
    into.u64(directoryId)
    into.lastText(name)
  },
  decode: (bytes) =>
    readRecord('position', bytes, (from) => ({ directoryId: from.u64(), name: from.lastText() })),
  bytesMax: ({ name }) => 8 + CHAR_BYTES_MAX * name.length,
}

export const TRANSACTIONS: RecordCodec<TransactionRecord> = {
  encode: ({ holder, startedAtMs, expiresAtMs, change = 0, held, reserved }, into) => {
    into.u8(LAYOUT)
    writeReservation(into, reserved)
    into.u64(startedAtMs)
    into.u64(expiresAtMs)
    into.u64(change)
    into.length(held?.segments.length ?? 0)
    if (held?.segments.length) {
      into.text(held.policy)
      for (const { fileId, isIndex } of held.segments) {
        into.bytes(fileId)
        into.u8(isIndex ? 1 : 0)
      }
    }
    into.lastText(holder)
  },
  decode: (bytes) => readRecord('transaction', bytes, readTransaction),
  bytesMax: ({ holder, held: { policy = '', segments = [] } = {} }) =>
    50 + CHAR_BYTES_MAX * (holder.length + policy.length) + segments.length * (CID_BYTES + 1),
}

function readTransaction(from: PackedReader): TransactionRecord {
  checkLayout(from, LAYOUT)
  const reserved = readReservation(from)
  const startedAtMs = from.u64()
  const expiresAtMs = from.u64()
  const change = from.u64()
  const length = from.length()
  const policy = length > 0 ? from.text() : ''
  const segments = Array.from({ length }, () => {
    return { fileId: from.bytes(CID_BYTES), isIndex: from.u8() === 1 }
  })
  const held = length > 0 && { held: { policy, segments } }
  const optional = { ...(change > 0 && { change }), ...held, ...reserved }
  return { holder: from.lastText(), startedAtMs, expiresAtMs, ...optional }
}

export function writeReservation(into: PackedWriter, reserved: Reservation | undefined): void {
  into.u8(flags(reserved !== undefined))
  if (reserved === undefined) return
  into.u64(reserved.directoryId)
  into.u64(reserved.sizeBytes)
}

export function readReservation(from: PackedReader): { reserved?: Reservation } {
  if (flagsOf(from, 1) === 0) return {}
  return { reserved: { directoryId: from.u64(), sizeBytes: from.u64() } }
}

export const PAST_VERSIONS: RecordCodec<PastVersion> = {
  encode: (version, into) => {
    into.u8(LAYOUT)
    into.u64(version.untilIndex)
    into.u64(version.endedAtMs)
    into.u64(version.change)
    const { isReplaced, isUndone, isHistoryOnly, isDateEstimated, windowMs, heldUntilMs } = version
    const { laterMarkers, heirId } = version
    const hasWindow = windowMs !== undefined
    into.u8(
      (isReplaced ? 1 : 0) |
        (isUndone ? 2 : 0) |
        (isHistoryOnly ? 4 : 0) |
        (hasWindow ? 8 : 0) |
        (isDateEstimated ? 16 : 0) |
        (heldUntilMs === undefined ? 0 : 32) |
        (laterMarkers ? 64 : 0) |
        (heirId === undefined ? 0 : 128),
    )
    if (hasWindow) into.u64(windowMs)
    if (heldUntilMs !== undefined) into.u64(heldUntilMs)
    if (laterMarkers) into.length(laterMarkers.length)
    for (const { index, timeMs } of laterMarkers ?? []) {
      into.u64(index)
      into.u64(timeMs)
    }
    if (heirId !== undefined) into.u64(heirId)
    into.u64(version.directoryId)
    into.text(version.name)
    into.text(version.path)
    into.text(version.endedBy)
    into.text(version.endedActor ?? '')
    ENTRIES.encode(version.entry, into)
  },
  decode: (bytes) => readRecord('past version', bytes, readPastVersion),
  bytesMax: ({ name, path, endedBy, endedActor = '', entry, laterMarkers }) =>
    58 +
    (laterMarkers ? 4 + 16 * laterMarkers.length : 0) +
    [name, path, endedBy, endedActor].reduce(
      (sum, text) => sum + textBytesMax(text),
      ENTRIES.bytesMax(entry),
    ),
}

function readPastVersion(from: PackedReader): PastVersion {
  checkLayout(from, LAYOUT)
  const times = {
    untilIndex: from.u64(),
    endedAtMs: from.u64(),
    change: from.u64(),
  }
  const bits = from.u8()
  return {
    ...times,
    isReplaced: (bits & 1) !== 0,
    isUndone: (bits & 2) !== 0,
    ...(bits & 4 ? { isHistoryOnly: true } : {}),
    ...(bits & 16 ? { isDateEstimated: true } : {}),
    ...(bits & 8 ? { windowMs: from.u64() } : {}),
    ...(bits & 32 ? { heldUntilMs: from.u64() } : {}),
    ...(bits & 64 ? { laterMarkers: readMarkers(from) } : {}),
    ...(bits & 128 ? { heirId: from.u64() } : {}),
    directoryId: from.u64(),
    name: from.text(),
    path: from.text(),
    endedBy: from.text(),
    endedActor: from.text() || undefined,
    entry: readEntry(from),
  }
}

function readMarkers(from: PackedReader): DeleteMarker[] {
  const length = from.length(LATER_MARKERS_MAX)
  return Array.from({ length }, () => ({ index: from.u64(), timeMs: from.u64() }))
}

/** The policies of folders, by directory id. */
export const FOLDER_POLICIES: RecordCodec<ReadonlyMap<DirectoryId, string>> = {
  encode: (policies, into) => {
    into.u8(LAYOUT)
    into.length(policies.size)
    for (const [id, policy] of policies) {
      into.u64(id)
      into.text(policy)
    }
  },
  decode: (bytes) =>
    readRecord('policies of folders', bytes, (from) => {
      checkLayout(from, LAYOUT)
      const policies = new Map<DirectoryId, string>()
      for (let left = from.length(); left > 0; left--) policies.set(from.u64(), from.text())
      return policies
    }),
  bytesMax: (policies) =>
    [...policies.values()].reduce((sum, policy) => sum + 8 + textBytesMax(policy), 5),
}

/** The log index of the command that changed the policy of a folder. */
export const CHANGED_FOLDER: RecordCodec<number> = {
  encode: (index, into) => {
    into.u8(LAYOUT)
    into.u64(index)
  },
  decode: (bytes) =>
    readRecord('changed folder', bytes, (from) => {
      checkLayout(from, LAYOUT)
      return from.u64()
    }),
  bytesMax: () => 9,
}

export const QUOTA_FOLDERS: RecordCodec<ReadonlySet<DirectoryId>> = {
  encode: (folders, into) => {
    into.u8(LAYOUT)
    into.length(folders.size)
    for (const id of folders) into.u64(id)
  },
  decode: (bytes) =>
    readRecord('folders with quotas', bytes, (from) => {
      checkLayout(from, LAYOUT)
      return new Set(Array.from({ length: from.length() }, () => from.u64()))
    }),
  bytesMax: (folders) => 5 + 8 * folders.size,
}

export const QUOTA: RecordCodec<FolderQuota> = {
  encode: ({ limitBytes }, into) => {
    into.u8(LAYOUT)
    into.u64(limitBytes)
  },
  decode: (bytes) =>
    readRecord('quota', bytes, (from) => {
      checkLayout(from, LAYOUT)
      return { limitBytes: from.u64() }
    }),
  bytesMax: () => 9,
}

/** Milliseconds for which past versions are kept. */
export const UNDO_WINDOW: RecordCodec<number> = {
  encode: (windowMs, into) => {
    into.u8(LAYOUT)
    into.u64(windowMs)
  },
  decode: (bytes) =>
    readRecord('undo window', bytes, (from) => {
      checkLayout(from, LAYOUT)
      return from.u64()
    }),
  bytesMax: () => 9,
}

/** One number for each of some folders. */
export const FOLDER_NUMBERS: RecordCodec<ReadonlyMap<DirectoryId, number>> = {
  encode: (numbers, into) => {
    into.u8(LAYOUT)
    into.length(numbers.size)
    for (const [id, number] of numbers) {
      into.u64(id)
      into.u64(number)
    }
  },
  decode: (bytes) =>
    readRecord('numbers of folders', bytes, (from) => {
      checkLayout(from, LAYOUT)
      const length = from.length(bytes.byteLength)
      return new Map(Array.from({ length }, () => [from.u64(), from.u64()]))
    }),
  bytesMax: ({ size }) => 8 + 16 * size,
}

export const TOTALS: RecordCodec<NamespaceTotals> = {
  encode: ({ nextId, nextNumber, files, directories, symlinks, contents, sizeBytes }, into) => {
    into.u8(LAYOUT)
    into.u64(nextId)
    into.u64(nextNumber)
    into.u64(files)
    into.u64(directories)
    into.u64(symlinks)
    into.u64(contents)
    into.u64(sizeBytes)
  },
  decode: (bytes) => readRecord('totals', bytes, readTotals),
  bytesMax: () => 57,
}

function readTotals(from: PackedReader): NamespaceTotals {
  checkLayout(from, LAYOUT)
  return {
    nextId: from.u64(),
    nextNumber: from.u64(),
    files: from.u64(),
    directories: from.u64(),
    symlinks: from.u64(),
    contents: from.u64(),
    sizeBytes: from.u64(),
  }
}

export function writeAttributes(into: PackedWriter, attributes: Attributes): void {
  into.u32(attributes.mode)
  into.u32(attributes.uid)
  into.u32(attributes.gid)
  into.i64(attributes.mtimeNs)
}

export function readAttributes(from: PackedReader): Attributes {
  return { mode: from.u32(), uid: from.u32(), gid: from.u32(), mtimeNs: from.i64() }
}

export function writeDetails(into: PackedWriter, details: Uint8Array): void {
  into.length(details.byteLength)
  into.bytes(details)
}

export function readDetails(from: PackedReader): Uint8Array {
  return from.bytes(from.length(DETAILS_BYTES_MAX))
}

function writeUserAttributes(into: PackedWriter, user: UserAttributes): void {
  into.length(user.size)
  for (const [name, value] of user) {
    into.text(name)
    into.length(value.byteLength)
    into.bytes(value)
  }
}

function readUserAttributes(from: PackedReader): UserAttributes {
  const user = new Map<string, Uint8Array>()
  for (let left = from.length(USER_ATTRIBUTES_BYTES_MAX); left > 0; left--) {
    user.set(from.text(), from.bytes(from.length(USER_ATTRIBUTES_BYTES_MAX)))
  }
  return user
}

function userAttributesBytesMax({ user }: Attributes): number {
  let bytes = 4
  for (const [name, value] of user ?? []) bytes += textBytesMax(name) + 4 + value.byteLength
  return bytes
}

/** Reads the lock in the details of an object. All members must come to the same result, so malformed details have none. */
export function decodeLock(
  details: Uint8Array,
): Pick<ObjectDetails, 'lockMode' | 'retainUntilMs' | 'retainDays' | 'legalHold'> {
  try {
    return ObjectDetails.decode(details)
  } catch {
    return { lockMode: '', retainUntilMs: 0, retainDays: 0, legalHold: false }
  }
}
