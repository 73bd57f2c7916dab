/**
 * The commands that open and expire client sessions. A session's id is the index of the log entry
 * that opened it.
 */
import * as wire from '../../wire/state/messages.js'
import {
  defineCommand,
  outcomeKey,
  SESSION_TTL_MS,
  SESSIONS,
  sessionKey,
} from '../state-machine/index.js'

const openSession = defineCommand({
  type: 'openSession',
  tag: 1,
  request: wire.OpenSession,
  result: wire.OpenSessionResult,
  audit: null,
  // If this command is applied twice, one of the two sessions is never used and expires.
  apply: ({ view, index, timeMs }) => {
    const record = { lowest: 1, highest: 0, activeMs: timeMs }
    view.putRecord(sessionKey(index), record, SESSIONS)
    return { session: index }
  },
})

/**
 * Maximum number of keys that one command deletes. A larger batch would delay the commands queued
 * behind it.
 */
const EXPIRE_KEYS_MAX = 4 * 4096

const expireSessions = defineCommand({
  type: 'expireSessions',
  tag: 2,
  request: wire.ExpireSessions,
  result: wire.ExpireSessionsResult,
  audit: null,
  apply: ({ view, timeMs }, { sessions }) => {
    let count = 0
    let keys = 0
    for (const session of sessions) {
      const found = view.get(sessionKey(session))
      if (found === undefined) continue
      const { lowest, highest, activeMs } = found.record(SESSIONS)
      if (timeMs - activeMs < SESSION_TTL_MS) continue
      keys += highest - lowest + 2
      if (keys > EXPIRE_KEYS_MAX) break
      for (let seq = lowest; seq <= highest; seq++) view.delete(outcomeKey(session, seq))
      view.delete(sessionKey(session))
      count++
    }
    return { count }
  },
})

export const SESSION_COMMANDS = [openSession, expireSessions] as const
