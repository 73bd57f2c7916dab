/** Turns the pages of `FollowChanges` into single changes, with positions as text. */
import { DpsError } from '../base/index.js'
import type {
  EntryChange,
  FollowChangesResponse,
  NamespaceServiceClient,
} from '../contract/index.js'
import { brokenOff } from './answer-stream.js'

/** Options of `ApiClient.changes`. */
export interface ChangesOptions {
  /** The `position` of the last change that was handled. @default now */
  since?: string | undefined
  /** Ends the loop, which then throws the signal's reason. */
  signal?: AbortSignal | undefined
}

/**
 * A change of a file or folder. `reset` means that changes are missing here, for example after a restart or a restore of the node: read
 * again what you know.
 *
 * Store `position` to go on later. Then no change is missed, but those that arrived together with this one may come again.
 */
export type DriveChange = (EntryChange | { kind: 'reset' }) & { position: string }

/** Changes in the order in which they were made. They can be iterated over once. */
export interface DriveChanges extends AsyncIterable<DriveChange> {
  /** The position before the first change. */
  readonly since: string
}

const POSITION = /^([^:]+):(\d+)(?::([^:]*))?$/

export const isPosition = (text: string) => POSITION.test(text)

function textOf({ position }: FollowChangesResponse): string {
  const { clusterId, index, epoch } = position!
  return epoch ? `${clusterId}:${index}:${epoch}` : `${clusterId}:${index}`
}

export async function openChanges(
  namespace: Pick<NamespaceServiceClient, 'followChanges'>,
  { since, signal }: ChangesOptions,
): Promise<DriveChanges> {
  const [, clusterId, index, epoch] = POSITION.exec(since ?? '') ?? []
  if (since !== undefined && clusterId === undefined)
    throw new DpsError('INVALID_ARGUMENT', `${JSON.stringify(since)} is not a position`)
  const request = since === undefined ? {} : { since: { clusterId, index: Number(index), epoch } }
  const pages = namespace.followChanges(request, { signal })[Symbol.asyncIterator]()
  if (since === undefined) {
    // The first page tells only where the changes begin.
    const first = await pages.next()
    if (first.done) throw brokenOff()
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
