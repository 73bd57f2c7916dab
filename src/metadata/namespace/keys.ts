/**
 * State keys of the namespace. The name is the last part of an entry's key, so a directory's
 * entries are sorted by the byte order of their names.
 */

import {
  bytesOfKey,
  type KeyText,
  keyAfter,
  keyOf,
  PREFIX,
  rangeOf,
  readU64,
} from '../state-machine/index.js'
import { s3BucketName } from './bucket-names.js'
import { type DirectoryId, type NamespaceId, ROOT_DIRECTORY } from './types.js'

const ENTRY_PREFIX_BYTES = 11
const decoder = new TextDecoder('utf-8', { ignoreBOM: true })

interface Range {
  gte: Uint8Array
  lt: Uint8Array
}

export const TOTALS_KEY = keyOf(PREFIX.directories, 'next')

/** Returns the state key of a directory's record. */
export function directoryKey(id: DirectoryId): KeyText {
  return keyOf(PREFIX.directories, id)
}

/** Returns the state key of the entry with this name in a directory. */
export function entryKey(directory: DirectoryId, name: string): KeyText {
  return keyOf(PREFIX.entries, directory, '/', name)
}

/** Returns the key range of a directory's entries, optionally starting after the name `after`. */
export function entryRange(directory: DirectoryId, after = ''): Range {
  const range = rangeOf(PREFIX.entries, directory, '/')
  return after === '' ? range : { ...range, gte: keyAfter(bytesOfKey(entryKey(directory, after))) }
}

export const ALL_ENTRIES = rangeOf(PREFIX.entries)

export const BUCKET_ENTRIES = rangeOf(PREFIX.entries, ROOT_DIRECTORY, '/', s3BucketName(''))

/** Extracts the directory id from a key built by {@link entryKey}. */
export function entryDirectoryOf(key: Uint8Array): DirectoryId {
  return readU64(key, 2)
}

/** Extracts the entry name from a key built by {@link entryKey}. */
export function entryNameOf(key: Uint8Array): string {
  return decoder.decode(key.subarray(ENTRY_PREFIX_BYTES))
}

/** Returns the state key of a write transaction. */
export function transactionKey(id: number): KeyText {
  return keyOf(PREFIX.transactions, id)
}

export const TRANSACTION_RANGE = rangeOf(PREFIX.transactions)

/** Returns the state key of the past version with this number. */
export function pastVersionKey(number: number): KeyText {
  return keyOf(PREFIX.pastVersions, number)
}

export const PAST_VERSIONS_RANGE = rangeOf(PREFIX.pastVersions)

/** Returns the key of a past version in the index by directory and name. */
export function pastNameKey(directory: DirectoryId, name: string, number: number): KeyText {
  return keyOf(PREFIX.pastNames, directory, '/', name, '/', number)
}

/** Returns the index key range of all past versions with this name, ordered oldest first. */
export function pastNameRange(directory: DirectoryId, name: string): Range {
  const { gte } = rangeOf(PREFIX.pastNames, directory, '/', name, '/')
  // Version numbers start with a zero byte. The upper bound excludes bucket keys like `a/b`, which
  // share the prefix `a/`.
  return { gte, lt: Uint8Array.of(...gte, 1) }
}

/**
 * Returns the index key range of a directory's past versions, starting at the name `from`. Names
 * that begin with `from` or sort after it are included.
 */
export function pastNamesRange(directory: DirectoryId, from = ''): Range {
  const { lt } = rangeOf(PREFIX.pastNames, directory, '/')
  return { gte: rangeOf(PREFIX.pastNames, directory, '/', from).gte, lt }
}

/** Extracts the entry name from a key built by {@link pastNameKey}. */
export function nameOfPastName(key: Uint8Array): string {
  return decoder.decode(key.subarray(ENTRY_PREFIX_BYTES, -9))
}

/** Returns the key of a past version in the index by file id. */
export function pastIdKey(id: NamespaceId, number: number): KeyText {
  return keyOf(PREFIX.pastIds, id, number)
}

/** Returns the index key range of all past versions of a file, ordered oldest first. */
export function pastIdRange(id: NamespaceId): Range {
  return rangeOf(PREFIX.pastIds, id)
}

/** Returns the state key that stores the current location of a moved file or symlink. */
export function positionKey(id: NamespaceId): KeyText {
  return keyOf(PREFIX.positions, id)
}

/** Extracts the version number from a key built by {@link pastNameKey} or {@link pastIdKey}. */
export function numberOfPastName(key: Uint8Array): number {
  return readU64(key, key.byteLength - 8)
}

export const FOLDER_POLICIES_KEY = keyOf(PREFIX.meta, 'policies')

/** State key of the set of folders that have a quota. */
export const QUOTA_FOLDERS_KEY = keyOf(PREFIX.meta, 'quotas')

/** Returns the state key of a folder's quota. */
export function quotaKey(id: DirectoryId): KeyText {
  return keyOf(PREFIX.quotas, id)
}

/**
 * State key of the set of folders that cannot be moved or removed, because they or one of their
 * descendants have a quota.
 */
export const FIXED_FOLDERS_KEY = keyOf(PREFIX.meta, 'quotas-above')

/** Returns the state key of a folder's usage record. */
export function usageKey(id: DirectoryId): KeyText {
  return keyOf(PREFIX.usage, id)
}

/** Returns the state key that marks a folder whose files need a storage policy update. */
export function changedFolderKey(id: DirectoryId): KeyText {
  return keyOf(PREFIX.changedFolders, id)
}

export const CHANGED_FOLDERS_RANGE = rangeOf(PREFIX.changedFolders)

/** Returns an entry's key in the expiry index, which is sorted by expiry time. */
export function expiryKey(expiresAtMs: number, directory: DirectoryId, name: string): KeyText {
  return keyOf(PREFIX.expiries, expiresAtMs, directory, '/', name)
}

export const EXPIRY_RANGE = rangeOf(PREFIX.expiries)

/** Parses a key built by {@link expiryKey} into the expiry time, directory id and name. */
export function readExpiryKey(key: Uint8Array) {
  const name = decoder.decode(key.subarray(ENTRY_PREFIX_BYTES + 8))
  return { expiresAtMs: readU64(key, 2), directoryId: readU64(key, 10), name }
}

/** Checks whether a state key belongs to the expiry index. */
export function isExpiryKey(key: KeyText): boolean {
  return key.startsWith(PREFIX.expiries)
}

export const UNDO_WINDOW_KEY = keyOf(PREFIX.meta, 'undo')
/** State key of the map of folders that have their own undo window. */
export const FOLDER_WINDOWS_KEY = keyOf(PREFIX.meta, 'undo-folders')
/**
 * State key of the map that records, for each folder with an undo window of 0, the log index at
 * which an entry was last moved into it.
 */
export const MOVED_IN_KEY = keyOf(PREFIX.meta, 'undo-moves')

/**
 * Returns the state key that queues a detached directory for pruning. This is unrelated to the
 * user-visible trash.
 */
export function detachedKey(id: DirectoryId): KeyText {
  return keyOf(PREFIX.detached, id)
}

export const DETACHED_RANGE = rangeOf(PREFIX.detached)

/**
 * Extracts the id from a key built by {@link transactionKey}, {@link detachedKey},
 * {@link changedFolderKey} or {@link pastVersionKey}.
 */
export function numberOfKey(key: Uint8Array): number {
  return readU64(key, 2)
}

/**
 * Returns a file's key in the index of public files. It has the same layout as an {@link entryKey},
 * so the same functions can parse it.
 */
export function publicFileKey(directory: DirectoryId, name: string): KeyText {
  return keyOf(PREFIX.publicFiles, directory, '/', name)
}

/** Returns the key range of one directory in the index of public files. */
export function publicFilesIn(directory: DirectoryId) {
  return rangeOf(PREFIX.publicFiles, directory, '/')
}

export const PUBLIC_FILES = rangeOf(PREFIX.publicFiles)
