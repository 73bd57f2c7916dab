/**
 * What a publisher knows about the copies on peers that it can't reach, such as when both are behind
 * routers. A holder that has proven its own copy reports the others that have proven theirs to it.
 *
 * Such a report can't be verified. It therefore counts as a copy only if the witness is in the
 * publisher's `exchange.allow`, and never overrules what the publisher has found out itself.
 */
import { COPIES_MAX } from './codec.js'
import type { SecondHandCopy } from './order-book.js'
import type { SurveyedPeer } from './survey.js'

/**
 * A report expires after this many grace periods. The witness and the publisher each survey twice in
 * one period, so a report that is still being renewed can be a whole period old.
 */
export const SECOND_HAND_GRACES = 2
const UNREACHABLE = ['UNAVAILABLE', 'DEADLINE_EXCEEDED']

/**
 * Returns the copies that the holders in a publisher's survey have reported, one for each peer.
 * Reports of friends come first.
 *
 * @param facts.lostAtMs when each holder stopped responding to the publisher. An earlier proof says
 *   nothing about such a peer
 */
export function secondHandCopies(
  peers: readonly SurveyedPeer[],
  facts: {
    self: string
    nowMs: number
    lostAtMs: ReadonlyMap<string, number>
    isAllowed(peerId: string): boolean
  },
): SecondHandCopy[] {
  const { self, nowMs, lostAtMs, isAllowed } = facts
  const reached = peers.filter(({ error }) => !UNREACHABLE.includes(error?.code ?? ''))
  const known = new Set([self, ...reached.map(({ peerId }) => peerId)])
  const reports = peers.flatMap(({ peerId: witness, witnessed = [], checkedMs = 0 }) =>
    witnessed.map(({ peerId, ageMs }) => {
      const provenAtMs = Math.floor(nowMs - (performance.now() - checkedMs) - ageMs)
      return { peerId, witness, provenAtMs }
    }),
  )
  const rank = ({ witness }: SecondHandCopy) => Number(isAllowed(witness))
  return reports
    .filter(({ peerId, provenAtMs }) => provenAtMs > (lostAtMs.get(peerId) ?? 0))
    .sort((a, b) => rank(b) - rank(a) || b.provenAtMs - a.provenAtMs)
    .filter(({ peerId }) => !known.has(peerId) && known.add(peerId))
    .slice(0, COPIES_MAX)
}
