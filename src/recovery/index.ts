/**
 * Plans the recovery of a drive, and recovers files without the cluster that stored them: from
 * another branch of its history, the disks of dead nodes, a vault, or an exported history.
 *
 * Goals: all recovered data is verified, and anything missing is reported.
 * Non-goals: repairs in a running cluster, which are the job of the healing module.
 */
export { HistoryArchive } from './archive.js'
export { type FileCounts, HERE, type RecoveryFacts, type SourceFacts } from './facts.js'
export { askOtherMachines, inspectStopped } from './inspect.js'
export { KeptBranches } from './kept-branches.js'
export { connectAsStopped } from './members-of-stopped.js'
export { latestOf, missingDisks, otherMachines, planRebuild, planRecovery } from './plan.js'
export type {
  AbsentMember,
  Advice,
  Base,
  RecoveryChoices,
  RecoveryLoss,
  RecoveryPlan,
  RecoveryStep,
} from './plan-types.js'
export type { FilePiece, ReadPlan } from './read-plan.js'
export { RunningRecovery } from './running.js'
export { Salvage } from './salvage.js'
export type { MissingParts } from './saved-blocks.js'
export type { SavedEntry, SavedFiles } from './saved-files.js'
export { snapshotFiles } from './snapshot-files.js'
export { inspectSources, kindOfFolder, type Sources } from './sources.js'
export { findUnnamedFiles, PART_SUFFIX } from './unnamed-files.js'
