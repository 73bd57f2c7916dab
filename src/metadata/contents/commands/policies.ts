/** The `setPolicy` and `removePolicy` commands. This module is pure. */

import { DpsError, plural } from '../../../base/index.js'
import { isErasureCode } from '../../../content/index.js'
import * as wire from '../../../wire/state/messages.js'
import type { Policy } from '../../../wire/state/types.js'
import { withValues } from '../../state-machine/index.js'
import { COPIES_MAX } from '../limits.js'
import {
  builtInPolicy,
  CHANGEABLE,
  describedPolicy,
  failuresToleratedByPolicy,
  SLICE_POLICY,
} from '../policies.js'
import { contentCommand } from './define.js'
import type { LedgerTransaction } from './transaction.js'

export const setPolicy = contentCommand({
  type: 'setPolicy',
  tag: 97,
  request: wire.SetPolicy,
  audit: ({ name, policy: { needed, shards, announce, keepLocal } }) => ({
    subject: withValues(name, [
      `${needed} of ${shards}`,
      announce && 'announced',
      keepLocal && 'kept local',
    ]),
  }),
  apply: (tx, { name, policy }) => {
    checkName(name)
    checkPolicy(policy)
    checkAnnouncing(tx, name, policy)
    tx.setPolicy(name, policy)
    return {}
  },
})

export const removePolicy = contentCommand({
  type: 'removePolicy',
  tag: 98,
  request: wire.RemovePolicy,
  audit: ({ name }) => ({ subject: name }),
  apply: (tx, { name }) => {
    if (tx.policy(name) === undefined) {
      const isBuiltIn = builtInPolicy(name) !== undefined
      throw isBuiltIn
        ? new DpsError(
            'FAILED_PRECONDITION',
            `the policy '${name}' is built in and can't be removed`,
          )
        : new DpsError('NOT_FOUND', `there is no policy '${name}'`)
    }
    if (tx.usesOf(name) > 0) {
      throw new DpsError('FAILED_PRECONDITION', `the policy '${name}' is in use`)
    }
    tx.setPolicy(name, undefined)
    return {}
  },
})

const NAME = /^[a-z0-9][a-z0-9._-]{0,31}$/

function checkName(name: string): void {
  if (describedPolicy(name) !== undefined) {
    throw new DpsError('INVALID_ARGUMENT', `the name '${name}' is reserved for a built-in policy`, {
      hint: 'choose another name',
    })
  }
  if (NAME.test(name) && name !== SLICE_POLICY) return
  throw new DpsError('INVALID_ARGUMENT', `'${name}' is not a valid policy name`, {
    hint: 'use up to 32 lowercase letters, digits, dots and hyphens, for example: photos',
  })
}

/**
 * Validates a policy's settings.
 *
 * @throws INVALID_ARGUMENT unless the policy has 1 to 9 copies or an erasure code from 2+1 to 16+4,
 *   and `minCopies` and `zones` are compatible with that
 * @throws INVALID_ARGUMENT if a cold rule is combined with `announce` or `keepLocal`, or has a
 *   delay of less than one second
 */
export function checkPolicy({
  needed,
  shards,
  minCopies,
  zones,
  announce,
  cold,
  keepLocal,
}: Policy): void {
  if (cold !== undefined && keepLocal) {
    throw new DpsError('INVALID_ARGUMENT', "files that are kept local can't move to cold storage")
  }
  if (cold !== undefined && announce) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      "announced files can't move to cold storage, because peers download them from your nodes",
    )
  }
  if (cold !== undefined && !(Number.isSafeInteger(cold.afterMs) && cold.afterMs >= 1000)) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      'the delay before files move to cold storage must be at least one second',
    )
  }
  const isValid =
    needed === 1
      ? shards >= 1 && shards <= COPIES_MAX
      : isErasureCode({ data: needed, parity: shards - needed })
  if (!isValid) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      `a policy needs 1 to ${COPIES_MAX} copies, or an erasure code from 2+1 to 16+4`,
    )
  }
  const failuresTolerated = failuresToleratedByPolicy({ needed, shards })
  if (minCopies !== undefined && minCopies > failuresTolerated + 1) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      `a put can't wait for ${minCopies} copies: the policy stores only ${failuresTolerated + 1}`,
    )
  }
  if (zones !== undefined && zones > shards) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      `${plural(shards, 'copy', 'copies')} can't be spread over ${zones} zones`,
    )
  }
}

/**
 * Rejects changing `announce` on a policy that is built in or in use, because nodes announce a file
 * when its policy is assigned.
 */
function checkAnnouncing(tx: LedgerTransaction, name: string, { announce }: Policy): void {
  const before = CHANGEABLE.get(name) ?? (tx.usesOf(name) > 0 ? tx.policy(name) : undefined)
  if (before === undefined || before.announce === announce) return
  const now = before.announce ? 'are announced to the swarm' : 'are private'
  throw new DpsError('FAILED_PRECONDITION', `files with the policy '${name}' ${now}`, {
    hint: 'create a policy with another name',
  })
}
