/**
 * The logins of each user in browsers, and the commands that change them. Pure.
 *
 * The secret of a login stays on the node that has opened it. The state lists the login, so that it can be seen and
 * ended through any node.
 */
import { DpsError } from '../../base/index.js'
import {
  COMMAND_NUMBERS,
  checkLayout,
  type Draft,
  defineCommand,
  type Getter,
  keyOf,
  type PackedReader,
  type PackedWriter,
  PREFIX,
  packed,
  type RecordCodec,
  readMessage,
  readRecord,
  textBytesMax,
} from '../machine/index.js'
import { checkLabel } from './limits.js'
import { readUser } from './records.js'
import { loginVersion } from './rights.js'

/** Of one user on all nodes. When there are more, the oldest ends. */
export const LOGINS_MAX = 64
const LAYOUT = 1
const NOTHING = { encodeResult: () => new Uint8Array(0), decodeResult: () => ({}) }

export interface LoginRecord {
  /** Random, and no secret. */
  readonly id: string
  /** For example `Firefox on Linux`. */
  readonly name: string
  /** The network address at the time of the login. */
  readonly from: string
  /** The node that has opened it. */
  readonly nodeName: string
  readonly createdAtMs: number
}

const TEXTS = ['id', 'name', 'from', 'nodeName'] as const

function writeLogin(into: PackedWriter, login: LoginRecord): void {
  for (const name of TEXTS) into.text(login[name])
  into.u64(login.createdAtMs)
}

function readLogin(from: PackedReader): LoginRecord {
  return {
    id: from.text(),
    name: from.text(),
    from: from.text(),
    nodeName: from.text(),
    createdAtMs: from.u64(),
  }
}

export const LOGINS: RecordCodec<readonly LoginRecord[]> = {
  encode: (logins, into) => {
    into.u8(LAYOUT)
    into.length(logins.length)
    for (const login of logins) writeLogin(into, login)
  },
  decode: (bytes) =>
    readRecord('logins', bytes, (from) => {
      checkLayout(from, LAYOUT)
      return Array.from({ length: from.length(LOGINS_MAX) }, () => readLogin(from))
    }),
  bytesMax: (logins) =>
    logins
      .flatMap((login) => TEXTS.map((name) => textBytesMax(login[name])))
      .reduce((sum, bytes) => sum + bytes, 2 + 8 * logins.length),
}

/** The oldest first. */
export function readLogins(state: Getter, user: string): readonly LoginRecord[] {
  return state.get(keyOf(PREFIX.logins, user))?.record(LOGINS) ?? []
}

/** Ends all other logins of the user. */
export function keepLogins(
  view: Draft,
  user: string,
  isKept: (login: LoginRecord) => boolean,
): void {
  const before = readLogins(view, user)
  const kept = before.filter(isKept)
  if (kept.length === before.length) return
  if (kept.length === 0) view.delete(keyOf(PREFIX.logins, user))
  else view.putRecord(keyOf(PREFIX.logins, user), kept, LOGINS)
}

interface AddLoginCommand {
  type: 'addLogin'
  user: string
  /** The user's `loginVersion` when the password was checked. */
  version: number
  login: LoginRecord
}

/** Idempotent. */
const addLogin = defineCommand<AddLoginCommand, Record<never, never>>({
  type: 'addLogin',
  tag: COMMAND_NUMBERS.addLogin,
  encode: ({ user, version, login }) =>
    packed((into) => {
      into.text(user)
      into.u64(version)
      writeLogin(into, login)
    }),
  decode: (bytes) =>
    readMessage('add login', bytes, (from) => {
      const command = { user: from.text(), version: from.u64(), login: readLogin(from) }
      for (const name of TEXTS) checkLabel(command.login[name])
      return { type: 'addLogin', ...command }
    }),
  apply: ({ view }, { user: name, version, login }) => {
    const user = readUser(view, name)
    if (user === undefined || loginVersion(user) !== version) {
      throw new DpsError('UNAUTHENTICATED', 'the password was changed', { hint: 'log in again' })
    }
    const others = readLogins(view, name).filter(({ id }) => id !== login.id)
    view.putRecord(keyOf(PREFIX.logins, name), [...others, login].slice(-LOGINS_MAX), LOGINS)
    return {}
  },
  ...NOTHING,
})

interface EndLoginsCommand {
  type: 'endLogins'
  user: string
  /** Unknown ids are ignored. */
  ids: readonly string[]
}

const endLogins = defineCommand<EndLoginsCommand, Record<never, never>>({
  type: 'endLogins',
  tag: COMMAND_NUMBERS.endLogins,
  encode: ({ user, ids }) =>
    packed((into) => {
      into.text(user)
      into.texts(ids)
    }),
  decode: (bytes) =>
    readMessage('end logins', bytes, (from) => ({
      type: 'endLogins',
      user: from.text(),
      ids: from.texts(LOGINS_MAX),
    })),
  apply: ({ view }, { user, ids }) => {
    keepLogins(view, user, ({ id }) => !ids.includes(id))
    return {}
  },
  ...NOTHING,
})

export type LoginCommand = AddLoginCommand | EndLoginsCommand

export const LOGIN_COMMANDS = [addLogin, endLogins] as const
