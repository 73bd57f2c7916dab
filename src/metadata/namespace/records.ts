/** Reads the records of the namespace from the state. Pure. */

import type {
  DirectoryRecord,
  EntryName,
  NamespaceEntry,
  NamespaceTotals,
  Place,
  TransactionRecord,
} from '../../wire/state/types.js'
import type { Getter } from '../machine/index.js'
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

/** The parent id of a detached directory. Everything below it is no longer part of the namespace. */
export const DETACHED: DirectoryId = Number.MAX_SAFE_INTEGER

/** The lookups that are needed to follow a path. */
export interface NamespaceTree {
  directory(id: DirectoryId): DirectoryRecord | undefined
  entry(directory: DirectoryId, name: string): NamespaceEntry | undefined
  /** Set in a command whose caller may use only some folders. */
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

export function readTotals(state: Getter): NamespaceTotals {
  return state.get(TOTALS_KEY)?.record(TOTALS) ?? FRESH_TOTALS
}

export function readDirectory(state: Getter, id: DirectoryId): DirectoryRecord | undefined {
  const found = state.get(directoryKey(id))?.record(DIRECTORIES)
  return found ?? (id === ROOT_DIRECTORY ? FRESH_ROOT : undefined)
}

/** The log index of the last change of any entry. */
export function lastChangeOf(state: Getter): number {
  return readDirectory(state, ROOT_DIRECTORY)!.treeVersion
}

export function readEntry(
  state: Getter,
  directory: DirectoryId,
  name: string,
): NamespaceEntry | undefined {
  return state.get(entryKey(directory, name))?.record(ENTRIES)
}

export function idOf(entry: NamespaceEntry): NamespaceId {
  return entry.kind === 'directory' ? entry.directoryId : entry.id
}

/**
 * Where a file or symlink is now, also in a removed folder. Undefined if it has ended.
 *
 * @param seenAt any position that it has had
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

export function readTransaction(state: Getter, id: number): TransactionRecord | undefined {
  return state.get(transactionKey(id))?.record(TRANSACTIONS)
}

export function pastVersionOf(state: Getter, number: number): NumberedVersion | undefined {
  const version = state.get(pastVersionKey(number))?.record(PAST_VERSIONS)
  return version && { ...version, number }
}
