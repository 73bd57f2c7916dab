/** `put` for files that the node can't read itself. Their bytes are sent over the API. */

import { type BigIntStats, createReadStream } from 'node:fs'
import { lstat } from 'node:fs/promises'
import { toDpsError, withPath } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { localPath, readableName } from '../../content/index.js'
import type { Chunker } from '../../contract/index.js'
import {
  attributesOf,
  FolderWalker,
  type FoundEntry,
  folderEntries,
  type Notice,
} from '../../ingest/index.js'
import type { CommandContext } from '../api/context.js'
import { entryAt } from '../api/paths.js'
import type { PutReport } from './report.js'

export interface UploadTreeInit {
  local: string
  name: string
  /** The target as it was given. A file goes into it if it is a folder, and a folder if it ends with a slash. */
  path: string
  policy: string
  chunkSizeBytes: number
  chunker: Chunker
  /** Milliseconds after which the new file or folder expires. */
  ttlMs?: number
  /** The version that the target must have. */
  version?: number
}

/** What applies only to the file or folder that was given, and not to those in it. */
type TopOptions = Pick<UploadTreeInit, 'ttlMs' | 'version'>

export async function uploadTree(
  context: CommandContext,
  client: ApiClient,
  report: PutReport,
  init: UploadTreeInit,
): Promise<void> {
  const { local, name, path } = init
  const tree = new UploadTree(context, client, report, init)
  const stats = await lstat(local, { bigint: true })
  const isInside = stats.isDirectory() ? path.endsWith('/') : await tree.isDirectory(path)
  const at = isInside ? `${path.replace(/\/+$/, '')}/${name}` : path
  report.begin(at)
  if (stats.isDirectory()) await tree.folder(local, at, stats, init)
  else await tree.file(local, at, stats, init)
}

/** Errors that concern one entry. The other entries are still put. */
const OF_ONE_ENTRY: ReadonlySet<string> = new Set([
  'ALREADY_EXISTS',
  'FAILED_PRECONDITION',
  'INVALID_ARGUMENT',
  'NOT_FOUND',
  'PERMISSION_DENIED',
])

function noticeOf(local: string, error: unknown): Notice {
  const { code, message } = toDpsError(error)
  if (!OF_ONE_ENTRY.has(code)) throw error
  const path = readableName(local)
  return { type: 'notice', code, path, message: withPath(message, path) }
}

class UploadTree {
  readonly #walker: FolderWalker
  readonly #context: CommandContext
  readonly #client: ApiClient
  readonly #report: PutReport
  readonly #init: UploadTreeInit

  constructor(context: CommandContext, client: ApiClient, report: PutReport, init: UploadTreeInit) {
    this.#context = context
    this.#client = client
    this.#report = report
    this.#init = init
    this.#walker = new FolderWalker({
      signal: context.signal,
      notify: ({ code, message }) =>
        code === 'SKIPPED' ? report.skipped(message) : report.failed(message),
      noticeOf,
      needsText: true,
      isSerial: true,
    })
  }

  async isDirectory(path: string): Promise<boolean> {
    const { signal } = this.#context
    try {
      const { kind } = await entryAt(this.#client, path, { stale: false, signal })
      return kind === 'directory'
    } catch (error) {
      if (toDpsError(error).code === 'NOT_FOUND') return false
      throw error
    }
  }

  async file(local: string, path: string, stats: BigIntStats, top: TopOptions = {}): Promise<void> {
    const { signal, progressHz } = this.#context
    const { policy, chunkSizeBytes, chunker } = this.#init
    const bytes = createReadStream(localPath(local), { highWaterMark: 1024 * 1024 })
    const options = {
      policy,
      chunkSizeBytes,
      chunker,
      progressHz,
      signal,
      ...attributesOf(stats),
      ...(top.ttlMs !== undefined && { ttlMs: top.ttlMs }),
      ...(top.version !== undefined && { version: top.version }),
    }
    await this.#report.follow(this.#client.put(bytes, path, options))
  }

  async folder(
    local: string,
    path: string,
    stats: BigIntStats,
    top: TopOptions = {},
  ): Promise<void> {
    const { signal } = this.#context
    const { namespace } = this.#client
    const entries = await folderEntries(local, { signal })
    // This call changes no attribute, but fails if the folder has another version.
    if (top.version) await namespace.setAttributes({ path, version: top.version }, { signal })
    const isNew = top.version === 0 || !(await this.isDirectory(path))
    const { mode, ...others } = attributesOf(stats)
    if (isNew) {
      const { version } = await namespace.mkdir({ path, mode, ttlMs: top.ttlMs ?? 0 }, { signal })
      this.#report.made('directory', { path, version })
    }
    await this.#walker.walk<FoundEntry, void>(entries, {
      file: (child) => this.file(child.path, `${path}/${child.name}`, child.stats),
      folder: (child) => this.folder(child.path, `${path}/${child.name}`, child.stats),
      symlink: async (child, target) => {
        const link = { path: `${path}/${child.name}`, target, ...attributesOf(child.stats) }
        this.#report.made('symlink', await namespace.symlink(link, { signal }))
      },
    })
    // Set at the end, because each new entry changes the time of its folder.
    if (isNew) await namespace.setAttributes({ path, ...others }, { signal })
  }
}
