/**
 * The cluster's time, which the leader writes beside each command. Everything that expires does so by this time.
 *
 * It follows the median of the voters' clocks, so a single wrong clock changes nothing. With an even number of
 * clocks, the earlier of the two middle ones counts, unless it is behind the confirmed time. If the median itself
 * jumps, for example in a cluster of one, the {@link Timeline} decides what to believe.
 */
import {
  CLOCK_TOLERANCE_MS,
  type Clock,
  EARLIEST_MS,
  HOUR_MS,
  majorityOf,
} from '../../base/index.js'
import type { NodeId } from '../../raft/index.js'
import type { TimeShift } from '../commands/index.js'
import type { ClusterMembers } from '../members/index.js'
import type { CurrentReplica } from '../replica/index.js'
import { Timeline, type TimelineState } from './timeline.js'

/** Facts from this node's replica that the clock needs. */
export interface ClusterTimeFacts {
  clusterId: string
  self: NodeId
  voters: readonly NodeId[]
  /** The time of the last command that this node applied. 0 before the first one. */
  stateMs: number
  /** The part of `stateMs` that the leader doubted. @default 0 */
  unconfirmedMs?: number
}

/** What {@link ClusterClock} needs to know about the replica and the voters. Undefined while no replica is open. */
export function timeFactsOf(
  { replica }: CurrentReplica,
  { configuration }: ClusterMembers,
): ClusterTimeFacts | undefined {
  if (replica === undefined) return undefined
  const { clusterId, runner, machine } = replica
  const { voters } = configuration
  const { timeMs: stateMs, unconfirmedMs = 0 } = machine.mark
  return { clusterId, self: runner.id, voters, stateMs, unconfirmedMs }
}

export interface MachineClock extends Clock {
  /** Milliseconds since the machine was started. Unlike `monotonicMs`, it includes sleep on all systems. */
  uptimeMs(): number
}

export interface ClockDeviation {
  nodeId: NodeId
  /** Positive if the clock is ahead of the other voters' clocks. */
  aheadMs: number
}

/** A reason to doubt the time on which the voters agree. `leftMs` is the time until it is believed. */
export type TimeDoubt =
  | { kind: 'impossible'; clockMs: number }
  | { kind: 'behind'; sizeMs: number; leftMs: number }
  /** `isAtStart`: the machine may just have been off. */
  | { kind: 'ahead'; sizeMs: number; leftMs: number; isAtStart: boolean }

/** What the clock needs after a restart of the node. Plain JSON. */
export interface SavedClock {
  steadyMs: number
  uptimeMs: number
  /** The state's time at the last look. */
  stateMs?: number | undefined
  timeline: TimelineState
}

/** Some systems count their uptime in whole seconds. */
const UPTIME_ERROR_MS = 2_000

export class ClusterClock implements Clock {
  readonly #machine: MachineClock
  readonly #look: () => ClusterTimeFacts | undefined
  readonly #timeline: Timeline
  /** True while this node knows nothing about jumps from before it had the cluster's state. */
  #isNew: boolean
  /** For each voter, its clock minus the steady time. */
  readonly #others = new Map<NodeId, number>()
  /** The steady time minus the monotonic clock. */
  #steadyOffsetMs: number
  /** The machine's clock and its uptime, each minus the monotonic clock, when they were last compared. */
  #compared: { clockMs: number; uptimeMs: number }
  #seen: { clusterId: string; stateMs: number } | undefined
  /** The state's time at the last look, and the steady time of this look. It may be one of an earlier process. */
  #looked: Pick<SavedClock, 'stateMs' | 'steadyMs'>
  /** Why the next agreed time is special. */
  #next: 'start' | 'joined' | 'setBack' | undefined = 'start'
  /** What the voters' clocks showed at the last look. Undefined if too few of them were known. */
  #agreed: { timeMs: number; isFollowed: boolean } | undefined

  /** @param look returns undefined while there is no replica */
  constructor(machine: MachineClock, look: () => ClusterTimeFacts | undefined, saved?: SavedClock) {
    this.#machine = machine
    this.#look = look
    this.#isNew = saved === undefined
    const [monotonicMs, uptimeMs] = [machine.monotonicMs(), machine.uptimeMs()]
    this.#compared = { clockMs: machine.now() - monotonicMs, uptimeMs: uptimeMs - monotonicMs }
    let steadyMs = 0
    if (saved !== undefined) {
      // At least this much time has passed, whether the machine was started again or not.
      const isRebooted = uptimeMs < saved.uptimeMs - UPTIME_ERROR_MS
      const byUptimeMs = isRebooted ? uptimeMs : uptimeMs - saved.uptimeMs
      // Unless the data has moved to a machine that has run for longer. So the clock must agree.
      const byClockMs = machine.now() - (saved.timeline.offsetMs + saved.steadyMs)
      steadyMs = saved.steadyMs + Math.max(0, Math.min(byUptimeMs, byClockMs))
    }
    this.#steadyOffsetMs = steadyMs - monotonicMs
    this.#looked = saved ?? { steadyMs }
    this.#timeline = new Timeline(
      saved?.timeline ?? { offsetMs: machine.now(), jumps: [], bornMs: 0 },
    )
  }

  monotonicMs(): number {
    return this.#machine.monotonicMs()
  }

  /** Records that another member's clock showed `clockMs` just now. */
  learn(id: NodeId, clockMs: number): void {
    this.#others.set(id, clockMs - this.#steadyMs())
  }

  now(): number {
    const facts = this.#look()
    const steadyMs = this.#steadyMs()
    if (facts !== undefined && facts.voters.length > 0) return this.#update(facts, steadyMs)
    return Math.max(this.#machine.now(), Math.floor(this.#timeline.now(steadyMs)))
  }

  confirmedNow(sinceMs: number): number {
    const nowMs = this.now()
    const steadyMs = this.#steadyMs()
    const timeline = this.#timeline
    // Without a replica, `now` can be ahead of the timeline.
    const timeMs = Math.min(nowMs, Math.ceil(timeline.now(steadyMs)) + CLOCK_TOLERANCE_MS)
    return Math.floor(timeline.confirmedMs(timeMs, steadyMs, sinceMs))
  }

  isEstimated(): boolean {
    this.now()
    return this.#agreed?.isFollowed !== true
  }

  /**
   * Like `now`, but this machine's clock counts if it is later and too few others are known. For decisions about
   * access: a node that is cut off must not accept tokens that expired while it was off.
   */
  latestNow(): number {
    const nowMs = this.now()
    return this.#agreed === undefined ? Math.max(nowMs, this.#machine.now()) : nowMs
  }

  save(): SavedClock {
    const [steadyMs, uptimeMs] = [this.#steadyMs(), this.#machine.uptimeMs()]
    const { stateMs } = this.#looked
    return { steadyMs, uptimeMs, stateMs, timeline: structuredClone(this.#timeline.state) }
  }

  /** The voters whose clocks are wrong, as far as this node knows. */
  deviations(): ClockDeviation[] {
    this.now()
    const facts = this.#look()
    const agreed = this.#agreed
    if (facts === undefined || agreed === undefined) return []
    return [...this.#clocksOf(facts, this.#steadyMs())].flatMap(([nodeId, clockMs]) => {
      const aheadMs = clockMs - agreed.timeMs
      return Math.abs(aheadMs) > CLOCK_TOLERANCE_MS ? [{ nodeId, aheadMs }] : []
    })
  }

  /** Why the time may be wrong. Undefined if it is trusted. Of several jumps ahead, it describes the largest one. */
  doubt(): TimeDoubt | undefined {
    const nowMs = this.now()
    const steadyMs = this.#steadyMs()
    const { timeMs = nowMs, isFollowed = true } = this.#agreed ?? {}
    if (timeMs < EARLIEST_MS) return { kind: 'impossible', clockMs: timeMs }
    if (!isFollowed) {
      const sizeMs = nowMs - timeMs
      const leftMs = (this.#timeline.believedAtMs(sizeMs) ?? steadyMs) - steadyMs
      return { kind: 'behind', sizeMs, leftMs }
    }
    const jumps = this.#timeline.jumps(steadyMs).filter(({ kind }) => kind !== 'set')
    const [jump] = jumps.sort((a, b) => b.sizeMs - a.sizeMs)
    if (jump === undefined) return undefined
    const { sizeMs, untilMs, kind } = jump
    return { kind: 'ahead', sizeMs, leftMs: untilMs - steadyMs, isAtStart: kind === 'start' }
  }

  /**
   * How the dates in the state must be corrected. Undefined if they need not, or if the time is not known now.
   *
   * @param foundedMs the date of the cluster's first record
   */
  neededShift(foundedMs: number): TimeShift | undefined {
    const nowMs = this.now()
    const stateMs = this.#look()?.stateMs ?? 0
    if (this.#agreed?.isFollowed !== true || nowMs < EARLIEST_MS) return undefined
    const { shift } = this.#timeline
    const agoMs = this.#steadyMs() - (shift?.atMs ?? 0)
    const { shiftMs = 0, notBeforeMs = 0, beyondMs = 0 } = (agoMs < HOUR_MS && shift) || {}
    if (stateMs > nowMs + CLOCK_TOLERANCE_MS) {
      const isExplained = stateMs + shiftMs <= nowMs + CLOCK_TOLERANCE_MS
      // If the time went back in several steps, the last one has taken back the earliest jump.
      return { shiftMs: isExplained ? shiftMs : nowMs - stateMs, notBeforeMs, beyondMs }
    }
    if (shiftMs > 0 && foundedMs < nowMs - agoMs - shiftMs / 2) return { shiftMs, notBeforeMs }
    // Another process saw the clock being set. The first date becomes the present, so none is too early.
    if (foundedMs < EARLIEST_MS) return { shiftMs: nowMs - foundedMs, notBeforeMs: 0 }
    return undefined
  }

  #steadyMs(): number {
    const machine = this.#machine
    const monotonicMs = machine.monotonicMs()
    const clockMs = machine.now() - monotonicMs
    // Reading the uptime is slow. Sleep shows first as a jump of the clock.
    if (Math.abs(clockMs - this.#compared.clockMs) > UPTIME_ERROR_MS) {
      const uptimeMs = machine.uptimeMs() - monotonicMs
      const sleptMs = uptimeMs - this.#compared.uptimeMs
      if (sleptMs > UPTIME_ERROR_MS) this.#steadyOffsetMs += sleptMs
      this.#compared = { clockMs, uptimeMs }
    }
    return monotonicMs + this.#steadyOffsetMs
  }

  #update(facts: ClusterTimeFacts, steadyMs: number): number {
    const timeline = this.#timeline
    this.#followState(facts, steadyMs)
    this.#compareWithState(facts, steadyMs)
    const timeMs = this.#agreedMs(facts, steadyMs)
    if (timeMs === undefined) {
      this.#agreed = undefined
      this.#inheritDoubt(facts, steadyMs)
      return Math.floor(timeline.now(steadyMs))
    }
    const next = this.#next
    this.#next = undefined
    if (next === 'joined' && timeMs >= facts.stateMs - CLOCK_TOLERANCE_MS) {
      // The time that this node had on its own says nothing about the cluster.
      Object.assign(timeline.state, {
        offsetMs: timeMs - steadyMs,
        jumps: [],
        bornMs: undefined,
        dissent: undefined,
      })
      timeline.shift = undefined
      this.#isNew = true
    }
    const how = { isAtStart: next === 'start', isBelieved: next === 'setBack' }
    this.#inheritDoubt(facts, steadyMs)
    const isFollowed = timeline.follow(timeMs, steadyMs, how)
    this.#agreed = { timeMs, isFollowed }
    return Math.floor(isFollowed ? timeMs : timeline.now(steadyMs))
  }

  /** A node that was away may have missed that the time went back. As a leader it must not delete by its own time. */
  #compareWithState({ stateMs, unconfirmedMs = 0 }: ClusterTimeFacts, steadyMs: number): void {
    const looked = this.#looked
    this.#looked = { stateMs, steadyMs }
    if (stateMs === 0 || stateMs === looked.stateMs) return
    this.#timeline.compare(stateMs - unconfirmedMs - looked.steadyMs, steadyMs)
  }

  /** A node that begins during a doubt must share it, because it may become the leader. */
  #inheritDoubt({ stateMs, unconfirmedMs = 0 }: ClusterTimeFacts, steadyMs: number): void {
    if (!this.#isNew || unconfirmedMs === 0) return
    const timeline = this.#timeline
    // After the clocks were corrected, the state's time is still ahead for a moment.
    const sizeMs = timeline.now(steadyMs) > stateMs - CLOCK_TOLERANCE_MS ? unconfirmedMs : 0
    const missingMs = sizeMs - timeline.unconfirmedMs(steadyMs, 0)
    if (missingMs > CLOCK_TOLERANCE_MS) timeline.doubt(missingMs, steadyMs, 'start')
    this.#isNew = false
  }

  /** The state's time shows what leaders have believed, also while this node was away. */
  #followState({ clusterId, stateMs, voters }: ClusterTimeFacts, steadyMs: number): void {
    const seen = this.#seen
    if (seen?.clusterId === clusterId && seen.stateMs === stateMs) return
    this.#seen = { clusterId, stateMs }
    const timeline = this.#timeline
    const nowMs = timeline.now(steadyMs)
    if (seen === undefined && this.#isNew && stateMs > 0) {
      // Nothing else tells what time it was when the node last ran.
      timeline.state.offsetMs = stateMs - steadyMs
      return
    }
    if (seen !== undefined && seen.clusterId !== clusterId) {
      if (voters.length > 1 || stateMs === 0) this.#next = 'joined'
    } else if (seen !== undefined && stateMs < seen.stateMs - CLOCK_TOLERANCE_MS) {
      this.#next ??= 'setBack'
      if (stateMs < nowMs) timeline.follow(stateMs, steadyMs, { isBelieved: true })
    }
    // Commands that were on their way when the time went back must not move it ahead again.
    const isGoingBack = (timeline.shift?.shiftMs ?? 0) < 0 && this.#agreed?.isFollowed === true
    if (stateMs > nowMs + CLOCK_TOLERANCE_MS && !isGoingBack) {
      timeline.follow(stateMs, steadyMs, { isAtStart: this.#next !== undefined })
    }
  }

  /** Undefined while too few clocks are known. Just after the start only this node's is, and it may be wrong. */
  #agreedMs(facts: ClusterTimeFacts, steadyMs: number): number | undefined {
    const clocks = [...this.#clocksOf(facts, steadyMs).values()]
    const timeline = this.#timeline
    if (clocks.length < majorityOf(facts.voters.length)) {
      // A learner hears only from the leader. It takes a clock that the state's time or its own clock supports.
      const isNear = (a: number, b: number) => Math.abs(a - b) <= CLOCK_TOLERANCE_MS
      if (facts.voters.includes(facts.self)) return undefined
      return clocks.find((ms) => isNear(ms, this.#machine.now()) || isNear(ms, facts.stateMs))
    }
    clocks.sort((a, b) => a - b)
    const middle = clocks.length >> 1
    if (clocks.length % 2 === 1) return clocks[middle]!
    const earlier = clocks[middle - 1]!
    const confirmedMs = timeline.now(steadyMs) - timeline.unconfirmedMs(steadyMs, 0)
    const isPossible = earlier >= Math.max(EARLIEST_MS, confirmedMs - CLOCK_TOLERANCE_MS)
    return isPossible ? earlier : clocks[middle]!
  }

  #clocksOf({ self, voters }: ClusterTimeFacts, steadyMs: number): Map<NodeId, number> {
    const clocks = new Map<NodeId, number>()
    for (const id of voters) {
      const aheadMs = this.#others.get(id)
      if (id === self) clocks.set(id, this.#machine.now())
      else if (aheadMs !== undefined) clocks.set(id, aheadMs + steadyMs)
    }
    return clocks
  }
}
