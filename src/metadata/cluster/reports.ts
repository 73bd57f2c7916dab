/**
 * Exchanges the free disk space of members. Every member sends a report to the leader every few seconds, and
 * gets the reports of all other members in the answer. So each member can compute how many nodes may fail,
 * and a new leader can choose holders at once. The reports are not part of the replicated state.
 *
 * Without a leader, members report to all voters. The age of a report then tells who still answers.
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

export type Restoring = Pick<NodeReport, 'isRestoring' | 'lacksRoomToRestore'>

export interface NodeReportsComponents extends WorkerComponents {
  /** The current cluster and the peer id of its leader. */
  cluster: { brief(): { id: string; leader: string | undefined } }
  members: Pick<ClusterMembers, 'isMember' | 'records' | 'configuration'>
  /** Undefined without a network. */
  network: Pick<ClusterNetwork, 'call'> | undefined
  /** Returns the current disk space of this node. If it fails or hangs, the node reports trouble with its disks. */
  own(): Promise<OwnReport>
  /** True while a disk hangs, or is away and its files are not yet marked as incomplete. */
  hasDiskTrouble?(): boolean
}

/** Until a member has reported, it counts as nearly full, but may be chosen if there is no other. */
export const UNKNOWN_SPACE = { freeBytes: 1, capacityBytes: 1 }

const NEARLY_FULL_BYTES = 2 ** 30
/** On small disks, this share of the space counts in place of {@link NEARLY_FULL_BYTES}. */
const NEARLY_FULL_SHARE = 0.01

/** Whether a member has so little space left that it should free the data that it doesn't need now. */
export function isNearlyFull(report: OwnReport): boolean {
  return report.freeBytes < nearlyFullBytes(report)
}

/** With less free space than this, a member is nearly full. */
function nearlyFullBytes({ capacityBytes }: OwnReport): number {
  return Math.min(NEARLY_FULL_BYTES, capacityBytes * NEARLY_FULL_SHARE)
}

/** Whether the member has neither traffic nor a problem that the others should follow closely. */
function isCalm(report: OwnReport): boolean {
  const { clientInRate = 0, clientOutRate = 0, peerRate = 0 } = report.machine ?? {}
  return report.complete && !isNearlyFull(report) && clientInRate + clientOutRate + peerRate === 0
}

/** The last report of a member that is away says nothing about the present. */
const CURRENT_MS = 20_000
const REPORT_EVERY_MS = 5_000
/** Interval while there is no leader, or while the leader doesn't answer. */
const RETRY_MS = 1_000
const TIMEOUT_MS = 2_000
/** A report doesn't wait longer for the disks, because the others must keep hearing of this node. */
const OWN_WAIT_MS = 1_000
/** Disks that haven't told their free space for this long are in trouble. */
const OWN_SILENT_MS = 30_000

export class NodeReports implements Part {
  readonly serviceId = 'node-reports'
  readonly #components: NodeReportsComponents
  readonly #peerId: string
  readonly #worker: PacedWorker
  /** The latest report of each member, with the time when it was made by this node's clock. */
  readonly #latest = new Map<string, { report: NodeReport; atMs: number }>()
  /** Members that have reported, since this node started, that they have all their files. */
  readonly #complete = new Set<string>()
  #startedMs = Number.POSITIVE_INFINITY
  /** The latest answer of the disks. */
  #own: OwnReport | undefined
  /** The question to the disks that is not answered yet. */
  #asking: { sinceMs: number; answered: Promise<void>; isLate?: true } | undefined
  /** True if the disks have answered after the report left. Their answer is then sent at once, without a new question. */
  #hasLateAnswer = false
  readonly #awake: MonotonicClock
  #hasFailed = false
  #troubleSinceMs: number | undefined
  /** Hook that finds the file ids of the contents which this node has lost as their last holder. */
  findLost: () => Promise<{ current: Uint8Array[]; past: Uint8Array[] }> = async () => ({
    current: [],
    past: [],
  })
  /** Hook that says how far this node has restored its files from before a rebuild. */
  restoring = (): Restoring => ({})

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
      onError: (err) => log.debug({ err }, 'could not tell the leader how much space is left'),
    })
  }

  /**
   * Call this only after the placements of this node were read, because the reports say whether it has all
   * its files.
   */
  async start(): Promise<void> {
    this.#startedMs = this.#components.clock.monotonicMs()
    this.#worker.start()
  }

  stop(): Promise<void> {
    return this.#worker.stop()
  }

  /** Call it when the leader or the state has changed. Without changes, reports become rarer. */
  noteChange(): void {
    this.#worker.noteChange()
  }

  /** The latest report of a member. Undefined if it hasn't reported since this node started. */
  of(peerId: string): NodeReport | undefined {
    const found = this.#latest.get(peerId)
    if (found === undefined || !this.#isKnown(peerId)) return undefined
    return { ...found.report, ageMs: this.#components.clock.monotonicMs() - found.atMs }
  }

  /**
   * True if fewer than two members have room for more files, or none in a cluster of one. Members that haven't
   * reported yet count as empty. Those that are away for a moment count with the space that they had.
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

  /** Whether the member has reported, since this node started, that it has all its files. */
  wasComplete(peerId: string): boolean {
    return this.#complete.has(peerId)
  }

  /** Answers a member that reports. */
  async receive({ peer, payload }: ClusterCall): Promise<{ payload: Uint8Array }> {
    const { clusterId, own } = decodeReportRequest(payload)
    const { id } = this.#components.cluster.brief()
    if (clusterId !== id) throw new DpsError('FAILED_PRECONDITION', `this node is in cluster ${id}`)
    this.#learn({ ...own, peerId: peer, ageMs: 0 })
    // The files may have been put again since.
    if (this.#own?.lost !== undefined) await this.renewOwn()
    return { payload: encodeReports(this.#all()) }
  }

  /** Reports at once, and learns the reports of the others. Use it after this node has joined a cluster. */
  async refresh({ signal = new AbortController().signal }: AbortOptions = {}): Promise<void> {
    await this.#report(signal)
  }

  /** Gets new reports from the members that have reported losses. The old report stays for those that don't answer. */
  async recheckLosses({ signal = new AbortController().signal }: AbortOptions = {}): Promise<void> {
    const losers = this.#all().filter(({ lost = [] }) => lost.length > 0)
    const report = losers.length > 0 ? await this.renewOwn() : undefined
    if (report === undefined) return
    const { id } = this.#components.cluster.brief()
    await Promise.allSettled(losers.map(({ peerId }) => this.#exchange(peerId, id, report, signal)))
  }

  /** Makes the report of this node anew, without sending it. */
  async renewOwn(): Promise<NodeReport | undefined> {
    const own = await this.#ownReport()
    const report = own && { ...own, peerId: this.#peerId, ageMs: 0 }
    if (report !== undefined) this.#learn(report)
    return report
  }

  async #report(signal: AbortSignal): Promise<number> {
    const { cluster, members } = this.#components
    const report = await this.renewOwn()
    const { id, leader } = cluster.brief()
    if (report === undefined || leader === undefined) this.noteChange()
    if (report === undefined) return RETRY_MS
    if (leader !== undefined) {
      await this.#exchange(leader, id, report, signal)
      return REPORT_EVERY_MS
    }
    const voters = members.configuration.voters.map(peerOf)
    await Promise.allSettled(voters.map((voter) => this.#exchange(voter, id, report, signal)))
    return RETRY_MS
  }

  /** @returns undefined while the first answer of the disks is not overdue */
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
      // An earlier answer doesn't prove that the node has all its files now.
      return this.#own && { ...this.#own, complete: this.#own.complete && !this.#asking }
    }
    this.#troubleSinceMs ??= nowMs
    const known = this.#own ?? { ...UNKNOWN_SPACE, usedBytes: 0, servedBytes: 0, provenRanges: 0 }
    return { ...known, complete: false, diskTroubleMs: Math.round(nowMs - this.#troubleSinceMs) }
  }

  async #askDisks(): Promise<void> {
    try {
      const { current, past } = await this.findLost()
      // Last, so that `complete` is as new as possible.
      const own = await this.#components.own()
      const lost = [...current, ...past]
      const losses = lost.length === 0 ? {} : { lost, lostCount: current.length }
      this.#own = { ...own, ...losses, ...this.restoring() }
      this.#hasFailed = false
    } catch (err) {
      this.#components.log.debug({ err }, 'the disks could not tell how much space is left')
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
    for (const each of decodeReports(answer)) if (each.peerId !== this.#peerId) this.#learn(each)
  }

  #learn(report: NodeReport): void {
    for (const peerId of this.#latest.keys())
      if (!this.#isKnown(peerId)) this.#latest.delete(peerId)
    const atMs = this.#components.clock.monotonicMs() - report.ageMs
    if (report.complete && atMs >= this.#startedMs) this.#complete.add(report.peerId)
    const known = this.#latest.get(report.peerId)
    if (known !== undefined && known.atMs > atMs) return
    if (report.ageMs < CURRENT_MS && !isCalm(report)) this.noteChange()
    if (this.#isKnown(report.peerId)) this.#latest.set(report.peerId, { report, atMs })
  }

  #all(): NodeReport[] {
    return [...this.#latest.keys()].flatMap((peerId) => this.of(peerId) ?? [])
  }

  /** Reports are kept only for members, which limits their number. */
  #isKnown(peerId: string): boolean {
    return peerId === this.#peerId || this.#components.members.isMember(peerId)
  }
}
