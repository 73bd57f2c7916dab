/** Validates the holders that a command specifies. This module is pure. */

import type { DpsError } from '../../../base/index.js'
import type { WrittenExtent } from '../../../wire/state/types.js'
import { readCluster, readNode } from '../../members/index.js'
import type { Getter } from '../../state-machine/index.js'
import { stateError } from '../../state-machine/index.js'
import { isReadableFrom, newHolders } from '../extents.js'
import { HOLDERS_MAX } from '../limits.js'

/** Checks whether the node is a member of the cluster. */
function canHold(view: Getter, peerId: string): boolean {
  const node = readNode(view, peerId)
  // No member has a node record until the first leader has written the cluster record.
  return node === undefined ? readCluster(view) === undefined : node.state !== 'removed'
}

/**
 * Validates the number of holders and their membership in the cluster.
 *
 * @param kept holders that are exempt from the membership check
 * @throws INVALID_ARGUMENT unless there are between 1 and `HOLDERS_MAX` distinct holders
 * @throws FAILED_PRECONDITION if a holder is not a member of the cluster
 */
export function checkHolders(
  view: Getter,
  peerIds: readonly string[],
  kept: readonly string[] = [],
): void {
  checkCount(peerIds)
  for (const peerId of peerIds)
    if (!kept.includes(peerId) && !canHold(view, peerId)) throw noMember(peerId)
}

/**
 * Checks that a newly written extent is readable from its confirmed holders. A holder that was
 * removed from the cluster during the write doesn't count, and is later replaced like any other
 * former member.
 *
 * @throws INVALID_ARGUMENT if the list of holders is invalid
 * @throws FAILED_PRECONDITION if the extent can't be read from the confirmed holders that are still
 *   members
 */
export function checkWritten(view: Getter, { holders, coding }: WrittenExtent): void {
  checkCount(holders.map(({ peerId }) => peerId))
  if (coding !== undefined && (coding.needed < 1 || coding.slices.length !== holders.length)) {
    throw stateError('sliceHolders')
  }
  const all = newHolders(holders, { isCoded: coding !== undefined })
  if (!isReadableFrom({ coding }, all)) {
    throw stateError('tooFewHolders')
  }
  const former = all.filter(({ peerId }) => !canHold(view, peerId))
  const members = all.filter((each) => !former.includes(each))
  if (!isReadableFrom({ coding }, members)) throw noMember(former[0]!.peerId)
}

function checkCount(peerIds: readonly string[]): void {
  const count = new Set(peerIds).size
  if (count === 0 || count > HOLDERS_MAX || count < peerIds.length) {
    throw stateError('holderCount', HOLDERS_MAX)
  }
}

function noMember(peerId: string): DpsError {
  return stateError('notMember', peerId)
}
