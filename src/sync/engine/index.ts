/** Scans both sides of a pair, carries out plans, and saves the tree. It reaches the outside only through `ports.ts`. */
export { SyncEngine } from './engine.js'
export type * from './ports.js'
export type * from './report.js'
