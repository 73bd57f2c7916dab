/** Lists local folders. All code that publishes or puts a local folder uses this module. */
import type { BigIntStats } from 'node:fs'
import { lstat, readdir, readlink } from 'node:fs/promises'
import { join, sep } from 'node:path'
import type { AbortOptions } from '../base/index.js'
import { localPath, nameOfBytes } from '../content/index.js'
import type { Attributes } from '../metadata/index.js'
import { pathError } from './paths.js'
import type { PublishFilter } from './publish-filter.js'

/** Number of entries whose attributes are read concurrently, to hide disk latency. */
const ENTRIES_TOGETHER = 128
const PERMISSIONS = 0o7777n
/**
 * Largest timestamp that the namespace can store. It uses 64-bit nanoseconds, which cover the years
 * 1677 to 2262, while some file systems have a wider range.
 */
const TIME_NS_MAX = 2n ** 63n - 1n

/**
 * An entry of a local folder. `path` is the folder's path joined with `name`, and `stats` comes
 * from `lstat`.
 */
export interface FoundEntry {
  name: string
  path: string
  stats: BigIntStats
}

/**
 * An entry that was deleted, or whose attributes could not be read, after its folder was listed.
 */
export interface LostEntry {
  name: string
  path: string
  error: Error
}

export interface ListFolderOptions extends AbortOptions {
  /** Excludes the entries that should not be published. */
  filter?: PublishFilter | undefined
}

/**
 * Lists a folder in pages, sorted by name in byte order. Symbolic links are listed but never
 * followed, and the operating system rejects paths longer than 4,096 bytes, so a recursive walk
 * built on this function always terminates.
 *
 * @throws the system error, with the path added, if the folder cannot be listed at all; any error
 *   from the filter
 */
export async function listFolder(
  folder: string,
  options: ListFolderOptions = {},
): Promise<AsyncIterable<(FoundEntry | LostEntry)[]>> {
  const raw = await readdir(localPath(folder), { encoding: 'buffer' }).catch((error) => {
    throw pathError(folder, error)
  })
  const names = raw.sort(Buffer.compare).map(nameOfBytes)
  return entriesOf(folder, names, await options.filter?.open(folder, names), options)
}

/** Lists a folder like {@link listFolder}, but yields one entry at a time instead of pages. */
export async function folderEntries(
  folder: string,
  options: ListFolderOptions,
): Promise<AsyncIterable<FoundEntry | LostEntry>> {
  const pages = await listFolder(folder, options)
  return (async function* () {
    for await (const page of pages) yield* page
  })()
}

async function* entriesOf(
  folder: string,
  names: readonly string[],
  isWanted: ((name: string, isFolder: boolean | undefined) => boolean) | undefined,
  { signal }: AbortOptions,
): AsyncGenerator<(FoundEntry | LostEntry)[]> {
  for (let at = 0; at < names.length; at += ENTRIES_TOGETHER) {
    signal?.throwIfAborted()
    const page: (FoundEntry | LostEntry)[] = await Promise.all(
      names.slice(at, at + ENTRIES_TOGETHER).map(async (name) => {
        const path = join(folder, name)
        try {
          return { name, path, stats: await lstat(localPath(path), { bigint: true }) }
        } catch (error) {
          return { name, path, error: error as Error }
        }
      }),
    )
    yield page.filter(
      (entry) =>
        isWanted?.(entry.name, 'stats' in entry ? entry.stats.isDirectory() : undefined) ?? true,
    )
  }
}

/** Returns the target of a symbolic link, with `/` as the separator even on Windows. */
export async function readTarget(path: string): Promise<string> {
  return nameOfBytes(await readlink(localPath(path), { encoding: 'buffer' })).replaceAll(sep, '/')
}

/** Converts the stats of a local file to the attributes that the namespace stores. */
export function attributesOf(stats: BigIntStats, platform = process.platform): Attributes {
  const { uid, gid, mtimeNs: given } = stats
  const mode = platform === 'win32' ? modeOnWindows(stats) : stats.mode
  const mtimeNs = given > TIME_NS_MAX ? TIME_NS_MAX : given < -TIME_NS_MAX ? -TIME_NS_MAX : given
  return { mode: Number(mode & PERMISSIONS), uid: Number(uid), gid: Number(gid), mtimeNs }
}

/**
 * Returns a sensible POSIX mode for a file on Windows. Windows has only a read-only flag, which is
 * meaningless for folders, so Node.js reports 0666 or 0444. On other systems, 0666 would make a
 * file world-writable, and either mode would make a folder impossible to enter.
 */
function modeOnWindows(stats: BigIntStats): bigint {
  return stats.isDirectory() ? 0o755n : stats.mode & 0o644n
}
