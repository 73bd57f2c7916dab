/** What the list of transfers shows about an upload. */
import { groupBy, isAtHand, type Upload, type UploadItem } from './upload'

/** `offline` continues by itself. `exists` and `incomplete` wait for the person. */
export type TransferState = 'running' | 'paused' | 'offline' | 'exists' | 'incomplete' | 'done'

/** The items that have not arrived for one reason. */
export interface MissingItems {
  readonly reason: string
  /** Those of folders end with a slash. */
  readonly paths: readonly string[]
}

export interface Progress {
  /** A folder that could not be listed counts as one file. */
  readonly files: number
  readonly doneFiles: number
  readonly bytes: number
  readonly sentBytes: number
}

const INTERRUPTED = 'The page was closed or reloaded, and the browser has lost access to the files.'

/** @param partial the bytes that were sent of unfinished items */
export function progressOf({ items }: Upload, partial: ReadonlyMap<UploadItem, number>): Progress {
  const progress = { files: 0, doneFiles: 0, bytes: 0, sentBytes: 0 }
  for (const item of items) {
    if (item.kind === 'folder') continue
    progress.files++
    progress.doneFiles += item.isDone ? 1 : 0
    progress.bytes += item.sizeBytes
    progress.sentBytes += item.isDone
      ? item.sizeBytes
      : Math.min(partial.get(item) ?? 0, item.sizeBytes)
  }
  return progress
}

/** @param stoppedBy why the items that were not tried are missing */
export function missingOf({ items }: Upload, stoppedBy: string): MissingItems[] {
  const missing = items.filter(({ isDone }) => !isDone)
  const reasonOf = (item: UploadItem) => item.problem ?? (isAtHand(item) ? stoppedBy : INTERRUPTED)
  return [...groupBy(missing, reasonOf)].map(([reason, group]) => ({
    reason,
    paths: group.map(({ path, kind }) => (kind === 'file' ? path : `${path}/`)).sort(),
  }))
}
