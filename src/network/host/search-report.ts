/** Formats a report for the user on how a node has searched for peers. */

/** Maximum number of entries shown in each list (bootstrap addresses and known peers). */
const LISTED_MAX = 3

export interface SearchOutcomes {
  /** A summary of the mDNS results, or undefined if mDNS is off. */
  mdns: string | undefined
  /**
   * The outcome of dialling each bootstrap address, one sentence per address. `known` holds the
   * same for each previously connected peer.
   */
  bootstrap: readonly string[]
  known: readonly string[]
}

/**
 * Formats the outcome of a peer search as one line, for example: `mDNS is off; no bootstrap address
 * is set; no previously known peers`.
 */
export function describeSearch({ mdns, bootstrap, known }: SearchOutcomes): string {
  return [
    mdns ?? 'mDNS is off',
    bootstrap.length > 0 ? `bootstrap: ${listOf(bootstrap)}` : 'no bootstrap address is set',
    known.length > 0 ? `known peers: ${listOf(known)}` : 'no previously known peers',
  ].join('; ')
}

function listOf(outcomes: readonly string[]): string {
  const more = outcomes.length > LISTED_MAX ? [`and ${outcomes.length - LISTED_MAX} more`] : []
  return [...outcomes.slice(0, LISTED_MAX), ...more].join(', ')
}
