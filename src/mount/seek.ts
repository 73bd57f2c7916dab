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
  const seek = async (handle: number) => {
    const request = { handle, ...wanted }
    return (await link.call(({ edit }, options) => edit.seekFile(request, options))).offset
  }
  const { edited } = inode
  if (edited !== undefined && edited.closing === undefined) {
    await edited.flush()
    return await seek(edited.handle)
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
    return file?.cid === inode.facts.cid && !file.isChanged ? await seek(handle) : asData
  } finally {
    link.call(({ edit }, options) => edit.closeFile({ handle }, options)).catch(() => {})
  }
}
