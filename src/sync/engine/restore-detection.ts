/**
 * Handles a pair whose local folder, database or cluster was restored from a backup. See
 * docs/internals/clients.md#rollbacks.
 */
import { MINUTE_MS } from '../../base/index.js'
import {
  isEarlierState,
  isSameContent,
  mayBeEarlierState,
  type SyncItem,
  type SyncPlan,
} from '../plan/index.js'
import type { Halt } from './report.js'
import type { PairState } from './state.js'

/**
 * Time window, in milliseconds, within which files that revert to an earlier state are attributed
 * to the same restore.
 */
const WINDOW_MS = 10 * MINUTE_MS

/**
 * Checks whether a changed local file is older than its synced version, or has the modification
 * time of an earlier version.
 */
export function mayBeOutdatedCopy(item: SyncItem): boolean {
  const { base, local } = item
  if (!base || local?.kind !== 'file' || isSameContent(local, base)) return false
  return local.mtimeMs < base.mtimeMs || mayBeEarlierState(item, local)
}

/**
 * Returns the local files that have reverted to an earlier state and would replace newer files in
 * the cluster. They indicate a restore that did not include `.dps-sync`. A single such file is only
 * recorded in the facts, on the assumption that the user restored it deliberately.
 *
 * After a disk layout change, one file is enough, and so is an older modification time, because a
 * disk may have come back with outdated copies.
 */
export function findRestoredFiles(
  { tree, facts }: PairState,
  plan: SyncPlan,
  nowMs: number,
): SyncItem[] {
  const uncovered = facts.layout?.isNew ? plan.losses.remote.filter(mayBeOutdatedCopy) : []
  if (uncovered.length > 0) return uncovered
  const files = plan.losses.remote.filter((item) => item.local && isEarlierState(item, item.local))
  if (files.length !== 1) return files
  const { key } = files[0]!
  const { fetchedBack } = facts
  const isSecond =
    fetchedBack && fetchedBack.key !== key && Math.abs(nowMs - fetchedBack.atMs) < WINDOW_MS
  const hasRemovals = [...tree.unsettled].some(
    ({ base, local, remote }) => base && remote && !local,
  )
  if (isSecond || hasRemovals) return files
  facts.fetchedBack = { key, atMs: nowMs }
  return []
}

/**
 * Prepares a merge by dropping all bases and the remote side, so that the next pass removes and
 * replaces nothing. Unless the local folder is what was restored, each file remembers the version
 * that it was last synced with, which determines the newer side of a conflict.
 *
 * @param sharedIndex see `PlanRules.sharedIndex`
 */
export function prepareMerge({ tree, facts }: PairState, halt: Halt, sharedIndex: number): void {
  const mayBeNewer = halt.cause !== 'restored' || halt.part !== 'folder'
  for (const item of new Set([...tree.subtree(tree.root, 'local').slice(1), ...tree.unsettled])) {
    const { base, remote } = item
    tree.setBase(item, undefined)
    if (!mayBeNewer) item.formerVersion = undefined
    else if (base && !item.folder)
      item.formerVersion = remote && isSameContent(remote, base) ? item.version : 0
  }
  const { id } = tree.root
  tree.forgetRemote()
  facts.sharedIndex = sharedIndex
  facts.recentLosses = []
  // After a restore, keep the folder's id and the position, because the user has not agreed to a
  // different cluster or remote folder.
  if (halt.cause === 'restored') tree.setVersion(tree.root, id, 0)
  else delete facts.seen
}
