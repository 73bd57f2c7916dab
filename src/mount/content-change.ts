/**
 * Changes to the content of an open file, in a form that can be kept and sent again.
 *
 * Every change has an absolute position and a fixed source. Replaying a sequence of changes on a
 * file that already contains some of them therefore gives the same content.
 */
import type { FileState } from '../api-protocol/index.js'
import type { ApiClient } from '../client/index.js'
import type { CallAttempt } from './node-link.js'

export type EditClient = ApiClient['edit']

export interface SentRange {
  offset: number
  data: Buffer
}

export type ContentChange =
  /** The ranges are in ascending order and don't overlap. */
  | { kind: 'write'; ranges: SentRange[] }
  | { kind: 'resize'; sizeBytes: number; growOnly?: boolean }
  | { kind: 'zero'; offset: number; length: number; keepSize: boolean }
  | { kind: 'copy'; source: CopySource; fromOffset: number; offset: number; length: number }

/** A checkpoint, or a committed version of the file at a path. */
export type CopySource = { checkpoint: string } | { path: string; cid: string }

/** The committed content that the kept changes apply to. */
export interface ChangeBase {
  /** The file's last known path. */
  path: string
  /** CID of the content, or empty for a new file. */
  cid: string
  /** CIDs of the files that a new file was renamed over, which its first commit replaces. */
  replaces: string[]
  /**
   * The mtimes, in nanoseconds, of commits whose outcome is unknown. An entry with one of them was
   * written by this mount.
   */
  commits: string[]
}

/** The uncommitted changes to one file. */
export interface UnsavedChanges {
  base: ChangeBase
  changes: ContentChange[]
  attributes: { mode: number; uid: number; gid: number; mtimeNs: bigint }
}

export const TRUNCATE: ContentChange = { kind: 'resize', sizeBytes: 0 }

/** Approximate memory, in bytes, that a change or one of its ranges needs besides its data. */
const OVERHEAD_BYTES = 200

/** Returns the changes that replace a file's whole content with that of `source`. */
export function replaceWith(source: CopySource): ContentChange[] {
  const length = Number.MAX_SAFE_INTEGER
  return [TRUNCATE, { kind: 'copy', source, fromOffset: 0, offset: 0, length }]
}

/** Checks whether a change empties the file, which makes all earlier changes irrelevant. */
export function isTruncation(change: ContentChange | undefined): boolean {
  return change?.kind === 'resize' && change.sizeBytes === 0 && !change.growOnly
}

/** Returns the memory, in bytes, that keeping a change costs. */
export function bytesOf(change: ContentChange): number {
  if (change.kind !== 'write') return OVERHEAD_BYTES
  return change.ranges.reduce((sum, { data }) => sum + data.byteLength + OVERHEAD_BYTES, 0)
}

/** Applies a change to a file that is open on the node. */
export function sendChange(
  change: ContentChange,
  edit: EditClient,
  options: CallAttempt,
  handle: number,
): Promise<FileState> {
  switch (change.kind) {
    case 'write':
      return edit.writeFile({ handle, ranges: change.ranges }, options)
    case 'resize': {
      const { sizeBytes, growOnly = false } = change
      return edit.resizeFile({ handle, sizeBytes, growOnly }, options)
    }
    case 'zero': {
      const { offset, length, keepSize } = change
      return edit.zeroRange({ handle, offset, length, keepSize }, options)
    }
    case 'copy': {
      const { source, fromOffset, offset, length } = change
      return edit.copyStored({ handle, ...source, fromOffset, offset, length }, options)
    }
  }
}
