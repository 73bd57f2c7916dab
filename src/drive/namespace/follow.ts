/** The change feed for readers outside of the node, whose positions can outlive a restore of the cluster. */
import {
  type Change,
  type ChangeFeed,
  changeInScope,
  epochPosition,
  type FeedPage,
  type FeedPosition,
  hasPassedIndexAndEpoch,
  type MetadataClient,
  type ScopeOptions,
  type View,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'

export interface FollowOptions extends CallOptions, ScopeOptions {
  /** The position of the last page that the reader has handled. Without it, the first page is a reset. */
  since?: FeedPosition | undefined
}

interface FollowComponents {
  feed: Pick<ChangeFeed, 'read'>
  metadata: Pick<MetadataClient, 'read'>
}

/** No state has passed this epoch, so a reader that returns with it gets a reset. */
const UNKNOWN_EPOCH = '0'

export async function* followChanges(
  { feed, metadata }: FollowComponents,
  { since, signal, onStale, scope }: FollowOptions,
): AsyncGenerator<FeedPage> {
  const needsState = since !== undefined || onStale === undefined
  // The stream continues without a gap when the quorum is back, so it isn't marked as stale.
  const view = needsState && (await metadata.read({ signal, onStale: onStale && (() => {}) }))
  const start = view && since && isInPast(view, since) && { since }
  const seen = scope && { seenAs: (change: Change) => changeInScope(scope, change) }
  for await (const page of feed.read({ ...start, ...seen, signal })) {
    // The stream outlasts a replacement of the replica, during which there is no state.
    const epoch = await metadata
      .read({ stale: true })
      .then((state) => epochPosition(state).epoch)
      .catch(() => UNKNOWN_EPOCH)
    yield { ...page, position: { ...page.position, epoch } }
  }
}

/** A cluster that was set back to a backup uses log indexes again. Only the epoch tells them apart. */
function isInPast(view: View, { index, epoch }: FeedPosition): boolean {
  return epoch ? hasPassedIndexAndEpoch(view, { index, epoch }) : index <= view.appliedIndex
}
