/** Decides when the tasks of a vault are due. Pure. */
import { DAY_MS, DpsError, isWrongDate } from '../../base/index.js'
import type { VaultRecord } from '../../metadata/index.js'
import { renewalOf } from '../plan/lock-times.js'
import { hasSettings } from '../tasks/backup.js'
import type { VaultTask } from '../tasks/report.js'

export const CHECK_EVERY_MS = 30 * DAY_MS
const PRUNE_EVERY_MS = DAY_MS
/** The first check comes early, but doesn't follow the first backup at once. */
const FIRST_CHECK_MS = DAY_MS
const NEVER = Number.POSITIVE_INFINITY

export interface ScheduleFacts {
  nowMs: number
  /** Of the newest block. */
  height: number
  /** See `purgesOf`. */
  purges: string
  /** Whether a read has failed since the last task. */
  isDoubted: boolean
  mustCool: boolean
  mustRecall: boolean
}

/** Whether a task writes to the vault, or relies on nobody else doing so. */
export function isWriting(task: VaultTask): boolean {
  return task !== 'recall' && task !== 'check'
}

/** The error for writing to a vault from which the cluster was rebuilt. */
export function onlyReads(name: string): DpsError {
  return new DpsError('FAILED_PRECONDITION', `this cluster only reads the vault '${name}'`, {
    hint: `if the former cluster is gone for good, run: dps-node vault take-over ${name}`,
  })
}

/** The cluster's time at which a task is due. Infinity if it isn't. */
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
