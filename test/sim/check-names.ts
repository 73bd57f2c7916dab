/** All checks. Each one can be switched off, to show what it alone finds. */
export const CHECKS = [
  /** At most one node leads in a term. */
  'election-safety',
  /** A node votes for only one candidate in a term, also across restarts. */
  'one-vote',
  /**
   * If two entries have the same index and term, they are equal, and so are all entries before
   * them.
   */
  'log-matching',
  /** A leader's log contains every entry that was committed before its election. */
  'leader-completeness',
  /**
   * No two nodes commit or apply different entries at the same index, or have different states
   * there.
   */
  'state-machine-safety',
  /** Terms, votes, commit and applied indexes never decrease or change back. */
  'monotonicity',
  /** Everything that a message promises is on its sender's disk. */
  'durable-promise',
  /** Everything that a leader commits or confirms to a client is on a majority's disks. */
  'durable-majority',
  /** Only committed entries are applied, in order and without gaps. */
  'apply-order',
  /** A configuration takes effect at the same index on every node. */
  'configuration',
  /** A read sees everything that was committed before it was requested. */
  'read-index',
  /** The clients' results are possible in some sequential order. */
  'linearizability',
  /** A command that was retried takes effect once. */
  'exactly-once',
  /** Logs, windows and queues stay within their limits. */
  'memory',
  /**
   * After the faults have stopped, all nodes catch up and clients are served within a limited time.
   */
  'liveness',
  /** A healthy cluster keeps its leader. */
  'calm',
  /** The asserts in the code hold, and a replica fails only after a fault that explains it. */
  'asserts',
  /**
   * No node stops because of a message, even if the message is forged or the sender has another
   * past.
   */
  'no-stop',
  /**
   * Once a leader has shown a member that it was set back, the member vouches for no candidate's
   * log until it has caught up. All other checks go on, so nothing is lost.
   */
  'set-back',
] as const

export type CheckName = (typeof CHECKS)[number]
