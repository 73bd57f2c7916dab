/** Finds an open extent that a small file can be added to. This module is pure. */
import type { ExtentRecord, PlacedHolder, PolicyReferences } from '../../../wire/state/types.js'
import { OPEN_EXTENTS } from '../codec.js'
import { areSamePolicies } from '../extents.js'
import { openExtentsKey } from '../keys.js'
import { EXTENT_BYTES, EXTENT_CONTENTS_MAX, MISSING_MAX, OPEN_EXTENTS_MAX } from '../limits.js'
import type { ExtentNumber } from '../types.js'
import type { LedgerTransaction } from './transaction.js'

/**
 * Returns the writing node's newest open extent that has the same policies and holders and enough
 * space for the file, or undefined if there is none.
 */
export function findOpenExtent(
  tx: LedgerTransaction,
  { sizeBytes, policies }: { sizeBytes: number; policies: readonly PolicyReferences[] },
  placed: readonly PlacedHolder[],
  putter: string,
): ExtentNumber | undefined {
  return openExtents(tx, putter).now?.findLast((extent) => {
    const record = tx.findExtent(extent)
    return (
      record !== undefined &&
      hasCapacity(record, sizeBytes) &&
      areSamePolicies(record.policies, policies) &&
      canHold(record, placed)
    )
  })
}

/** Records a new extent as open, so that subsequent small files can be added to it. */
export function rememberOpen(tx: LedgerTransaction, putter: string, extent: ExtentNumber): void {
  const slot = openExtents(tx, putter)
  const others = (slot.now ?? []).filter((each) => {
    const record = tx.findExtent(each)
    return each !== extent && record !== undefined && hasCapacity(record, 0)
  })
  tx.records.set(slot, [...others, extent].slice(-OPEN_EXTENTS_MAX))
}

function openExtents({ records }: LedgerTransaction, putter: string) {
  return records.slot(openExtentsKey(putter), OPEN_EXTENTS)
}

function hasCapacity({ contents, sizeBytes, coding }: ExtentRecord, moreBytes: number): boolean {
  const isOpen = coding === undefined && contents < EXTENT_CONTENTS_MAX
  return isOpen && sizeBytes + moreBytes <= EXTENT_BYTES
}

/**
 * Checks whether a new file with the `placed` holders can join the extent. The holders must be the
 * same, and the extent's record must be able to track which of them have the file.
 */
function canHold({ holders }: ExtentRecord, placed: readonly PlacedHolder[]): boolean {
  return (
    holders.length === placed.length &&
    holders.every(({ peerId, state, missing }, i) => {
      if (peerId !== placed[i]!.peerId || state === 'leaving') return false
      // A pending holder's copy wouldn't count, and it may be the only copy.
      if (placed[i]!.state === 'confirmed') return state === 'confirmed'
      return missing.length < MISSING_MAX
    })
  )
}
