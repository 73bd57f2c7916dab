/**
 * Rules and totals for cold content, which has no holders because its data is stored only in a
 * vault. This module is pure.
 */

import * as wire from '../../wire/state/messages.js'
import type { ColdRule, ColdTotals, ContentRecord, VaultRecord } from '../../wire/state/types.js'
import { type Getter, type KeyText, keyOf, PREFIX, recordCodec } from '../state-machine/index.js'
import { INDEX, isKeptByPin, isNamed, isOnlyPast, plainPolicy, storagePolicies } from './extents.js'
import { policiesOf, SLICE_POLICY } from './policies.js'

const NO_TOTALS: ColdTotals = { files: 0, sizeBytes: 0, faulty: 0, lost: 0, unknown: 0 }

export const COLD_TOTALS = recordCodec('the cold totals', wire.ColdTotals)

export const VAULTS = recordCodec('the vaults', wire.VaultRecords)
export const VAULTS_KEY = keyOf(PREFIX.meta, 'vaults')

/** Returns the records of all vaults that are configured in the cluster. */
export function listVaults(state: Getter): readonly VaultRecord[] {
  return state.get(VAULTS_KEY)?.record(VAULTS) ?? []
}

/**
 * Returns the overflow vault, which receives content when the disks fill up, or undefined if there
 * is none.
 */
export function overflowVaultOf(state: Getter): VaultRecord | undefined {
  return listVaults(state).find(({ settings }) => settings.isOverflow)
}

/** Returns the key of the record with the totals of a vault's cold content. */
export function coldTotalsKey(vault: string): KeyText {
  return keyOf(PREFIX.coldTotals, vault)
}

/** Checks whether the named vault holds the only copy of any file or part of a file. */
export function hasColdContents(state: Getter, vault: string): boolean {
  return state.get(coldTotalsKey(vault)) !== undefined
}

/** Returns the count and total size of the cold content in the named vault. */
export function coldTotalsOf(state: Getter, vault: string): ColdTotals {
  return state.get(coldTotalsKey(vault))?.record(COLD_TOTALS) ?? NO_TOTALS
}

/**
 * Returns the totals after adding (`by` is 1) or removing (`by` is -1) one cold content record, or
 * undefined if no cold content remains.
 */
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
 * Returns the cold rule for a content record: which vault the data moves to, and after how long.
 * Returns undefined if the data must stay on its holders, because it is empty, pinned, a slice or a
 * file's index, or because its policies don't all specify the same vault.
 *
 * If there is an overflow vault, content that no policy keeps local gets a rule for that vault with
 * an infinite delay.
 *
 * @param vault chooses between the policies' vault and the overflow vault if both are eligible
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
  const rules = storagePolicies(content).map((name) => policiesOf(state)(name).cold)
  const vault = rules[0]?.vault
  if (vault === undefined || rules.some((rule) => rule?.vault !== vault)) return undefined
  return { vault, afterMs: Math.max(...rules.map((rule) => rule!.afterMs)) }
}

/**
 * Checks whether a policy requires the content to stay on the nodes. Public files must stay too,
 * because peers fetch them from holders. Earlier versions are never public or kept local.
 */
function isKeptLocal(state: Getter, { policies }: ContentRecord): boolean {
  return policies.some(({ policy }) => {
    const { keepLocal, announce } = policiesOf(state)(plainPolicy(policy))
    return (keepLocal || announce) && !isOnlyPast([policy])
  })
}

/**
 * Checks whether a content record that is not cold needs a last-use time, and thus a row in the
 * tier index. With an overflow vault, this includes content that is kept local, so that changing
 * its policy doesn't require a scan to find it.
 */
export function needsLastUseTime(state: Getter, content: ContentRecord): boolean {
  if (listVaults(state).length === 0) return false
  if (overflowVaultOf(state) === undefined) return coldRuleOf(state, content) !== undefined
  return content.sizeBytes > 0 && content.policies[0]?.policy !== SLICE_POLICY
}
