/** Protects the redundancy of files whose content the cluster already has when they are put. */
import { DpsError } from '../base/index.js'
import {
  contentOf,
  describingName,
  failuresToleratedOn,
  holdersOf,
  type PutItem,
  policiesOf,
  policyAt,
  policyOfNew,
  SAME_POLICY,
  statEntry,
  type View,
} from '../metadata/index.js'
import type { HolderChoice } from './holder-choice.js'
import { drainedError, redundantCopies, type WantedCopies } from './wanted-copies.js'

/**
 * Returns an item that keeps the redundancy of the file at its path, if that has the same content
 * and would get a weaker policy. No earlier version would keep its copies, and most protocols can't
 * ask a person.
 */
export function keepingPolicy(
  view: View,
  holderChoice: Pick<HolderChoice, 'countedNodes'>,
  item: PutItem,
): PutItem | undefined {
  const { content, place } = item
  if (content.kind !== 'file' || content.policy === SAME_POLICY) return undefined
  if (contentOf(view, content.fileId) === undefined || !isAtPath(view, item)) return undefined
  const before = policiesOf(view)(policyAt(view, place).policy)
  const after = policiesOf(view)(policyOfNew(view, place, content.policy))
  const nodes = holderChoice.countedNodes()
  if (failuresToleratedOn(nodes, after) >= failuresToleratedOn(nodes, before)) return undefined
  // The put still ends public access.
  const policy = before.announce && !after.announce ? describingName(before) : SAME_POLICY
  return { ...item, content: { ...content, policy } }
}

/**
 * Refuses a new file that would share the only copy of its content, if a lack of space or a drain
 * prevents a second one. Such a put sends no data, so no holder can refuse it.
 *
 * @throws RESOURCE_EXHAUSTED or UNAVAILABLE
 */
export function checkSecondCopy(
  view: View,
  holderChoice: Pick<HolderChoice, 'onlineCounter' | 'drainPreventing' | 'fullPreventing'>,
  item: PutItem,
  wanted: WantedCopies,
): void {
  const { content } = item
  if (content.kind !== 'file' || contentOf(view, content.fileId) === undefined) return
  if (redundantCopies(wanted) < 2 || isAtPath(view, item)) return
  if (holderChoice.onlineCounter()(view, content.fileId) !== 1) return
  const full = holderChoice.fullPreventing(holdersOf(view, content.fileId))
  if (full !== undefined) {
    const message = `there is not enough free space for a second copy of the file (${full} is full)`
    throw new DpsError('RESOURCE_EXHAUSTED', message, {
      reason: 'DISK_FULL',
      hint: 'delete files and empty the trash, or add a disk; see: dps-node node ls',
    })
  }
  const drained = holderChoice.drainPreventing(2)
  if (drained !== undefined) throw drainedError(drained)
}

/** Checks whether the file at an item's path has the item's content. */
function isAtPath(view: View, { content, place }: PutItem): boolean {
  try {
    const { fileId } = statEntry(view, place)
    return content.kind === 'file' && !!fileId && Buffer.compare(fileId, content.fileId) === 0
  } catch (error) {
    if (error instanceof DpsError) return false
    throw error
  }
}
