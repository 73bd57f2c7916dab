/** Remembers whether this node has established that the vault is whole without its retired objects. Any loss cancels that. */
import { retiredObjects } from '../../metadata/index.js'
import { isObjectName } from '../format/envelope.js'
import type { VaultTurn } from './turn.js'

/** Returns the last pack or snapshot in the queue. It changes whenever any member retires one. */
export async function lastRetired(turn: VaultTurn): Promise<string | undefined> {
  return retiredObjects(await turn.view(), turn.vault.id)
    .flat()
    .findLast(hasData)
}

/** False for a catalog, which only lists what other objects have. */
export function hasData(name: string): boolean {
  return !isObjectName('catalogs', name)
}

/** @param last the result of {@link lastRetired} */
export function isReviewedUpTo({ repository }: VaultTurn, last: string | undefined): boolean {
  if (last === undefined) return true
  const reviewed = repository.index.note('reviewed')
  const known = new Set(reviewed?.damaged)
  // Another member may have found more damage.
  return reviewed?.last === last && [...repository.damaged].every((name) => known.has(name))
}

export function noteReviewed({ repository }: VaultTurn, last: string): Promise<void> {
  return repository.index.setNote('reviewed', { last, damaged: [...repository.damaged] })
}
