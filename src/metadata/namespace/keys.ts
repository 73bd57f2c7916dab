/**
 * Keys of the namespace. The name is the last part, so a directory lists its entries in the byte order of
 * names.
 */

import {
  bytesOfKey,
  type KeyText,
  keyAfter,
  keyOf,
  PREFIX,
  rangeOf,
  readU64,
} from '../machine/index.js'
import { s3BucketName } from './bucket-names.js'
import { type DirectoryId, type NamespaceId, ROOT_DIRECTORY } from './types.js'

const ENTRY_PREFIX_BYTES = 11
const decoder = new TextDecoder('utf-8', { ignoreBOM: true })

interface Range {
  gte: Uint8Array
  lt: Uint8Array
}

export const TOTALS_KEY = keyOf(PREFIX.directories, 'next')

export function directoryKey(id: DirectoryId): KeyText {
  return keyOf(PREFIX.directories, id)
}

export function entryKey(directory: DirectoryId, name: string): KeyText {
  return keyOf(PREFIX.entries, directory, '/', name)
}

/** The entries of a directory. With `after`, only those after that name. */
export function entryRange(directory: DirectoryId, after = ''): Range {
  const range = rangeOf(PREFIX.entries, directory, '/')
  return after === '' ? range : { ...range, gte: keyAfter(bytesOfKey(entryKey(directory, after))) }
}

export const ALL_ENTRIES = rangeOf(PREFIX.entries)

export const BUCKET_ENTRIES = rangeOf(PREFIX.entries, ROOT_DIRECTORY, '/', s3BucketName(''))

export function entryDirectoryOf(key: Uint8Array): DirectoryId {
  return readU64(key, 2)
}

export function entryNameOf(key: Uint8Array): string {
  return decoder.decode(key.subarray(ENTRY_PREFIX_BYTES))
}

export function transactionKey(id: number): KeyText {
  return keyOf(PREFIX.transactions, id)
}

export const TRANSACTION_RANGE = rangeOf(PREFIX.transactions)

export function pastVersionKey(number: number): KeyText {
  return keyOf(PREFIX.pastVersions, number)
}

export const PAST_VERSIONS_RANGE = rangeOf(PREFIX.pastVersions)

export function pastNameKey(directory: DirectoryId, name: string, number: number): KeyText {
  return keyOf(PREFIX.pastNames, directory, '/', name, '/', number)
}

/** The keys of all past versions of a name, the oldest first. */
export function pastNameRange(directory: DirectoryId, name: string): Range {
  const { gte } = rangeOf(PREFIX.pastNames, directory, '/', name, '/')
  // Numbers begin with a byte 0. In a bucket, the names `a/b` also begin with `a/`.
  return { gte, lt: Uint8Array.of(...gte, 1) }
}

/** The past versions in a directory, from the first name that begins with this or is greater. */
export function pastNamesRange(directory: DirectoryId, from = ''): Range {
  const { lt } = rangeOf(PREFIX.pastNames, directory, '/')
  return { gte: rangeOf(PREFIX.pastNames, directory, '/', from).gte, lt }
}

/** The name in a key made by {@link pastNameKey}. */
export function nameOfPastName(key: Uint8Array): string {
  return decoder.decode(key.subarray(ENTRY_PREFIX_BYTES, -9))
}

export function pastIdKey(id: NamespaceId, number: number): KeyText {
  return keyOf(PREFIX.pastIds, id, number)
}

/** The keys of all past versions of a file, the oldest first. */
export function pastIdRange(id: NamespaceId): Range {
  return rangeOf(PREFIX.pastIds, id)
}

export function positionKey(id: NamespaceId): KeyText {
  return keyOf(PREFIX.positions, id)
}

/** The number in a key made by {@link pastNameKey} or {@link pastIdKey}. */
export function numberOfPastName(key: Uint8Array): number {
  return readU64(key, key.byteLength - 8)
}

export const FOLDER_POLICIES_KEY = keyOf(PREFIX.meta, 'policies')

/** The folders that have a quota. */
export const QUOTA_FOLDERS_KEY = keyOf(PREFIX.meta, 'quotas')

export function quotaKey(id: DirectoryId): KeyText {
  return keyOf(PREFIX.quotas, id)
}

/** The folders that have a quota, and all above them. They can't be moved or removed. */
export const FIXED_FOLDERS_KEY = keyOf(PREFIX.meta, 'quotas-above')

export function usageKey(id: DirectoryId): KeyText {
  return keyOf(PREFIX.usage, id)
}

export function changedFolderKey(id: DirectoryId): KeyText {
  return keyOf(PREFIX.changedFolders, id)
}

export const CHANGED_FOLDERS_RANGE = rangeOf(PREFIX.changedFolders)

export function expiryKey(expiresAtMs: number, directory: DirectoryId, name: string): KeyText {
  return keyOf(PREFIX.expiries, expiresAtMs, directory, '/', name)
}

export const EXPIRY_RANGE = rangeOf(PREFIX.expiries)

/** The parts of a key made by {@link expiryKey}. */
export function readExpiryKey(key: Uint8Array) {
  const name = decoder.decode(key.subarray(ENTRY_PREFIX_BYTES + 8))
  return { expiresAtMs: readU64(key, 2), directoryId: readU64(key, 10), name }
}

export function isExpiryKey(key: KeyText): boolean {
  return key.startsWith(PREFIX.expiries)
}

export const UNDO_WINDOW_KEY = keyOf(PREFIX.meta, 'undo')
/** The folders that have an undo window of their own. */
export const FOLDER_WINDOWS_KEY = keyOf(PREFIX.meta, 'undo-folders')
/** For folders with the undo window 0: the log index at which an entry was last moved into them. */
export const MOVED_IN_KEY = keyOf(PREFIX.meta, 'undo-moves')

export function trashKey(id: DirectoryId): KeyText {
  return keyOf(PREFIX.detached, id)
}

export const TRASH_RANGE = rangeOf(PREFIX.detached)

/** The id in a key made by {@link transactionKey}, {@link trashKey}, {@link changedFolderKey} or {@link pastVersionKey}. */
export function numberOfKey(key: Uint8Array): number {
  return readU64(key, 2)
}

/** Has the layout of an {@link entryKey}, so the same functions read its parts. */
export function publicFileKey(directory: DirectoryId, name: string): KeyText {
  return keyOf(PREFIX.publicFiles, directory, '/', name)
}

export function publicFilesIn(directory: DirectoryId) {
  return rangeOf(PREFIX.publicFiles, directory, '/')
}

export const PUBLIC_FILES = rangeOf(PREFIX.publicFiles)
