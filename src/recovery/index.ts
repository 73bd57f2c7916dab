/**
 * Gets files back without the cluster that had them: from the disks of dead nodes, a vault, or an export.
 *
 * Goals: everything is verified, and what is missing is named.
 * Non-goals: repairs in a running cluster (healing).
 */
export { HistoryArchive } from './archive.js'
export type { FilePiece, ReadPlan } from './read-plan.js'
export { Salvage } from './salvage.js'
export type { MissingParts } from './saved-blocks.js'
export type { SavedEntry, SavedFiles } from './saved-files.js'
export { snapshotFiles } from './snapshot-files.js'
export { findUnnamedFiles, PART_SUFFIX } from './unnamed-files.js'
