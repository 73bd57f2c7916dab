/** The filters and formats that the outlets apply to the list of problems. */
import { commandsIn } from '../base/index.js'
import { AUDIENCES, type Audience, type DescribedProblem, type Problem } from './problem.js'

/** A problem as the web app, mail and webhooks show it. */
export interface Alert {
  /** Stays the same for as long as the cause persists. */
  id: string
  code: string
  level: 'warning' | 'critical'
  message: string
  hint: string
  /** Peer id of the affected machine. Empty if the alert is not about a single machine. */
  node: string
}

type PlacedProblem = DescribedProblem & Partial<Pick<Problem, 'place'>>

/** Checks whether a problem needs attention: it is neither advice nor explained by another one. */
export function isListed({ severity, isSuperseded }: Problem): boolean {
  return severity !== 'advice' && !isSuperseded
}

/** Returns the problems that a caller in the given audience may see. */
export function visibleTo(audience: Audience, problems: readonly Problem[]): Problem[] {
  return problems.filter((each) => AUDIENCES.indexOf(each.audience) <= AUDIENCES.indexOf(audience))
}

/**
 * Returns the message and hint for a reader on the given machine. They say where the problem is
 * and where to run its commands, unless that is on this machine.
 *
 * @param machine peer id of the reader's machine, or undefined if the reader may be anywhere
 */
export function textOn(
  machine: string | undefined,
  { origin, place, message, hint }: PlacedProblem,
): { message: string; hint: string } {
  if (place === undefined || origin === 'drive' || origin === 'peer') return { message, hint }
  const { name, diskPath } = place
  if (place.machine === machine)
    return { message: diskPath ? `on the disk holding ${diskPath}, ${message}` : message, hint }
  // `completeCommands` recognizes a command for another machine by the start of its clause.
  const located = (clause: string, at: number) =>
    at === 0 || commandsIn(clause).length > 0 ? `on ${name}, ${clause}` : clause
  return {
    message: `On ${name}${diskPath ? ` (disk ${diskPath})` : ''}, ${message}`,
    hint: hint === '' ? '' : hint.split('; ').map(located).join('; '),
  }
}

/**
 * Converts a problem to an alert. Its message always identifies the machine.
 * @param machine peer id of the machine whose commands need no "on NAME"
 */
export function alertOf(problem: PlacedProblem, machine?: string): Alert {
  const { id, code, severity, origin, place } = problem
  return {
    id,
    code,
    level: severity === 'critical' ? 'critical' : 'warning',
    message: textOn(undefined, problem).message,
    hint: textOn(machine, problem).hint,
    node: origin === 'peer' ? '' : (place?.machine ?? ''),
  }
}
