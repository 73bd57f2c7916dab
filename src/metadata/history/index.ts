/** Reads, compares, restores, exports and purges earlier states of the metadata. */
export { type CoveredFile, CoveredFiles } from './covered-files.js'
export { checkExported, fileIdsOf, lastSealed, type SavedHistory } from './export.js'
export { History } from './history.js'
export {
  checkNoSharedFolders,
  holdsFiles,
  holdsPins,
  importNamespace,
  importPins,
} from './import.js'
export { type ContentUse, type KeptFile, KeptFiles } from './kept-files.js'
export { keyOfWords, secretOfWords, wordsOfKey } from './key-words.js'
export { MemberKeys } from './member-keys.js'
export {
  type Branch,
  type NewerEntry,
  type NewerSummary,
  newerEntries,
  summarizeNewer,
} from './newer-entries.js'
export { PageCalls } from './page-calls.js'
export { SealedView } from './past-view.js'
export { restoreEntry } from './restore.js'
export {
  type Detour,
  type NamesakeOptions,
  noSafePlace,
  pinnedPlace,
  RestorePlaces,
} from './restore-places.js'
export { applyRetentionSettings, retentionSettingsOf } from './retention-settings.js'
export { sealSchedule } from './seal-schedule.js'
export { type SealedFiles, sealedAmong, sealedBelow } from './sealed-files.js'
