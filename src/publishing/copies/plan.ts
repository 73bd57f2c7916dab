/**
 * Decides whether this peer replaces lost copies of a publication, and where. It is a pure function
 * of one survey.
 *
 * Every peer that keeps the publication runs it, without an election. They take turns instead: the
 * publisher acts after one grace period, and each holder one period later than the peer before it.
 * So a peer that is offline, outdated or dishonest only delays the repair. The grace period is for
 * holders that may come back, so the first in turn makes a copy that has never existed at once.
 */

/** What a survey has found out about another peer. */
export interface PeerFinding {
  peerId: string
  /**
   * - `holds`: it has proven that it has a copy.
   * - `fetching`: it says that it is receiving one.
   * - `accepts`: it would store one.
   * - `unusable`: it is offline, refuses, or has failed its proof.
   */
  state: 'holds' | 'fetching' | 'accepts' | 'unusable'
  freeBytes: number
  /** Fraction of recent requests that it responded to, from 0 to 1. */
  reliability: number
  latencyMs: number
  /** How often this node has asked it for a copy in vain. */
  failures?: number
  /** Whether it held the previous version of the name, so that it needs only the changes. */
  hadPrevious?: boolean
}

export interface CopyFacts {
  self: string
  publisher: string
  /** Number of copies wanted besides the publisher's. */
  copies: number
  /** How many of them have never been made. */
  firstCopies?: number
  /** Number of copies on unreachable peers that friends have checked. See `second-hand.ts`. */
  secondHand?: number
  sizeBytes: number
  peers: readonly PeerFinding[]
  /** How long there have been too few copies, in milliseconds. */
  shortForMs: number
  graceMs: number
}

export interface CopyPlan {
  /** Number of copies to make now. They are neither proven nor on their way. */
  missing: number
  /** The peers to ask now, best first, until `missing` have succeeded. Empty if it is not time yet. */
  targets: string[]
}

/** Number of failed transfers that one repair tolerates, which bounds its traffic. */
const SPARE_TARGETS = 3
/** Peers that would keep this much free space are preferred to those that would be nearly full. */
const AMPLE_BYTES = 2 ** 30
/** A peer that says that it is fetching is believed for this long after the grace period. */
const FETCHING_MS_MAX = 24 * 3600 * 1000

/** Counts the proven copies, including this peer's but not the publisher's. */
export function provenCopies({
  self,
  publisher,
  peers,
}: Pick<CopyFacts, 'self' | 'publisher' | 'peers'>) {
  const others = peers.filter(({ peerId, state }) => state === 'holds' && peerId !== publisher)
  return others.length + Number(self !== publisher)
}

/** Plans the next repair. It never removes a copy, even if there are more than wanted. */
export function planCopies(facts: CopyFacts): CopyPlan {
  const { self, publisher, copies, sizeBytes, shortForMs, graceMs } = facts
  const peers = facts.peers.filter(({ peerId }) => peerId !== publisher)
  const isPatient = shortForMs < graceMs + FETCHING_MS_MAX
  const arriving = isPatient ? peers.filter(({ state }) => state === 'fetching').length : 0
  const lacking = Math.max(0, copies - provenCopies(facts) - (facts.secondHand ?? 0) - arriving)
  const isBefore = ({ peerId, state }: PeerFinding) =>
    state === 'holds' && (peerId === publisher || peerId < self)
  const turn = self === publisher ? 0 : facts.peers.filter(isBefore).length
  const first = turn === 0 ? Math.max(0, (facts.firstCopies ?? 0) - arriving) : 0
  const missing = shortForMs < graceMs * (1 + turn) ? Math.min(lacking, first) : lacking
  if (missing === 0) return { missing, targets: [] }
  const isCandidate = ({ state, freeBytes }: PeerFinding) =>
    state === 'accepts' && freeBytes >= sizeBytes
  const rank = ({ failures = 0, freeBytes, reliability, latencyMs, hadPrevious }: PeerFinding) => [
    failures,
    Number(!hadPrevious),
    // Small differences in reliability are noise.
    -Math.round(reliability * 10),
    Number(freeBytes - sizeBytes < AMPLE_BYTES),
    // A peer that offers exactly the size has less, and relies on the chunks that it already has.
    Number(freeBytes === sizeBytes),
    latencyMs,
  ]
  const compare = (a: PeerFinding, b: PeerFinding) =>
    rank(a).reduce((order, key, i) => order || key - rank(b)[i]!, 0)
  const targets = peers
    .filter(isCandidate)
    .sort(compare)
    .slice(0, missing + SPARE_TARGETS)
  return { missing, targets: targets.map(({ peerId }) => peerId) }
}
