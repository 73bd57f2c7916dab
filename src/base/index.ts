/**
 * The basis of all other modules: errors, lifecycle, cancellation, clocks, randomness, queues, batches, concurrency and
 * rate limits, streams, background workers, the memory budget, checksums, commands in hints, and the format version.
 *
 * Goals: one error type with one table of codes; cancellation through all layers; time and
 * randomness that can be replaced in tests.
 * Non-goals: helpers. A function that only one module needs belongs in that module.
 */
export * from './abort.js'
export * from './bandwidth.js'
export { Batcher } from './batcher.js'
export { batches, runs } from './batches.js'
export * from './clock.js'
export * from './command-form.js'
export * from './copy-bytes.js'
export { crc32, crc32c } from './crc.js'
export * from './disk-rest.js'
export * from './errors.js'
export { EventQueue, everyMs, RunningOperations, streamEvents } from './events.js'
export * from './fair-limit.js'
export * from './format.js'
export * from './free-memory.js'
export * from './human-bytes.js'
export * from './lifecycle.js'
export * from './limit.js'
export * from './majority.js'
export * from './memory-budget.js'
export * from './messages.js'
export { nameMatcher, SEARCH_CHARACTERS_MAX } from './name-matcher.js'
export type { PacedWorkerComponents } from './paced-worker.js'
export * from './paced-worker.js'
export { WorkerPart } from './paced-worker.js'
export { grouped, plural } from './plural.js'
export * from './random.js'
export * from './read-ahead.js'
export * from './secrets.js'
export * from './serial-queue.js'
export * from './sparse.js'
export { StreamPieces } from './stream-pieces.js'
export { syncFolder } from './sync-folder.js'
export type * from './table.js'
export type { Table } from './table.js'
export * from './turns.js'
export * from './worker-registry.js'
