/** Reads individual namespace records from the state. Pure. */

import type {
  DirectoryRecord,
  EntryName,
  NamespaceEntry,
  NamespaceTotals,
  Place,
  TransactionRecord,
} from '../../wire/state/types.js'
import type { Getter } from '../state-machine/index.js'
import { DIRECTORIES, ENTRIES, PAST_VERSIONS, POSITIONS, TOTALS, TRANSACTIONS } from './codec.js'
import {
  directoryKey,
  entryKey,
  pastVersionKey,
  positionKey,
  TOTALS_KEY,
  transactionKey,
} from './keys.js'
import {
  type DirectoryId,
  type NamespaceId,
  type NumberedVersion,
  ROOT_DIRECTORY,
} from './types.js'

/**
 * Sentinel parent id of a detached directory. Nothing below such a directory is part of the
 * namespace.
 */
export const DETACHED: DirectoryId = Number.MAX_SAFE_INTEGER

/** The lookups needed to resolve a path. Both the state and a command's transaction provide them. */
export interface NamespaceTree {
  directory(id: DirectoryId): DirectoryRecord | undefined
  entry(directory: DirectoryId, name: string): NamespaceEntry | undefined
  /**
   * The caller's folder restrictions. Set only while applying a command whose caller is limited to
   * some folders.
   */
  readonly scope?: { checkPlace(place: Place): void } | undefined
}

export const FRESH_TOTALS: NamespaceTotals = {
  nextId: 1,
  nextNumber: 1,
  files: 0,
  directories: 0,
  symlinks: 0,
  contents: 0,
  sizeBytes: 0,
}

export const FRESH_ROOT: DirectoryRecord = {
  parentId: ROOT_DIRECTORY,
  name: '',
  entries: 0,
  attributes: { mode: 0o755, uid: 0, gid: 0, mtimeNs: 0n },
  ctimeNs: 0n,
  version: 0,
  treeVersion: 0,
}

/** Returns the namespace-wide counters, or their initial values if nothing has been stored yet. */
export function readTotals(state: Getter): NamespaceTotals {
  return state.get(TOTALS_KEY)?.record(TOTALS) ?? FRESH_TOTALS
}

/** Returns a directory's record, or undefined if it does not exist. The root always exists. */
export function readDirectory(state: Getter, id: DirectoryId): DirectoryRecord | undefined {
  const found = state.get(directoryKey(id))?.record(DIRECTORIES)
  return found ?? (id === ROOT_DIRECTORY ? FRESH_ROOT : undefined)
}

/** Returns the log index of the most recent change anywhere in the namespace. */
export function lastChangeOf(state: Getter): number {
  return readDirectory(state, ROOT_DIRECTORY)!.treeVersion
}

/** Returns the entry with this name in a directory, or undefined if there is none. */
export function readEntry(
  state: Getter,
  directory: DirectoryId,
  name: string,
): NamespaceEntry | undefined {
  return state.get(entryKey(directory, name))?.record(ENTRIES)
}

/** Returns an entry's permanent id. For a directory, this is its directory id. */
export function idOf(entry: NamespaceEntry): NamespaceId {
  return entry.kind === 'directory' ? entry.directoryId : entry.id
}

/**
 * Returns the current location of a file or symlink, even inside a removed folder. Returns
 * undefined if the entry itself has been removed or replaced.
 *
 * @param seenAt any location that the entry has had
 */
export function positionOf(
  state: Getter,
  id: NamespaceId,
  seenAt: EntryName,
): EntryName | undefined {
  const moved = state.get(positionKey(id))?.record(POSITIONS)
  if (moved !== undefined) return moved
  const { directoryId, name } = seenAt
  const entry = readEntry(state, directoryId, name)
  return entry && idOf(entry) === id ? { directoryId, name } : undefined
}

/**
 * Returns a write transaction's record, or undefined if the transaction is not open in this state.
 */
export function readTransaction(state: Getter, id: number): TransactionRecord | undefined {
  return state.get(transactionKey(id))?.record(TRANSACTIONS)
}

/** Returns the past version with this number, or undefined if it does not exist. */
export function pastVersionOf(state: Getter, number: number): NumberedVersion | undefined {
  const version = state.get(pastVersionKey(number))?.record(PAST_VERSIONS)
  return version && { ...version, number }
}
