/**
 * Exchanges reports about disk space and problems. Every member sends its own to the leader every
 * few seconds and receives the reports of all other members in the response. This lets each member
 * compute how many node failures the cluster can tolerate, and lets a new leader choose holders
 * immediately. The reports are not part of the replicated state.
 *
 * While there is no leader, members report to all voters, and the age of a report shows which
 * members are still reachable. A disk member also reports to its host, so that a machine knows its
 * own problems regardless of the leader.
 */

import {
  type AbortOptions,
  DpsError,
  type MonotonicClock,
  PacedWorker,
  type Part,
  withoutPauses,
} from '../../base/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import { peerOf } from '../../raft/index.js'
import { CLUSTER_METHOD, type ClusterCall, type ClusterNetwork } from '../client/index.js'
import {
  type ClusterMembers,
  decodeReportRequest,
  decodeReports,
  encodeReportRequest,
  encodeReports,
  type NodeReport,
} from '../members/index.js'

export type OwnReport = Omit<NodeReport, 'peerId' | 'ageMs'>

export type Restoring = Pick<NodeReport, 'isRestoring' | 'lacksRoomToRestore' | 'mayRecall'>

export interface NodeReportsComponents extends WorkerComponents {
  /** Provides the id of the current cluster and the peer id of its leader. */
  cluster: { brief(): { id: string; leader: string | undefined } }
  members: Pick<ClusterMembers, 'isMember' | 'records' | 'configuration'>
  /** The network, or undefined if this node has none. */
  network: Pick<ClusterNetwork, 'call'> | undefined
  /**
   * Measures this node's current disk space. If it fails or hangs, the node reports a disk problem.
   */
  own(): Promise<OwnReport>
  /**
   * Returns true while a disk is hung, or is not mounted and its files have not yet been marked as
   * incomplete.
   */
  hasDiskTrouble?(): boolean
}

/**
 * Disk space assumed for a member that has not reported yet. It counts as nearly full, but can
 * still be chosen if there is no alternative.
 */
export const UNKNOWN_SPACE = { freeBytes: 1, capacityBytes: 1 }

const NEARLY_FULL_BYTES = 2 ** 30
/**
 * On small disks, the "nearly full" threshold is this fraction of the capacity instead of
 * {@link NEARLY_FULL_BYTES}.
 */
const NEARLY_FULL_SHARE = 0.01

/**
 * Checks whether a member has so little free space that it should evict the data that it doesn't
 * currently need.
 */
export function isNearlyFull(report: OwnReport): boolean {
  return report.freeBytes < nearlyFullBytes(report)
}

/** Returns the free space, in bytes, below which a member counts as nearly full. */
function nearlyFullBytes({ capacityBytes }: OwnReport): number {
  return Math.min(NEARLY_FULL_BYTES, capacityBytes * NEARLY_FULL_SHARE)
}

/**
 * Checks whether a member is idle and healthy, so that the others don't need frequent updates about
 * it.
 */
function isCalm(report: OwnReport): boolean {
  const { clientInRate = 0, clientOutRate = 0, peerRate = 0 } = report.machine ?? {}
  if (report.health?.problems.some(({ severity }) => severity === 'critical')) return false
  return report.complete && !isNearlyFull(report) && clientInRate + clientOutRate + peerRate === 0
}

/**
 * Maximum age of a report that still counts as current. The last report of an offline member says
 * nothing about its present condition.
 */
const CURRENT_MS = 20_000
const REPORT_EVERY_MS = 5_000
/** Interval between reports while there is no leader or the leader is not responding. */
const RETRY_MS = 1_000
const TIMEOUT_MS = 2_000
/**
 * Maximum time to wait for the disk measurement before sending a report. It is short because the
 * other members must keep hearing from this node.
 */
const OWN_WAIT_MS = 1_000
/** A disk is considered to be failing if measuring its free space takes this long. */
const OWN_SILENT_MS = 30_000

/**
 * Periodically sends this node's disk space report to the leader, and keeps the latest report of
 * every member.
 */
export class NodeReports implements Part {
  readonly serviceId = 'node-reports'
  readonly #components: NodeReportsComponents
  readonly #peerId: string
  readonly #worker: PacedWorker
  /** The latest report of each member, with its creation time on this node's monotonic clock. */
  readonly #latest = new Map<string, { report: NodeReport; atMs: number }>()
  /** Members that have reported having all their files at some point since this node started. */
  readonly #complete = new Set<string>()
  #startedMs = Number.POSITIVE_INFINITY
  /** The latest measurement of this node's disks. */
  #own: OwnReport | undefined
  /** The disk measurement that is in progress, if any. */
  #asking: { sinceMs: number; answered: Promise<void>; isLate?: true } | undefined
  /**
   * True if a measurement finished after the report was sent. Its result is then sent immediately,
   * without measuring again.
   */
  #hasLateAnswer = false
  readonly #awake: MonotonicClock
  #hasFailed = false
  #troubleSinceMs: number | undefined
  /**
   * Hook that returns the file ids of the objects that this node has lost and that had no other
   * holder.
   */
  findLost: () => Promise<{ current: Uint8Array[]; past: Uint8Array[] }> = async () => ({
    current: [],
    past: [],
  })
  /** Hook that reports this node's progress in restoring its files after a cluster rebuild. */
  restoring = (): Restoring => ({})
  /** Hook that returns this node's problems from memory, even while its disks hang. */
  health = (): NodeReport['health'] => undefined

  constructor(components: NodeReportsComponents, { peerId }: { peerId: string }) {
    this.#components = components
    this.#peerId = peerId
    this.#awake = withoutPauses(components.clock, OWN_SILENT_MS / 3)
    const log = components.log.child({ component: 'cluster', service_id: this.serviceId })
    this.#worker = new PacedWorker(components, (signal) => this.#report(signal), {
      name: 'member-reports',
      slowsWhenIdle: true,
      retryMinMs: RETRY_MS,
      retryMaxMs: REPORT_EVERY_MS,
      onError: (err) => log.debug({ err }, 'could not report free space to the leader'),
    })
  }

  /**
   * Starts sending reports. Call this only after this node's placements have been loaded, because a
   * report states whether the node has all its files.
   */
  async start(): Promise<void> {
    this.#startedMs = this.#components.clock.monotonicMs()
    this.#worker.start()
  }

  /** Stops sending reports. */
  stop(): Promise<void> {
    return this.#worker.stop()
  }

  /**
   * Signals that the leader or the replicated state has changed. Reports are sent less often while
   * nothing changes.
   */
  noteChange(): void {
    this.#worker.noteChange()
  }

  /**
   * Returns the latest report of a member, or undefined if it hasn't reported since this node
   * started.
   */
  of(peerId: string): NodeReport | undefined {
    const found = this.#latest.get(peerId)
    if (found === undefined || !this.#isKnown(peerId)) return undefined
    return { ...found.report, ageMs: this.#components.clock.monotonicMs() - found.atMs }
  }

  /**
   * Checks whether the cluster is full, meaning that fewer than two members have free space for
   * more files (or, in a single-node cluster, that its only member has none). Members that haven't
   * reported yet count as empty, and briefly unreachable members count with their last known free
   * space.
   */
  isClusterFull(): boolean {
    const storing = this.#components.members.records.filter(
      ({ state, kind, leaving, draining }) =>
        kind === 'full-time' && !leaving && !draining && state !== 'offline' && state !== 'removed',
    )
    const withRoom = storing.filter(({ peerId }) => {
      const report = this.of(peerId)
      return report === undefined || !isNearlyFull(report)
    })
    return withRoom.length < Math.min(2, storing.length)
  }

  /**
   * Checks whether a member has reported having all its files at some point since this node
   * started.
   */
  wasComplete(peerId: string): boolean {
    return this.#complete.has(peerId)
  }

  /** Handles a report from another member, and responds with all reports that this node has. */
  async receive({ peer, payload }: ClusterCall): Promise<{ payload: Uint8Array }> {
    const { clusterId, own } = decodeReportRequest(payload)
    const { id } = this.#components.cluster.brief()
    if (clusterId !== id) throw new DpsError('FAILED_PRECONDITION', `this node is in cluster ${id}`)
    this.#learn({ ...own, peerId: peer, ageMs: 0 })
    // Check again for lost files, because they may have been uploaded again in the meantime.
    if (this.#own?.lost !== undefined) await this.renewOwn()
    const self = this.#latest.get(this.#peerId)
    if (self !== undefined) self.report = { ...self.report, health: this.health() }
    return { payload: encodeReports(this.#all()) }
  }

  /**
   * Sends a report immediately and receives the other members' reports. Call this after the node
   * has joined a cluster.
   */
  async refresh({ signal = new AbortController().signal }: AbortOptions = {}): Promise<void> {
    await this.#report(signal)
  }

  /**
   * Fetches fresh reports from the members that have reported lost files. If a member doesn't
   * respond, its old report is kept.
   */
  async recheckLosses(options: AbortOptions = {}): Promise<void> {
    const losers = this.#all().flatMap(({ peerId, lost = [] }) => (lost.length > 0 ? peerId : []))
    if (losers.length > 0) await this.renewOwn()
    await this.pull(losers, options)
  }

  /** Exchanges reports directly with the given members. Those that don't respond are skipped. */
  async pull(
    peerIds: readonly string[],
    { signal = new AbortController().signal }: AbortOptions = {},
  ): Promise<void> {
    const report = this.of(this.#peerId)
    if (report === undefined) return
    const { id } = this.#components.cluster.brief()
    await Promise.allSettled(peerIds.map((peerId) => this.#exchange(peerId, id, report, signal)))
  }

  /** Regenerates this node's own report without sending it. */
  async renewOwn(): Promise<NodeReport | undefined> {
    const own = await this.#ownReport()
    const report = own && { ...own, health: this.health(), peerId: this.#peerId, ageMs: 0 }
    if (report !== undefined) this.#learn(report)
    return report
  }

  async #report(signal: AbortSignal): Promise<number> {
    const { cluster, members } = this.#components
    const report = await this.renewOwn()
    const { id, leader } = cluster.brief()
    if (report === undefined || leader === undefined) this.noteChange()
    if (report === undefined) return RETRY_MS
    const host = members.records.find(({ peerId }) => peerId === this.#peerId)?.machine
    const hosts = host === undefined || host === leader ? [] : [host]
    if (leader !== undefined) {
      await Promise.all([this.#exchange(leader, id, report, signal), this.pull(hosts, { signal })])
      return REPORT_EVERY_MS
    }
    const voters = members.configuration.voters.map(peerOf)
    await this.pull([...new Set([...voters, ...hosts])], { signal })
    return RETRY_MS
  }

  /**
   * Measures the disks and builds this node's report.
   *
   * @returns undefined if the first measurement is still pending and not yet overdue
   */
  async #ownReport(): Promise<OwnReport | undefined> {
    const { clock, timers, hasDiskTrouble } = this.#components
    if (this.#asking === undefined && !this.#hasLateAnswer) {
      this.#asking = { sinceMs: this.#awake.monotonicMs(), answered: this.#askDisks() }
      const { answered } = this.#asking
      await new Promise<void>((resolve) => {
        const cancel = timers.after(OWN_WAIT_MS, resolve)
        void answered.then(cancel).then(resolve)
      })
      if (this.#asking !== undefined) this.#asking.isLate = true
    }
    this.#hasLateAnswer = false
    const nowMs = clock.monotonicMs()
    const awakeMs = this.#awake.monotonicMs()
    const isSilent = awakeMs - (this.#asking?.sinceMs ?? awakeMs) >= OWN_SILENT_MS
    if (!isSilent && !this.#hasFailed && hasDiskTrouble?.() !== true) {
      this.#troubleSinceMs = undefined
      // While a measurement is pending, the previous one doesn't prove that the node still has all
      // its files.
      return this.#own && { ...this.#own, complete: this.#own.complete && !this.#asking }
    }
    this.#troubleSinceMs ??= nowMs
    const known = this.#own ?? { ...UNKNOWN_SPACE, usedBytes: 0, servedBytes: 0, provenRanges: 0 }
    return { ...known, complete: false, diskTroubleMs: Math.round(nowMs - this.#troubleSinceMs) }
  }

  async #askDisks(): Promise<void> {
    try {
      const { current, past } = await this.findLost()
      // Measure last, so that `complete` is as recent as possible.
      const own = await this.#components.own()
      const lost = [...current, ...past]
      const losses = lost.length === 0 ? {} : { lost, lostCount: current.length }
      this.#own = { ...own, ...losses, ...this.restoring() }
      this.#hasFailed = false
    } catch (err) {
      this.#components.log.debug({ err }, 'could not measure the free disk space')
      this.#hasFailed = true
    }
    this.#hasLateAnswer = this.#asking?.isLate === true
    this.#asking = undefined
    if (this.#hasLateAnswer) this.#worker.wake()
  }

  async #exchange(to: string, clusterId: string, report: NodeReport, signal: AbortSignal) {
    const { network } = this.#components
    if (to === this.#peerId || network === undefined) return
    const payload = encodeReportRequest(clusterId, report)
    const options = { signal, timeoutMs: TIMEOUT_MS }
    const answer = await network.call(to, CLUSTER_METHOD.report, payload, options)
    for (const each of decodeReports(answer))
      if (each.peerId !== this.#peerId) this.#learn(each, { isDirect: each.peerId === to })
  }

  #learn(report: NodeReport, { isDirect = true } = {}): void {
    for (const peerId of this.#latest.keys())
      if (!this.#isKnown(peerId)) this.#latest.delete(peerId)
    const atMs = this.#components.clock.monotonicMs() - report.ageMs
    if (report.complete && atMs >= this.#startedMs) this.#complete.add(report.peerId)
    const known = this.#latest.get(report.peerId)
    if (known !== undefined && !isDirect && known.atMs > atMs) return
    if (report.ageMs < CURRENT_MS && !isCalm(report)) this.noteChange()
    if (this.#isKnown(report.peerId)) this.#latest.set(report.peerId, { report, atMs })
  }

  #all(): NodeReport[] {
    return [...this.#latest.keys()].flatMap((peerId) => this.of(peerId) ?? [])
  }

  /**
   * Checks whether the peer is this node or another member. Reports from other peers are discarded,
   * to limit memory use.
   */
  #isKnown(peerId: string): boolean {
    return peerId === this.#peerId || this.#components.members.isMember(peerId)
  }
}
