import { backoffMs, type Random, type Timers } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import type { NodeId } from '../core/configuration.js'
import type { SnapshotOutcome } from '../core/raft.js'
import type { RaftStatus } from '../core/status.js'
import type { StateMachine, StateSnapshot } from '../state-machine.js'
import type { SnapshotMessage, Transport } from '../transport/transport.js'

const BACKOFF_BASE_MS = 100
const BACKOFF_MAX_MS = 2_000

export interface SnapshotSenderComponents {
  machine: Pick<StateMachine, 'snapshot'>
  transport: Pick<Transport, 'sendSnapshot'>
  timers: Timers
  random: Random
  logger: Log
}

export interface SnapshotSenderInit {
  /**
   * Time for which an interrupted transfer is kept. If it isn't requested again by then, it is given up.
   */
  idleMs: number
  /** Called once for each `send`, unless it was aborted. */
  report: (id: NodeId, outcome: SnapshotOutcome) => void
}

/** The transfer to one member, across all its interruptions. */
interface Transfer {
  readonly message: SnapshotMessage
  readonly controller: AbortController
  /** Stays open between interruptions, because only the same state can be resumed. */
  snapshot: StateSnapshot | undefined
  /** Cancels the timer that gives the transfer up, or that reports its failure. */
  cancel: () => void
}

/**
 * Sends the leader's state to members that are too far behind for the log. One transfer for each
 * member.
 */
export class SnapshotSender {
  readonly #components: SnapshotSenderComponents
  readonly #init: SnapshotSenderInit
  readonly #transfers = new Map<NodeId, Transfer>()
  /** The members that have received a snapshot and not yet the entries after it, with its index. */
  readonly #catchingUp = new Map<NodeId, number>()
  /** Number of failures in a row, by member. */
  readonly #failures = new Map<NodeId, number>()

  constructor(components: SnapshotSenderComponents, init: SnapshotSenderInit) {
    this.#components = components
    this.#init = init
  }

  /**
   * How far the log may be compacted, so that the receivers of snapshots still get the entries after them. A receiver for
   * which the log is too short already keeps nothing in it.
   *
   * @param through the result if nobody needs earlier entries
   */
  limitCompaction(through: number, status: Pick<RaftStatus, 'firstIndex' | 'members'>): number {
    const isKept = (index: number) => index < through && index >= status.firstIndex - 1
    const needed = [...this.#transfers.values()].map(indexOf).filter(isKept)
    for (const [id, index] of this.#catchingUp) {
      const reached = Math.max(index, status.members.get(id)?.match ?? through)
      if (isKept(reached)) needed.push(reached)
      else this.#catchingUp.delete(id)
    }
    return Math.min(through, ...needed)
  }

  /**
   * Starts or resumes the transfer to a member. The core asks again only after the last outcome was
   * reported.
   */
  send(message: SnapshotMessage): void {
    const { to } = message
    const known = this.#transfers.get(to)
    const resumed = known !== undefined && known.message.snapshot.index === message.snapshot.index
    if (known !== undefined && !resumed) this.#drop(to, known)
    known?.cancel()
    const transfer: Transfer = {
      message,
      controller: new AbortController(),
      snapshot: resumed ? known.snapshot : undefined,
      cancel: () => {},
    }
    this.#transfers.set(to, transfer)
    void this.#run(transfer)
  }

  async #run(transfer: Transfer): Promise<void> {
    const { message, controller } = transfer
    const { machine, transport, logger } = this.#components
    const { signal } = controller
    const { to } = message
    let outcome: SnapshotOutcome = 'failed'
    try {
      transfer.snapshot ??= await machine.snapshot({ signal })
      const { snapshot } = transfer
      const { meta } = snapshot
      if (signal.aborted) void this.#close(transfer)
      else if (meta.index >= message.snapshot.index) {
        // The state may be newer than what the core asked for. The receiver gets the newer one.
        outcome = await transport.sendSnapshot({ ...message, snapshot: meta }, snapshot, { signal })
      }
    } catch (error) {
      if (!signal.aborted)
        logger.warn({ peer: to, err: error }, 'could not send a snapshot to a member')
    }
    if (signal.aborted) return
    if (outcome !== 'finished')
      logger.info({ peer: to, outcome }, 'a member did not receive the snapshot')
    this.#settle(transfer, outcome)
  }

  #settle(transfer: Transfer, outcome: SnapshotOutcome): void {
    const { to } = transfer.message
    const { timers, random } = this.#components
    if (outcome === 'interrupted') {
      transfer.cancel = timers.after(this.#init.idleMs, () => {
        this.#drop(to, transfer)
        this.#init.report(to, 'failed')
      })
      this.#init.report(to, outcome)
      return
    }
    if (outcome === 'finished') {
      this.#failures.delete(to)
      this.#catchingUp.set(to, indexOf(transfer))
      this.#drop(to, transfer)
      this.#init.report(to, outcome)
      return
    }
    const failures = this.#failures.get(to) ?? 0
    this.#failures.set(to, failures + 1)
    void this.#close(transfer)
    // Report the failure with a delay. Otherwise a receiver that refuses, for example because its
    // disk is full, would be asked again with every heartbeat.
    transfer.cancel = timers.after(
      backoffMs(failures, BACKOFF_BASE_MS, BACKOFF_MAX_MS, random),
      () => {
        this.#drop(to, transfer)
        this.#init.report(to, outcome)
      },
    )
  }

  #drop(to: NodeId, transfer: Transfer): void {
    transfer.cancel()
    transfer.controller.abort()
    if (this.#transfers.get(to) === transfer) this.#transfers.delete(to)
    void this.#close(transfer)
  }

  async #close(transfer: Transfer): Promise<void> {
    const { snapshot } = transfer
    transfer.snapshot = undefined
    try {
      await snapshot?.close()
    } catch (error) {
      this.#components.logger.warn({ err: error }, 'could not close a snapshot')
    }
  }

  /** Ends all transfers when the leadership is over. Their outcomes are not reported. */
  abort(): void {
    for (const [to, transfer] of this.#transfers) this.#drop(to, transfer)
    this.#failures.clear()
    this.#catchingUp.clear()
  }
}

function indexOf({ snapshot, message }: Transfer): number {
  return (snapshot?.meta ?? message.snapshot).index
}
