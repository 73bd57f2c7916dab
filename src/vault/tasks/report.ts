/** The requests that start vault tasks, and the reports that the tasks return to the user. */
import type { DriveLocation } from '../../store/index.js'

/**
 * The names of all vault tasks. `cool` offloads files to the cold tier, and `recall` downloads
 * files that the cluster has lost or that should no longer be cold.
 */
export const VAULT_TASKS = ['backup', 'recall', 'lock', 'cool', 'prune', 'check'] as const
export type VaultTask = (typeof VAULT_TASKS)[number]

export interface VaultTaskRequest {
  name: string
  task: VaultTask
  /** Makes `check` read all packs, and `prune` rewrite every pack that contains unneeded data. */
  all?: boolean
  /** Allows `prune` to discard corrupt data. */
  force?: boolean
  /**
   * Allows `prune` to discard data that only a previous cluster or a diverged branch of the history
   * needs.
   */
  abandoned?: boolean
  /**
   * The confirmation hash from an earlier report. Without it, a prune that would lose data only
   * lists the losses.
   */
  confirmation?: string
  /** Makes `prune` only report its plan. Such a request is sent with the `plan` method. */
  dryRun?: boolean
  /** The CIDs of files that `backup` downloads and verifies after it has finished. */
  verify?: string[]
}

export interface TaskOptions extends VaultTaskRequest {
  /** True if the user started the task, and false if it was scheduled. */
  isAsked: boolean
  /** A log index since which the vault's settings have not changed. */
  settingsIndex?: number
}

export interface VaultActivity {
  task: VaultTask
  doneBytes: number
  /** A message that explains why the task is waiting for the store. Empty if it is not waiting. */
  notice: string
}

/** The result of a vault task. Counters that don't apply to the task are 0. */
export interface VaultReport {
  /** The id of the newest snapshot. `isComplete` is true if no file is missing from it. */
  snapshotId?: string
  isComplete?: boolean
  /** The size of the vault after the task, in bytes. */
  storedBytes?: number
  /** The number of files that were backed up, test-restored or recalled. */
  files: number
  uploadedBytes: number
  freedBytes: number
  droppedSnapshots: number
  packs: number
  checkedPacks: number
  /** The time until which Object Lock may prevent the deletion of unneeded objects. */
  lockedUntilMs: number
  /** What a prune would lose, with one line for each of the first {@link LISTED_MAX} losses. */
  losses?: string[]
  /**
   * The hash with which the user can confirm `losses`. If it is set, the prune has deleted nothing.
   */
  confirmation?: string
  /**
   * The number of cold files that a prune kept only because the catalogs of previous clusters
   * protect them.
   */
  heldFiles?: number
  /** The plan of a prune. It is set only after a dry run. */
  plan?: ReportedPlan
  /**
   * The files in the request's `verify` list that were read back intact, and the physical drives
   * that the vault is on.
   */
  verified?: { cids: string[]; location: DriveLocation }
  /** Problems that affect the vault or the snapshot as a whole. */
  findings: string[]
  /**
   * The number of files that have a problem. `problems` lists the first {@link LISTED_MAX} of them.
   */
  problemCount: number
  problems: { path: string; reason: string }[]
}

/**
 * The plan that a dry run of a prune reports. The fields are described in
 * `protos/dps/api/v1/vaults.proto`.
 */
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

/**
 * Maximum number of entries in each list of a report, which keeps the report within the message
 * size limit.
 */
export const LISTED_MAX = 500

/** Creates a report in which all counters are 0 and all lists are empty. */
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

/**
 * Counts a file's problem in a report, and lists it unless the report already has
 * {@link LISTED_MAX} problems.
 */
export function addProblem(report: VaultReport, path: string, reason: string): void {
  if (report.problemCount++ < LISTED_MAX) report.problems.push({ path, reason })
}

/** Maximum number of names that an alert lists. */
export const NAMED_MAX = 3

/**
 * Joins the first few names with commas, and appends "and N more" if there are others.
 *
 * @param count the total number of names, if `names` contains only the first ones
 */
export function summarizeNames(names: readonly string[], count = names.length): string {
  const more = count > NAMED_MAX ? ` and ${count - NAMED_MAX} more` : ''
  return names.slice(0, NAMED_MAX).join(', ') + more
}
