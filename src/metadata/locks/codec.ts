/** The records of locks. docs/formats.md describes their layouts. */

import {
  type KeyText,
  keyOf,
  type PackedReader,
  type PackedWriter,
  PREFIX,
  type RecordCodec,
  rangeOf,
  readRecord,
  readU64,
  textBytesMax,
  unreadable,
} from '../machine/index.js'
import type { FileLock, FileLocks, LockedFile, LockSession } from './types.js'

const KINDS = ['flock', 'range', 'path', 'mapping'] as const
const LOCK_BYTES = 25

export function fileLocksKey({ kind, id, name }: LockedFile): KeyText {
  return keyOf(PREFIX.locks, kind, '/', id, '/', name)
}

export const LOCKS_RANGE = rangeOf(PREFIX.locks)

/** The file in a key made by {@link fileLocksKey}. */
export function lockedFileOf(key: Uint8Array): LockedFile {
  const [, kind = ''] = Buffer.from(key.subarray(0, 10)).toString().split('/')
  const at = PREFIX.locks.length + kind.length + 1
  const name = Buffer.from(key.subarray(at + 9)).toString()
  return { kind: kind as LockedFile['kind'], id: readU64(key, at), name }
}

export function lockSessionKey(session: number): KeyText {
  return keyOf(PREFIX.lockSessions, session)
}

export const FILE_LOCKS: RecordCodec<FileLocks> = {
  encode: ({ held, waiting }, into) => {
    into.length(held.length)
    for (const lock of held) writeLock(into, lock)
    into.length(waiting.length)
    for (const lock of waiting) {
      writeLock(into, lock)
      into.u64(lock.id)
    }
  },
  decode: (bytes) =>
    readRecord('locks', bytes, (from) => ({
      held: listOf(from, () => readLock(from)),
      waiting: listOf(from, () => ({ ...readLock(from), id: from.u64() })),
    })),
  bytesMax: ({ held, waiting }) =>
    8 +
    [...held, ...waiting].reduce((sum, { owner }) => sum + LOCK_BYTES + 8 + textBytesMax(owner), 0),
}

export const LOCK_SESSIONS: RecordCodec<LockSession> = {
  encode: ({ holder, expiresAtMs, transactions, waits }, into) => {
    into.text(holder)
    into.u64(expiresAtMs)
    into.length(transactions.length)
    for (const transaction of transactions) into.u64(transaction)
    into.length(waits.length)
    for (const { owner, ...file } of waits) {
      into.text(owner)
      writeFile(into, file)
    }
  },
  decode: (bytes) =>
    readRecord('session of locks', bytes, (from) => ({
      holder: from.text(),
      expiresAtMs: from.u64(),
      transactions: listOf(from, () => from.u64()),
      waits: listOf(from, () => ({ owner: from.text(), ...readFile(from) })),
    })),
  bytesMax: ({ holder, transactions, waits }) =>
    waits.reduce(
      (sum, { owner, name }) => sum + 9 + textBytesMax(owner) + textBytesMax(name),
      16 + textBytesMax(holder) + 8 * transactions.length,
    ),
}

export function writeFile(into: PackedWriter, { kind, id, name }: LockedFile): void {
  into.u8(KINDS.indexOf(kind))
  into.u64(id)
  into.text(name)
}

export function readFile(from: PackedReader): LockedFile {
  const kind = KINDS[from.u8()]
  if (kind === undefined) throw unreadable('unknown kind of lock')
  return { kind, id: from.u64(), name: from.text() }
}

export function writeLock(into: PackedWriter, lock: FileLock): void {
  into.u64(lock.session)
  into.text(lock.owner)
  into.u8(lock.isExclusive ? 1 : 0)
  into.u64(lock.start)
  into.u64(lock.end)
}

export function readLock(from: PackedReader): FileLock {
  const [session, owner, isExclusive] = [from.u64(), from.text(), from.u8() === 1]
  return { session, owner, isExclusive, start: from.u64(), end: from.u64() }
}

function listOf<T>(from: PackedReader, read: () => T): T[] {
  const items: T[] = []
  for (let left = from.length(); left > 0; left--) items.push(read())
  return items
}
