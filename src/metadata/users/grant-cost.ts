/**
 * Estimates the memory that members need to make grants follow a folder (see `follow-changes.ts`).
 * A committed command must update all of them at once, so the proposer has to refuse a change that
 * affects too many. This module is pure.
 */

import { DpsError, pathNames } from '../../base/index.js'
import type { BringBack, EntryName, Grant, Place, RestoreItem } from '../../wire/state/types.js'
import { idOf, isInScope, pastVersionOf, pathAt, TARGET_BYTES_MAX } from '../namespace/index.js'
import { type Getter, type KeyText, StateTransaction } from '../state-machine/index.js'
import { restoredFolderIds } from './follow-changes.js'
import {
  entriesAlong,
  GrantTable,
  grantedEntry,
  grantsKey,
  INDEXED_DEPTH,
  movedPath,
  readGrants,
} from './grants.js'
import { tokenKey } from './records.js'

/** What one command may need. It is a third of the smallest memory budget. */
export const COST_BYTES_MAX = 80_000_000
/** Memory for a changed record or grant, apart from its texts. */
export const RECORD_BYTES = 600
/** Memory for each stored byte of a record, which is held decoded and encoded, before and after. */
export const BYTES_PER_STORED_BYTE = 4

/** A command that can affect all the grants inside a folder. */
export type FolderChange =
  | { type: 'rename'; from: Place; to: Place; into: boolean }
  | { type: 'remove'; place: Place }
  | { type: 'expire'; entries: readonly EntryName[] }
  | { type: 'restore'; items: readonly RestoreItem[] }
  | ({ type: 'bringBack' } & BringBack)

/** The grants that a command may update. */
export interface AffectedGrants {
  /** The path to mention in an error. */
  path: string
  holders: ReadonlySet<KeyText>
  /** Returns the path that a grant has after the command. */
  pathAfter(grant: Grant): string
}

/** Returns the grants that a command may update, or undefined if there are none. */
export function affectedGrants(state: Getter, change: FolderChange): AffectedGrants | undefined {
  const table = new GrantTable(new StateTransaction(state))
  const holders = new Set<KeyText>()
  let first = ''
  const add = (path: string, keys: readonly KeyText[]) => {
    if (holders.size === 0) first = path
    for (const key of keys) holders.add(key)
  }
  const addAt = (path: string | undefined) => {
    const [name] = pathNames(path ?? '/')
    if (path === undefined || name === undefined || table.holdersIn(`/${name}`).length === 0) return
    // Missing parents are created too, so the change starts at the first of them.
    const top = pathNames(path).slice(0, entriesAlong(state, path).length + 1)
    add(path, table.holdersIn(`/${top.join('/')}`))
  }
  let pathAfter = (grant: Grant) => grant.path
  if (change.type === 'remove') addAt(pathAt(state, change.place))
  else if (change.type === 'expire') {
    for (const { directoryId, name } of change.entries)
      addAt(pathAt(state, { directoryId, names: [name] }))
  } else if (change.type === 'rename') {
    const { from, to, into } = change
    const source = pathAt(state, from)
    addAt(source)
    const isFolder = holders.size > 0 && grantedEntry(state, source!)?.kind === 'directory'
    // The entry may be moved into the destination, which is the longer of the two possibilities.
    const names = into ? [...to.names, ...from.names.slice(-1)] : to.names
    const target = pathAt(state, { ...to, names })
    addAt(target)
    if (isFolder && target) {
      pathAfter = ({ path }) =>
        isInScope([source!], path) ? movedPath(path, source!, target) : path
    }
  } else if (change.type === 'restore') {
    const targets = new Map<number | undefined, string>()
    for (const item of change.items) {
      const past = item.past === undefined ? undefined : pastVersionOf(state, item.past)
      const place = item.place ?? (past && { directoryId: past.directoryId, names: [past.name] })
      const path = (place && pathAt(state, place)) ?? past?.path
      addAt(path)
      if (past?.entry.kind !== 'directory') continue
      add(path ?? '', table.holdersOfDeleted(idOf(past.entry)))
      if (path) targets.set(idOf(past.entry), path)
    }
    pathAfter = ({ path, vacancy }) => {
      const target = targets.get(vacancy?.folderId)
      if (target === undefined) return path
      const names = pathNames(path)
      return movedPath(path, names.slice(0, names.length - (vacancy!.depth ?? 0)).join('/'), target)
    }
  } else {
    for (const { place } of change.items) addAt(pathAt(state, place))
    for (const directoryId of restoredFolderIds(change)) {
      const path = pathAt(state, { directoryId, names: [] })
      if (path === undefined) add('', table.holdersOfDeleted(directoryId))
      else addAt(path)
    }
  }
  return holders.size === 0 ? undefined : { path: first, holders, pathAfter }
}

/**
 * Returns the RESOURCE_EXHAUSTED error for a command that would update too many grants, or
 * undefined if every member can apply it.
 */
export function tooManyGrants(state: Getter, affected: AffectedGrants): DpsError | undefined {
  let bytes = 0
  for (const holder of affected.holders) {
    bytes += costOfHolder(state, holder)
    for (const grant of readGrants(state, holder) ?? []) {
      const after = affected.pathAfter(grant)
      if (after !== grant.path) bytes += costOfPath(grant.path) + costOfPath(after)
    }
    if (bytes <= COST_BYTES_MAX) continue
    const what = `too many tokens, links and permissions refer to ${affected.path.slice(0, 200) || 'this folder'}`
    return new DpsError('RESOURCE_EXHAUSTED', `nothing was changed: ${what}`, {
      hint: 'handle its subfolders one at a time, or remove the tokens that are no longer needed; to list them, run: dps-node token ls',
    })
  }
  return undefined
}

/** Returns the memory for moving all of a token's paths, which is more than revoking it takes. */
export function costOfToken(state: Getter, id: string): number {
  let bytes = costOfHolder(state, tokenKey(id))
  for (const { path } of readGrants(state, tokenKey(id)) ?? []) bytes += 2 * costOfPath(path)
  return bytes
}

/** Returns the memory for updating a holder whose paths stay the same, as in a removal. */
function costOfHolder(state: Getter, holder: KeyText): number {
  let bytes = RECORD_BYTES * (readGrants(state, holder)?.length ?? 0)
  for (const key of [holder, grantsKey(holder)])
    bytes += RECORD_BYTES + BYTES_PER_STORED_BYTE * (state.get(key)?.bytesMax ?? 0)
  return bytes
}

/** Returns the memory for a grant's path and for its records in the index. */
export function costOfPath(path: string): number {
  let keyBytes = 0
  let bytes = BYTES_PER_STORED_BYTE * Math.min(Buffer.byteLength(path), TARGET_BYTES_MAX)
  for (const name of pathNames(path).slice(0, INDEXED_DEPTH)) {
    keyBytes += Buffer.byteLength(name)
    bytes += RECORD_BYTES + keyBytes
  }
  return bytes
}
