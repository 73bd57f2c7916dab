/**
 * Records each user's browser logins, and defines the commands that change them. This module is
 * pure.
 *
 * A login's secret stays on the node that created it. The replicated state only lists the login, so
 * that it can be viewed and revoked through any node.
 */

import { DpsError } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { LoginRecord } from '../../wire/state/types.js'
import {
  defineCommand,
  type Getter,
  keyOf,
  PREFIX,
  recordCodec,
  type StateTransaction,
  withValues,
} from '../state-machine/index.js'
import { checkLabel } from './limits.js'
import { readUser } from './records.js'
import { loginVersion } from './rights.js'

/** Maximum number of logins per user across all nodes. Adding another one revokes the oldest. */
export const LOGINS_MAX = 64

const TEXTS = ['id', 'name', 'from', 'nodeName'] as const

export const LOGINS = recordCodec('logins', wire.Logins)

/** Returns a user's logins, oldest first. */
export function readLogins(state: Getter, user: string): readonly LoginRecord[] {
  return state.get(keyOf(PREFIX.logins, user))?.record(LOGINS) ?? []
}

/** Revokes all of a user's logins except those for which `isKept` returns true. */
export function keepLogins(
  view: StateTransaction,
  user: string,
  isKept: (login: LoginRecord) => boolean,
): void {
  const before = readLogins(view, user)
  const kept = before.filter(isKept)
  if (kept.length === before.length) return
  if (kept.length === 0) view.delete(keyOf(PREFIX.logins, user))
  else view.putRecord(keyOf(PREFIX.logins, user), kept, LOGINS)
}

/**
 * Records a new login, unless the user's password has changed since it was verified. Idempotent.
 */
const addLogin = defineCommand({
  type: 'addLogin',
  tag: 210,
  request: wire.AddLogin,
  check: ({ login }) => {
    for (const name of TEXTS) checkLabel(login[name])
  },
  // The node that verified the password writes the audit entry.
  audit: null,
  apply: ({ view }, { user: name, version, login }) => {
    const user = readUser(view, name)
    if (user === undefined || loginVersion(user) !== version) {
      throw new DpsError('UNAUTHENTICATED', 'the password was changed', { hint: 'log in again' })
    }
    const others = readLogins(view, name).filter(({ id }) => id !== login.id)
    view.putRecord(keyOf(PREFIX.logins, name), [...others, login].slice(-LOGINS_MAX), LOGINS)
    return {}
  },
})

const endLogins = defineCommand({
  type: 'endLogins',
  tag: 211,
  request: wire.EndLogins,
  audit: ({ user, ids }, before) => {
    const ended = readLogins(before, user).filter(({ id }) => ids.includes(id))
    const names = ended.map(({ name, nodeName }) => `${name} at ${nodeName}`)
    return { action: 'endLogin', subject: withValues(user, names), isRoutine: true }
  },
  apply: ({ view }, { user, ids }) => {
    keepLogins(view, user, ({ id }) => !ids.includes(id))
    return {}
  },
})

export const LOGIN_COMMANDS = [addLogin, endLogins] as const
