/** Commands that open, renew and close lock sessions. This module is pure. */

import { DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import { defineCommand } from '../../state-machine/index.js'
import { LocksTransaction, sessionExpired } from './transaction.js'

const HOLDER_CHARS_MAX = 128
export const LOCK_SESSION_TTL_MS_MAX = 3_600_000

export const openLockSession = defineCommand({
  type: 'openLockSession',
  tag: 67,
  request: wire.OpenLockSession,
  result: wire.OpenedLockSession,
  audit: null,
  apply: (context, { holder, ttlMs }) => {
    if (holder === '' || holder.length > HOLDER_CHARS_MAX) {
      throw new DpsError('INVALID_ARGUMENT', "a lock session requires its owner's peer id")
    }
    const tx = new LocksTransaction(context)
    const expiresAtMs = context.timeMs + checkTtl(ttlMs)
    tx.setSession(tx.index, { holder, expiresAtMs, transactions: [], waits: [] })
    tx.save()
    return { session: tx.index, expiresAtMs }
  },
})

export const renewLockSession = defineCommand({
  type: 'renewLockSession',
  tag: 68,
  request: wire.RenewLockSession,
  result: wire.Deadline,
  audit: null,
  apply: (context, { session: id, ttlMs, transactions }) => {
    const tx = new LocksTransaction(context)
    const session = tx.session(id)
    if (session === undefined) throw sessionExpired()
    const expiresAtMs = Math.max(session.expiresAtMs, context.timeMs + checkTtl(ttlMs))
    tx.setSession(id, { ...session, expiresAtMs, transactions })
    tx.save()
    return { expiresAtMs }
  },
})

export const endLockSessions = defineCommand({
  type: 'endLockSessions',
  tag: 69,
  request: wire.EndLockSessions,
  audit: null,
  apply: (context, { sessions }) => {
    const tx = new LocksTransaction(context)
    for (const session of sessions) tx.endSession(session)
    tx.save()
    return {}
  },
})

function checkTtl(ttlMs: number): number {
  if (ttlMs > 0 && ttlMs <= LOCK_SESSION_TTL_MS_MAX) return ttlMs
  throw new DpsError('INVALID_ARGUMENT', `invalid lock session TTL: ${ttlMs} ms`)
}
