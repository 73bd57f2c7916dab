/** Checks the holders that a command names. Pure. */

import { DpsError } from '../../../base/index.js'
import type { WrittenExtent } from '../../../wire/state/types.js'
import type { Getter } from '../../machine/index.js'
import { readCluster, readNode } from '../../members/index.js'
import { isReadableFrom, newHolders } from '../extents.js'
import { HOLDERS_MAX } from '../limits.js'

/** Whether the node is a member of the cluster. */
function canHold(view: Getter, peerId: string): boolean {
  const node = readNode(view, peerId)
  // Before the first leader has written the cluster's record, no member has one.
  return node === undefined ? readCluster(view) === undefined : node.state !== 'removed'
}

/**
 * @param kept holders that need not be members
 * @throws INVALID_ARGUMENT unless there are 1 to `HOLDERS_MAX` different ones, FAILED_PRECONDITION if one is not a
 * member of the cluster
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
 * A holder that was removed from the cluster during the write doesn't count. It is replaced like any former member.
 *
 * @throws INVALID_ARGUMENT for wrong holders, FAILED_PRECONDITION if the extent can't be read from the confirmed members
 */
export function checkWritten(view: Getter, { holders, coding }: WrittenExtent): void {
  checkCount(holders.map(({ peerId }) => peerId))
  if (coding !== undefined && (coding.needed < 1 || coding.slices.length !== holders.length)) {
    throw new DpsError('INVALID_ARGUMENT', 'each slice of an extent needs one holder')
  }
  const all = newHolders(holders, { isCoded: coding !== undefined })
  if (!isReadableFrom({ coding }, all)) {
    throw new DpsError('INVALID_ARGUMENT', 'too few holders of an extent have its bytes')
  }
  const former = all.filter(({ peerId }) => !canHold(view, peerId))
  const members = all.filter((each) => !former.includes(each))
  if (!isReadableFrom({ coding }, members)) throw noMember(former[0]!.peerId)
}

function checkCount(peerIds: readonly string[]): void {
  const count = new Set(peerIds).size
  if (count === 0 || count > HOLDERS_MAX || count < peerIds.length) {
    throw new DpsError('INVALID_ARGUMENT', `an extent needs 1 to ${HOLDERS_MAX} different holders`)
  }
}

function noMember(peerId: string): DpsError {
  return new DpsError('FAILED_PRECONDITION', `${peerId} is not a member of the cluster`)
}
