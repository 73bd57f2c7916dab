/** API calls for files, folders and the node's status. */
import type { ResponseOf } from './messages'
import { signed } from './page-key'
import { ApiError, apiErrorOf, call, request, stream } from './rpc'

export interface Entry {
  /** Absolute path, starting with '/'. It is unique, so lists also use it as their key. */
  path: string
  name: string
  kind: 'file' | 'directory' | 'symlink'
  /** Size in bytes. For a folder, this is the total size of all files below it. */
  sizeBytes: number
  /** True if the node stopped counting early, so the folder is larger than `sizeBytes`. */
  sizeIsPartial: boolean
  /** Modification time, in milliseconds since the epoch. */
  changedAt: number
  /**
   * Time at which a photo was taken, according to the camera's clock. Set only when the grid is
   * grouped by day.
   */
  takenAt?: number
  /** The files that belong to this photo, such as its RAW file. Not set in the list view. */
  companions?: readonly Entry[]
  /** The identical photos that the timeline shows as this one, each with its own companions. */
  copies?: readonly Entry[]
  /** The number of identical photos that `copies` leaves out, because there are too many. */
  moreCopies?: number
  /** URL of the file for guests, who don't know its path in the drive. */
  guestUrl?: string
  /** Version number, which changes whenever the entry, or anything below a folder, changes. */
  version: number
  cid: string
  /** Number of entries in a folder. */
  entries: number
  /** Height of the history block that this entry was read from. Undefined for the current state. */
  at?: number
  /** Number that identifies an earlier version of the file. Undefined for the current version. */
  past?: number
  /**
   * Current path of an entry that was read from history (see `at`). Empty if it has since been
   * deleted.
   */
  currentPath?: string
  /** True if the storage policy lets anyone read the file, or new files in the folder. */
  hasPublicPolicy?: boolean
  /** Where the file is stored. Set only in folder listings. */
  placement?: Placement
}

export interface Placement {
  /** Peer ids of the nodes that store the file. */
  readonly holders: readonly string[]
  /** Peer ids of the nodes that are still fetching their copy. */
  readonly pendingHolders: readonly string[]
  /** Name of the vault that stores the file, if the file is in cold storage. */
  readonly vault?: string | undefined
}

type WireEntry = ResponseOf<'NamespaceService/ListPath'>['entries'][number]

function entryOf(wire: WireEntry): Entry {
  const { path, name, sizeBytes, sizeIsPartial, version, cid, entries } = wire
  const kind = wire.kind || 'file'
  const changedAt = Number(wire.mtimeNs / 1_000_000n)
  const entry = { path, name, kind, sizeBytes, sizeIsPartial, changedAt, version, cid, entries }
  return wire.hasPublicPolicy ? { ...entry, hasPublicPolicy: true } : entry
}

interface Options {
  signal?: AbortSignal
  /** If true, the call fails instead of returning stale data from a node that has no quorum. */
  isCurrent?: boolean
}

/**
 * Yields a folder's entries page by page, sorted by name in byte order. The listing of `/` also
 * includes S3 buckets, with paths like `s3://photos`.
 */
export async function* listFolder(path: string): AsyncGenerator<Entry[]> {
  const message = { path, folderSizes: true, copies: true, buckets: true }
  const pages = stream('NamespaceService/ListPath', message)
  for await (const { entries, placements } of pages) {
    yield entries.map((wire) => {
      const placement = placements[wire.placement - 1]
      return placement === undefined ? entryOf(wire) : { ...entryOf(wire), placement }
    })
  }
}

/** Lists a folder as it was in the history block at height `at`. */
export async function listFolderAt(path: string, at: number, options: Options): Promise<Entry[]> {
  const found: Entry[] = []
  const message = { path, at }
  const pages = stream('NamespaceService/ListPath', message, options)
  for await (const { entries } of pages) {
    found.push(
      ...entries.map((entry) => ({ ...entryOf(entry), at, currentPath: entry.currentPath })),
    )
  }
  return found
}

/** Returns the 100 most recently changed files, newest first. */
export async function newestFiles(signal: AbortSignal): Promise<Entry[]> {
  const found: Entry[] = []
  const message = { path: '/', newest: true, limit: 100 }
  const pages = stream('NamespaceService/SearchPaths', message, {
    signal,
  })
  for await (const { entries } of pages) {
    // Use the ctime, because a file that was uploaded today may have an mtime from years ago.
    found.push(...entries.map((entry) => entryOf({ ...entry, mtimeNs: entry.ctimeNs })))
  }
  return found
}

/** Maximum number of entries that a search returns. */
export const SEARCH_RESULTS_MAX = 1000

/**
 * Searches a folder recursively for entries whose paths match the words or glob patterns in `text`.
 */
export async function searchPaths(path: string, text: string, options: Options): Promise<Entry[]> {
  const found: Entry[] = []
  const pages = stream(
    'NamespaceService/SearchPaths',
    { path, text, limit: SEARCH_RESULTS_MAX },
    options,
  )
  for await (const { entries } of pages) found.push(...entries.map(entryOf))
  return found
}

/** Lists the entries that the current user has starred. */
export async function listStars(options: Options): Promise<Entry[]> {
  const found: Entry[] = []
  const pages = stream('NamespaceService/ListStars', {}, options)
  for await (const { entries } of pages) found.push(...entries.map(entryOf))
  return found
}

/** Stars or unstars the given paths for the current user, atomically. */
export async function setStars(paths: string[], isStarred: boolean): Promise<void> {
  await call('NamespaceService/SetStars', { paths, remove: !isStarred })
}

/** Identifies who made a change. Either field may be empty. */
export interface Author {
  /** The user, device, token, key or link that made the change. */
  actor: string
  /** Peer id of the node through which the change was made. */
  node: string
}

export interface Details extends Placement {
  entry: Entry
  putBy: Author
  /**
   * Number of node failures that the file can tolerate, or -1 if it is currently unreadable.
   * Undefined for folders.
   */
  failuresTolerated?: number
}

/** Fetches an entry's metadata, who last wrote it, and where its copies are stored. */
export async function statPath(path: string, options?: Options): Promise<Details> {
  const answer = await call('NamespaceService/StatPath', { path }, options)
  const { entry, holders, pendingHolders, failuresTolerated, vault } = answer
  const putBy = { actor: answer.putActor, node: answer.putBy }
  return { entry: entryOf(entry!), putBy, holders, pendingHolders, failuresTolerated, vault }
}

/**
 * Returns whether files that are replaced in a folder are kept as earlier versions, or undefined if
 * the node is too old to say.
 */
export async function keepsVersions(folder: string): Promise<boolean | undefined> {
  return (await call('NamespaceService/StatPath', { path: folder }, { isCurrent: true }))
    .keepsVersions
}

/** Creates a folder. With `parents`, also creates any missing parent folders. */
export async function makeFolder(path: string, { parents = false } = {}): Promise<void> {
  await call('NamespaceService/Mkdir', { path, parents })
}

/** The result of a move, copy or restore. */
export interface Changed {
  path: string
  /** New version of the entry. It doubles as the change number for undoing the operation. */
  version: number
}

/**
 * Moves or renames an entry.
 *
 * @param expected the versions that the source and the destination must have. By default, the
 *   destination must not exist
 * @throws ApiError `already_exists` if there is an unexpected entry at `to`, or `aborted` if an
 *   entry has a different version
 */
export function movePath(
  from: string,
  to: string,
  expected: { versionFrom?: number; versionTo?: number } = {},
): Promise<Changed> {
  return call('NamespaceService/Move', { from, to, exactly: true, versionTo: 0, ...expected })
}

/**
 * Resolves a sync conflict by moving the chosen version, `kept`, to `path` and discarding the
 * others.
 *
 * @returns the change number for undoing the operation
 * @throws ApiError `aborted` if any of the versions has changed since it was read
 */
export async function settleConflict(path: string, kept: Entry, others: Entry[]): Promise<number> {
  return (await call('NamespaceService/SettleConflict', { path, kept, others })).change
}

/**
 * Deletes a file, or a folder with everything in it.
 *
 * @returns the change number for undoing the deletion, or undefined if the cluster doesn't retain
 *   deleted entries
 */
export async function removePath(path: string): Promise<number | undefined> {
  const { change, keptUntilMs } = await call('NamespaceService/RemovePath', {
    path,
    recursive: true,
  })
  return keptUntilMs > 0 ? change : undefined
}

/** Deadline of a copy, which takes time in proportion to the number of entries in a folder. */
const COPY_TIMEOUT_MS = 24 * 3_600_000

/**
 * Copies an entry without duplicating its data.
 *
 * @param versionTo the expected version of the entry to replace, or 0 if `to` must not exist
 * @throws ApiError `already_exists` if there is an unexpected entry at `to`, or `aborted` if that
 *   entry has a different version
 */
export function copyPath(from: string, to: string, versionTo = 0): Promise<Changed> {
  return call(
    'NamespaceService/Copy',
    { from, to, exactly: true, versionTo },
    { timeoutMs: COPY_TIMEOUT_MS },
  )
}

export type Changes = ResponseOf<'NamespaceService/FollowChanges'>

/** Streams changes to the drive's entries until the signal is aborted. */
export function followChanges(options: Options): AsyncGenerator<Changes> {
  return stream('NamespaceService/FollowChanges', {}, options)
}

/** Fetches an entry's details, or returns undefined if it doesn't exist or the user can't see it. */
export async function statIfThere(path: string, options?: Options): Promise<Details | undefined> {
  try {
    return await statPath(path, options)
  } catch (error) {
    if (['not_found', 'permission_denied'].includes(apiErrorOf(error).code)) return undefined
    throw error
  }
}

export type Status = ResponseOf<'NodeService/Status'>

/** Fetches the status of the node that the browser is connected to. */
export function readStatus(options?: Options): Promise<Status> {
  return call('NodeService/Status', {}, options)
}

export type Cluster = ResponseOf<'ClusterService/ClusterStatus'>
export type Member = Cluster['members'][number]

/** Fetches the cluster's status, including its members. */
export function readCluster(options?: Options): Promise<Cluster> {
  return call('ClusterService/ClusterStatus', {}, options)
}

export type Invitation = ResponseOf<'ClusterService/Invite'>

/** Creates an invitation that lets one machine join the cluster. It expires after an hour. */
export function createInvitation(): Promise<Invitation> {
  return call('ClusterService/Invite', {})
}

/** Lists the cluster invitations that are still valid. */
export async function listInvitations(options: Options) {
  return (await call('ClusterService/ListInvitations', {}, options)).invitations
}

/** Revokes a cluster invitation. */
export async function removeInvitation(id: string): Promise<void> {
  await call('ClusterService/RemoveInvitation', { id })
}

/** Returns a local file's modification time, in nanoseconds since the epoch. */
export function mtimeNsOf(file: File): bigint {
  return BigInt(file.lastModified) * 1_000_000n
}

/** Returns the URL for downloading or uploading the file at `path`. */
export function fileUrl(path: string): string {
  return `/v1/files/${namesOf(path).map(encodeURIComponent).join('/')}`
}

/**
 * Fetches a file's bytes.
 *
 * @throws ApiError
 */
export async function readBytes(url: string, init: RequestInit): Promise<Uint8Array> {
  const response = await request(url, init)
  const body = await response.arrayBuffer().catch(() => Promise.reject(ApiError.connectionLost()))
  return new Uint8Array(body)
}

/** Splits a path into its non-empty components. */
export function namesOf(path: string): string[] {
  return path.split('/').filter((name) => name !== '')
}

/** Returns the path of the entry called `name` inside `folder`. */
export function joinPath(folder: string, name: string): string {
  return folder === '/' ? `/${name}` : `${folder}/${name}`
}

/** Returns the path of the parent folder. The parent of `/` is `/`. */
export function parentOf(path: string): string {
  return `/${namesOf(path).slice(0, -1).join('/')}`
}

/** Returns false for an earlier version, and for an entry that was read from history. */
export function isPresent({ at, past }: Entry): boolean {
  return at === undefined && past === undefined
}

/** Returns the download URL of an entry, which may be an earlier version or come from history. */
export function contentUrl({ path, at, past }: Pick<Entry, 'path' | 'at' | 'past'>): string {
  if (past !== undefined) return `${fileUrl(path)}?past=${past}`
  return `${fileUrl(path)}${at === undefined ? '' : `?at=${at}`}`
}

/** The properties of an entry that determine its URL. */
export type EntryAddress = Pick<Entry, 'path' | 'cid' | 'at' | 'past' | 'guestUrl'>

/**
 * Returns the URL for previewing an entry. The CID in the fragment makes the browser refetch the
 * file when its content changes.
 */
export function viewUrl(entry: EntryAddress): string {
  return entry.guestUrl === undefined
    ? `${signed(contentUrl(entry))}#${entry.cid}`
    : signed(entry.guestUrl)
}
