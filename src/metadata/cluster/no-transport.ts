import type { SnapshotOutcome, Transport } from '../../raft/index.js'

/** A no-op Raft transport for a replica without a network. It sends and receives nothing. */
export class NoTransport implements Transport {
  /** Does nothing, because there is no network to start. */
  async start(): Promise<void> {}

  /** Does nothing, because there is no network to stop. */
  async stop(): Promise<void> {}

  /** Drops the message. */
  send(): void {}

  /** Sends nothing and reports the snapshot transfer as interrupted. */
  async sendSnapshot(): Promise<SnapshotOutcome> {
    return 'interrupted'
  }

  /** Ignores the member list, because no member can be reached. */
  setMembers(): void {}
}
