/** What a pair does when one of its parts was restored from a backup. See docs/decisions/0123-a-step-back-is-not-a-change.md. */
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

/** Files that go back within this time belong to one restore. */
const WINDOW_MS = 10 * MINUTE_MS

/** Whether a changed local file has an older time than the synced version, or the time of an earlier one. */
export function mayBeOutdatedCopy(item: SyncItem): boolean {
  const { base, local } = item
  if (!base || local?.kind !== 'file' || isSameContent(local, base)) return false
  return local.mtimeMs < base.mtimeMs || mayBeEarlierState(item, local)
}

/**
 * The local files that have an earlier state again, and would replace newer ones in the cluster. They show a restore
 * that has left out `.dps-sync`. One file alone is only noted in the facts: the user has fetched it back on purpose.
 *
 * After a change of the disks, one file is enough, and so is an older time: a disk may have returned with outdated copies.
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
 * Forgets the bases and the remote side, so that the next pass removes and replaces nothing. Unless the local folder is
 * the part that went back, its files remember what they were synced with. That tells which side of a conflict is newer.
 *
 * @param sharedIndex as in `PlanRules`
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
  // The user has not agreed to another cluster or remote folder.
  if (halt.cause === 'restored') tree.setVersion(tree.root, id, 0)
  else delete facts.seen
}
