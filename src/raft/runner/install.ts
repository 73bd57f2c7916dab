import { type AbortOptions, assert, DpsError } from '../../base/index.js'
import type { Raft } from '../core/raft.js'
import type { SnapshotMeta } from '../core/types.js'
import type { StateInstall, StateMachine } from '../state-machine.js'
import type { SnapshotMessage } from '../transport/transport.js'

/** A snapshot install that the core has accepted, but whose batch has not been persisted yet. */
interface Adopting {
  install: StateInstall
  done: () => void
  failed: (reason: unknown) => void
}

export interface SnapshotReceiverComponents {
  machine: Pick<StateMachine, 'install' | 'adopt' | 'appliedIndex'>
  raft: Raft
}

/** Receives a snapshot at a follower and replaces the follower's state with it. */
export class SnapshotReceiver {
  readonly #components: SnapshotReceiverComponents
  /** Tells the runner that the core has new work. */
  readonly #wake: () => void
  /**
   * The snapshot that the state machine is currently receiving. Invariant: no other install is ever
   * adopted.
   */
  #begun: StateInstall | undefined
  #adopting: Adopting | undefined
  #closed: DpsError | undefined

  constructor(components: SnapshotReceiverComponents, wake: () => void) {
    this.#components = components
    this.#wake = wake
  }

  /**
   * Starts or resumes receiving a snapshot. See `Receiver.beginInstall`.
   * @returns undefined if this replica doesn't need the snapshot
   */
  async beginInstall(
    message: SnapshotMessage,
    options?: AbortOptions,
  ): Promise<StateInstall | undefined> {
    const { machine } = this.#components
    if (this.#closed !== undefined) throw this.#closed
    if (this.#isKnown(message)) return undefined
    if (this.#adopting !== undefined) throw busy()
    const { snapshot } = message
    // If another install was in progress, the state machine discards it, however far it had come.
    if (this.#begun?.meta.index !== snapshot.index) this.#begun = undefined
    const install = await machine.install(snapshot, options)
    this.#begun = install
    return install
  }

  /**
   * Checks whether a snapshot is obsolete, because this log already covers it or it comes from a
   * leader of an earlier term. The core then only replies to the message.
   */
  #isKnown({ term, snapshot }: SnapshotMessage): boolean {
    const { raft } = this.#components
    return raft.diverged || term < raft.term || snapshot.index <= raft.committed
  }

  /**
   * Completes a received snapshot and passes its message to the core. See `Receiver.finishInstall`.
   */
  async finishInstall(message: SnapshotMessage, install: StateInstall | undefined): Promise<void> {
    const { raft } = this.#components
    const { index } = message.snapshot
    if (!this.#isKnown(message)) {
      assert(
        install === undefined || install.meta.index === index,
        'the install belongs to the message',
      )
      await install?.finish()
      if (this.#closed !== undefined) throw this.#closed
    }
    if (this.#isKnown(message)) {
      raft.step(message)
      this.#wake()
      const needless = index <= raft.committed && this.#adopting?.install !== install
      if (needless) await install?.abort()
      return
    }
    if (install === undefined || install !== this.#begun) {
      throw new DpsError('ABORTED', 'the snapshot was superseded or never received; send it again')
    }
    if (this.#adopting !== undefined) throw busy()
    this.#begun = undefined
    raft.step(message)
    this.#wake()
    // The log turned out to hold everything in the snapshot.
    if (raft.installing?.index !== index) return install.abort()
    return new Promise<void>((resolve, reject) => {
      this.#adopting = { install, done: resolve, failed: reject }
    })
  }

  /** Returns the state machine generation to record in the batch that contains this snapshot. */
  generation(meta: SnapshotMeta): number {
    assert(
      this.#adopting?.install.meta.index === meta.index,
      'the snapshot in the batch is the one that was received',
    )
    return this.#adopting.install.generation
  }

  /**
   * Replaces the current state with the received snapshot. Call this once its batch has been
   * persisted.
   */
  async adopt(): Promise<void> {
    const { machine } = this.#components
    const adopting = this.#adopting
    assert(adopting !== undefined, 'a snapshot was accepted')
    const { install } = adopting
    await machine.adopt(install)
    assert(
      machine.appliedIndex === install.meta.index,
      'the adopted state has the index of the snapshot',
    )
    this.#adopting = undefined
    adopting.done()
  }

  /**
   * Stops accepting snapshots. If a received snapshot is waiting to be adopted, its install is
   * rejected with `reason`.
   */
  close(reason: DpsError): void {
    this.#closed = reason
    this.#adopting?.failed(reason)
    this.#adopting = undefined
  }
}

function busy(): DpsError {
  return new DpsError('UNAVAILABLE', 'another snapshot is being installed; try again')
}
