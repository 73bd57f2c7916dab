/** Summarizes an upload for the transfer panel. */
import { canSend, groupBy, type Upload, type UploadItem } from './upload'

/**
 * State of a transfer. `offline` resumes automatically, while `exists` (a name conflict) and
 * `incomplete` wait for the user.
 */
export type TransferState = 'running' | 'paused' | 'offline' | 'exists' | 'incomplete' | 'done'

/** A group of items that failed to upload for the same reason. */
export interface MissingItems {
  readonly reason: string
  /** Paths of the items. Folder paths end with a slash. */
  readonly paths: readonly string[]
}

export interface Progress {
  /** Total number of files. A folder that could not be listed counts as one file. */
  readonly files: number
  readonly doneFiles: number
  readonly bytes: number
  readonly sentBytes: number
}

const INTERRUPTED =
  'The page was closed or reloaded, so the browser no longer has access to these files.'

/**
 * Counts an upload's total and completed files and bytes.
 *
 * @param partial the number of bytes sent so far for each unfinished item
 */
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

/**
 * Returns the items that were not uploaded, grouped by reason.
 *
 * @param stoppedBy the reason to give for items that were never attempted
 */
export function missingOf({ items }: Upload, stoppedBy: string): MissingItems[] {
  const missing = items.filter(({ isDone }) => !isDone)
  const reasonOf = (item: UploadItem) => item.problem ?? (canSend(item) ? stoppedBy : INTERRUPTED)
  return [...groupBy(missing, reasonOf)].map(([reason, group]) => ({
    reason,
    paths: group.map(({ path, kind }) => (kind === 'file' ? path : `${path}/`)).sort(),
  }))
}
