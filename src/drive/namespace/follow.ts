/**
 * The change feed for clients outside the node, whose saved positions can outlive a restore of the
 * cluster.
 */
import {
  type Change,
  type ChangeFeed,
  changeInScope,
  epochPosition,
  type FeedPage,
  type FeedPosition,
  hasPassedIndexAndEpoch,
  type MetadataClient,
  pastScope,
  type ScopeOptions,
  type View,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'

export interface FollowOptions extends CallOptions, ScopeOptions {
  /**
   * Feed position of the last page that the client has processed. If it is omitted, the stream
   * starts with a reset page.
   */
  since?: FeedPosition | undefined
}

interface FollowComponents {
  feed: Pick<ChangeFeed, 'read'>
  metadata: Pick<MetadataClient, 'read'>
}

/** Placeholder that matches no real epoch, so a client that resumes from it gets a reset. */
const UNKNOWN_EPOCH = '0'

/**
 * Yields pages of namespace changes after `since` until the signal aborts. If `since` is not part
 * of the cluster's history, for example after a rollback, the first page is a reset. So is a page
 * with changes from before the caller had access, which would reveal earlier names.
 */
export async function* followChanges(
  { feed, metadata }: FollowComponents,
  { since, signal, onStale, scope, caller }: FollowOptions,
): AsyncGenerator<FeedPage> {
  const needsState = since !== undefined || onStale === undefined
  // The stream is not marked as stale, because it continues without a gap once the quorum is
  // restored.
  const view = needsState && (await metadata.read({ signal, onStale: onStale && (() => {}) }))
  const start = view && since && isInPast(view, since) && { since }
  const seen = scope && { seenAs: (change: Change) => changeInScope(scope, change) }
  const startIndex = view ? view.appliedIndex : 0
  const isHidden = (change: Change) => {
    if (!view || change.version > startIndex) return false
    const then = pastScope(view, caller, change.version + 1)
    return then !== undefined && changeInScope(then, change) !== change
  }
  for await (const read of feed.read({ ...start, ...seen, signal })) {
    const page = read.changes.some(isHidden) ? { ...read, isReset: true, changes: [] } : read
    // The stream stays open while the replica is being replaced, and no state is available during
    // that time.
    const epoch = await metadata
      .read({ stale: true })
      .then((state) => epochPosition(state).epoch)
      .catch(() => UNKNOWN_EPOCH)
    yield { ...page, position: { ...page.position, epoch } }
  }
}

/**
 * Checks whether a feed position is part of the cluster's history. A cluster that was rolled back
 * to a backup reuses log indexes, so only the epoch can tell such positions apart.
 */
function isInPast(view: View, { index, epoch }: FeedPosition): boolean {
  return epoch ? hasPassedIndexAndEpoch(view, { index, epoch }) : index <= view.appliedIndex
}
