/** Cold contents have no holders. Their bytes are only in a vault. Pure. */

import * as wire from '../../wire/state/messages.js'
import type { ColdRule, ColdTotals, ContentRecord, VaultRecord } from '../../wire/state/types.js'
import { type Getter, type KeyText, keyOf, PREFIX, recordCodec } from '../machine/index.js'
import { INDEX, isKeptByPin, isNamed, isOnlyPast, keepingPolicies, plainPolicy } from './extents.js'
import { policiesOf, SLICE_POLICY } from './policies.js'

const NO_TOTALS: ColdTotals = { files: 0, sizeBytes: 0, faulty: 0, lost: 0, unknown: 0 }

export const COLD_TOTALS = recordCodec('the cold totals', wire.ColdTotals)

export const VAULTS = recordCodec('the vaults', wire.VaultRecords)
export const VAULTS_KEY = keyOf(PREFIX.meta, 'vaults')

export function listVaults(state: Getter): readonly VaultRecord[] {
  return state.get(VAULTS_KEY)?.record(VAULTS) ?? []
}

/** The vault to which contents move when the disks fill. Undefined if there is none. */
export function overflowVaultOf(state: Getter): VaultRecord | undefined {
  return listVaults(state).find(({ settings }) => settings.isOverflow)
}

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
 *
 * With an overflow, contents that no policy keeps local have a rule for it, whose time is infinite.
 *
 * @param vault decides between the vault of the policies and the overflow, if both may have the content
 */
export function coldRuleOf(
  state: Getter,
  content: ContentRecord,
  vault = content.vault,
): ColdRule | undefined {
  const needsHolders =
    isKeptByPin(content) ||
    content.policies.some(({ policy }) => policy.startsWith(INDEX) || policy === SLICE_POLICY)
  if (needsHolders || content.sizeBytes === 0) return undefined
  const rule = ruleOfPolicies(state, content)
  const overflow = overflowVaultOf(state)?.name
  if (overflow === undefined) return rule
  if (rule !== undefined && (vault !== overflow || rule.vault === overflow)) return rule
  if (isKeptLocal(state, content)) return undefined
  return { vault: overflow, afterMs: Number.POSITIVE_INFINITY }
}

function ruleOfPolicies(state: Getter, content: ContentRecord): ColdRule | undefined {
  const rules = keepingPolicies(content).map((name) => policiesOf(state)(name).cold)
  const vault = rules[0]?.vault
  if (vault === undefined || rules.some((rule) => rule?.vault !== vault)) return undefined
  return { vault, afterMs: Math.max(...rules.map((rule) => rule!.afterMs)) }
}

/** Peers fetch public files from holders. Past versions are neither public nor kept local. */
function isKeptLocal(state: Getter, { policies }: ContentRecord): boolean {
  return policies.some(({ policy }) => {
    const { keepLocal, announce } = policiesOf(state)(plainPolicy(policy))
    return (keepLocal || announce) && !isOnlyPast([policy])
  })
}

/**
 * Whether the index of tiers must have a content that is not cold. With an overflow it also has those that are kept
 * local, so a change of their policy needs no search for them.
 */
export function hasTimeOfUse(state: Getter, content: ContentRecord): boolean {
  if (listVaults(state).length === 0) return false
  if (overflowVaultOf(state) === undefined) return coldRuleOf(state, content) !== undefined
  return content.sizeBytes > 0 && content.policies[0]?.policy !== SLICE_POLICY
}
