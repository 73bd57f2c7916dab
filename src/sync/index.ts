/**
 * Two-way sync, which keeps local folders identical to folders of the cluster. It is a client of
 * the API, whether it runs on a device or on a node.
 *
 * Goals: nothing that a user has saved is lost, no matter when a process dies. A file that cannot
 * be synced does not block other files.
 *
 * Non-goals: resolving conflicts by timestamps; merging the contents of files.
 *
 * `plan/` decides what to do, without any I/O. `engine/` scans and acts through the interfaces in
 * `engine/ports.ts`, which `adapters/` implements. `pairs/` stores the settings and schedules the
 * passes.
 *
 * @example
 * const files = new PairFiles(dataDir)
 * const report = await new PairSync({ client, files, device: 'laptop' }, files.read(id)!).pass()
 */
export type { Halt, MassChange, PassProgress, PassReport, PlannedStep } from './engine/index.js'
export {
  answerTo,
  isPattern,
  needsPlanConfirmation,
  PathFilter,
} from './engine/index.js'
export * from './pairs/index.js'
