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
   * Time, in milliseconds, to keep an interrupted transfer. If it is not resumed by then, it is
   * abandoned.
   */
  idleMs: number
  /** Called with the outcome of each `send`, unless the transfer was aborted. */
  report: (id: NodeId, outcome: SnapshotOutcome) => void
}

/** A snapshot transfer to one member, which may span several interruptions. */
interface Transfer {
  readonly message: SnapshotMessage
  readonly controller: AbortController
  /**
   * The open snapshot. It is kept across interruptions, because a transfer can only resume with the
   * same state.
   */
  snapshot: StateSnapshot | undefined
  /** Cancels the timer that abandons the transfer or reports its failure. */
  cancel: () => void
}

/**
 * Sends snapshots of the leader's state to members that are too far behind to catch up from the
 * log. There is at most one transfer per member.
 */
export class SnapshotSender {
  readonly #components: SnapshotSenderComponents
  readonly #init: SnapshotSenderInit
  readonly #transfers = new Map<NodeId, Transfer>()
  /**
   * The snapshot index of each member that has received a snapshot, but not yet the entries after
   * it.
   */
  readonly #catchingUp = new Map<NodeId, number>()
  /** Number of consecutive failed snapshot transfers to each member. */
  readonly #failures = new Map<NodeId, number>()

  constructor(components: SnapshotSenderComponents, init: SnapshotSenderInit) {
    this.#components = components
    this.#init = init
  }

  /**
   * Returns the index up to which the log may be compacted, so that the recipients of snapshots can
   * still get the entries that follow. A recipient for which the log is already too short doesn't
   * hold compaction back.
   *
   * @param through the result if no member needs earlier entries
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
   * Starts or resumes the transfer to a member. The core only requests it again after the previous
   * outcome has been reported.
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
        // The state may be newer than the snapshot that the core requested. If so, send the newer
        // one.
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
    // Delay reporting the failure. Otherwise, a receiver that rejects the snapshot, for example
    // because its disk is full, would be retried on every heartbeat.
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

  /**
   * Cancels all transfers without reporting their outcomes. Called when this node is no longer the
   * leader.
   */
  abort(): void {
    for (const [to, transfer] of this.#transfers) this.#drop(to, transfer)
    this.#failures.clear()
    this.#catchingUp.clear()
  }
}

function indexOf({ snapshot, message }: Transfer): number {
  return (snapshot?.meta ?? message.snapshot).index
}
