/** Pure functions that decide when a vault's tasks are due. */
import { DAY_MS, DpsError, isWrongDate } from '../../base/index.js'
import type { VaultRecord } from '../../metadata/index.js'
import { renewalOf } from '../plan/lock-times.js'
import { hasSettings } from '../tasks/backup.js'
import type { VaultTask } from '../tasks/report.js'

export const CHECK_EVERY_MS = 30 * DAY_MS
const PRUNE_EVERY_MS = DAY_MS
/**
 * Delay between adding a vault and its first check. The check comes early, but not immediately
 * after the first backup.
 */
const FIRST_CHECK_MS = DAY_MS
const NEVER = Number.POSITIVE_INFINITY

export interface ScheduleFacts {
  nowMs: number
  /** The height of the newest history block. */
  height: number
  /** A hash that changes whenever a file is purged. See `purgesOf`. */
  purges: string
  /** True if a read from the vault has failed since the last task. */
  isDoubted: boolean
  mustCool: boolean
  mustRecall: boolean
}

/**
 * Checks whether a task needs write ownership of the vault, because it either writes to the vault
 * or assumes that no other cluster does.
 */
export function isWriting(task: VaultTask): boolean {
  return task !== 'recall' && task !== 'check'
}

/**
 * Creates the error for an attempt to write to a read-only vault. A vault is read-only after the
 * cluster was rebuilt from it.
 */
export function readOnlyError(name: string): DpsError {
  return new DpsError('FAILED_PRECONDITION', `the vault '${name}' is read-only for this cluster`, {
    hint: `if the previous cluster is permanently gone, run: dps-node vault take-over ${name}`,
  })
}

/** Returns the cluster time at which a task is next due, or Infinity if it is not scheduled. */
export function dueAtMs(task: VaultTask, vault: VaultRecord, facts: ScheduleFacts): number {
  const { settings, state } = vault
  const { newest, damage, failures } = state
  const when = (isDue: boolean) => (isDue ? 0 : NEVER)
  const after = (lastMs: number, everyMs: number) =>
    isWrongDate(lastMs, facts.nowMs) ? 0 : lastMs + everyMs
  if (settings.isReadOnly && isWriting(task)) return NEVER
  if (failures.some((each) => each.task === task)) return 0
  switch (task) {
    case 'backup': {
      const isCurrent =
        newest?.height === facts.height && newest.missing === 0 && hasSettings(newest, settings)
      return when(!isCurrent || facts.isDoubted || damage?.isTreated === false)
    }
    case 'recall':
      return when(facts.mustRecall || (settings.isReadOnly && facts.isDoubted))
    case 'lock':
      return renewalOf(vault)
    case 'cool':
      return when(facts.mustCool)
    case 'prune':
      return facts.purges === state.purges ? after(state.prunedAtMs, PRUNE_EVERY_MS) : 0
    case 'check':
      if (newest === undefined) return NEVER
      return state.checkedAtMs === 0
        ? after(state.addedAtMs, FIRST_CHECK_MS)
        : after(state.checkedAtMs, CHECK_EVERY_MS)
  }
}
