/** Helpers for looking up and formatting namespace entries. */

import type { PathEntry } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { humanBytes, localMinute, localTime, shown } from '../output/format.js'
import type { CommandContext, Options } from './context.js'
import { incompleteStreamError } from './unfinished.js'

/** Selects the version of the namespace that a command reads. */
export interface ReadMoment {
  stale: boolean
  /** The height of the history block to read, or 0 for the current state. */
  at: number
}

/**
 * Resolves the `--stale` and `--at` options. For `--at`, prints a note about which history block
 * was chosen.
 */
export async function readStateOf(
  context: CommandContext,
  client: ApiClient,
  { stale, at }: Options,
): Promise<ReadMoment> {
  if (at === undefined) return { stale: stale === true, at: 0 }
  const { signal } = context
  const { block } = await client.history.showBlock({ block: String(at) }, { signal })
  if (block === undefined) throw incompleteStreamError()
  context.note(`as of block ${block.height}, ${localTime(block.time)}`)
  return { stale: true, at: block.height }
}

/**
 * Returns the folders that the caller is restricted to, or undefined if the caller can access the
 * whole drive. Only callers with full access may read by CID.
 */
export async function ownFolders(
  { isRemote, signal }: CommandContext,
  client: ApiClient,
): Promise<string[] | undefined> {
  if (!isRemote) return undefined
  const { paths } = await client.access.whoAmI({}, { signal })
  return paths.includes('/') ? undefined : paths
}

/**
 * Returns the entry at a path.
 *
 * @throws NOT_FOUND if the path doesn't exist
 */
export async function entryAt(
  client: ApiClient,
  path: string,
  { signal, ...state }: Partial<ReadMoment> & { signal: AbortSignal },
): Promise<PathEntry> {
  const { entry } = await client.namespace.statPath({ path, ...state }, { signal })
  if (entry === undefined) throw incompleteStreamError()
  return entry
}

/**
 * Checks that the data of a file read with `--at` is still stored. Otherwise, fetching it by CID
 * would search for peers until the timeout.
 *
 * @throws NOT_FOUND if the data is no longer stored
 */
export async function checkKept(
  client: ApiClient,
  path: string,
  { signal, ...state }: ReadMoment & { signal: AbortSignal },
): Promise<void> {
  if (state.at === 0) return
  const { notKept } = await client.namespace.statPath({ path, ...state }, { signal })
  if (notKept !== undefined) throw new DpsError('NOT_FOUND', notKept)
}

/** Creates the error for a command that was given a symlink but can't follow it. */
export function isSymlink({ path, target }: Pick<PathEntry, 'path' | 'target'>): DpsError {
  const message = `${path} is a symlink to '${target}'`
  return new DpsError('FAILED_PRECONDITION', message, {
    hint: 'symlinks are stored but never followed; use the path of the target instead',
  })
}

/** Formats nanoseconds since the Unix epoch as an ISO 8601 time in UTC, for `--json`. */
export function isoTime(ns: bigint): string {
  return new Date(Number(ns / 1_000_000n)).toISOString()
}

/** Converts a namespace entry to the object that commands print with `--json`. */
export function entryJson(entry: PathEntry): Record<string, unknown> {
  const { name, path, kind, cid, sizeBytes, mode, uid, gid, mtimeNs, version } = entry
  return {
    name,
    kind,
    cid: cid === '' ? null : cid,
    sizeBytes,
    path,
    mode: modeText(mode),
    uid,
    gid,
    mtime: isoTime(mtimeNs),
    id: entry.id,
    version,
    ...(kind === 'file' ? { sha256: entry.sha256 || null } : {}),
    ...(kind === 'symlink' ? { target: entry.target } : {}),
    ...(kind === 'directory' ? { entries: entry.entries } : {}),
    ...(entry.sizeIsPartial ? { sizeIsPartial: true } : {}),
  }
}

/** Formats permission bits in octal, as chmod accepts them, for example `0644`. */
export function modeText(mode: number): string {
  return mode.toString(8).padStart(4, '0')
}

const TYPES: Readonly<Record<string, string>> = { directory: 'd', symlink: 'l' }

/**
 * Formats the leading columns of `ls -l`: type, permissions, size and time. A folder's entry must
 * have been requested with its size.
 */
export function longPrefix(entry: PathEntry, hasSize = entry.kind !== 'symlink'): string {
  const { kind, mode, sizeBytes, sizeIsPartial, mtimeNs } = entry
  const bits = 'rwxrwxrwx'
  const permissions = [...bits].map((bit, i) => ((mode >> (8 - i)) & 1 ? bit : '-')).join('')
  const size = hasSize ? `${sizeIsPartial ? '>' : ''}${humanBytes(sizeBytes)}` : ''
  const time = localMinute(isoTime(mtimeNs))
  return `${TYPES[kind] ?? '-'}${permissions}  ${size.padStart(9)}  ${time}`
}

/**
 * Formats an entry's name for a listing, with a trailing `/` for a folder and `-> target` for a
 * symlink.
 */
export function label({ name, path, kind, target }: PathEntry): string {
  const mark = kind === 'directory' ? '/' : ''
  const arrow = kind === 'symlink' ? ` -> ${shown(target)}` : ''
  return `${shown(name === '' ? path : name)}${mark}${arrow}`
}

/** Checks whether an entry of the root folder is a bucket created by an S3 client. */
export function isBucket({ name, path }: Pick<PathEntry, 'name' | 'path'>): boolean {
  return name === path && name.startsWith('s3://')
}
