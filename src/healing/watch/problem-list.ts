/** Feeds `currentProblems` with this member's sources and the reports of the other members. */
import {
  type AbortOptions,
  MINUTE_MS,
  PacedWorker,
  type Part,
  untilMultipleOf,
  WorkerPart,
  type WorkerRegistry,
} from '../../base/index.js'
import {
  currentProblems,
  type DescribedProblem,
  type Fact,
  type Place,
  PROBLEM_KINDS,
  type Problem,
  ProblemSources,
} from '../../health/index.js'
import { memberTitle, type NodeRecord, type NodeReports } from '../../metadata/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import type { DiskLabels } from './disk-labels.js'

export interface ProblemListComponents extends WorkerComponents {
  /** Returns the node records, with the states that this node observes if there is no leader. */
  records(): readonly NodeRecord[]
  /** Returns the place of this member, which may have no record yet. */
  self(): Place
  reports: Pick<NodeReports, 'of' | 'pull'>
  workers: Pick<WorkerRegistry, 'retryFailing'>
  labels?: Pick<DiskLabels, 'learn'>
}

/**
 * Age above which a report no longer describes its member. In an idle cluster, a report takes up to
 * 30 seconds to reach a member through the leader.
 */
const REPORT_CURRENT_MS = MINUTE_MS
/** Time that a restarted member needs to detect its problems again. */
const REDETECT_MS = MINUTE_MS
/** Matches the pace of the other idle workers, so that the process wakes once for all of them. */
const POLL_MS = 15_000
/** While this member has one of these problems, its view of the drive is incomplete. */
const BLINDING = ['starting', 'state-loading', 'check-failed', 'replica-stopped']

/** The list of problems on one member. Every outlet reads it from here. */
export class ProblemList extends WorkerPart implements Part {
  readonly serviceId = 'problems'
  /** Sources of facts about this member. They are polled for every report. */
  readonly local = new ProblemSources()
  /** Sources of facts that every member derives for itself. */
  readonly derived = new ProblemSources()
  protected readonly worker: PacedWorker
  readonly #components: ProblemListComponents
  #previousIds: string[] = []

  constructor(components: ProblemListComponents) {
    super()
    this.#components = components
    this.worker = new PacedWorker(components, async () => this.#poll(), {
      name: this.serviceId,
      delayMs: POLL_MS,
    })
  }

  /**
   * Returns all problems from memory, most urgent first, including advice and superseded problems.
   * @param extra facts that the caller has found by probing
   */
  current(extra: readonly Fact[] = []): Problem[] {
    const reports = this.#online().map(
      ({ peerId }) => [peerId, this.#reportOf(peerId)?.health?.problems ?? []] as const,
    )
    return this.#merge([...this.local.facts(), ...this.derived.facts(), ...extra], new Map(reports))
  }

  /** Returns the problems for this member's report, most urgent first. */
  toReport(): DescribedProblem[] {
    return this.#merge(this.local.facts(), new Map()).filter(
      ({ origin }) => origin === 'member' || origin === 'peer',
    )
  }

  /** Returns a fact for each member that is online, but whose problems are not fully known. */
  unknownMembers(): Fact[] {
    const records = this.#components.records()
    return this.#online().flatMap(({ peerId: member, machine = member }): Fact[] => {
      const report = this.#reportOf(member)
      if (report?.health?.omitted === 0) return []
      const about = { member, name: memberTitle(records, machine) }
      if (report?.health === undefined)
        return [{ code: 'member-unknown', ...about, title: memberTitle(records, member) }]
      return [{ code: 'problems-omitted', ...about, count: report.health.omitted }]
    })
  }

  /**
   * Fetches fresh reports from this machine's disks, and from members that have none. It takes at
   * most a few seconds, even if they don't respond.
   */
  async refresh(options: AbortOptions = {}): Promise<void> {
    const { reports, self } = this.#components
    const wanted = this.#online().filter(
      ({ peerId, machine }) => machine === self().member || this.#reportOf(peerId) === undefined,
    )
    await reports.pull(
      wanted.map(({ peerId }) => peerId),
      options,
    )
  }

  /** Checks whether this member's view is complete enough to tell that any problem has ended. */
  isInformed(current: readonly Problem[]): boolean {
    if (this.#uptimeMs(this.#components.self().member) < REDETECT_MS) return false
    return !current.some(({ code, isReported }) => !isReported && BLINDING.includes(code))
  }

  /**
   * Checks whether a problem that is no longer listed has really ended. It may only be absent
   * because the member that would detect it is offline or has just started.
   */
  confirmsEnd({ code, origin, place }: Pick<Problem, 'code' | 'origin' | 'place'>): boolean {
    const { records, self } = this.#components
    const redetectMs = REDETECT_MS + (PROBLEM_KINDS.get(code)?.detectionMs ?? 0)
    if (this.#uptimeMs(self().member) < redetectMs) return false
    const record = records().find(({ peerId }) => peerId === place?.member)
    if (record === undefined || record.state === 'removed') return true
    if (record.peerId === self().member) return true
    const report = record.state === 'online' ? this.#reportOf(record.peerId) : undefined
    if (origin === 'drive') return report !== undefined
    return report?.health?.omitted === 0 && this.#uptimeMs(record.peerId) >= redetectMs
  }

  #uptimeMs(member: string): number {
    return this.#reportOf(member)?.machine?.uptimeMs ?? 0
  }

  #merge(facts: Fact[], reports: Map<string, readonly DescribedProblem[]>): Problem[] {
    const self = this.#components.self()
    const placeOf = (member: string): Place => {
      if (member === self.member) return self
      const records = this.#components.records()
      const { machine = member, diskPath } = records.find(({ peerId }) => peerId === member) ?? {}
      return { member, machine, name: memberTitle(records, machine), diskPath }
    }
    return currentProblems({ self: self.member, facts, reports, placeOf })
  }

  /**
   * Returns the other members that are running. A member whose replica has stopped is offline in
   * the state, but still reports why.
   */
  #online(): NodeRecord[] {
    const { records, self, reports } = this.#components
    const { member } = self()
    return records().filter(
      ({ peerId, state }) =>
        peerId !== member &&
        (state === 'online' || (state !== 'removed' && reportsProblems(reports.of(peerId)))),
    )
  }

  #reportOf(peerId: string) {
    const report = this.#components.reports.of(peerId)
    return report !== undefined && report.ageMs < REPORT_CURRENT_MS ? report : undefined
  }

  /**
   * Retries the failing workers whenever a problem has ended. It may have been their cause, and
   * they would otherwise be reported until their backoff expires.
   */
  #poll(): number {
    const ids = this.current().map(({ id }) => id)
    if (this.#previousIds.some((id) => !ids.includes(id))) this.#components.workers.retryFailing()
    this.#previousIds = ids
    this.#components.labels?.learn()
    return untilMultipleOf(POLL_MS, this.#components.clock)
  }
}

/** A member with problems reports every few seconds, so a longer silence means that it is off. */
function reportsProblems(report: ReturnType<NodeReports['of']>): boolean {
  return report !== undefined && report.ageMs < POLL_MS && (report.health?.problems.length ?? 0) > 0
}
