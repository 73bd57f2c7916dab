/** Protects the redundancy of a put whose path or content the cluster already has. */
import { DpsError } from '../base/index.js'
import {
  contentOf,
  DEFAULT_POLICY,
  describingName,
  type EntryInfo,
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
 * Returns an item that keeps the redundancy of the file at its path, if that would get a weaker
 * policy, because most protocols can't ask a person. Only new content with an explicit policy may
 * be weaker, since the earlier version then keeps its copies.
 */
export function keepingPolicy(
  view: View,
  holderChoice: Pick<HolderChoice, 'countedNodes'>,
  item: PutItem,
): PutItem | undefined {
  const { content, place } = item
  if (content.kind !== 'file' || content.policy === SAME_POLICY) return undefined
  const nodes = holderChoice.countedNodes()
  if (nodes < 2 || entryAt(view, item)?.kind !== 'file') return undefined
  if (content.policy !== DEFAULT_POLICY && !isAtPath(view, item)) return undefined
  const before = policiesOf(view)(policyAt(view, place).policy)
  const after = policiesOf(view)(policyOfNew(view, place, content.policy))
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
function isAtPath(view: View, item: PutItem): boolean {
  const { content } = item
  const fileId = entryAt(view, item)?.fileId
  return content.kind === 'file' && !!fileId && Buffer.compare(fileId, content.fileId) === 0
}

function entryAt(view: View, { place }: PutItem): EntryInfo | undefined {
  try {
    return statEntry(view, place)
  } catch (error) {
    if (error instanceof DpsError) return undefined
    throw error
  }
}
