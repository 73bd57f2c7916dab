/**
 * The foundation that all other modules build on: errors, lifecycle, cancellation, clocks,
 * randomness, queues, batching, concurrency and rate limits, streams, background workers, the
 * memory budget, checksums, durable small files, commands in hints, and the format version.
 *
 * Goals: one error type with one table of codes, cancellation through all layers, and time and
 * randomness that tests can replace.
 *
 * Non-goals: a collection of general helpers. A function that only one module needs belongs in that
 * module.
 */
export * from './abort.js'
export * from './bandwidth.js'
export { Batcher, firstUpTo } from './batcher.js'
export { batches, runs } from './batches.js'
export * from './byte-window.js'
export * from './cgroup-memory.js'
export * from './clock.js'
export * from './command-form.js'
export { parseConflictName } from './conflict-names.js'
export * from './copy-bytes.js'
export { crc32, crc32c } from './crc.js'
export { Deadline, timeoutError, withDeadline } from './deadline.js'
export * from './disk-list-file.js'
export * from './disk-rest.js'
export * from './errors.js'
export { EventQueue, everyMs, RunningOperations, streamEvents } from './events.js'
export * from './fair-limit.js'
export * from './file-system-space.js'
export * from './format.js'
export * from './free-memory.js'
export { shownFreeBytes, UNKNOWN_FREE_BYTES } from './free-space.js'
export * from './human-bytes.js'
export { IGNORE_FILE } from './ignore-file.js'
export * from './lifecycle.js'
export * from './limit.js'
export * from './link-lifetime.js'
export * from './majority.js'
export * from './memory-budget.js'
export * from './messages.js'
export * from './mirrored-file.js'
export * from './mount-table.js'
export { checkNameLabel, isNameLabel, joinLabel, splitLabel } from './name-label.js'
export { likeMatcher, SEARCH_CHARACTERS_MAX, searchMatcher } from './name-matcher.js'
export * from './owned-files.js'
export type { PacedWorkerComponents } from './paced-worker.js'
export * from './paced-worker.js'
export { WorkerPart } from './paced-worker.js'
export {
  captureTimeOf,
  datedCompanions,
  isMediaName,
  itemsOf,
  mayBeInItem,
  roleOf,
  VARIANT_ROLES,
} from './photo-items.js'
export { grouped, plural } from './plural.js'
export * from './processes.js'
export * from './random.js'
export * from './read-ahead.js'
export * from './rename.js'
export { Retries } from './retries.js'
export * from './round-robin-queue.js'
export * from './secrets.js'
export * from './serial-queue.js'
export * from './single-executable.js'
export * from './sparse.js'
export { StreamPieces } from './stream-pieces.js'
export { syncFolder } from './sync-folder.js'
export * from './system-names.js'
export type * from './table.js'
export type { Table } from './table.js'
export * from './tree-read-ahead.js'
export * from './turns.js'
export * from './vault-scope.js'
export * from './versions.js'
export * from './worker-registry.js'
export { writeFileDurably } from './write-file.js'
export * from './write-scope.js'
export * from './write-watch.js'
