/** Converts the node's description of a file that is open for changes. */

import type { FileState } from '../contract/index.js'
import type { EntryFacts, Inode } from './inodes.js'

export function newFacts({ mode, uid, gid, mtimeNs, ...state }: FileState): EntryFacts {
  const attributes = { mode, uid, gid, mtimeNs, ctimeNs: mtimeNs }
  const { sizeBytes, version, cid } = state
  return { kind: 'file', ...attributes, sizeBytes, version, cid, target: '' }
}

export function takeState(inode: Inode, state: FileState): void {
  const { id, ctimeNs, userAttributes } = inode.facts
  const { mtimeNs } = state
  inode.facts = {
    ...newFacts(state),
    id,
    ctimeNs: mtimeNs > ctimeNs ? mtimeNs : ctimeNs,
    ...(userAttributes && { userAttributes }),
  }
}
