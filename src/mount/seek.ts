/** Implements `SEEK_DATA` and `SEEK_HOLE`. */
import { type Inode, isRemoved } from './inodes.js'
import type { MountJournal } from './journal.js'
import type { NodeLink } from './node-link.js'
import type { Tree } from './tree.js'

/**
 * Minimum size, in bytes, of a file that can have holes. A smaller file has no complete chunk that
 * could be a hole.
 */
const HOLE_BYTES_MIN = 256 * 1024

/**
 * Finds the next data region or hole in a file. If the node can't locate holes, the whole file is
 * treated as data, which POSIX allows.
 *
 * @returns the offset found, or the file size if there is none
 */
export async function seekIn(
  { tree, link, journal }: { tree: Tree; link: NodeLink; journal: MountJournal },
  inode: Inode,
  wanted: { offset: number; hole: boolean },
): Promise<number> {
  const asData = wanted.hole ? inode.facts.sizeBytes : wanted.offset
  if (inode.facts.sizeBytes < HOLE_BYTES_MIN || inode.height > 0) return asData
  const { edited } = inode
  if (edited !== undefined && edited.closing === undefined) {
    await edited.flush()
    const found = await edited.remote.call((edit, options, handle) =>
      edit.seekFile({ handle, ...wanted }, options),
    )
    return found.offset
  }
  await edited?.closed()
  if (isRemoved(inode)) return asData
  const request = { client: journal.client, path: tree.pathOf(inode) }
  const opened = await link
    .call(({ edit }, options) => edit.openRead(request, options))
    .catch(() => undefined)
  if (opened === undefined) return asData
  const { handle, file } = opened
  try {
    if (file?.cid !== inode.facts.cid || file.isChanged) return asData
    const found = link.call(({ edit }, options) => edit.seekFile({ handle, ...wanted }, options))
    return (await found.catch(() => undefined))?.offset ?? asData
  } finally {
    link.call(({ edit }, options) => edit.closeFile({ handle }, options)).catch(() => {})
  }
}
