/**
 * Tracks whether this node has verified that the vault is complete without its retired objects. Any
 * loss invalidates that result.
 */
import { retiredObjects } from '../../metadata/index.js'
import { isObjectName } from '../format/envelope.js'
import type { VaultTurn } from './turn.js'

/**
 * Returns the name of the last pack or snapshot in the deletion queue. It changes whenever any
 * member retires one.
 */
export async function lastRetired(turn: VaultTurn): Promise<string | undefined> {
  return retiredObjects(await turn.view(), turn.vault.id)
    .flat()
    .findLast(hasData)
}

/**
 * Checks whether a vault object contains data. This is true for everything except catalogs, which
 * only refer to other objects.
 */
export function hasData(name: string): boolean {
  return !isObjectName('catalogs', name)
}

/**
 * Checks whether this node has verified that no object in the deletion queue is still needed, and
 * no new corruption has been found since.
 *
 * @param last the result of {@link lastRetired}
 */
export function isReviewedUpTo({ repository }: VaultTurn, last: string | undefined): boolean {
  if (last === undefined) return true
  const reviewed = repository.index.note('reviewed')
  const known = new Set(reviewed?.damaged)
  // Another member may have found more corruption.
  return reviewed?.last === last && [...repository.corruptPacks].every((name) => known.has(name))
}

/**
 * Records that no retired object up to `last` is needed, together with the packs that are currently
 * known to be corrupt.
 */
export function noteReviewed({ repository }: VaultTurn, last: string): Promise<void> {
  return repository.index.setNote('reviewed', { last, damaged: [...repository.corruptPacks] })
}
