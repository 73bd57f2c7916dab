/** Coordinates the members that send notifications, through their reports. */
import { type AbortOptions, HOUR_MS, MINUTE_MS } from '../../base/index.js'
import { NEVER, PROBLEM_KINDS, type Problem } from '../../health/index.js'
import type { Cluster, NodeRecord, NodeReports } from '../../metadata/index.js'
import type { DiskLabels } from './disk-labels.js'
import type { Situation } from './notifications.js'
import type { ProblemList } from './problem-list.js'

export interface AlertTurnsComponents {
  problems: Pick<ProblemList, 'current' | 'isInformed' | 'confirmsEnd'>
  cluster: Pick<Cluster, 'brief'>
  records(): readonly NodeRecord[]
  reports: Pick<NodeReports, 'of' | 'refresh'>
  labels?: Pick<DiskLabels, 'of'>
  /** Whether `recover` is working on this member. */
  isRecovering?(): boolean
}

/** How long each member waits for the one before it. It covers a poll and a slow receiver. */
const TURN_MS = 25_000
/** Members further back share the last turn, so that a large cluster does not wait for hours. */
const TURNS_MAX = 6
/**
 * How long the claims of a silent member are respected. After that, another member raises its
 * problems again, and so becomes the one that clears them.
 */
const CLAIM_MS = 15 * MINUTE_MS
/** How long a machine that `recover` has stopped may stay silent before it counts as offline. */
const RECOVERY_SILENT_MS = 15 * MINUTE_MS
/**
 * Additional delay during a recovery, for the problems that one of its steps may have caused. It is
 * finite, because a disk can really fail during a download that takes days.
 */
const RECOVERY_DELAY_MS = HOUR_MS

/** Tells an alert sender when it is this member's turn, and what the others have raised. */
export class AlertTurns {
  readonly #components: AlertTurnsComponents
  readonly #peerId: string

  constructor(components: AlertTurnsComponents, { peerId }: { peerId: string }) {
    this.#components = components
    this.#peerId = peerId
  }

  /** Id of the cluster that the notifications are about. */
  get clusterId(): string {
    return this.#components.cluster.brief().id
  }

  /** Exchanges reports now, if possible, so that the claims on both sides are current. */
  async exchange(options: AbortOptions): Promise<void> {
    await this.#components.reports.refresh(options).catch(() => options.signal?.throwIfAborted())
  }

  /**
   * Returns the current situation.
   * @param claimOf returns the number that stands for a problem on the sender's channel
   */
  situation(claimOf: (id: string) => number): Situation {
    const { problems: list, records, reports } = this.#components
    const problems = list.current()
    const claims = records().flatMap(({ peerId }) => {
      const report = peerId === this.#peerId ? undefined : reports.of(peerId)
      return report !== undefined && report.ageMs < CLAIM_MS ? (report.health?.claims ?? []) : []
    })
    return {
      problems,
      turnMs: this.#turnMs(),
      holdMs: this.#recoveryDelay(),
      hardwareOf: (problem) => this.#components.labels?.of(problem),
      isRaisedElsewhere: (id) => claims.includes(claimOf(id)),
      isInformed: list.isInformed(problems),
      confirmsEnd: ({ alert, ...raised }) => list.confirmsEnd({ ...raised, code: alert.code }),
    }
  }

  /**
   * Returns how much longer each problem must last because `recover` is running. A machine that is
   * being recovered has a distorted view of everything, and the others of that machine and the drive.
   */
  #recoveryDelay(): (problem: Problem) => number {
    const { records, reports, isRecovering } = this.#components
    const machines = records().flatMap(({ peerId, machine = peerId }) => {
      const { health, ageMs = 0 } = (peerId !== this.#peerId && reports.of(peerId)) || {}
      return health?.isRecovering && ageMs < RECOVERY_SILENT_MS ? machine : []
    })
    const own = records().find(({ peerId }) => peerId === this.#peerId)?.machine ?? this.#peerId
    const isHere = isRecovering?.() === true || machines.includes(own)
    return ({ code, place }) => {
      const isThere = place === undefined ? machines.length > 0 : machines.includes(place.machine)
      if (!isHere && !isThere) return 0
      return PROBLEM_KINDS.get(code)?.isRecoveryStep ? NEVER : RECOVERY_DELAY_MS
    }
  }

  #turnMs(): number {
    const { cluster, records } = this.#components
    const { leader } = cluster.brief()
    const rank = ({ peerId, machine, kind }: NodeRecord) =>
      machine !== undefined ? 3 : peerId === leader ? 0 : kind === 'part-time' ? 2 : 1
    const order = records()
      .filter(({ peerId, state }) => state === 'online' || peerId === this.#peerId)
      .sort((a, b) => rank(a) - rank(b) || (a.peerId < b.peerId ? -1 : 1))
    const turn = order.findIndex(({ peerId }) => peerId === this.#peerId)
    return Math.min(TURNS_MAX, Math.max(0, turn)) * TURN_MS
  }
}
