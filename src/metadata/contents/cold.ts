/** Cold contents have no holders. Their bytes are only in a vault. Pure. */
import {
  checkLayout,
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  type RecordCodec,
  readRecord,
} from '../machine/index.js'
import { isOnlyPast, isPinPolicy, isSegmentPolicy, keepingPolicies } from './extents.js'
import { policiesOf, SLICE_POLICY } from './policies.js'
import type { ColdRule, ContentRecord } from './types.js'

/** Equal contents count once. Past versions count too. */
interface ColdTotals {
  files: number
  sizeBytes: number
  /** The contents with a fault. */
  faulty: number
  /** Those of them that current files need, by their fault. */
  lost: number
  unknown: number
}

const NO_TOTALS: ColdTotals = { files: 0, sizeBytes: 0, faulty: 0, lost: 0, unknown: 0 }
const FIELDS = ['files', 'sizeBytes', 'faulty', 'lost', 'unknown'] as const

const LAYOUT = 1

export const COLD_TOTALS: RecordCodec<ColdTotals> = {
  encode: (totals, into) => {
    into.u8(LAYOUT)
    for (const field of FIELDS) into.u64(totals[field])
  },
  decode: (bytes) =>
    readRecord('cold totals', bytes, (from) => {
      checkLayout(from, LAYOUT)
      const totals = { ...NO_TOTALS }
      for (const field of FIELDS) totals[field] = from.u64()
      return totals
    }),
  bytesMax: () => 1 + 8 * FIELDS.length,
}

export function coldTotalsKey(vault: string): KeyText {
  return keyOf(PREFIX.coldTotals, vault)
}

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
  totals.files += by
  totals.sizeBytes += by * sizeBytes
  if (fault !== undefined) {
    totals.faulty += by
    if (fault !== 'removed' && !isOnlyPast(policies.map(({ policy }) => policy)))
      totals[fault] += by
  }
  return totals.files === 0 ? undefined : totals
}

/**
 * When a content becomes cold. Undefined if it must have holders: it is empty, pinned, a slice or a segment of another
 * file, or not all of its policies name the same vault.
 */
export function coldRuleOf(state: Getter, content: ContentRecord): ColdRule | undefined {
  const needsHolders = content.policies.some(
    ({ policy }) => isSegmentPolicy(policy) || isPinPolicy(policy) || policy === SLICE_POLICY,
  )
  if (needsHolders || content.sizeBytes === 0) return undefined
  const rules = keepingPolicies(content).map((name) => policiesOf(state)(name).cold)
  const vault = rules[0]?.vault
  if (vault === undefined || rules.some((rule) => rule?.vault !== vault)) return undefined
  return { vault, afterMs: Math.max(...rules.map((rule) => rule!.afterMs)) }
}
