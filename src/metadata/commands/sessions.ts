/**
 * The commands that open and expire sessions. A session's id is the index of the log entry that opened it.
 */
import {
  COMMAND_NUMBERS,
  decodeExpired,
  decodeExpireSessions,
  decodeOpenedSession,
  defineCommand,
  type ExpireSessions,
  encodeExpired,
  encodeExpireSessions,
  encodeOpenedSession,
  type OpenSession,
  outcomeKey,
  SESSION_TTL_MS,
  SESSIONS,
  sessionKey,
} from '../machine/index.js'

const openSession = defineCommand<OpenSession, { session: number }>({
  type: 'openSession',
  tag: COMMAND_NUMBERS.openSession,
  encode: () => new Uint8Array(0),
  decode: () => ({ type: 'openSession' }),
  // If this is applied twice, one session stays unused and expires.
  apply: ({ view, index, timeMs }) => {
    const record = { lowest: 1, highest: 0, activeMs: timeMs }
    view.putRecord(sessionKey(index), record, SESSIONS)
    return { session: index }
  },
  encodeResult: encodeOpenedSession,
  decodeResult: decodeOpenedSession,
})

/** The most keys that one command removes. More would delay the commands behind it. */
const EXPIRE_KEYS_MAX = 4 * 4096

const expireSessions = defineCommand<ExpireSessions, { count: number }>({
  type: 'expireSessions',
  tag: COMMAND_NUMBERS.expireSessions,
  encode: encodeExpireSessions,
  decode: decodeExpireSessions,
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
  encodeResult: encodeExpired,
  decodeResult: decodeExpired,
})

export const SESSION_COMMANDS = [openSession, expireSessions] as const
