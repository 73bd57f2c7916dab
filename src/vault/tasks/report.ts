/** What a task tells the person who has started it. */
import type { DriveLocation } from '../../store/index.js'

/** `cool` moves contents into the cold tier. `recall` fetches those that are lost or no longer cold. */
export const VAULT_TASKS = ['backup', 'recall', 'lock', 'cool', 'prune', 'check'] as const
export type VaultTask = (typeof VAULT_TASKS)[number]

export interface VaultTaskRequest {
  name: string
  task: VaultTask
  /** `check` reads all packs, and `prune` rewrites all that have unneeded bytes. */
  all?: boolean
  /** `prune` gives up what is damaged. */
  force?: boolean
  /** `prune` gives up what only a former cluster needs, or a past that this cluster has left. */
  abandoned?: boolean
  /** From an earlier report. Without it, a prune that would give something up only lists that. */
  confirmation?: string
  /** `prune` only reports its plan. Version 0.2.0 would ignore this, so such a request is a call of its own. */
  dryRun?: boolean
  /** The CIDs of files that `backup` then reads back from the vault. */
  verify?: string[]
}

export interface TaskOptions extends VaultTaskRequest {
  /** False if the schedule has begun the task. */
  isAsked: boolean
}

export interface VaultActivity {
  task: VaultTask
  doneBytes: number
  /** Says why the task waits for the store. Empty if it doesn't. */
  notice: string
}

/** Fields that a task doesn't concern are 0. */
export interface VaultReport {
  /** The newest snapshot, and whether it lacks no file. */
  snapshotId?: string
  isComplete?: boolean
  /** The size of the vault afterwards. */
  storedBytes?: number
  /** Files that were copied, restored on trial, or fetched. */
  files: number
  uploadedBytes: number
  freedBytes: number
  droppedSnapshots: number
  packs: number
  checkedPacks: number
  /** The time until which Object Lock may keep objects that are no longer needed. */
  lockedUntilMs: number
  /** What a prune gives up: one line for each of the first {@link LISTED_MAX} things. */
  losses?: string[]
  /** Set if the prune has deleted nothing, because these losses need a confirmation. */
  confirmation?: string
  /** Cold files that a prune has kept only for former clusters. */
  heldFiles?: number
  /** Set after a dry run of a prune. */
  plan?: ReportedPlan
  /** Those files of `verify` that the vault has returned intact, and the drives that it is on. */
  verified?: { cids: string[]; location: DriveLocation }
  /** What is wrong with the vault or the snapshot as a whole. */
  findings: string[]
  /** The number of files that have a problem, and the first {@link LISTED_MAX} of them. */
  problemCount: number
  problems: { path: string; reason: string }[]
}

/** The fields are described in `protos/dps/api/v1/vaults.proto`. */
export interface ReportedPlan {
  steps: ReportedStep[]
  stepCount: number
  freedBytes: number
  copiedBytes: number
}

export interface ReportedStep {
  action: 'delete' | 'repack'
  name: string
  reason: string
  freedBytes: number
}

/** Keeps a report below the limit of a message. */
export const LISTED_MAX = 500

export function emptyReport(): VaultReport {
  return {
    files: 0,
    uploadedBytes: 0,
    freedBytes: 0,
    droppedSnapshots: 0,
    packs: 0,
    checkedPacks: 0,
    lockedUntilMs: 0,
    findings: [],
    problemCount: 0,
    problems: [],
  }
}

export function addProblem(report: VaultReport, path: string, reason: string): void {
  if (report.problemCount++ < LISTED_MAX) report.problems.push({ path, reason })
}

/** Number of names that an alert lists. */
export const NAMED_MAX = 3

/** Lists the first few names. @param count the number of all, if `names` has only the first ones */
export function some(names: readonly string[], count = names.length): string {
  const more = count > NAMED_MAX ? ` and ${count - NAMED_MAX} more` : ''
  return names.slice(0, NAMED_MAX).join(', ') + more
}
