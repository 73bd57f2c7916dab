/**
 * The clocks of simulated machines, which can be wrong, and the real code that makes the cluster's
 * time of them.
 */
import { confirmedNow } from '../../../src/base/index.js'
import { ClusterClock, type SavedClock } from '../../../src/metadata/index.js'
import type { DoubtedTime } from '../../../src/metadata/state-machine/codec.js'
import type { Consensus, Replica } from './consensus.js'

/** `Date.now` stays the true time, by which the checks judge. */
export class Clocks {
  /** By how much the clock of each machine is ahead, by peer id. */
  readonly aheadMs = new Map<string, number>()
  /** For the machines that have no entry, including those that join later. */
  allAheadMs = 0
  readonly #consensus: Consensus
  readonly #running = new Map<string, ClusterClock>()

  constructor(consensus: Consensus) {
    this.#consensus = consensus
  }

  #machineMs(peerId: string): number {
    return Date.now() + (this.aheadMs.get(peerId) ?? this.allAheadMs)
  }

  /**
   * Creates the clock of a new process. Each start counts as one of the machine, so the time before
   * it is not known.
   */
  start(peerId: string, replica: Replica, saved: SavedClock | undefined): ClusterClock {
    const bootedMs = performance.now()
    const machine = {
      now: () => this.#machineMs(peerId),
      monotonicMs: () => performance.now(),
      uptimeMs: () => performance.now() - bootedMs,
    }
    const look = () => {
      const members = this.#consensus.records.filter(({ state }) => state !== 'removed')
      const { timeMs = 0, unconfirmedMs = 0 } =
        this.#consensus.log[replica.state.appliedIndex - 1] ?? {}
      const voters = members.map((each) => each.peerId)
      return { clusterId: '', self: peerId, voters, stateMs: timeMs, unconfirmedMs }
    }
    const clock = new ClusterClock(machine, look, saved)
    this.#running.set(peerId, clock)
    this.ping()
    return clock
  }

  /** Connected members tell each other what their clocks show. */
  ping(): void {
    for (const [peerId, clock] of this.#running) {
      for (const other of this.#running.keys()) {
        if (this.#consensus.isConnected(peerId, other)) clock.learn(other, this.#machineMs(other))
      }
    }
  }

  /** The times that the leader writes beside a command. */
  ofLeader(): { nowMs: number } & DoubtedTime {
    const clock = this.#running.get(this.#consensus.leader ?? '')
    if (clock === undefined) return { nowMs: Date.now(), confirmedMs: Date.now() }
    return {
      nowMs: clock.now(),
      confirmedMs: confirmedNow(clock),
      isTimeEstimated: clock.isEstimated(),
    }
  }
}
