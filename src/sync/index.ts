/**
 * Two-way sync: keeps local folders and folders of the cluster equal. It is a client of the API, on a device as on a node.
 *
 * Goals: nothing that a user has saved is lost, whenever a process ends; one file that can't be synced holds up no other.
 * Non-goals: deciding by clocks; merging the contents of files.
 *
 * `plan/` decides (pure). `engine/` looks and acts through the interfaces in `engine/ports.ts`, which `adapters/`
 * implements. `pairs/` keeps the settings, and decides when a pass runs.
 *
 * @example
 * const files = new PairFiles(dataDir)
 * const report = await new PairSync({ client, files, device: 'laptop' }, files.read(id)!).pass()
 */
export type { Halt, MassChange, PassProgress, PassReport, PlannedStep } from './engine/index.js'
export {
  answerTo,
  isPattern,
  NAS_PATTERNS,
  needsPlanConfirmation,
  PathFilter,
} from './engine/index.js'
export * from './pairs/index.js'
