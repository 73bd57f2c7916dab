/**
 * Writes a downloaded folder to the local file system, for `get`. The source can be a node, a
 * temporary peer or IPFS.
 *
 * A new folder is built under a temporary name and renamed into place at the end, so it never
 * appears half-written. With `--force`, an existing folder is merged instead: only files whose
 * content differs are written, each under a temporary name first, and nothing is deleted. A merge
 * doesn't add or replace entries while the node is still fetching the folder, so that a failed
 * fetch doesn't leave a mix of two versions.
 *
 * An entry that can't be read or written is skipped and reported, and the rest are saved. Only
 * errors that affect every entry abort the command, such as a lost connection, a full disk or too
 * many entries. After a lost connection or a full disk, the partial folder is kept if it has large
 * files, so that the next run can verify and reuse their data.
 *
 * The folder may come from an untrusted peer. Every name is validated, and names that collide on
 * the local file system are rejected. Symlinks are created last, so that nothing is written through
 * them, and only if they stay inside the folder.
 *
 * A download is dominated by round trips, so subfolders are listed ahead, several files are
 * downloaded concurrently, and small files are read in batches.
 */

import { randomBytes } from 'node:crypto'
import type { Stats } from 'node:fs'
import { readlink, rm, rmdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import {
  DpsError,
  Limit,
  renamePath,
  renamePathSync,
  syncFolder,
  toDpsError,
} from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import {
  fileNameProblem,
  localPath,
  MIN_CHUNK_BYTES,
  nameOfBytes,
  readableName,
} from '../../content/index.js'
import {
  type FetchedSymlink,
  type FileAttributes,
  inTheWay,
  LocalWriter,
  localError,
  mayKeep,
  statOf,
  staysInside,
  stemOf,
  temporaryBeside,
} from '../../localfs/index.js'
import type { CommandContext, Options } from '../api/context.js'
import type { Downloader } from '../api/downloaders.js'
import { isInterruption, type RetryingNode } from '../api/retrying-node.js'
import type { Target } from '../api/target.js'
import { EXIT_PARTIAL } from '../output/errors.js'
import { count, entries, grouped, humanBytes, shown } from '../output/format.js'
import { type DownloadInit, download, noteKept, writeBytes } from './download.js'
import { ExtraEntries } from './extra-entries.js'
import { FolderListings } from './folder-listings.js'
import { isDiskFull, requireSpace } from './free-space.js'
import { displayPath, updateHint } from './get-place.js'
import { NAME_TAKEN, WrittenNames } from './names.js'
import { DownloadParts, pathsInParts, removeParts } from './parts.js'
import { ReusableChunks } from './reusable-chunks.js'
import { SMALL_FILE_BYTES_MAX, SMALL_FILES_MAX, SmallFileReader } from './small-files.js'
import { hasBytes, hasChunksOf, haveSameBytes, SmallFileMatcher } from './unchanged.js'

/** A source folder whose entries can be listed as a stream. */
export interface Folder {
  /** The folder's CID, or its path on the drive. */
  source: string
  /** @param signal cancels the listing. The default is the command's signal */
  entries(signal?: AbortSignal): AsyncIterable<FolderEntry>
  /** Returns the subfolder for one of this folder's entries. */
  folder(entry: FolderEntry): Folder
  attributes?: FileAttributes
}

export interface FolderEntry {
  name: string
  kind: string
  /** The CID of a file, or of a folder that is addressed by CID. */
  cid: string
  sizeBytes: number
  target: string
  attributes?: FileAttributes
  /** Why the entry can't be saved, if that is known in advance. */
  problem?: string | undefined
  /**
   * Returns true if the node knows that the file is unreadable because too few of its holders are
   * online.
   */
  isUnavailable?(): Promise<boolean>
  /** Rejects if the node knows that the file's data no longer exists. */
  check?(): Promise<void>
  /**
   * The downloader to use for this file.
   * @default the folder's downloader
   */
  from?: Downloader | undefined
}

/** Returns a {@link Folder} that lists the folder with the given CID through the node. */
export function contentFolder(context: CommandContext, node: RetryingNode, cid: string): Folder {
  const request = { cid, timeoutMs: context.settings.get.timeoutMs }
  return {
    source: cid,
    entries: (signal = context.signal) =>
      retryingEntries(node, async function* (client) {
        for await (const entry of client.content.list(request, { signal })) {
          const { nameBytes, targetBytes } = entry
          if (nameBytes !== undefined) entry.name = nameOfBytes(nameBytes)
          if (targetBytes !== undefined) entry.target = nameOfBytes(targetBytes)
          yield entry
        }
      }),
    folder: (entry) => contentFolder(context, node, entry.cid),
  }
}

/**
 * Lists a folder's entries. After a lost connection, it restarts the listing and skips the names
 * already yielded.
 */
export function retryingEntries(
  node: RetryingNode,
  list: (client: ApiClient) => AsyncIterable<FolderEntry>,
): AsyncIterable<FolderEntry> {
  const names: string[] = []
  return node.stream(async function* (client) {
    const known = new Set(names)
    for await (const entry of list(client)) {
      if (known.has(entry.name)) continue
      names.push(entry.name)
      yield entry
    }
  })
}

export interface WriteFolderInit {
  folder: Folder
  sizeBytes: number
  path: string
  /** Whether to merge into an existing folder, overwriting the files whose content differs. */
  force: boolean
  /**
   * Maximum number of entries to write, as protection against a huge folder from an untrusted peer.
   */
  maxEntries?: number
  /**
   * The node's fetch of the folder, which may still be running. The fetch drives the progress bar
   * until it finishes.
   */
  arrival?: RunningFetch
  /** Whether a merge takes unchanged chunks from the existing files, instead of downloading them. */
  reusesChunks?: boolean
  /**
   * Identifies the name, if the folder is one of its versions. A partial download of any version is
   * then resumed. A local file whose name is now a folder's, or the reverse, is renamed to make way,
   * and not deleted, because it may be the user's own.
   */
  nameId?: string | undefined
}

interface RunningFetch {
  readonly isRunning: boolean
  /** True if the fetch stopped because part of the folder is unavailable. */
  readonly isIncomplete: boolean
  readonly hasFailed: boolean
  /** Waits for the fetch to finish, and rethrows its error if it failed. */
  completed(): Promise<void>
}

export interface WrittenFolder {
  /** Total size, in bytes, of the files that were saved. */
  sizeBytes: number
  leftOut: LeftOutEntry[]
  /** Details of the merge. Set only if the folder already existed. */
  merged?: {
    /**
     * Number of files that already had the right content. Their size is included in `sizeBytes`.
     */
    unchangedFiles: number
    /**
     * Relative paths of the local entries that aren't in the new version. A folder ends with a
     * slash, and its contents aren't listed separately.
     */
    extra: string[]
    /** The local entries that were renamed because the new version has another kind of entry there. */
    renamed?: { from: string; to: string }[]
  }
}

/** A finished download that has not been reported yet. See {@link reportSaved}. */
export interface SavedDownload {
  written: WrittenFolder
  summary: { path: string } & Record<string, unknown>
}

/** How the download of one version of a name builds on those of other versions. */
export interface EarlierVersions {
  /** Identifies the name, and the path in it. See {@link WriteFolderInit.nameId}. */
  nameId?: string
  /** Where another version has been saved, which is then updated. It overrides `-o`. */
  savedAt?: string | undefined
}

/** Downloads a target as the options of `get` say. Returns undefined if it went to stdout. */
export type SaveTarget = (
  context: CommandContext,
  target: Target,
  options: Options,
  earlier: EarlierVersions,
) => Promise<SavedDownload | undefined>

interface LeftOutEntry {
  /** The entry's path, relative to the folder. */
  path: string
  reason: string
  /** True if a read or write failed, in which case a retry may succeed. */
  hasFailed: boolean
}

/** Maximum total size, in bytes, of the files that are downloaded concurrently, each in its own call. */
const DOWNLOAD_WINDOW_BYTES = 6 * 1024 * 1024
/** A file counts at least this much, which limits the number of calls. */
const DOWNLOAD_BYTES_MIN = DOWNLOAD_WINDOW_BYTES / 24
/** A large file counts this much. Only a few run at once, to limit the load on the disk. */
const DOWNLOAD_BYTES_MAX = DOWNLOAD_WINDOW_BYTES / 8
/** Maximum number of extra local entries that the text output lists. */
const EXTRA_SHOWN_MAX = 20
/**
 * Maximum number of files in progress. It is large enough to request the next batch of small files
 * while others are being written.
 */
const FILES_AT_ONCE = 3 * SMALL_FILES_MAX

/**
 * Shorter download timeouts, used once one file has turned out to be missing. With the full
 * timeout, a thousand lost files would take an hour. `UNAVAILABLE_TIMEOUT_MS` applies if the node
 * knows that a file is unavailable, and `UNKNOWN_TIMEOUT_MS` if it can't tell.
 */
const UNAVAILABLE_TIMEOUT_MS = 100
const UNKNOWN_TIMEOUT_MS = 5_000

/**
 * Downloads a folder to `path`. A new folder appears under its final name only after all entries
 * have been written or skipped.
 *
 * @throws if the folder itself can't be listed or created, or has too many entries, or if it is a
 *   version of a name and none of its data can be fetched. No new folder is left behind,
 *   except that a partial download is kept after a lost connection so that the next
 *   run can resume
 */
export async function writeFolder(
  context: CommandContext,
  client: Downloader,
  { folder, path, force, reusesChunks, ...init }: WriteFolderInit,
): Promise<WrittenFolder> {
  await requireSpace(path, init.sizeBytes)
  const merge = force && statOf(path) !== undefined
  const parts = new DownloadParts()
  const { path: temporary, earlier } = await parts.begin(path, init.nameId ?? folder.source)
  const root = merge ? path : temporary
  const reusable = merge && reusesChunks ? await ReusableChunks.of(path, context.signal) : undefined
  const local = { path, root, merge, parts, earlier, reusable }
  const writer = new FolderWriter(context, client, { ...init, ...local })
  try {
    await writer.folder(folder, [], !merge && (await writer.makeFolder([], folder.attributes)))
    await writer.finish()
    if (!merge) {
      // A peer that has refused a version may still have its manifests, which are of no use alone.
      const isEmpty = writer.missing !== undefined && writer.written.sizeBytes === 0
      if (isEmpty && init.nameId !== undefined) throw writer.missing
      // `path` may be an empty folder. If it is no longer empty, this fails.
      if (statOf(path) !== undefined) await rmdir(path)
      await renamePath(root, path, { mayCopyFolder: true })
      await syncFolder(dirname(path))
    }
  } catch (error) {
    await writer.abandon()
    const mayResume =
      isInterruption(error) || isDiskFull(error) || (init.arrival?.hasFailed && earlier.length > 0)
    if (mayResume && client.chunks && writer.hasLargeFiles) noteKept(context)
    else await removeParts(mayResume ? [temporary] : [temporary, ...earlier])
    throw localError(path, error)
  } finally {
    reusable?.close()
  }
  await removeParts(earlier)
  return writer.written
}

/**
 * Prints the entries that were skipped, and a summary of what was saved.
 *
 * @param summary additional fields for the final line of `--json` output
 * @param target what was downloaded, if it may be a ticket
 * @returns the exit code
 */
export function reportSaved(
  context: CommandContext,
  { sizeBytes, leftOut, merged }: WrittenFolder,
  summary: SavedDownload['summary'],
  target: Target | string = '',
): number {
  context.progress.clear()
  for (const { path, reason } of leftOut)
    context.noteAsIs(`note: skipped ${shown(path)}: ${shown(reason)}`)
  const isComplete = leftOut.length === 0
  if (context.json) {
    const missing = isComplete ? {} : { leftOut: leftOut.map(({ path }) => path) }
    context.value({ event: 'summary', ...summary, sizeBytes, ...missing, ...merged })
  } else {
    const without = isComplete ? '' : `, skipped ${entries(leftOut.length)}`
    const path = shown(displayPath(context.io.cwd, summary.path))
    const unchanged = merged?.unchangedFiles
      ? `, ${count(merged.unchangedFiles, 'file')} unchanged`
      : ''
    noteExtra(context, merged?.extra ?? [])
    context.line(`saved ${path} (${humanBytes(sizeBytes)}${unchanged})${without}`)
  }
  if (leftOut.some(({ hasFailed }) => hasFailed)) {
    context.noteAsIs(`to retry the missing files, ${updateHint(target, summary.path)}`)
  }
  return isComplete ? 0 : EXIT_PARTIAL
}

function noteExtra(context: CommandContext, extra: readonly string[]): void {
  if (extra.length === 0) return
  context.note(`note: kept ${entries(extra.length)} not present in the downloaded version:`)
  for (const path of extra.slice(0, EXTRA_SHOWN_MAX)) context.noteAsIs(`  ${shown(path)}`)
  const more = extra.length - EXTRA_SHOWN_MAX
  if (more > 0) context.note(`  and ${grouped(more)} more; use --json to list them all`)
}

interface FolderWriterInit
  extends Pick<WriteFolderInit, 'path' | 'sizeBytes' | 'maxEntries' | 'arrival' | 'nameId'> {
  root: string
  merge: boolean
  parts: DownloadParts
  /** The partial folders left by earlier runs. */
  earlier: readonly string[]
  reusable: ReusableChunks | undefined
}

class FolderWriter {
  readonly written: WrittenFolder = { sizeBytes: 0, leftOut: [] }
  /**
   * Whether the download of at least one large file has started, which makes the partial folder
   * worth keeping. Small files are cheaper to download again than to verify.
   */
  hasLargeFiles = false
  /** The first error of an entry whose data could not be fetched. */
  missing: unknown
  /** The path that the folder will have once it is complete. */
  readonly #finalPath: string
  readonly #parts: DownloadParts
  readonly #earlier: readonly string[]
  readonly #reusable: ReusableChunks | undefined
  readonly #context: CommandContext
  readonly #client: Downloader
  readonly #local: LocalWriter
  readonly #sizeBytes: number
  readonly #merge: boolean
  /** Whether a local entry of the wrong kind is renamed. Otherwise the new entry is skipped. */
  readonly #makesWay: boolean
  readonly #links: FetchedSymlink[] = []
  readonly #running = new Set<Promise<void>>()
  readonly #downloads = new Limit(DOWNLOAD_WINDOW_BYTES)
  readonly #listings: FolderListings<Folder, FolderEntry>
  readonly #small: SmallFileReader | undefined
  readonly #maxEntries: number
  readonly #merged = new WrittenNames()
  readonly #smallMatcher = new SmallFileMatcher()
  #entries = 0
  readonly #arrival: RunningFetch | undefined
  #hasMissed = false
  #onFileEnded = () => {}
  #failure: { error: unknown } | undefined
  #doneBytes = 0
  #files = 0

  constructor(context: CommandContext, client: Downloader, init: FolderWriterInit) {
    this.#context = context
    this.#client = client
    this.#small = client.readSmallFiles && new SmallFileReader(client.readSmallFiles)
    this.#finalPath = init.path
    this.#parts = init.parts
    this.#earlier = init.earlier
    this.#reusable = init.reusable
    this.#local = new LocalWriter(init.root)
    this.#sizeBytes = init.sizeBytes
    this.#merge = init.merge
    this.#makesWay = init.merge && init.nameId !== undefined
    if (init.merge) this.written.merged = { unchangedFiles: 0, extra: [] }
    this.#maxEntries = init.maxEntries ?? Number.POSITIVE_INFINITY
    this.#arrival = init.arrival
    // Listing a folder before the node's fetch reaches it would download it twice.
    const mayReadAhead = () => !init.arrival?.isRunning
    this.#listings = new FolderListings(context.signal, { mayReadAhead, isMissing })
  }

  /** Whether this command has already timed out waiting for some part of the folder. */
  get #hasWaited(): boolean {
    return this.#hasMissed || this.#arrival?.isIncomplete === true
  }

  /**
   * Writes the entries of a folder recursively. Files may still be in progress when it returns.
   *
   * @param names the path from the root to the folder, which must already exist
   * @param isNew false for a pre-existing folder, which keeps its attributes
   */
  async folder(folder: Folder, names: readonly string[], isNew: boolean): Promise<void> {
    const extra = isNew ? undefined : await ExtraEntries.of(this.#local.pathOf(names))
    for await (const { entry, folder: subfolder } of this.#listings.entries(folder)) {
      if (++this.#entries > this.#maxEntries)
        this.#failure ??= { error: tooManyEntries(this.#maxEntries) }
      if (this.#failure !== undefined) throw this.#failure.error
      const path = [...names, entry.name]
      const problem = entry.problem ?? fileNameProblem(entry.name)
      if (problem === undefined) extra?.noteWanted(entry.name)
      if (problem !== undefined) {
        this.#refuse(path, problem)
      } else if (entry.kind === 'symlink') {
        this.#links.push({ path, target: entry.target })
      } else if (subfolder !== undefined) {
        await this.makeFolder(path, entry.attributes)
          .then((isNew) => this.folder(subfolder, path, isNew))
          .catch((error) => this.#fail(path, error))
      } else {
        await this.#startFile(entry, path)
      }
    }
    if (isNew) this.#local.endFolder(names, folder.attributes)
    else this.#local.endExistingFolder(names)
    for (const name of extra?.names() ?? []) {
      this.written.merged?.extra.push(readableName([...names, name].join('/')))
    }
  }

  /** Waits for all files to be written, and then creates the symlinks. */
  async finish(): Promise<void> {
    this.#listings.close()
    await Promise.all(this.#running)
    if (this.#failure !== undefined) throw this.#failure.error
    for (const link of this.#links) {
      await this.#makeLink(link).catch((error) => this.#fail(link.path, error))
    }
    await this.#local.finish()
    this.written.merged?.extra.sort()
  }

  /** Stops starting new files, and waits for the ones in progress. */
  async abandon(): Promise<void> {
    this.#failure ??= { error: new DpsError('CANCELLED', 'abandoned') }
    this.#listings.close()
    await Promise.allSettled(this.#running)
    await this.#local.abandon()
  }

  /** Creates a local folder if it doesn't exist, and returns whether it was created. */
  async makeFolder(
    names: readonly string[],
    attributes: FileAttributes | undefined,
  ): Promise<boolean> {
    if (this.#merge) {
      const path = this.#local.pathOf(names)
      this.#merged.claim(path)
      const stats = statOf(path)
      if (!stats?.isDirectory()) await this.#arrival?.completed()
      if (this.#makesWay && stats && (await this.#mayBeDownloaded(names, stats)))
        this.#moveAside(names, 'folder')
    }
    const isNew = await this.#local.makeFolder(names, { isPrivate: attributes !== undefined })
    // Inside a new folder, an existing entry can only be a name collision.
    if (!isNew && !this.#merge) throw new DpsError('ALREADY_EXISTS', NAME_TAKEN)
    return isNew
  }

  /** Checks whether a local entry is a file or symlink that an earlier download may have created. */
  async #mayBeDownloaded(names: readonly string[], stats: Stats): Promise<boolean> {
    if (!stats.isSymbolicLink()) return stats.isFile()
    const target = await readlink(localPath(this.#local.pathOf(names)))
    return await staysInside(this.#finalPath, { path: names, target })
  }

  async #startFile(entry: FolderEntry, names: readonly string[]): Promise<void> {
    while (this.#running.size >= FILES_AT_ONCE) {
      await new Promise<void>((resolve) => {
        this.#onFileEnded = resolve
      })
    }
    if (this.#failure !== undefined) throw this.#failure.error
    const work = this.#file(entry, names)
      .catch((error) => this.#fail(names, error))
      .catch((error) => {
        this.#failure ??= { error }
      })
      .finally(() => {
        this.#running.delete(work)
        this.#onFileEnded()
      })
    this.#running.add(work)
  }

  async #file(entry: FolderEntry, names: readonly string[]): Promise<void> {
    await entry.check?.()
    const path = this.#local.pathOf(names)
    const { cid, sizeBytes, attributes } = entry
    const onBytes = (bytes: number) => this.#noteBytes(bytes)
    const existing = this.#merge ? statOf(path) : undefined
    if (existing?.isDirectory() && !this.#makesWay) throw inTheWay()
    const old = existing && mayKeep(existing, sizeBytes, attributes) ? existing : undefined
    const isSame = old !== undefined && (await this.#hasContent(path, entry))
    // Wait for the fetch, so that a later failure doesn't leave an existing folder with a mix of
    // two versions.
    if (this.#merge && !isSame) await this.#arrival?.completed()
    const isKept = sizeBytes > SMALL_FILE_BYTES_MAX && this.#client.chunks !== undefined
    // Files in a new folder don't need temporary names, because the folder itself has one until it
    // is complete.
    const part = this.#merge && (isKept || !isSame) ? await this.#parts.begin(path, cid) : undefined
    if (isSame && (await this.#keep(entry, names, old))) {
      onBytes(sizeBytes)
      return this.#endFile(entry, part?.earlier ?? [])
    }
    this.hasLargeFiles ||= isKept
    const place = part?.path ?? (this.#merge ? temporaryBeside(path) : path)
    const earlier = [
      ...(part?.earlier ?? []),
      ...(isKept ? await pathsInParts(this.#earlier, names) : []),
    ]
    try {
      const hasAttributes = attributes !== undefined
      const finalPath = join(this.#finalPath, ...names)
      const init = { cid, sizeBytes, path: place, finalPath, hasAttributes, onBytes, earlier }
      const isSmall = sizeBytes > 0 && sizeBytes <= SMALL_FILE_BYTES_MAX
      const mayBeCopy = this.#reusable?.hasOtherOfSize(sizeBytes, path)
      const isBatched = isSmall && !this.#hasWaited && entry.from === undefined && !mayBeCopy
      const bytes = isBatched ? await this.#small?.read(cid) : undefined
      if (bytes && old && hasBytes(path, bytes) && (await this.#keep(entry, names, old))) {
        onBytes(sizeBytes)
        return await this.#endFile(entry, earlier)
      }
      if (bytes !== undefined) writeBytes(bytes, init)
      else await this.#inWindow(entry, () => this.#download(entry, init))
      // With some sources, the only way to compare is to download the file first.
      const isCopy =
        old !== undefined &&
        isSame === undefined &&
        bytes === undefined &&
        (await haveSameBytes(place, path))
      if (isCopy && (await this.#keep(entry, names, old)))
        return await this.#endFile(entry, [place, ...earlier])
      await this.#local.commit(place, names, {
        attributes,
        beforeRename: () => {
          this.#merged.claim(path)
          if (this.#makesWay && statOf(path)?.isDirectory()) this.#moveAside(names, 'file')
          else this.#reusable?.hold(path)
        },
      })
    } catch (error) {
      // Don't delete the file after a name collision, because it belongs to another entry.
      const isOwn = this.#merge || !isNameTaken(error)
      if (isOwn && !(isKept && isInterruption(error))) await rm(localPath(place)).catch(() => {})
      throw error
    }
    await this.#endFile(entry, earlier)
  }

  /**
   * Checks whether a local file of the same size as `entry` also has the same content. Returns
   * undefined if that can't be determined without downloading it.
   */
  async #hasContent(path: string, entry: FolderEntry): Promise<boolean | undefined> {
    const isSmall = entry.sizeBytes <= MIN_CHUNK_BYTES
    if (isSmall && (await this.#smallMatcher.matches(path, entry.cid))) return true
    // Downloading small files in a batch is cheaper than listing the chunks of each one.
    if (entry.sizeBytes <= SMALL_FILE_BYTES_MAX) return undefined
    return this.#inWindow(entry, () => hasChunksOf(path, entry.from ?? this.#client, entry))
  }

  #inWindow<T>({ sizeBytes }: FolderEntry, work: () => Promise<T>): Promise<T> {
    const bytes = Math.min(DOWNLOAD_BYTES_MAX, Math.max(DOWNLOAD_BYTES_MIN, sizeBytes))
    return this.#downloads.run(work, bytes)
  }

  /**
   * Keeps an existing file that already has the right content.
   *
   * @param compared the file's stats from before the comparison
   * @returns false if another program has modified the file since then
   */
  async #keep(entry: FolderEntry, names: readonly string[], compared: Stats): Promise<boolean> {
    const path = this.#local.pathOf(names)
    const stats = statOf(path)
    if (stats?.ino !== compared.ino || stats.ctimeMs !== compared.ctimeMs) return false
    this.#merged.claim(path)
    await this.#local.keep(names, stats, entry.attributes)
    this.written.merged!.unchangedFiles++
    return true
  }

  /** Counts a file as saved, and deletes its obsolete partial downloads (`parts`). */
  async #endFile({ sizeBytes }: FolderEntry, parts: readonly string[]): Promise<void> {
    if (parts.length > 0) await removeParts(parts)
    this.#files++
    this.written.sizeBytes += sizeBytes
  }

  #noteBytes(bytes: number): void {
    this.#doneBytes += bytes
    if (this.#arrival?.isRunning) return
    const { progress } = this.#context
    progress.update(this.#doneBytes, this.#sizeBytes, count(this.#files + 1, 'file'))
  }

  async #download(entry: FolderEntry, init: DownloadInit): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure.error
    const timeoutMs = this.#hasWaited ? await this.#shorterTimeoutMs(entry) : undefined
    const options = { ...init, timeoutMs, reusable: this.#reusable }
    await download(this.#context, entry.from ?? this.#client, options).catch((error) => {
      this.#hasMissed ||= isMissing(error)
      throw error
    })
  }

  async #shorterTimeoutMs({ isUnavailable }: FolderEntry): Promise<number | undefined> {
    if (isUnavailable === undefined) {
      return Math.min(UNKNOWN_TIMEOUT_MS, this.#context.settings.get.timeoutMs)
    }
    return (await isUnavailable().catch(() => false)) ? UNAVAILABLE_TIMEOUT_MS : undefined
  }

  async #makeLink(link: FetchedSymlink): Promise<void> {
    if (this.#merge) {
      const path = this.#local.pathOf(link.path)
      this.#merged.claim(path)
      const isInTheWay = this.#makesWay && statOf(path)?.isDirectory()
      if (isInTheWay && (await staysInside(this.#finalPath, link)))
        this.#moveAside(link.path, 'symlink')
    }
    const reason = await this.#local.makeLink(link, { replaces: this.#merge })
    if (reason !== undefined) this.#refuse(link.path, reason)
  }

  /**
   * Renames a local entry whose name the new version uses for another kind of entry. It says so at
   * once, because the command may be interrupted before its summary.
   */
  #moveAside(names: readonly string[], newKind: string): void {
    const path = this.#local.pathOf(names)
    // The suffix is random, so that no entry of this or a later version can overwrite it.
    const aside = `${stemOf(path)}.kept-${randomBytes(4).toString('hex')}`
    const moved = join(dirname(path), aside)
    renamePathSync(localPath(path), localPath(moved))
    this.#reusable?.noteMoved(path, moved)
    const from = readableName(names.join('/'))
    const to = readableName([...names.slice(0, -1), aside].join('/'))
    const merged = this.written.merged!
    merged.renamed = [...(merged.renamed ?? []), { from, to }]
    this.#context.noteAsIs(
      `note: ${shown(from)} is a ${newKind} in the downloaded version; what was there is kept as ${shown(to)}`,
    )
  }

  /**
   * Records an entry as skipped because of an error. Rethrows errors that must abort the whole
   * command.
   */
  #fail(names: readonly string[], error: unknown): void {
    this.#context.signal.throwIfAborted()
    if (this.#failure !== undefined) throw this.#failure.error
    const { code, message } = toDpsError(error)
    if (isInterruption(error) || isDiskFull(error) || this.#arrival?.hasFailed) throw error
    // These codes mean that the folder as a whole is invalid or too large, rather than one of its
    // files.
    if (!isLocal(error) && (code === 'INVALID_ARGUMENT' || code === 'RESOURCE_EXHAUSTED'))
      throw error
    if (isMissing(error)) this.missing ??= error
    if (isNameTaken(error)) this.#refuse(names, NAME_TAKEN)
    // Node.js appends the system call and the temporary path after a comma, so cut that off.
    else
      this.#refuse(
        names,
        isLocal(error) ? error.message.split(',')[0]! : message,
        code !== 'ALREADY_EXISTS',
      )
  }

  #refuse(names: readonly string[], reason: string, hasFailed = false): void {
    this.written.leftOut.push({ path: readableName(names.join('/')), reason, hasFailed })
  }
}

function isLocal(error: unknown): error is NodeJS.ErrnoException {
  return error instanceof Error && 'syscall' in error
}

function isNameTaken(error: unknown): boolean {
  return isLocal(error) && error.code === 'EEXIST'
}

/** Checks whether an error means that the node couldn't retrieve the data. */
export function isMissing(error: unknown): boolean {
  const codes = ['NOT_FOUND', 'DATA_LOSS', 'UNAVAILABLE', 'DEADLINE_EXCEEDED']
  return !isLocal(error) && codes.includes(toDpsError(error).code)
}

function tooManyEntries(max: number): DpsError {
  return new DpsError('RESOURCE_EXHAUSTED', `the folder has more than ${max} entries`, {
    hint: 'raise the limit with: --max-entries N',
  })
}
