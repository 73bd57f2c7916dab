/** Tells a user how a node has looked for peers. */

/** Maximum number of bootstrap addresses, and of known peers, that are listed. */
const LISTED_MAX = 3

export interface SearchOutcomes {
  /** What mDNS has found. Undefined if it is off. */
  mdns: string | undefined
  /** One sentence for each bootstrap address, and for each peer that is known from earlier connections. */
  bootstrap: readonly string[]
  known: readonly string[]
}

/** Returns one line, for example: `mDNS is off; no bootstrap address is set; no peers are known from earlier`. */
export function describeSearch({ mdns, bootstrap, known }: SearchOutcomes): string {
  return [
    mdns ?? 'mDNS is off',
    bootstrap.length > 0 ? `bootstrap: ${listOf(bootstrap)}` : 'no bootstrap address is set',
    known.length > 0 ? `known peers: ${listOf(known)}` : 'no peers are known from earlier',
  ].join('; ')
}

function listOf(outcomes: readonly string[]): string {
  const more = outcomes.length > LISTED_MAX ? [`and ${outcomes.length - LISTED_MAX} more`] : []
  return [...outcomes.slice(0, LISTED_MAX), ...more].join(', ')
}
