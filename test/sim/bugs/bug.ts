import type { Patch } from '../bundle.js'
import type { CheckName } from '../check-names.js'

/** A deliberate bug of a kind that people really make. */
export interface Mutation {
  name: string
  patches: readonly Patch[]
  /**
   * The search begins here, because earlier seeds don't have the kind of fault that reveals the
   * bug. @default 1
   */
  firstSeed?: number
  /**
   * The last seed of the search, for a bug that few seeds reveal. @default that of its simulator
   */
  seedsMax?: number
}

/** A deliberate bug in Raft or the state machine, and the check that finds it. */
export interface Bug extends Mutation {
  /** Describes the effect of the bug, and names a real case if there is one. */
  story: string
  /** The check that finds it. */
  by: CheckName
  /**
   * Checks that would find the bug a little later. They are switched off too in the run that shows
   * that the bug survives without `by`.
   */
  also?: readonly CheckName[]
  /** The scenario in which the bug is found; by default it is found in random runs. */
  scenario?: string
  /** Whether it is found in random runs of the core alone. */
  core?: boolean
}

/** A bug that needs one change. */
export function patch(file: string, find: string, replace: string): Patch[] {
  return [{ file, find, replace }]
}
