/** Types of sessions. `rules.ts` describes how sessions work. */

export interface OpenSession {
  type: 'openSession'
}

export interface ExpireSessions {
  type: 'expireSessions'
  /** Candidates. Sessions that were used in the meantime are kept. */
  sessions: readonly number[]
}

export interface SessionRecord {
  /**
   * Answers below this number are deleted. Invariant: lowest <= highest + 1, highest - lowest <
   * SESSION_WINDOW.
   */
  lowest: number
  /** The highest number that was applied. */
  highest: number
  /** Time of the last use, by the leaders' clocks. */
  activeMs: number
}
