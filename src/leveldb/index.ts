/**
 * Opens LevelDB databases, and handles full disks and damaged files.
 *
 * Goals: errors that say what is wrong (disk full, damaged, in use); damage is found before LevelDB
 * hides it; a database works again by itself once a full disk has free space.
 * Non-goals: what is stored in a database. Each module decides that itself.
 *
 * @example
 * const db = await openLevel(() => reopeningLevel(path, encodings), path)
 */
export * from './database.js'
export { linkedCopy } from './linked-copy.js'
export { BOTH_COPIES, MIRROR, mirroredLevel } from './mirrored.js'
export { OpenTables, type TableFile } from './open-tables.js'
export { type ReopeningLevel, reopeningLevel } from './reopening.js'
export { damagedLevelFiles, listTables, ManifestError } from './scan.js'
export { fileBytes, levelBytes } from './size.js'
export {
  type KeySpan,
  type OpenChecked,
  openFullyChecked,
  type ScrubbedDb,
  TableScrubber,
} from './table-scrubber.js'
export { wholePage } from './whole-page.js'
export { writeBatch } from './write-batch.js'
