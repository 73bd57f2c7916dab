/** Cold contents have no holders. Their bytes are only in a vault. Pure. */

import * as wire from '../../wire/state/messages.js'
import type { ColdRule, ColdTotals, ContentRecord } from '../../wire/state/types.js'
import { type Getter, type KeyText, keyOf, PREFIX, recordCodec } from '../machine/index.js'
import { INDEX, isKeptByPin, isNamed, isOnlyPast, keepingPolicies } from './extents.js'
import { policiesOf, SLICE_POLICY } from './policies.js'

const NO_TOTALS: ColdTotals = { files: 0, sizeBytes: 0, faulty: 0, lost: 0, unknown: 0 }

export const COLD_TOTALS = recordCodec('the cold totals', wire.ColdTotals)

export function coldTotalsKey(vault: string): KeyText {
  return keyOf(PREFIX.coldTotals, vault)
}

/** Whether the vault with this name has the only copy of any file, or of a part of one. */
export function hasColdContents(state: Getter, vault: string): boolean {
  return state.get(coldTotalsKey(vault)) !== undefined
}

/** The number and size of the cold contents in the vault with this name. */
export function coldTotalsOf(state: Getter, vault: string): ColdTotals {
  return state.get(coldTotalsKey(vault))?.record(COLD_TOTALS) ?? NO_TOTALS
}

/** The totals with one cold content more or less. Undefined if none is left. */
export function countCold(
  before: ColdTotals | undefined,
  { sizeBytes, fault, policies }: ContentRecord,
  by: 1 | -1,
): ColdTotals | undefined {
  const totals = { ...(before ?? NO_TOTALS) }
  if (isNamed({ policies })) totals.files += by
  else totals.segments = (totals.segments ?? 0) + by
  totals.sizeBytes += by * sizeBytes
  if (fault !== undefined) {
    totals.faulty += by
    if (fault !== 'removed' && !isOnlyPast(policies.map(({ policy }) => policy)))
      totals[fault] += by
  }
  return totals.files === 0 && !totals.segments ? undefined : totals
}

/**
 * The vault to which a content moves, and after what time. Undefined if it must have holders: it is empty, pinned, a
 * slice or the index of a file, or not all of its policies name the same vault.
 */
export function coldRuleOf(state: Getter, content: ContentRecord): ColdRule | undefined {
  const needsHolders =
    isKeptByPin(content) ||
    content.policies.some(({ policy }) => policy.startsWith(INDEX) || policy === SLICE_POLICY)
  if (needsHolders || content.sizeBytes === 0) return undefined
  const rules = keepingPolicies(content).map((name) => policiesOf(state)(name).cold)
  const vault = rules[0]?.vault
  if (vault === undefined || rules.some((rule) => rule?.vault !== vault)) return undefined
  return { vault, afterMs: Math.max(...rules.map((rule) => rule!.afterMs)) }
}
