/** The decisions about names that need no I/O. */
import type { CID } from 'multiformats/cid'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../base/index.js'
import type { CopyOrder, OrderTerms } from './codec.js'

/** While the publisher is not connected, the pause between searches doubles within these bounds. */
const SEARCH_MIN_MS = 5_000
const SEARCH_MAX_MS = 10 * MINUTE_MS

/** What a person has asked for with `publish --as`. */
export interface NameWish {
  label: string
  cid: CID
  sizeBytes: number
  /** Number of copies on other peers. Undefined keeps the earlier number. */
  copies: number | undefined
  /** Lifetime of the name in milliseconds, or 0 for no end. Undefined keeps the earlier end. */
  ttlMs: number | undefined
  /** The peers that the person has named for the copies. If there are none, the earlier ones remain. */
  friends?: readonly string[] | undefined
}

/** The terms of an order before it is signed. */
export type NameTerms = Omit<OrderTerms, 'publisher' | 'sequence'>

/**
 * Returns the terms with which a name moves. Unchanged content is not a new version.
 *
 * @param previous the name's newest order, which must not have ended
 * @param time.orderMs lifetime of an order without a TTL
 */
export function termsOfMove(
  previous: CopyOrder | undefined,
  { copies, ttlMs, ...wish }: Omit<NameWish, 'friends'>,
  { nowMs, orderMs }: { nowMs: number; orderMs: number },
): NameTerms {
  const same = previous?.cid.equals(wish.cid) ? previous : undefined
  const keptEndMs = ttlMs === undefined && previous?.isTtl ? previous.expiresAtMs : undefined
  const endMs = ttlMs ? nowMs + ttlMs : keptEndMs
  return {
    ...wish,
    copies: copies ?? previous?.copies ?? 0,
    isTtl: endMs !== undefined,
    expiresAtMs: endMs ?? nowMs + orderMs,
    version: same?.version ?? (previous?.version ?? 0) + 1,
    // The minimum corrects the time of a clock that was ahead.
    publishedAtMs: Math.min(nowMs, same?.publishedAtMs ?? nowMs),
  }
}

/** Returns the sequence of an order that a person has asked for. */
export function sequenceAfter(previous: CopyOrder | undefined, nowMs: number): number {
  return Math.max(nowMs, (previous?.sequence ?? 0) + 1)
}

/**
 * Returns the pause before the next search for a name.
 *
 * @param state.isInformed whether the publisher would tell this node of an update
 * @param state.searches the number of searches since the publisher was last connected
 */
export function searchPauseMs(state: {
  isEnded: boolean
  isInformed: boolean
  searches: number
}): number {
  if (state.isEnded) return DAY_MS
  return state.isInformed ? HOUR_MS : Math.min(SEARCH_MAX_MS, SEARCH_MIN_MS * 2 ** state.searches)
}

/** Returns the limit for a follower that has chosen none: twice the size now, and at least 1 GiB. */
export function defaultLimitBytes({ sizeBytes }: { sizeBytes: number }): number {
  return Math.max(2 ** 30, 2 * sizeBytes)
}
