/** Filters the list of problems for a caller, and converts it to the messages of the API. */
import { commandsIn } from '../../base/index.js'
import type { WatchedCluster } from '../../healing/index.js'
import { alertOf, isListed, type Problem, textOn, visibleTo } from '../../health/index.js'
import type { NodeHealth } from '../services.js'
import { type Principal, seesEverything } from './principal.js'

function problemsFor(principal: Principal, problems: readonly Problem[]): Problem[] {
  const unlimited = principal.verbs.has('manage') ? 'admins' : 'readers'
  const visible = visibleTo(seesEverything(principal) ? unlimited : 'users', problems)
  return visible.filter(({ isSuperseded }) => !isSuperseded)
}

/**
 * Returns the health for `status` and `/health`. A caller who is limited to some folders gets no
 * problems.
 */
export function healthFor(principal: Principal, health: NodeHealth) {
  const { ok, failuresTolerated, summary = '', peerId } = health
  const visible = seesEverything(principal) ? problemsFor(principal, health.problems) : []
  const shown = visible.map((problem) => {
    const { serviceId, code, severity, disk, action } = problem
    const { id, node } = alertOf(problem)
    const remedy = { action, commands: commandsIn(problem.hint) }
    return { serviceId, ...textOn(peerId, problem), code, id, severity, node, disk, remedy }
  })
  return {
    ok,
    failuresTolerated,
    summary,
    problems: shown.filter(({ severity }) => severity !== 'advice'),
    advice: shown.filter(({ severity }) => severity === 'advice'),
  }
}

/**
 * Returns the health for anonymous and limited callers of `/health`, which only shows the affected
 * components. Messages may contain paths and names, and behind a proxy even a local caller may be
 * untrusted.
 */
export function redactedHealth({ ok, failuresTolerated, anonymousSummary, problems }: NodeHealth) {
  const services = visibleTo('readers', problems)
    .filter((each) => isListed(each) && (each.failsHealth || !each.isReported))
    .map(({ serviceId }) => serviceId)
  const redacted = [...new Set(services)].map((serviceId) => ({
    serviceId,
    message: 'details are only shown with a token',
    hint: 'run: dps-node status',
  }))
  return { ok, failuresTolerated, summary: anonymousSummary, problems: redacted }
}

/** Returns the warnings of `cluster status`: the problems, and the advice about the members. */
export function warningsFor(principal: Principal, peerId: string, problems: readonly Problem[]) {
  return problemsFor(principal, problems)
    .filter((problem) => isListed(problem) || problem.serviceId === 'cluster')
    .map((problem) => ({ ...textOn(peerId, problem), code: problem.code }))
}

/** Returns the state of the cluster for dashboards, with its problems as alerts. */
export function clusterFor(principal: Principal, { problems, ...cluster }: WatchedCluster) {
  const listed = problemsFor(principal, problems).filter(isListed)
  return { ...cluster, alerts: listed.map((problem) => alertOf(problem, cluster.peerId)) }
}
