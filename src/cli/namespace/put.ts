/**
 * The fallback for `put` when the node can't read the files itself: this process walks the folder
 * and hands its entries to the {@link Uploader}.
 */

import { randomUUID } from 'node:crypto'
import { lstat } from 'node:fs/promises'
import type { PutAdded } from '../../api-protocol/index.js'
import { DpsError, toDpsError, withPath } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { readableName } from '../../content/index.js'
import { FolderWalker, type FoundEntry, folderEntries, type Notice } from '../../ingest/index.js'
import type { CommandContext } from '../api/context.js'
import { RetryingNode } from '../api/retrying-node.js'
import { count } from '../output/format.js'
import { PendingEntries } from './pending-entries.js'
import type { PutReport } from './report.js'
import { type UploadConditions, Uploader, type UploaderInit, type UploadItem } from './uploader.js'

/** Number of finished folders whose attributes are restored together. */
const RESTORED_TOGETHER = 256

type Storage = UploaderInit['storage']

export interface UploadTreeInit extends Storage, UploadConditions {
  local: string
  name: string
  /**
   * The destination as the user typed it. A file is placed inside the destination if that is an
   * existing folder. A folder is placed inside the destination if it ends with a slash.
   */
  path: string
  /** Whether to send every chunk, even if the node already has it. */
  forceRead: boolean
}

/**
 * Uploads a local file or folder tree to the drive, and passes the results to `report`. The whole
 * tree is one change for `undo`, unless the node restarts in between.
 */
export async function uploadTree(
  context: CommandContext,
  client: ApiClient,
  report: PutReport,
  { local, name, path, forceRead, ttlMs, version, ...storage }: UploadTreeInit,
): Promise<void> {
  const node = new RetryingNode(context, client)
  const stats = await lstat(local, { bigint: true })
  const isFolder = stats.isDirectory()
  const found = { files: 0, sizeBytes: 0, isComplete: false }
  const uploader = new Uploader(context, node, {
    storage,
    forceRead,
    pass: isFolder ? randomUUID() : '',
    onRedundancy: (redundancy) => report.noteRedundancy(redundancy),
    onProgress(doneBytes, unsentBytes) {
      const totalBytes = isFolder ? (found.isComplete ? found.sizeBytes : 0) : Number(stats.size)
      const extra = found.files > 1 ? count(found.files, 'file') : ''
      context.progress.update(doneBytes, totalBytes, extra, unsentBytes)
    },
  })
  try {
    const isInside = isFolder
      ? path.endsWith('/')
      : (await uploader.find(path))?.kind === 'directory'
    const top = { local, stats, path: isInside ? `${path.replace(/\/+$/, '')}/${name}` : path }
    const conditions = {
      ...(ttlMs !== undefined && { ttlMs }),
      ...(version !== undefined && { version }),
    }
    report.begin(top.path)
    await node.notePosition(top.path)
    if (isFolder) await new TreeUpload(uploader, report, found, top).run(conditions)
    else report.added(await uploader.stream(top, conditions))
    if (uploader.changes > 1)
      context.note(
        `note: the node restarted during this upload, so undo counts it as ${uploader.changes} changes`,
      )
  } finally {
    uploader.close()
  }
}

/** Error codes that affect only a single entry, so the remaining entries are still uploaded. */
const OF_ONE_ENTRY: ReadonlySet<string> = new Set([
  'ALREADY_EXISTS',
  'FAILED_PRECONDITION',
  'INVALID_ARGUMENT',
  'NOT_FOUND',
  'PERMISSION_DENIED',
])

function noticeOf(local: string, error: unknown): Notice {
  const { code, message } = toDpsError(error)
  if (!OF_ONE_ENTRY.has(code) && !isBadSector(error)) throw error
  const path = readableName(local)
  return { type: 'notice', code, path, message: withPath(message, path) }
}

/** Adds to a full drive's or folder's error the entry at which the upload has ended. */
function noSpaceFor(local: string, cause: unknown): DpsError {
  const { code, message, reason, hint } = toDpsError(cause)
  const what = `the upload has stopped at ${readableName(local)}: ${message}`
  return new DpsError(code, what, { cause, ...(reason && { reason }), ...(hint && { hint }) })
}

/** Checks whether the local disk has failed to read an entry. Errors of the node have no errno. */
function isBadSector(error: unknown): boolean {
  const cause = error instanceof DpsError ? error.cause : error
  return (cause as NodeJS.ErrnoException | undefined)?.code === 'EIO'
}

/** The files that are stored so far, and the total size of those that the walk has found. */
interface TreeProgress {
  files: number
  sizeBytes: number
  isComplete: boolean
}

/** Resolves to a folder once it exists in the drive, or to undefined if it can't be created. */
type MadeFolder = Promise<PutAdded | undefined>

/** Uploads one folder tree. The walk runs ahead, and each entry waits only for its own folder. */
class TreeUpload {
  readonly #uploader: Uploader
  readonly #report: PutReport
  readonly #progress: TreeProgress
  readonly #top: UploadItem
  readonly #walker: FolderWalker
  readonly #pending: PendingEntries
  /** The new folders whose entries are all stored, and whose attributes have yet to be restored. */
  readonly #finished: UploadItem[] = []
  #checkingTop: Promise<void> | undefined

  constructor(uploader: Uploader, report: PutReport, progress: TreeProgress, top: UploadItem) {
    this.#top = top
    this.#uploader = uploader
    this.#report = report
    this.#progress = progress
    this.#pending = new PendingEntries(uploader.signal, (error) => uploader.close(error))
    this.#walker = new FolderWalker({
      signal: uploader.signal,
      notify: ({ code, message }) =>
        code === 'SKIPPED' ? report.skipped(message) : report.failed(message),
      noticeOf,
      needsText: true,
    })
  }

  async run(conditions: UploadConditions): Promise<void> {
    const top = this.#top
    await this.#pending.during(async () => {
      const entries = await folderEntries(top.local, this.#uploader)
      const made = await this.#uploader.folder(top, conditions)
      if (!made.replaced) this.#report.added(made)
      await this.#children(top, entries, Promise.resolve(made))
      this.#progress.isComplete = true
    })
    await this.#restoreFinished()
  }

  async #children(
    folder: UploadItem,
    entries: Awaited<ReturnType<typeof folderEntries>>,
    made: MadeFolder,
  ): Promise<void> {
    const uploader = this.#uploader
    const itemOf = ({ path: local, name, stats }: FoundEntry) => {
      return { local, stats, path: `${folder.path}/${name}` }
    }
    const stored = new Set<Promise<unknown>>()
    /** Starts an entry's upload, and returns its result, which is undefined if it has failed. */
    const start = async (item: UploadItem, upload: () => Promise<PutAdded | undefined>) => {
      const started = await this.#pending.start(() => this.#orNotice(item, made, upload))
      stored.add(started.result)
      void started.result.then(() => stored.delete(started.result))
      return started
    }
    const leaf = async (item: UploadItem, upload: (parent: PutAdded) => Promise<PutAdded>) =>
      void (await start(item, async () => {
        const parent = await made
        return parent && (await upload(parent))
      }))
    await this.#walker.walk<FoundEntry, void>(entries, {
      file: (child) => {
        const item = itemOf(child)
        this.#progress.sizeBytes += Number(item.stats.size)
        return leaf(item, ({ replaced }) => uploader.file(item, { mayExist: replaced }))
      },
      symlink: (child, target) =>
        leaf(itemOf(child), () => uploader.symlink(itemOf(child), target)),
      folder: async (child) => {
        const item = itemOf(child)
        const children = await folderEntries(item.local, uploader)
        const { result } = await start(item, () => uploader.folder(item))
        await this.#children(item, children, result)
      },
    })
    // Restore the attributes last, because adding an entry changes the folder's mtime.
    await this.#pending.start(async () => {
      await Promise.all(stored)
      if ((await made)?.replaced !== false) return
      if (this.#finished.push(folder) >= RESTORED_TOGETHER) await this.#restoreFinished()
    })
  }

  /** Reports the result of an upload. The entries of a folder that has failed are not reported. */
  async #orNotice(
    { local }: UploadItem,
    parent: MadeFolder,
    upload: () => Promise<PutAdded | undefined>,
  ): Promise<PutAdded | undefined> {
    try {
      const added = await upload()
      await parent
      if (added === undefined || (added.kind === 'directory' && added.replaced)) return added
      if (added.kind === 'file') this.#progress.files++
      this.#report.added(added)
      return added
    } catch (error) {
      if (toDpsError(error).code === 'RESOURCE_EXHAUSTED') throw noSpaceFor(local, error)
      const { code, message } = noticeOf(local, error)
      if (code === 'NOT_FOUND') await this.#checkTop()
      if (await parent) this.#report.failed(message)
      return undefined
    }
  }

  /** Fails if the destination is gone, as all remaining entries would. Concurrent calls share one. */
  #checkTop(): Promise<void> {
    const { path } = this.#top
    const check = async () => {
      if ((await this.#uploader.find(path)) === undefined)
        throw new DpsError('NOT_FOUND', `${path} was moved or removed during the upload`)
      this.#checkingTop = undefined
    }
    this.#checkingTop ??= check()
    return this.#checkingTop
  }

  async #restoreFinished(): Promise<void> {
    const restore = (folder: UploadItem) =>
      this.#uploader
        .restore(folder)
        .catch((error) => this.#report.failed(noticeOf(folder.local, error).message))
    await Promise.all(this.#finished.splice(0).map(restore))
  }
}
