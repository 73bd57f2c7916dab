/** The commands that begin, renew and end the sessions of locks. Pure. */
import { DpsError } from '../../../base/index.js'
import { COMMAND_NUMBERS, defineCommand, packed, readMessage } from '../../machine/index.js'
import { LocksDraft, sessionOver } from './draft.js'

const HOLDER_CHARS_MAX = 128
export const LOCK_SESSION_TTL_MS_MAX = 3_600_000
const UPLOADS_MAX = 256
const SESSIONS_MAX = 1024

export interface OpenLockSessionCommand {
  type: 'openLockSession'
  holder: string
  ttlMs: number
}

export interface OpenedLockSession {
  session: number
  expiresAtMs: number
}

export const openLockSession = defineCommand<OpenLockSessionCommand, OpenedLockSession>({
  type: 'openLockSession',
  tag: COMMAND_NUMBERS.openLockSession,
  encode: ({ holder, ttlMs }) =>
    packed((into) => {
      into.u64(ttlMs)
      into.text(holder)
    }),
  decode: (bytes) =>
    readMessage('open lock session', bytes, (from) => {
      const ttlMs = from.u64()
      return { type: 'openLockSession', ttlMs, holder: from.text() }
    }),
  apply: (context, { holder, ttlMs }) => {
    if (holder === '' || holder.length > HOLDER_CHARS_MAX) {
      throw new DpsError('INVALID_ARGUMENT', 'a session of locks needs the peer id of its holder')
    }
    const draft = new LocksDraft(context)
    const expiresAtMs = context.timeMs + checkTtl(ttlMs)
    draft.setSession(draft.index, { holder, expiresAtMs, transactions: [], waits: [] })
    draft.save()
    return { session: draft.index, expiresAtMs }
  },
  encodeResult: ({ session, expiresAtMs }) =>
    packed((into) => {
      into.u64(session)
      into.u64(expiresAtMs)
    }),
  decodeResult: (bytes) =>
    readMessage('result', bytes, (from) => ({ session: from.u64(), expiresAtMs: from.u64() })),
})

/** Fails with FAILED_PRECONDITION if the session has ended. */
export interface RenewLockSessionCommand {
  type: 'renewLockSession'
  session: number
  ttlMs: number
  /** The transactions that commit files under these locks. */
  transactions: readonly number[]
}

export const renewLockSession = defineCommand<RenewLockSessionCommand, { expiresAtMs: number }>({
  type: 'renewLockSession',
  tag: COMMAND_NUMBERS.renewLockSession,
  encode: ({ session, ttlMs, transactions }) =>
    packed((into) => {
      into.u64(session)
      into.u64(ttlMs)
      into.length(transactions.length)
      for (const transaction of transactions) into.u64(transaction)
    }),
  decode: (bytes) =>
    readMessage('renew lock session', bytes, (from) => {
      const [session, ttlMs] = [from.u64(), from.u64()]
      const transactions = Array.from({ length: from.length(UPLOADS_MAX) }, () => from.u64())
      return { type: 'renewLockSession', session, ttlMs, transactions }
    }),
  apply: (context, { session: id, ttlMs, transactions }) => {
    const draft = new LocksDraft(context)
    const session = draft.session(id)
    if (session === undefined) throw sessionOver()
    const expiresAtMs = Math.max(session.expiresAtMs, context.timeMs + checkTtl(ttlMs))
    draft.setSession(id, { ...session, expiresAtMs, transactions })
    draft.save()
    return { expiresAtMs }
  },
  encodeResult: ({ expiresAtMs }) => packed((into) => into.u64(expiresAtMs)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ expiresAtMs: from.u64() })),
})

/** Ends sessions. Those that have ended already are skipped. */
export interface EndLockSessionsCommand {
  type: 'endLockSessions'
  sessions: readonly number[]
}

export const endLockSessions = defineCommand<EndLockSessionsCommand, Record<never, never>>({
  type: 'endLockSessions',
  tag: COMMAND_NUMBERS.endLockSessions,
  encode: ({ sessions }) =>
    packed((into) => {
      into.length(sessions.length)
      for (const session of sessions) into.u64(session)
    }),
  decode: (bytes) =>
    readMessage('end lock sessions', bytes, (from) => ({
      type: 'endLockSessions',
      sessions: Array.from({ length: from.length(SESSIONS_MAX) }, () => from.u64()),
    })),
  apply: (context, { sessions }) => {
    const draft = new LocksDraft(context)
    for (const session of sessions) draft.endSession(session)
    draft.save()
    return {}
  },
  encodeResult: () => new Uint8Array(0),
  decodeResult: () => ({}),
})

function checkTtl(ttlMs: number): number {
  if (ttlMs > 0 && ttlMs <= LOCK_SESSION_TTL_MS_MAX) return ttlMs
  throw new DpsError('INVALID_ARGUMENT', `a session of locks can't last ${ttlMs} ms`)
}
