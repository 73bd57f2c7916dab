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
import { isPinPolicy, isSegmentPolicy, keepingPolicies } from './extents.js'
import { policiesOf, SLICE_POLICY } from './policies.js'
import type { ColdRule, ContentRecord } from './types.js'

/** Equal contents count once. Past versions count too. */
interface ColdTotals {
  files: number
  sizeBytes: number
}

const LAYOUT = 1

export const COLD_TOTALS: RecordCodec<ColdTotals> = {
  encode: ({ files, sizeBytes }, into) => {
    into.u8(LAYOUT)
    into.u64(files)
    into.u64(sizeBytes)
  },
  decode: (bytes) =>
    readRecord('cold totals', bytes, (from) => {
      checkLayout(from, LAYOUT)
      return { files: from.u64(), sizeBytes: from.u64() }
    }),
  bytesMax: () => 17,
}

export function coldTotalsKey(vault: string): KeyText {
  return keyOf(PREFIX.coldTotals, vault)
}

export function coldTotalsOf(state: Getter, vault: string): ColdTotals {
  return state.get(coldTotalsKey(vault))?.record(COLD_TOTALS) ?? { files: 0, sizeBytes: 0 }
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
