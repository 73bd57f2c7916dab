/**
 * Recovers files without the cluster that stored them: from the disks of dead nodes, from a vault,
 * or from an exported history.
 *
 * Goals: all recovered data is verified, and anything missing is reported.
 * Non-goals: repairs in a running cluster, which are the job of the healing module.
 */
export { HistoryArchive } from './archive.js'
export type { FilePiece, ReadPlan } from './read-plan.js'
export { Salvage } from './salvage.js'
export type { MissingParts } from './saved-blocks.js'
export type { SavedEntry, SavedFiles } from './saved-files.js'
export { snapshotFiles } from './snapshot-files.js'
export { findUnnamedFiles, PART_SUFFIX } from './unnamed-files.js'
