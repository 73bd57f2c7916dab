/**
 * Opens LevelDB databases, and handles full disks and corrupt files.
 *
 * Goals: errors say what is wrong (disk full, corrupt, in use); corruption is detected before
 * LevelDB hides it or crashes on it; intact data can be read without LevelDB; a database recovers
 * automatically once a full disk has free space again.
 *
 * Non-goals: defining what a database stores. Each module decides that for itself.
 *
 * @example
 * const db = await openLevel(() => reopeningLevel(path, encodings), path)
 */
export * from './database.js'
export { DELETED, deleteLevel, sweepDeletedLevels } from './deletion.js'
export { destroyLevel, durableLevel } from './durable-level.js'
export { copyReadable, fileReader, readWholeFile } from './file-reader.js'
export { guardDatabases } from './guards.js'
export { linkedCopy } from './linked-copy.js'
export { fileNameOf, type ListedTable, listTables } from './manifest.js'
export { BOTH_COPIES, MIRROR, mirroredLevel } from './mirrored.js'
export { OpenTables, type TableFile } from './open-tables.js'
export { type ReopeningLevel, reopeningLevel } from './reopening.js'
export {
  type ChangedRange,
  deleteLostFiles,
  hasReturnedTables,
  overlappingTables,
  type RepairOptions,
  repairLevel,
  retryLostFiles,
} from './repair.js'
export { remedyFor } from './requirements.js'
export {
  finishReplacing,
  type Losses,
  readableRows,
  replaceLevel,
  salvageLevel,
} from './salvage.js'
export { corruptDatabase, missingLevelFiles, scanLevel } from './scan.js'
export { fileBytes, levelBytes } from './size.js'
export { isIntactTable } from './table.js'
export {
  type KeySpan,
  notedLogEnd,
  type OpenChecked,
  onCorruptTable,
  openFullyChecked,
  openScrubbed,
  type Scrubbed,
  type ScrubbedDb,
  type ScrubOptions,
  TableScrubber,
} from './table-scrubber.js'
export { tryLevel } from './trial.js'
export { wholePage } from './whole-page.js'
export { writeBatch } from './write-batch.js'
