/** Pure functions that turn facts and the reports of other members into the list of problems. */
import { redactSecrets } from '../base/index.js'
import { type Fact, PROBLEM_KINDS } from './kinds.js'
import {
  AUDIENCES,
  type DescribedProblem,
  type Place,
  type Problem,
  SEVERITIES,
} from './problem.js'

export interface ProblemsInput {
  /** Peer id of this member. */
  self: string
  /** The facts that this member has detected or derived. */
  facts: readonly Fact[]
  /** The problems in the current reports of other members, keyed by peer id. */
  reports: ReadonlyMap<string, readonly DescribedProblem[]>
  placeOf(peerId: string): Place
}

const TABLE_ORDER = new Map([...PROBLEM_KINDS.keys()].map((code, at) => [code, at]))

/**
 * Combines a fact with its row of the table.
 * @param place the member that the fact is about, unless it is about the whole drive
 */
export function describe(fact: Fact, place?: Place): DescribedProblem {
  const { code, subject = '', disk = place?.diskPath ?? '' } = fact
  const kind = PROBLEM_KINDS.get(code)!
  const { origin, severity, audience, serviceId, failsHealth, delayMs, action } = kind
  const parts = { CODE: code, SUBJECT: subject, MEMBER: place?.member, MACHINE: place?.machine }
  return {
    code,
    id: kind.id.replace(/[A-Z]+/g, (part) => parts[part as keyof typeof parts] ?? ''),
    subject,
    disk,
    origin,
    severity,
    audience,
    serviceId,
    failsHealth,
    delayMs,
    action,
    message: redactSecrets(kind.message(fact as never)),
    hint: kind.hint(fact as never),
    ...('count' in fact && { count: fact.count }),
  }
}

/** Returns all current problems, most urgent first, including the superseded ones. */
export function currentProblems({ self, facts, reports, placeOf }: ProblemsInput): Problem[] {
  const here = placeOf(self)
  const entry = (described: DescribedProblem, place: Place | undefined, isReported: boolean) => {
    // A newer member may send values that this version doesn't know.
    const severity = SEVERITIES.find((each) => each === described.severity) ?? 'warning'
    const audience = AUDIENCES.find((each) => each === described.audience) ?? 'admins'
    const isElsewhere = place !== undefined && place.machine !== here.machine
    return {
      ...described,
      severity,
      // Limited users learn only about the member that they use.
      audience: isReported && audience === 'users' ? 'readers' : audience,
      serviceId: isElsewhere ? 'cluster' : described.serviceId,
      failsHealth: described.failsHealth && !isElsewhere,
      place,
      isReported,
      isSuperseded: false,
    } satisfies Problem
  }
  const all = facts.map((fact): Problem => {
    const member = PROBLEM_KINDS.get(fact.code)!.origin === 'drive' ? fact.member : self
    const place = member === undefined ? undefined : placeOf(member)
    return entry(describe(fact, place), place, false)
  })
  for (const [member, problems] of reports)
    for (const problem of problems) all.push(entry(problem, placeOf(member), true))
  all.sort(byUrgency)
  const listed = new Set<string>()
  for (const problem of all) {
    problem.isSuperseded = listed.has(problem.id) || hasCauseIn(all, problem)
    if (!problem.isSuperseded) listed.add(problem.id)
  }
  return all
}

function byUrgency(a: Problem, b: Problem): number {
  const row = ({ code }: Problem) => TABLE_ORDER.get(code) ?? TABLE_ORDER.size
  return SEVERITIES.indexOf(a.severity) - SEVERITIES.indexOf(b.severity) || row(a) - row(b)
}

function hasCauseIn(all: readonly Problem[], { code, place, subject }: Problem): boolean {
  const { supersededBy = [], supersededAnywhereBy = [] } = PROBLEM_KINDS.get(code) ?? {}
  const isAboutSame = (cause: Problem) =>
    cause.place?.member === place?.member &&
    (cause.subject === subject || cause.subject === '' || subject === '')
  return all.some(
    (cause) =>
      supersededAnywhereBy.includes(cause.code) ||
      (supersededBy.includes(cause.code) && isAboutSame(cause)),
  )
}
