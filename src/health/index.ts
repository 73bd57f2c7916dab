/**
 * The list of problems: the only place that decides what is wrong, how serious it is and who is
 * told.
 *
 * Components report facts. The table in `kinds.ts` gives each fact its severity, message and
 * remedy, and `currentProblems` merges them with the reports of other members. `status`, `/health`,
 * the web app, notifications and metrics only filter the result.
 *
 * Non-goals: detecting or repairing anything. This module does no I/O.
 *
 * See docs/internals/healing.md#how-health-is-computed.
 */
export { currentProblems, describe } from './current.js'
export {
  type Fact,
  MOVE_STUCK_MS,
  OFFLOAD_STUCK_MS,
  PROBLEM_KINDS,
  REPAIR_STUCK_MS,
} from './kinds.js'
export { type Alert, alertOf, isListed, textOn, visibleTo } from './outlets.js'
export {
  type DescribedProblem,
  NEVER,
  type Place,
  type Problem,
} from './problem.js'
export { ProblemSources } from './sources.js'
export { subjectOf } from './subject.js'
