/** The smallest number of voters such that any two sets of this size share a voter: 2 of 3, 3 of 4. */
export function majorityOf(voters: number): number {
  return Math.floor(voters / 2) + 1
}
