/**
 * Estimates the memory that members need to make grants follow a folder (see `follow-changes.ts`).
 * A committed command must update all of them at once, so the proposer has to refuse a change that
 * affects too many. This module is pure.
 */

import { DpsError, pathNames } from '../../base/index.js'
import type { Place } from '../../wire/state/types.js'
import { isInScope, pathAt, TARGET_BYTES_MAX } from '../namespace/index.js'
import { type Getter, StateTransaction } from '../state-machine/index.js'
import { GrantTable, grantsKey, INDEXED_DEPTH, movedPath, readGrants } from './grants.js'

/** What one command may need. It is a third of the smallest memory budget. */
const COST_BYTES_MAX = 80_000_000
/** Memory for a changed record or grant, apart from its texts. */
const RECORD_BYTES = 600
/** Memory for each stored byte of a record, which is held decoded and encoded, before and after. */
const BYTES_PER_STORED_BYTE = 4

/**
 * Returns the RESOURCE_EXHAUSTED error for a move or removal that would update too many grants, or
 * undefined if every member can apply it.
 *
 * @param to the destination of a move
 */
export function tooManyGrants(state: Getter, from: Place, to?: Place): DpsError | undefined {
  const source = pathAt(state, from)
  if (source === undefined) return undefined
  const holders = new GrantTable(new StateTransaction(state)).holdersIn(source)
  // The entry may be moved into the destination, which is the longer of the two possibilities.
  const target =
    to &&
    holders.length > 0 &&
    pathAt(state, { ...to, names: [...to.names, ...from.names.slice(-1)] })
  let bytes = 0
  for (const holder of holders) {
    for (const key of [holder, grantsKey(holder)])
      bytes += RECORD_BYTES + BYTES_PER_STORED_BYTE * (state.get(key)?.bytesMax ?? 0)
    for (const { path } of readGrants(state, holder) ?? []) {
      bytes += RECORD_BYTES
      if (!target || !isInScope([source], path)) continue
      bytes += costOfPath(path) + costOfPath(movedPath(path, source, target))
    }
    if (bytes <= COST_BYTES_MAX) continue
    const what = `too many tokens, links and permissions refer to ${source.slice(0, 200)}`
    return new DpsError('RESOURCE_EXHAUSTED', `nothing was changed: ${what}`, {
      hint: 'handle its subfolders one at a time, or remove the tokens that are no longer needed; to list them, run: dps-node token ls',
    })
  }
  return undefined
}

/** Returns the memory for a grant's path and for its records in the index. */
function costOfPath(path: string): number {
  let keyBytes = 0
  let bytes = BYTES_PER_STORED_BYTE * Math.min(Buffer.byteLength(path), TARGET_BYTES_MAX)
  for (const name of pathNames(path).slice(0, INDEXED_DEPTH)) {
    keyBytes += Buffer.byteLength(name)
    bytes += RECORD_BYTES + keyBytes
  }
  return bytes
}
