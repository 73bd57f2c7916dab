/** Explains in one sentence what keeps working while a machine in the cluster is offline. */

export interface Machine {
  name: string
  /** The kind of node: `full-time`, `part-time` or `witness`. */
  kind: string
  /** Whether the machine is eligible to vote. False if the user has demoted it. */
  mayVote: boolean
}

const list = (machines: readonly Machine[], type: 'conjunction' | 'disjunction') =>
  new Intl.ListFormat('en-GB', { type }).format(machines.map(({ name }) => name))

/**
 * Returns a sentence that describes which operations work while one of the machines is offline. It
 * predicts which voters the leader will choose (see `plan.ts` in the metadata module), so it may
 * take a few seconds to become true.
 */
export function availabilityOf(machines: readonly Machine[]): string {
  const voting = machines.filter(({ kind, mayVote }) => mayVote || kind === 'witness')
  const steady = voting.filter(({ kind }) => kind !== 'part-time')
  const partTime = voting.filter(({ kind }) => kind === 'part-time')
  const storing = machines.filter(({ kind }) => kind === 'full-time')
  const others = machines.filter((machine) => !steady.includes(machine))
  if (steady.length === 1) {
    const one = list(steady, 'conjunction')
    const [who, have] = others.length === 1 ? [others[0]!.name, 'on it'] : ['the others', 'on them']
    return `if ${list(others, 'disjunction')} is offline, ${one} can still read and write; if ${one} is offline, ${who} can only read the files stored ${have}`
  }
  if (steady.length === 2 && partTime.length === 0) {
    return `if ${list(steady, 'disjunction')} is offline, the drive is read-only, and the other machine can only read the files stored on it`
  }
  if (storing.length === 1) {
    return `if ${storing[0]!.name} is offline, files stored only there are unavailable; if any other machine is offline, the rest can still read and write`
  }
  if (steady.length === 2) {
    const third = partTime.length === 1 ? partTime[0]!.name : 'the voting part-time node'
    return `if any one machine is offline, the others can still read and write; if ${third} and one more machine are offline, the drive is read-only`
  }
  return 'if any one machine is offline, the others can still read and write'
}
