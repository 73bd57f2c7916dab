/**
 * The engine of two-way sync: keeps a local folder and a folder of the cluster equal. No command uses it yet; only the
 * simulator runs it.
 *
 * Goals: nothing that a user has saved is lost, whenever a process ends; one file that can't be synced holds up no other.
 * Non-goals: deciding by clocks; merging the contents of files.
 *
 * `plan/` decides (pure), and `engine/` looks and acts through the interfaces in `engine/ports.ts`.
 *
 * @example
 * const report = await new SyncEngine({ disk, remote, clock, newId }, pair).pass(store)
 */
export { SyncEngine } from './engine/index.js'
