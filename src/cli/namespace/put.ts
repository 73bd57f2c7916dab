/** `put` for files that the node can't read itself. Their bytes are sent over the API. */

import { type BigIntStats, createReadStream } from 'node:fs'
import { lstat } from 'node:fs/promises'
import { toDpsError } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { isText, localPath, readableName } from '../../content/index.js'
import { attributesOf, type FoundEntry, listFolder, readTarget } from '../../ingest/index.js'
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
  chunker: string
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

class UploadTree {
  readonly #context: CommandContext
  readonly #client: ApiClient
  readonly #report: PutReport
  readonly #init: UploadTreeInit

  constructor(context: CommandContext, client: ApiClient, report: PutReport, init: UploadTreeInit) {
    this.#context = context
    this.#client = client
    this.#report = report
    this.#init = init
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
    const pages = await listFolder(local, { signal })
    // This call changes no attribute, but fails if the folder has another version.
    if (top.version) await namespace.setAttributes({ path, version: top.version }, { signal })
    const isNew = top.version === 0 || !(await this.isDirectory(path))
    const { mode, ...others } = attributesOf(stats)
    if (isNew) {
      const { version } = await namespace.mkdir({ path, mode, ttlMs: top.ttlMs ?? 0 }, { signal })
      this.#report.made('directory', { path, version })
    }
    for await (const page of pages) {
      for (const child of page) {
        try {
          if ('error' in child) throw child.error
          await this.#child(child, path)
        } catch (error) {
          signal.throwIfAborted()
          const { code, message } = toDpsError(error)
          if (!OF_ONE_ENTRY.has(code)) throw error
          const at = readableName(child.path)
          this.#report.failed(message.includes(at) ? message : `${at}: ${message}`)
        }
      }
    }
    // Set at the end, because each new entry changes the time of its folder.
    if (isNew) await namespace.setAttributes({ path, ...others }, { signal })
  }

  async #child({ name, path: local, stats }: FoundEntry, folder: string): Promise<void> {
    const { signal } = this.#context
    signal.throwIfAborted()
    const path = `${folder}/${name}`
    if (!isText(name)) return this.#notText(local, 'its name')
    if (stats.isDirectory()) await this.folder(local, path, stats)
    else if (stats.isFile()) await this.file(local, path, stats)
    else if (stats.isSymbolicLink()) {
      const target = await readTarget(local)
      if (!isText(target)) return this.#notText(local, 'its target')
      const link = { path, target, ...attributesOf(stats) }
      this.#report.made('symlink', await this.#client.namespace.symlink(link, { signal }))
    } else this.#report.skipped(`${readableName(local)} is neither file, folder nor symlink`)
  }

  #notText(local: string, what: string): void {
    this.#report.failed(`${readableName(local)} left out: ${what} is not UTF-8`)
  }
}
