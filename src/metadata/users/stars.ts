/**
 * Records each user's stars (favorites), and defines the command that changes them. This module is
 * pure.
 */

import { DpsError } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { Star } from '../../wire/state/types.js'
import {
  type Credential,
  defineCommand,
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  recordCodec,
} from '../state-machine/index.js'
import { readToken } from './records.js'

/**
 * Maximum number of stars per user. They are stored in one record, which is rewritten on every
 * change and does not count towards any quota.
 */
const STARS_MAX = 1000
const NAMES_BYTES_MAX = 100_000

const STARS = recordCodec('stars', wire.Stars)

/** Returns the state key of a user's stars. The name '' stands for the owner. */
export function starsKey(person: string): KeyText {
  return keyOf(PREFIX.stars, person)
}

/**
 * Returns the name of the user behind a caller, or '' for the owner. Returns undefined for S3 keys,
 * links, and tokens without a user.
 */
export function personOf(state: Getter, caller: Credential | undefined): string | undefined {
  if (caller === undefined) return ''
  if (caller.kind === 'user') return caller.id
  const token = caller.kind === 'token' ? readToken(state, caller.id) : undefined
  return token?.user && !token.share ? token.user : undefined
}

/** Returns a user's stars, or an empty list if there are none. */
export function readStars(state: Getter, person: string): readonly Star[] {
  return state.get(starsKey(person))?.record(STARS) ?? []
}

/**
 * Checks whether a user's stars are within the limits on their number and the total length of their
 * names.
 */
export function starsFit(stars: readonly Star[]): boolean {
  const namesBytes = stars.reduce((sum, { name }) => sum + Buffer.byteLength(name), 0)
  return stars.length <= STARS_MAX && namesBytes <= NAMES_BYTES_MAX
}

/**
 * Enforces the limits on a user's stars.
 * @throws RESOURCE_EXHAUSTED if {@link starsFit} returns false
 */
export function checkStarsFit(stars: readonly Star[]): void {
  if (starsFit(stars)) return
  throw new DpsError(
    'RESOURCE_EXHAUSTED',
    `you can star at most ${STARS_MAX} items, or fewer if their names are very long`,
    { hint: 'remove some stars first' },
  )
}

/**
 * Adds and removes stars for the caller. Idempotent. A star grants no access, because permissions
 * are checked when stars are listed.
 */
export const setStars = defineCommand({
  type: 'setStars',
  tag: 230,
  request: wire.SetStars,
  // Stars are private.
  audit: null,
  apply: ({ view, caller }, { added, removed }) => {
    const person = personOf(view, caller)
    if (person === undefined) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        "only users can have stars, and this token doesn't belong to a user",
        { hint: "log in, or use a user's token" },
      )
    }
    const byId = new Map(readStars(view, person).map((star) => [star.id, star]))
    for (const id of removed) byId.delete(id)
    for (const star of added) byId.set(star.id, star)
    const stars = [...byId.values()]
    checkStarsFit(stars)
    if (stars.length === 0) view.delete(starsKey(person))
    else view.putRecord(starsKey(person), stars, STARS)
    return {}
  },
})
