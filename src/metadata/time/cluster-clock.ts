/**
 * The cluster time, with which the leader stamps each command. All expiry is based on this time.
 *
 * It follows the median of the voters' clocks, so a single wrong clock has no effect. With an even
 * number of clocks, the earlier of the two middle values is used, unless it is behind the confirmed
 * time. If the median itself jumps, for example in a single-node cluster, the {@link Timeline}
 * decides whether to trust it.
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

/** The information that the cluster clock needs from this node's replica. */
export interface ClusterTimeFacts {
  clusterId: string
  self: NodeId
  voters: readonly NodeId[]
  /** Time of the last command that this node applied, or 0 before the first one. */
  stateMs: number
  /**
   * How many milliseconds of `stateMs` the leader considered unconfirmed.
   *
   * @default 0
   */
  unconfirmedMs?: number
}

/**
 * Returns the information that {@link ClusterClock} needs about the replica and the voters, or
 * undefined while no replica is open.
 */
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
  /**
   * Returns the milliseconds since the machine booted. Unlike `monotonicMs`, it includes time spent
   * asleep on all platforms.
   */
  uptimeMs(): number
}

export interface ClockDeviation {
  nodeId: NodeId
  /**
   * Offset from the other voters' clocks, in milliseconds. It is positive if this clock is ahead.
   */
  aheadMs: number
}

/**
 * A reason to doubt the time that the voters agree on. `leftMs` is how long it will take until that
 * time is trusted.
 */
export type TimeDoubt =
  | { kind: 'impossible'; clockMs: number }
  | { kind: 'behind'; sizeMs: number; leftMs: number }
  /**
   * The clock jumped ahead. `isAtStart` means that this was seen at startup, so the machine may
   * simply have been off.
   */
  | { kind: 'ahead'; sizeMs: number; leftMs: number; isAtStart: boolean }

/** The clock state that is saved across restarts of the node. It is plain JSON. */
export interface SavedClock {
  steadyMs: number
  uptimeMs: number
  /** The replicated state's time when the clock last checked it. */
  stateMs?: number | undefined
  timeline: TimelineState
}

/**
 * Tolerance, in milliseconds, for uptime readings, because some systems report their uptime in
 * whole seconds.
 */
const UPTIME_ERROR_MS = 2_000

/**
 * A clock that returns the cluster time, derived from the voters' clocks and protected against
 * sudden jumps.
 */
export class ClusterClock implements Clock {
  readonly #machine: MachineClock
  readonly #readFacts: () => ClusterTimeFacts | undefined
  readonly #timeline: Timeline
  /** True while this node is new to the cluster, and so has no record of earlier clock jumps. */
  #isNew: boolean
  /** Offset, in milliseconds, of each voter's clock from the steady time (see {@link Timeline}). */
  readonly #others = new Map<NodeId, number>()
  /**
   * Offset, in milliseconds, of the steady time (see {@link Timeline}) from the monotonic clock.
   */
  #steadyOffsetMs: number
  /**
   * Offsets of the machine's wall clock and of its uptime from the monotonic clock, as of their
   * last comparison.
   */
  #compared: { clockMs: number; uptimeMs: number }
  #seen: { clusterId: string; stateMs: number } | undefined
  /**
   * The replicated state's timestamp when the clock last read it, and the steady time of that read.
   * Both may have been saved by an earlier process.
   */
  #lastRead: Pick<SavedClock, 'stateMs' | 'steadyMs'>
  /**
   * A recent event (startup, joining a cluster, or the time going back) that affects how the next
   * time agreed by the voters is handled.
   */
  #next: 'start' | 'joined' | 'setBack' | undefined = 'start'
  /**
   * The time that the voters' clocks agreed on at the last check, or undefined if too few clocks
   * were known.
   */
  #agreed: { timeMs: number; isFollowed: boolean } | undefined

  /**
   * Creates the clock, continuing from the `saved` state of an earlier process if there is one.
   *
   * @param readFacts returns the facts from the replica, or undefined while there is none
   */
  constructor(
    machine: MachineClock,
    readFacts: () => ClusterTimeFacts | undefined,
    saved?: SavedClock,
  ) {
    this.#machine = machine
    this.#readFacts = readFacts
    this.#isNew = saved === undefined
    const [monotonicMs, uptimeMs] = [machine.monotonicMs(), machine.uptimeMs()]
    this.#compared = { clockMs: machine.now() - monotonicMs, uptimeMs: uptimeMs - monotonicMs }
    let steadyMs = 0
    if (saved !== undefined) {
      // At least this much time has passed, whether or not the machine was rebooted.
      const isRebooted = uptimeMs < saved.uptimeMs - UPTIME_ERROR_MS
      const byUptimeMs = isRebooted ? uptimeMs : uptimeMs - saved.uptimeMs
      // That doesn't hold if the data was moved to a machine with a longer uptime, so the wall
      // clock must agree.
      const byClockMs = machine.now() - (saved.timeline.offsetMs + saved.steadyMs)
      steadyMs = saved.steadyMs + Math.max(0, Math.min(byUptimeMs, byClockMs))
    }
    this.#steadyOffsetMs = steadyMs - monotonicMs
    this.#lastRead = saved ?? { steadyMs }
    this.#timeline = new Timeline(
      saved?.timeline ?? { offsetMs: machine.now(), jumps: [], bornMs: 0 },
    )
  }

  /** Returns the machine's monotonic time, in milliseconds. */
  monotonicMs(): number {
    return this.#machine.monotonicMs()
  }

  /** Records a current reading, `clockMs`, of another member's wall clock. */
  learn(id: NodeId, clockMs: number): void {
    this.#others.set(id, clockMs - this.#steadyMs())
  }

  /** Returns the current cluster time, in milliseconds since the Unix epoch. */
  now(): number {
    const facts = this.#readFacts()
    const steadyMs = this.#steadyMs()
    if (facts !== undefined && facts.voters.length > 0) return this.#update(facts, steadyMs)
    return Math.max(this.#machine.now(), Math.floor(this.#timeline.now(steadyMs)))
  }

  /**
   * Returns the cluster time minus any unconfirmed clock jumps since `sinceMs`. Use it to decide
   * whether something has expired and can be deleted.
   */
  confirmedNow(sinceMs: number): number {
    const nowMs = this.now()
    const steadyMs = this.#steadyMs()
    const timeline = this.#timeline
    // Without a replica, `now` can be ahead of the timeline.
    const timeMs = Math.min(nowMs, Math.ceil(timeline.now(steadyMs)) + CLOCK_TOLERANCE_MS)
    return Math.floor(timeline.confirmedMs(timeMs, steadyMs, sinceMs))
  }

  /**
   * Checks whether the time is being extrapolated, because too few voters' clocks are known or
   * their time is not trusted.
   */
  isEstimated(): boolean {
    this.now()
    return this.#agreed?.isFollowed !== true
  }

  /**
   * Returns the cluster time, or this machine's own time if that is later and too few other clocks
   * are known. Use it for access decisions, because an isolated node must not accept tokens that
   * expired while it was off.
   */
  latestNow(): number {
    const nowMs = this.now()
    return this.#agreed === undefined ? Math.max(nowMs, this.#machine.now()) : nowMs
  }

  /**
   * Returns the clock's state, which the caller persists and passes to the constructor after a
   * restart.
   */
  save(): SavedClock {
    const [steadyMs, uptimeMs] = [this.#steadyMs(), this.#machine.uptimeMs()]
    const { stateMs } = this.#lastRead
    return { steadyMs, uptimeMs, stateMs, timeline: structuredClone(this.#timeline.state) }
  }

  /** Returns the voters whose clocks are wrong, as far as this node knows. */
  deviations(): ClockDeviation[] {
    this.now()
    const facts = this.#readFacts()
    const agreed = this.#agreed
    if (facts === undefined || agreed === undefined) return []
    return [...this.#clocksOf(facts, this.#steadyMs())].flatMap(([nodeId, clockMs]) => {
      const aheadMs = clockMs - agreed.timeMs
      return Math.abs(aheadMs) > CLOCK_TOLERANCE_MS ? [{ nodeId, aheadMs }] : []
    })
  }

  /**
   * Returns the reason why the time may be wrong, or undefined if it is trusted. If there were
   * several forward jumps, it describes the largest.
   */
  doubt(): TimeDoubt | undefined {
    const nowMs = this.now()
    const steadyMs = this.#steadyMs()
    const { timeMs = nowMs, isFollowed = true } = this.#agreed ?? {}
    if (timeMs < EARLIEST_MS) return { kind: 'impossible', clockMs: timeMs }
    if (!isFollowed) {
      const sizeMs = nowMs - timeMs
      const leftMs = (this.#timeline.trustedAtMs(sizeMs) ?? steadyMs) - steadyMs
      return { kind: 'behind', sizeMs, leftMs }
    }
    const jumps = this.#timeline.jumps(steadyMs).filter(({ kind }) => kind !== 'set')
    const [jump] = jumps.sort((a, b) => b.sizeMs - a.sizeMs)
    if (jump === undefined) return undefined
    const { sizeMs, untilMs, kind } = jump
    return { kind: 'ahead', sizeMs, leftMs: untilMs - steadyMs, isAtStart: kind === 'start' }
  }

  /**
   * Returns the shift that corrects the timestamps in the replicated state, or undefined if they
   * need no correction or the time is currently unknown.
   *
   * @param foundedMs the timestamp of the cluster's first record
   */
  neededShift(foundedMs: number): TimeShift | undefined {
    const nowMs = this.now()
    const stateMs = this.#readFacts()?.stateMs ?? 0
    if (this.#agreed?.isFollowed !== true || nowMs < EARLIEST_MS) return undefined
    const { shift } = this.#timeline
    const agoMs = this.#steadyMs() - (shift?.atMs ?? 0)
    const { shiftMs = 0, notBeforeMs = 0, beyondMs = 0 } = (agoMs < HOUR_MS && shift) || {}
    if (stateMs > nowMs + CLOCK_TOLERANCE_MS) {
      const isExplained = stateMs + shiftMs <= nowMs + CLOCK_TOLERANCE_MS
      // If the time went back in several steps, the last step has undone the earliest jump.
      return { shiftMs: isExplained ? shiftMs : nowMs - stateMs, notBeforeMs, beyondMs }
    }
    if (shiftMs > 0 && foundedMs < nowMs - agoMs - shiftMs / 2) return { shiftMs, notBeforeMs }
    // The clock was set while an earlier process was running. Shift the first timestamp to the
    // present, so that none ends up too early.
    if (foundedMs < EARLIEST_MS) return { shiftMs: nowMs - foundedMs, notBeforeMs: 0 }
    return undefined
  }

  #steadyMs(): number {
    const machine = this.#machine
    const monotonicMs = machine.monotonicMs()
    const clockMs = machine.now() - monotonicMs
    // Reading the uptime is slow, so do it only after a wall clock jump, which is how sleep first
    // shows up.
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
      // The time that this node kept on its own is irrelevant to the cluster that it has joined.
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

  /**
   * Compares this node's time with the timestamp of the replicated state. A node that was offline
   * may have missed the time going back, and as the leader it must not delete anything based on its
   * own, later time.
   */
  #compareWithState({ stateMs, unconfirmedMs = 0 }: ClusterTimeFacts, steadyMs: number): void {
    const lastRead = this.#lastRead
    this.#lastRead = { stateMs, steadyMs }
    if (stateMs === 0 || stateMs === lastRead.stateMs) return
    this.#timeline.compare(stateMs - unconfirmedMs - lastRead.steadyMs, steadyMs)
  }

  /**
   * Adopts the cluster's unconfirmed time jump on a new node. The node must doubt the jump too,
   * because it may become the leader.
   */
  #inheritDoubt({ stateMs, unconfirmedMs = 0 }: ClusterTimeFacts, steadyMs: number): void {
    if (!this.#isNew || unconfirmedMs === 0) return
    const timeline = this.#timeline
    // After the clocks have been corrected, the state's time stays ahead for a moment.
    const sizeMs = timeline.now(steadyMs) > stateMs - CLOCK_TOLERANCE_MS ? unconfirmedMs : 0
    const missingMs = sizeMs - timeline.unconfirmedMs(steadyMs, 0)
    if (missingMs > CLOCK_TOLERANCE_MS) timeline.doubt(missingMs, steadyMs, 'start')
    this.#isNew = false
  }

  /**
   * Updates the timeline from the replicated state's timestamp. That timestamp shows which time the
   * leaders have trusted, including while this node was offline.
   */
  #followState({ clusterId, stateMs, voters }: ClusterTimeFacts, steadyMs: number): void {
    const seen = this.#seen
    if (seen?.clusterId === clusterId && seen.stateMs === stateMs) return
    this.#seen = { clusterId, stateMs }
    const timeline = this.#timeline
    const nowMs = timeline.now(steadyMs)
    if (seen === undefined && this.#isNew && stateMs > 0) {
      // This is the only indication of what time it was when the node last ran.
      timeline.state.offsetMs = stateMs - steadyMs
      return
    }
    if (seen !== undefined && seen.clusterId !== clusterId) {
      if (voters.length > 1 || stateMs === 0) this.#next = 'joined'
    } else if (seen !== undefined && stateMs < seen.stateMs - CLOCK_TOLERANCE_MS) {
      this.#next ??= 'setBack'
      if (stateMs < nowMs) timeline.follow(stateMs, steadyMs, { isBelieved: true })
    }
    // Commands that were in flight when the time went back must not move it forward again.
    const isGoingBack = (timeline.shift?.shiftMs ?? 0) < 0 && this.#agreed?.isFollowed === true
    if (stateMs > nowMs + CLOCK_TOLERANCE_MS && !isGoingBack) {
      timeline.follow(stateMs, steadyMs, { isAtStart: this.#next !== undefined })
    }
  }

  /**
   * Returns the time that the voters' clocks agree on, or undefined while too few of them are
   * known. Right after startup only this node's clock is known, and it may be wrong.
   */
  #agreedMs(facts: ClusterTimeFacts, steadyMs: number): number | undefined {
    const clocks = [...this.#clocksOf(facts, steadyMs).values()]
    const timeline = this.#timeline
    if (clocks.length < majorityOf(facts.voters.length)) {
      // A learner hears only from the leader. It accepts a clock that agrees with the state's time
      // or with its own clock.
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
