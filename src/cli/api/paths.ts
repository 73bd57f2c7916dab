/** Requests and formats entries of the namespace. */
import { DpsError } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import type { PathEntry } from '../../contract/index.js'
import { humanBytes, localMinute, localTime, shown } from '../output/format.js'
import type { CommandContext, Options } from './context.js'
import { unfinished } from './unfinished.js'

/** Which state of the namespace a command reads. */
export interface ReadMoment {
  stale: boolean
  /** The height of a block. 0: the current state. */
  at: number
}

/** Reads the options `--stale` and `--at`. Says which block it chose. */
export async function readStateOf(
  context: CommandContext,
  client: ApiClient,
  { stale, at }: Options,
): Promise<ReadMoment> {
  if (at === undefined) return { stale: stale === true, at: 0 }
  const { signal } = context
  const { block } = await client.history.showBlock({ block: String(at) }, { signal })
  if (block === undefined) throw unfinished()
  context.note(`as of block ${block.height}, ${localTime(block.time)}`)
  return { stale: true, at: block.height }
}

/** The folders to which the caller is limited. Undefined if it may use everything, as it must to ask for a CID. */
export async function ownFolders(
  { isRemote, signal }: CommandContext,
  client: ApiClient,
): Promise<string[] | undefined> {
  if (!isRemote) return undefined
  const { paths } = await client.access.whoAmI({}, { signal })
  return paths.includes('/') ? undefined : paths
}

/** @throws NOT_FOUND */
export async function entryAt(
  client: ApiClient,
  path: string,
  { signal, ...state }: Partial<ReadMoment> & { signal: AbortSignal },
): Promise<PathEntry> {
  const { entry } = await client.namespace.statPath({ path, ...state }, { signal })
  if (entry === undefined) throw unfinished()
  return entry
}

/** Without this check, a fetch by CID would look for peers until its timeout. @throws NOT_FOUND */
export async function checkKept(
  client: ApiClient,
  path: string,
  { signal, ...state }: ReadMoment & { signal: AbortSignal },
): Promise<void> {
  if (state.at === 0) return
  const { notKept } = await client.namespace.statPath({ path, ...state }, { signal })
  if (notKept !== undefined) throw new DpsError('NOT_FOUND', notKept)
}

export function isSymlink({ path, target }: Pick<PathEntry, 'path' | 'target'>): DpsError {
  const message = `${path} is a symlink to '${target}'`
  return new DpsError('FAILED_PRECONDITION', message, {
    hint: 'symlinks are stored, never followed: name its target',
  })
}

/** In UTC, for `--json`. */
export function isoTime(ns: bigint): string {
  return new Date(Number(ns / 1_000_000n)).toISOString()
}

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

/** For example `0644`, as chmod accepts it. */
export function modeText(mode: number): string {
  return mode.toString(8).padStart(4, '0')
}

const TYPES: Readonly<Record<string, string>> = { directory: 'd', symlink: 'l' }

/** The columns of `ls -l`: type, permissions, size, time. The entry of a folder must contain its size. */
export function longPrefix(entry: PathEntry, hasSize = entry.kind !== 'symlink'): string {
  const { kind, mode, sizeBytes, sizeIsPartial, mtimeNs } = entry
  const bits = 'rwxrwxrwx'
  const permissions = [...bits].map((bit, i) => ((mode >> (8 - i)) & 1 ? bit : '-')).join('')
  const size = hasSize ? `${sizeIsPartial ? '>' : ''}${humanBytes(sizeBytes)}` : ''
  const time = localMinute(isoTime(mtimeNs))
  return `${TYPES[kind] ?? '-'}${permissions}  ${size.padStart(9)}  ${time}`
}

export function label({ name, path, kind, target }: PathEntry): string {
  const mark = kind === 'directory' ? '/' : ''
  const arrow = kind === 'symlink' ? ` -> ${shown(target)}` : ''
  return `${shown(name === '' ? path : name)}${mark}${arrow}`
}

/** Whether this entry of the top folder is a bucket that an S3 client has made. */
export function isBucket({ name, path }: Pick<PathEntry, 'name' | 'path'>): boolean {
  return name === path && name.startsWith('s3://')
}
