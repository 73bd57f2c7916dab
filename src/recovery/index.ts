/**
 * Gets files back without the cluster that had them: from the disks of dead nodes, or from an export.
 *
 * Goals: everything is verified, and what is missing is named.
 * Non-goals: repairs in a running cluster (healing).
 */
export { type ExportedContents, HistoryArchive } from './archive.js'
export { type MissingParts, Salvage, type SavedEntry } from './salvage.js'
