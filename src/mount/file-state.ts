/** Converts the state that the node reports for a file open for writing into inode metadata. */

import type { FileState } from '../api-protocol/index.js'
import { type EntryMetadata, type Inode, limitFreshness } from './inodes.js'

/** Builds the metadata for a new inode from the file state that the node reported. */
export function newFacts({ mode, uid, gid, mtimeNs, ...state }: FileState): EntryMetadata {
  const attributes = { mode, uid, gid, mtimeNs, ctimeNs: mtimeNs }
  const { sizeBytes, version, cid } = state
  return { kind: 'file', ...attributes, sizeBytes, version, cid, target: '' }
}

/**
 * Updates an inode's metadata from the file state that the node reported. Preserves the ID and
 * extended attributes, and never moves the ctime backwards.
 */
export function takeState(inode: Inode, state: FileState): void {
  const { id, ctimeNs, userAttributes } = inode.facts
  const { mtimeNs } = state
  limitFreshness(inode)
  inode.facts = {
    ...newFacts(state),
    id,
    ctimeNs: mtimeNs > ctimeNs ? mtimeNs : ctimeNs,
    ...(userAttributes && { userAttributes }),
  }
}
