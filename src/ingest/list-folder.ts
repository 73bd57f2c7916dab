/** Reads a folder of this machine. Everything that publishes or puts local folders uses this. */
import type { BigIntStats } from 'node:fs'
import { lstat, readdir, readlink } from 'node:fs/promises'
import { join, sep } from 'node:path'
import type { AbortOptions } from '../base/index.js'
import { localPath, nameOfBytes } from '../content/index.js'
import type { Attributes } from '../metadata/index.js'
import { pathError } from './paths.js'
import type { PublishFilter } from './publish-filter.js'

/** Number of entries whose attributes are read at the same time, to hide the latency of a disk. */
const ENTRIES_TOGETHER = 128
const PERMISSIONS = 0o7777n
/** The namespace has 64 bits for nanoseconds: from 1677 to 2262. Some file systems have more. */
const TIME_NS_MAX = 2n ** 63n - 1n

/** An entry of a local folder. `path` is the folder joined with `name`, and `stats` are those of `lstat`. */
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
  /** Leaves out the entries that are not to be published. */
  filter?: PublishFilter | undefined
}

/**
 * Lists a folder in byte order of the names, some entries at a time. Symbolic links are listed and
 * never followed, and the system refuses paths of more than 4,096 bytes. So a walk that lists the
 * folders which this returns always ends.
 *
 * @throws the error of the system, with the path, when the folder can't be listed at all; the errors of the filter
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

/** Like {@link listFolder}, one entry at a time. */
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

/** Returns the target of a symlink, with `/` between its names also on Windows. */
export async function readTarget(path: string): Promise<string> {
  return nameOfBytes(await readlink(localPath(path), { encoding: 'buffer' })).replaceAll(sep, '/')
}

/** The attributes of a local file as the namespace stores them. */
export function attributesOf(stats: BigIntStats, platform = process.platform): Attributes {
  const { uid, gid, mtimeNs: given } = stats
  const mode = platform === 'win32' ? modeOnWindows(stats) : stats.mode
  const mtimeNs = given > TIME_NS_MAX ? TIME_NS_MAX : given < -TIME_NS_MAX ? -TIME_NS_MAX : given
  return { mode: Number(mode & PERMISSIONS), uid: Number(uid), gid: Number(gid), mtimeNs }
}

/**
 * Windows has only a read-only flag, which means nothing for folders, and Node.js reports 0666 or 0444. On other systems,
 * everybody could change such a file, and nobody could enter such a folder.
 */
function modeOnWindows(stats: BigIntStats): bigint {
  return stats.isDirectory() ? 0o755n : stats.mode & 0o644n
}
