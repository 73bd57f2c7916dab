/** If the node was restarted before it has committed a small file, this is still in memory, and is written again. */
import { toDpsError } from '../base/index.js'
import type { EditedContent } from './edited-content.js'
import { takeState } from './file-state.js'
import { type Inode, isRemoved } from './inodes.js'
import type { MountJournal } from './journal.js'
import type { NodeLink } from './node-link.js'
import type { Tree } from './tree.js'

/** @param error why closing the file has failed. It is thrown if the file can't be written again */
export async function saveAgain(
  { tree, link, journal }: { tree: Tree; link: NodeLink; journal: MountJournal },
  inode: Inode,
  edited: EditedContent,
  error: unknown,
): Promise<void> {
  const { unsaved: data } = edited
  const isLost = toDpsError(error).code === 'FAILED_PRECONDITION'
  // Without its lock, the file may belong to others now.
  const isOwn = !isRemoved(inode) && !edited.isLocked
  if (!isLost || data === undefined || !isOwn) throw error
  const { mode, uid, gid, mtimeNs } = inode.facts
  const path = tree.pathOf(inode)
  const request = { client: journal.client, path, create: true, truncate: true, mode, uid, gid }
  await link.call(async ({ edit }, options) => {
    const { handle } = await edit.openWrite(request, options)
    const last = { handle, ranges: [{ offset: 0, data }], mode, uid, gid, mtimeNs }
    takeState(inode, await edit.closeFile(last, options))
  })
}
