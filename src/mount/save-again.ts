/** Commits the small files that programs have closed, after the node, the server or the whole mount has crashed. */
import { createHash, randomUUID } from 'node:crypto'
import { existsSync } from 'node:fs'
import { posix } from 'node:path'
import { DpsError, delay, toDpsError } from '../base/index.js'
import type { FileState } from '../contract/index.js'
import type { EditedContent } from './edited-content.js'
import { takeState } from './file-state.js'
import type { Inode } from './inodes.js'
import { type JournalContent, MountJournal } from './journal.js'
import type { NodeLink } from './node-link.js'
import type { Tree } from './tree.js'

const RETRY_MS = 2_000
/** The errors without a node, without a quorum, and without room. */
const PASSING: ReadonlySet<string> = new Set([
  'UNAVAILABLE',
  'DEADLINE_EXCEEDED',
  'RESOURCE_EXHAUSTED',
])

/** As on ext4, only root may look into it: the folders of its files may have been private. */
const LOST_AND_FOUND = { name: 'lost+found', mode: 0o700 }

export interface SaveAgainComponents {
  tree: Pick<Tree, 'pathOf'>
  link: NodeLink
  journal: MountJournal
  /** Called for a closed file that can't be committed at its path. No program is left to get the error. */
  onFailure?(error: unknown): void
}

/**
 * Tries until the file is committed, or the link is stopped.
 *
 * @param error why closing the file has failed. It is thrown if the file is not in the journal, or was removed here
 * @throws also after the file has gone to `lost+found`
 */
export async function saveAgain(
  components: SaveAgainComponents,
  inode: Inode,
  edited: EditedContent,
  error: unknown,
): Promise<void> {
  const { tree, link, journal } = components
  const file = edited.isKept ? journal.kept(inode.node) : undefined
  while (file !== undefined && inode.parent !== undefined) {
    try {
      const attempt = () => save(link, journal.client, () => tree.pathOf(inode), file)
      return takeState(inode, await edited.naming.run(attempt))
    } catch (thrown) {
      if (link.signal.aborted || inode.parent === undefined) break
      if (!PASSING.has(toDpsError(thrown).code)) {
        await rescue(components, inode.name, file)
        break
      }
    }
    await delay(RETRY_MS, { signal: link.signal })
  }
  throw error
}

/**
 * Commits what an earlier mount of this folder has left in its journal. A file that was changed since stays as it is.
 *
 * @throws without a node, a quorum or room. The journal then stays
 */
export async function saveLeftovers(
  link: NodeLink,
  journalPath: string,
  onFailure: (error: unknown) => void,
): Promise<void> {
  if (!existsSync(journalPath)) return
  const journal = new MountJournal(journalPath, true)
  journal.close()
  for (const { path, ...file } of journal.uncommitted()) {
    const isSaved = await saveLeftover(link, journal.client, path, file).catch((thrown) => {
      if (PASSING.has(toDpsError(thrown).code)) throw thrown
      return false
    })
    if (!isSaved) await rescue({ link, journal, onFailure }, posix.basename(path), file)
  }
}

/** @returns false if somebody else has changed the file since */
async function saveLeftover(
  link: NodeLink,
  client: string,
  path: string,
  file: JournalContent,
): Promise<boolean> {
  const { entry } = await link
    .call(({ namespace }, options) => namespace.statPath({ path }, options))
    .catch((thrown) => {
      if (toDpsError(thrown).code !== 'NOT_FOUND') throw thrown
      return { entry: undefined }
    })
  // A file that was renamed after its `close` doesn't know the version of its new name.
  if (entry && entry.version > file.version && entry.ctimeNs / 1_000_000n >= file.closedAtMs)
    return entry.sha256 === createHash('sha256').update(file.data).digest('hex')
  await save(link, client, () => path, file)
  return true
}

/** For a file whose place another machine has removed or taken. */
export async function rescue(
  { link, journal, onFailure }: Omit<SaveAgainComponents, 'tree'>,
  name: string,
  file: JournalContent,
): Promise<void> {
  const folder = posix.join(journal.root, LOST_AND_FOUND.name)
  // The end of a name has its extension. 60 characters fit into a name, however many bytes each has.
  const path = `${folder}/${randomUUID().slice(0, 8)}-${[...name].slice(-60).join('')}`
  try {
    const request = { path: folder, mode: LOST_AND_FOUND.mode, uid: 0, gid: 0, parents: true }
    await link.call(({ namespace }, options) => namespace.mkdir(request, options))
    await save(link, journal.client, () => path, file)
    onFailure?.(new DpsError('ABORTED', `${name} has lost its place, and is now ${path}`))
  } catch (cause) {
    onFailure?.(new DpsError('DATA_LOSS', `${name} has lost its place, and is gone`, { cause }))
  }
}

async function save(
  link: NodeLink,
  client: string,
  path: () => string,
  { data, attributes }: JournalContent,
): Promise<FileState> {
  const { files } = await link.call(({ edit }, options) =>
    edit.saveFiles({ client, saved: [{ path: path(), data, ...attributes }] }, options),
  )
  return files[0]!
}
