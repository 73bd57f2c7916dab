/**
 * Returns the quorum size for the given number of voters, for example 2 of 3, or 3 of 4. It is the
 * smallest size at which any two quorums overlap.
 */
export function majorityOf(voters: number): number {
  return Math.floor(voters / 2) + 1
}
