/**
 * Flattens the pages of `FollowChanges` into individual changes, each with its position as a
 * string.
 */

import type {
  EntryChange,
  FollowChangesResponse,
  NamespaceServiceClient,
} from '../api-protocol/index.js'
import { DpsError } from '../base/index.js'
import { truncatedResponseError } from './response-stream.js'

/** Options for `ApiClient.changes`. */
export interface ChangesOptions {
  /**
   * Resumes after this position, which is the `position` of the last change that you handled.
   * @default now
   */
  since?: string | undefined
  /** Stops the iteration, which then throws the signal's reason. */
  signal?: AbortSignal | undefined
}

/**
 * A change to a file or folder. The kind `reset` means that some changes were missed, for example
 * because the node was restarted or restored, so you must re-read any state that you have cached.
 *
 * Save `position` in order to resume later. Delivery is then at least once: no change is missed,
 * but changes that arrived in the same batch as this one may be repeated.
 */
export type DriveChange = (EntryChange | { kind: 'reset' }) & { position: string }

/** A stream of changes in the order in which they were made. It can be iterated over only once. */
export interface DriveChanges extends AsyncIterable<DriveChange> {
  /** The position just before the first change in the stream. */
  readonly since: string
}

const POSITION = /^([^:]+):(\d+)(?::([^:]*))?$/

/** Checks whether a string has the format of a change position, `clusterId:index[:epoch]`. */
export const isPosition = (text: string) => POSITION.test(text)

function textOf({ position }: FollowChangesResponse): string {
  const { clusterId, index, epoch } = position!
  return epoch ? `${clusterId}:${index}:${epoch}` : `${clusterId}:${index}`
}

/**
 * Opens a stream of changes after `since`. Without `since`, it waits for the node to report the
 * current position and starts there.
 *
 * @throws INVALID_ARGUMENT if `since` is not a valid position
 */
export async function openChanges(
  namespace: Pick<NamespaceServiceClient, 'followChanges'>,
  { since, signal }: ChangesOptions,
): Promise<DriveChanges> {
  const [, clusterId, index, epoch] = POSITION.exec(since ?? '') ?? []
  if (since !== undefined && clusterId === undefined)
    throw new DpsError('INVALID_ARGUMENT', `${JSON.stringify(since)} is not a valid position`)
  const request = since === undefined ? {} : { since: { clusterId, index: Number(index), epoch } }
  const pages = namespace.followChanges(request, { signal })[Symbol.asyncIterator]()
  if (since === undefined) {
    // The first page only reports the starting position.
    const first = await pages.next()
    if (first.done) throw truncatedResponseError()
    since = textOf(first.value)
  }
  const changes = changesOf({ [Symbol.asyncIterator]: () => pages }, since)
  return { since, [Symbol.asyncIterator]: () => changes }
}

async function* changesOf(
  pages: AsyncIterable<FollowChangesResponse>,
  before: string,
): AsyncGenerator<DriveChange> {
  for await (const page of pages) {
    const after = textOf(page)
    if (page.isReset) yield { kind: 'reset', position: after }
    const last = page.changes.at(-1)
    for (const change of page.changes)
      yield { ...change, position: change === last ? after : before }
    before = after
  }
}
