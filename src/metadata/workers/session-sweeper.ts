/** Runs on the leader: expires idle client sessions. */

import { type AbortOptions, confirmedNow, type PacedWorker } from '../../base/index.js'
import { PREFIX, rangeOf, readU64, SESSION_TTL_MS, SESSIONS } from '../state-machine/index.js'
import { type LeaderWorkerComponents, leaderWorker } from './leader-worker.js'

const INTERVAL_MS = SESSION_TTL_MS / 12
/** Maximum number of sessions that one command expires. */
const BATCH = 64

/**
 * Creates the leader's worker that periodically deletes client sessions that have been idle for
 * longer than `SESSION_TTL_MS`.
 */
export function sessionSweeper(components: LeaderWorkerComponents): PacedWorker {
  return leaderWorker(components, (signal) => sweep({ signal }), {
    name: 'session-expiry',
    task: 'delete expired sessions',
    everyMs: INTERVAL_MS,
  })

  async function sweep(options: { signal: AbortSignal }): Promise<number> {
    const { metadata } = components
    let idle: number[] = []
    const expire = async () => {
      const sessions = idle
      idle = []
      await metadata.execute({ type: 'expireSessions', sessions }, options)
    }
    for await (const session of idleSessions(options)) {
      idle.push(session)
      if (idle.length === BATCH) await expire()
    }
    if (idle.length > 0) await expire()
    return INTERVAL_MS
  }

  /**
   * Yields the ids of the sessions that have expired according to this node's clock. The command
   * checks them again against the state's time.
   */
  async function* idleSessions(options: AbortOptions): AsyncGenerator<number, void, undefined> {
    const view = await components.metadata.read({ stale: true })
    const { clock } = components
    for await (const rows of view.range(rangeOf(PREFIX.sessions), options)) {
      for (const [key, value] of rows) {
        const { activeMs } = SESSIONS.decode(value)
        if (confirmedNow(clock, activeMs) - activeMs < SESSION_TTL_MS) continue
        yield readU64(key, PREFIX.sessions.length)
      }
    }
  }
}
