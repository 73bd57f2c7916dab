/** API methods that let users manage their own password, passkeys and sessions. */

import type { AccessService } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import type { User } from '../../metadata/index.js'
import type { BrowserSessions } from '../access/browser-sessions.js'
import type { LoginLimits } from '../access/login-limits.js'
import { readPublicKey } from '../access/passkeys.js'
import { hashPassword, verifyPassword } from '../access/passwords.js'
import type { UserControl } from '../services.js'
import type { ApiCall } from './api-call.js'
import { noPaths, type ServiceMethods } from './methods.js'
import { revokeTokensOf } from './own-tokens.js'
import { SCRYPT_SIZE } from './sizes.js'

export interface AccountMethodsComponents {
  sessions: Pick<BrowserSessions, 'list' | 'end'>
  people: UserControl
  limits: LoginLimits
}

type AccountMethod = 'showAccount' | 'changePassword' | 'addPasskey' | 'removePasskey' | 'endLogin'

/** Implements the `AccessService` methods that act on the caller's own account. */
export function accountMethods({
  sessions,
  people,
  limits,
}: AccountMethodsComponents): Pick<ServiceMethods<typeof AccessService>, AccountMethod> {
  /**
   * Returns the calling user, or undefined for the node's owner.
   *
   * @throws PERMISSION_DENIED if the caller is a token, which could otherwise gain all the rights
   *   of its user
   */
  const personOf = async ({ principal, options }: ApiCall): Promise<User | undefined> => {
    if (principal.token !== undefined) {
      throw new DpsError(
        'PERMISSION_DENIED',
        'a token cannot manage passwords, passkeys or logins',
        {
          hint: 'log in to the web app and open "Account"',
        },
      )
    }
    await people.catchUp(options)
    if (principal.user === undefined) return undefined
    const user = people.user(principal.user)
    if (user !== undefined) return user
    throw new DpsError('UNAUTHENTICATED', `the user ${principal.user} was removed`)
  }
  const userOf = async (call: ApiCall): Promise<User> => {
    const user = await personOf(call)
    if (user !== undefined) return user
    throw new DpsError('FAILED_PRECONDITION', 'the owner of a node has no password or passkeys', {
      hint: 'create a user: dps-node user add NAME',
    })
  }
  return {
    showAccount: {
      verb: 'self',
      paths: noPaths,
      async run(_, call) {
        const user = await personOf(call)
        return {
          logins: sessions
            .list(user?.name)
            .map((login) => ({ ...login, isCurrent: login.id === call.principal.login })),
          passkeys: (user?.passkeys ?? []).map(({ id, name, createdAtMs }) => ({
            id,
            name,
            createdAtMs,
          })),
          hasPassword: user?.password !== undefined,
        }
      },
    },
    changePassword: {
      verb: 'self',
      paths: noPaths,
      size: SCRYPT_SIZE,
      async run({ oldPassword, newPassword, endTokens }, call) {
        const { name, password: old } = await userOf(call)
        // All of the user's sessions share one rate limit, which strangers can't exhaust by
        // guessing.
        const attempt = limits.attempt(name, call.from, 'logged-in')
        if (!(await verifyPassword(oldPassword, old, attempt))) {
          throw new DpsError('PERMISSION_DENIED', 'the old password is incorrect', {
            hint: 'an admin can set a new password: dps-node user set NAME --new-password',
          })
        }
        attempt.succeeded()
        const password = await hashPassword(newPassword)
        const keptLogin = call.principal.login
        call.outlivesRights = true
        await people.change(
          { type: 'setUser', name, isNew: false, password, keptLogin },
          call.options,
        )
        return { endedTokens: endTokens ? (await revokeTokensOf(name, people, call)).length : 0 }
      },
    },
    addPasskey: {
      verb: 'self',
      paths: noPaths,
      async run({ id, publicKey }, call) {
        const { name } = await userOf(call)
        readPublicKey(publicKey)
        const browser = sessions.list(name).find((login) => login.id === call.principal.login)
        const passkey = { id, publicKey, name: browser?.name ?? '' }
        await people.change({ type: 'setUser', name, isNew: false, passkey }, call.options)
        return {}
      },
    },
    removePasskey: {
      verb: 'self',
      paths: noPaths,
      async run({ id: removedPasskey }, call) {
        const { name, passkeys } = await userOf(call)
        if (!passkeys.some(({ id }) => Buffer.compare(id, removedPasskey) === 0)) {
          throw new DpsError('NOT_FOUND', 'passkey not found')
        }
        await people.change({ type: 'setUser', name, isNew: false, removedPasskey }, call.options)
        return {}
      },
    },
    endLogin: {
      verb: 'self',
      paths: noPaths,
      async run({ id }, call) {
        const name = (await personOf(call))?.name
        if (!sessions.list(name).some((login) => login.id === id)) {
          throw new DpsError('NOT_FOUND', 'login not found')
        }
        call.outlivesRights = true
        await sessions.end(name, id, call.options)
        return {}
      },
    },
  }
}
