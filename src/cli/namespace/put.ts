/**
 * The fallback for `put` when the node can't read the files itself: this process reads them and
 * uploads them over the API.
 */

import type { BigIntStats } from 'node:fs'
import { lstat } from 'node:fs/promises'
import { hostname } from 'node:os'
import type { Chunker, PutEvent } from '../../api-protocol/index.js'
import { toDpsError, withPath } from '../../base/index.js'
import { type ApiClient, keptChunks } from '../../client/index.js'
import { readableName, sha256 } from '../../content/index.js'
import {
  attributesOf,
  chunkingOf,
  FolderWalker,
  type FoundEntry,
  folderEntries,
  type Notice,
} from '../../ingest/index.js'
import { readConsistently } from '../../localfs/index.js'
import type { CommandContext } from '../api/context.js'
import { entryAt } from '../api/paths.js'
import { RetryingNode } from '../api/retrying-node.js'
import { skipUploadedChunks } from './file-parts.js'
import type { PutReport } from './report.js'

/**
 * Minimum size, in bytes, of a file whose upload is resumed. Smaller files are simply sent again.
 */
const RESUMED_BYTES_MIN = 512 * 1024
/**
 * Maximum number of attempts when an upload fails with `CONTENT_GONE`. That happens if the partial
 * upload, or a file with the same bytes, is removed while the upload is running.
 */
const GONE_ATTEMPTS = 3

export interface UploadTreeInit {
  local: string
  name: string
  /**
   * The destination as the user typed it. A file is placed inside the destination if that is an
   * existing folder. A folder is placed inside the destination if it ends with a slash.
   */
  path: string
  policy: string
  chunkSizeBytes: number
  chunker: Chunker
  /** Whether to send every chunk, even if the node already has it. */
  forceRead: boolean
  /** Time, in milliseconds, after which the new file or folder expires. */
  ttlMs?: number
  /** The version that the destination must have for the upload to proceed. */
  version?: number
}

/** Options that apply only to the top-level file or folder, not to the entries inside it. */
type TopOptions = Pick<UploadTreeInit, 'ttlMs' | 'version'>

type UploadReport = Pick<PutReport, 'begin' | 'follow' | 'created' | 'skipped' | 'failed'>

/**
 * Uploads a local file or folder tree to the drive, one entry at a time, and passes the results to
 * `report`. Interrupted uploads of large files are resumed.
 */
export async function uploadTree(
  context: CommandContext,
  client: ApiClient,
  report: UploadReport,
  init: UploadTreeInit,
): Promise<void> {
  const { local, name, path, version } = init
  const node = new RetryingNode(context, client)
  const tree = new UploadTree(context, node, report, init)
  const stats = await lstat(local, { bigint: true })
  const isInside = stats.isDirectory() ? path.endsWith('/') : await tree.isDirectory(path)
  const at = isInside ? `${path.replace(/\/+$/, '')}/${name}` : path
  report.begin(at)
  // This call changes no attributes. It only fails if the folder's version doesn't match.
  if (version && stats.isDirectory())
    await node.call(({ namespace }) =>
      namespace.setAttributes({ path: at, version }, { signal: context.signal }),
    )
  await node.notePosition(at)
  if (stats.isDirectory()) await tree.folder(local, at, stats, init)
  else await tree.file(local, at, stats, init)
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
  if (!OF_ONE_ENTRY.has(code)) throw error
  const path = readableName(local)
  return { type: 'notice', code, path, message: withPath(message, path) }
}

class UploadTree {
  readonly #walker: FolderWalker
  readonly #context: CommandContext
  readonly #node: RetryingNode
  readonly #report: UploadReport
  readonly #init: UploadTreeInit

  constructor(
    context: CommandContext,
    node: RetryingNode,
    report: UploadReport,
    init: UploadTreeInit,
  ) {
    this.#context = context
    this.#node = node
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
      const { kind } = await this.#node.call((client) =>
        entryAt(client, path, { stale: false, signal }),
      )
      return kind === 'directory'
    } catch (error) {
      if (toDpsError(error).code === 'NOT_FOUND') return false
      throw error
    }
  }

  async file(local: string, path: string, stats: BigIntStats, top: TopOptions = {}): Promise<void> {
    const { signal, progressHz } = this.#context
    const { policy, chunkSizeBytes, chunker, forceRead } = this.#init
    const options = {
      policy,
      chunkSizeBytes,
      chunker,
      // Always request progress events, because they also signal that an outage has ended.
      progressHz: progressHz || 1,
      signal,
      ...attributesOf(stats),
      ...(top.ttlMs !== undefined && { ttlMs: top.ttlMs }),
      ...(top.version !== undefined && { version: top.version }),
      sizeBytes: Number(stats.size),
      draft: Buffer.from(sha256(Buffer.from(`${hostname()} ${local}`))).toString('hex'),
    }
    const { draft: name, sizeBytes, mtimeNs } = options
    const chunking = chunkingOf({ chunkSizeBytes, ...(chunker && { chunker }) })
    let usesKept = sizeBytes >= RESUMED_BYTES_MIN
    let isRepeated = false
    let gone = 0
    const node = this.#node
    async function* attempt(client: ApiClient): AsyncGenerator<PutEvent> {
      const isListed = usesKept && (isRepeated || !forceRead)
      isRepeated = true
      const { token: kept, indexes } = isListed
        ? await keptChunks(client, { path, name, sizeBytes, mtimeNs }, { signal })
        : { token: '', indexes: new Map<string, number>() }
      const parts = skipUploadedChunks(readConsistently(local), indexes, chunking)
      // Buffer the results until the attempt succeeds, so that a retried file is reported only
      // once.
      const results: PutEvent[] = []
      try {
        for await (const each of client.putParts(parts, path, {
          ...options,
          ...node.since,
          kept,
        })) {
          if (each.event.case === 'progress') yield each
          else results.push(each)
        }
      } catch (error) {
        const { code, reason } = toDpsError(error)
        if (reason === 'CONTENT_GONE' && ++gone < GONE_ATTEMPTS) return yield* attempt(client)
        if (code !== 'FAILED_PRECONDITION' || kept === '') throw error
        usesKept = false
        return yield* attempt(client)
      }
      yield* results
    }
    await this.#report.follow(node.stream(attempt))
  }

  async folder(
    local: string,
    path: string,
    stats: BigIntStats,
    top: TopOptions = {},
  ): Promise<void> {
    const { signal } = this.#context
    const node = this.#node
    const entries = await folderEntries(local, { signal })
    const isNew = top.version === 0 || !(await this.isDirectory(path))
    const { mode, ...others } = attributesOf(stats)
    if (isNew) {
      let attempts = 0
      const { version } = await node.call(({ namespace }) => {
        // On a retry, the previous attempt may already have created the folder.
        const parents = attempts++ > 0 && top.version !== 0
        return namespace.mkdir({ path, mode, ttlMs: top.ttlMs ?? 0, parents }, { signal })
      })
      this.#report.created('directory', { path, version })
    }
    await this.#walker.walk<FoundEntry, void>(entries, {
      file: (child) => this.file(child.path, `${path}/${child.name}`, child.stats),
      folder: (child) => this.folder(child.path, `${path}/${child.name}`, child.stats),
      symlink: async (child, target) => {
        const link = { path: `${path}/${child.name}`, target, ...attributesOf(child.stats) }
        this.#report.created(
          'symlink',
          await node.call(({ namespace }) =>
            namespace.symlink({ ...link, since: node.since }, { signal }),
          ),
        )
      },
    })
    // Set the attributes last, because adding an entry changes the folder's mtime.
    if (isNew)
      await node.call(({ namespace }) => namespace.setAttributes({ path, ...others }, { signal }))
  }
}
