/** The API calls for files, folders, and the state of the node. */
import type { Answer } from './messages'
import { call, stream } from './rpc'

export interface Entry {
  /** Begins with '/'. Unique, so it is also the key in lists. */
  path: string
  name: string
  kind: 'file' | 'directory' | 'symlink'
  /** For a folder, the size of all files below it. */
  sizeBytes: number
  /** True if the node stopped adding up, so that the folder is larger than `sizeBytes`. */
  sizeIsPartial: boolean
  /** Milliseconds since the epoch. */
  changedAt: number
  /** When a photo was taken, by the camera's clock. Only the grid of days has it. */
  takenAt?: number
  /** The address of the file for a guest, who doesn't know its path in the drive. */
  guestUrl?: string
  /** Changes with each change of the entry, or below a folder. */
  version: number
  cid: string
  /** Number of entries in a folder. */
  entries: number
  /** Height of the block that shows the entry like this. Missing for the current state. */
  at?: number
  /** The number of an earlier version of the file. Missing for the current one. */
  past?: number
  /** With `at`: the path that the entry has today. Empty if it was removed. */
  currentPath?: string
  /** Where a file is. Only listings of folders have it. */
  placement?: Placement
}

export interface Placement {
  /** Peer ids of the nodes that have the content. */
  readonly holders: readonly string[]
  /** Peer ids of the nodes that are still fetching it. */
  readonly pendingHolders: readonly string[]
  /** Set for a cold file: the name of the vault that has it. */
  readonly vault?: string | undefined
}

type WireEntry = Answer<'NamespaceService/ListPath'>['entries'][number]

function entryOf(wire: WireEntry): Entry {
  const { path, name, sizeBytes, sizeIsPartial, version, cid, entries } = wire
  const kind = wire.kind || 'file'
  const changedAt = Number(wire.mtimeNs / 1_000_000n)
  return { path, name, kind, sizeBytes, sizeIsPartial, changedAt, version, cid, entries }
}

interface Options {
  signal?: AbortSignal
  /** Fails instead of reading a node without a quorum. */
  isCurrent?: boolean
}

/** Yields the entries of a folder in several parts, in byte order of their names. In `/`, buckets have paths like `s3://photos`. */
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

/** Lists a folder as it was in a block. */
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

/** The files that changed last, the newest first. */
export async function newestFiles(signal: AbortSignal): Promise<Entry[]> {
  const found: Entry[] = []
  const message = { path: '/', newest: true, limit: 100 }
  const pages = stream('NamespaceService/SearchPaths', message, {
    signal,
  })
  for await (const { entries } of pages) {
    // A file that was uploaded today may be years old. Here, the upload counts.
    found.push(...entries.map((entry) => entryOf({ ...entry, mtimeNs: entry.ctimeNs })))
  }
  return found
}

/** Entries below a folder, at any depth, whose paths match the words or glob patterns of the text. */
export async function searchPaths(path: string, text: string, options: Options): Promise<Entry[]> {
  const found: Entry[] = []
  const pages = stream('NamespaceService/SearchPaths', { path, text }, options)
  for await (const { entries } of pages) found.push(...entries.map(entryOf))
  return found
}

/** The entries to which this person has given a star. */
export async function listStars(options: Options): Promise<Entry[]> {
  const found: Entry[] = []
  const pages = stream('NamespaceService/ListStars', {}, options)
  for await (const { entries } of pages) found.push(...entries.map(entryOf))
  return found
}

export async function setStars(paths: string[], isStarred: boolean): Promise<void> {
  await call('NamespaceService/SetStars', { paths, remove: !isStarred })
}

/** Who has made a change. Both may be empty. */
export interface Author {
  /** The person, device, token, key or link. */
  actor: string
  /** Peer id of the node. */
  node: string
}

export interface Details extends Placement {
  entry: Entry
  putBy: Author
  /** Number of nodes that may fail before the file can't be read. -1: it can't be read now. Missing for folders. */
  failuresTolerated?: number
}

export async function statPath(path: string, options?: Options): Promise<Details> {
  const answer = await call('NamespaceService/StatPath', { path }, options)
  const { entry, holders, pendingHolders, failuresTolerated, vault } = answer
  const putBy = { actor: answer.putActor, node: answer.putBy }
  return { entry: entryOf(entry!), putBy, holders, pendingHolders, failuresTolerated, vault }
}

export async function makeFolder(path: string, { parents = false } = {}): Promise<void> {
  await call('NamespaceService/Mkdir', { path, parents })
}

/** The result of a change. */
export interface Changed {
  path: string
  /** The version of the changed entry. It is also the number by which the change can be undone. */
  version: number
}

/** @throws ApiError `already_exists` when there is an entry at `to`, `aborted` if the source has another version */
export function movePath(from: string, to: string, version?: number): Promise<Changed> {
  const expected = version === undefined ? {} : { versionFrom: version }
  return call('NamespaceService/Move', { from, to, exactly: true, versionTo: 0, ...expected })
}

/**
 * Gives `kept` the path, and ends the others.
 *
 * @returns the number by which the change can be undone
 * @throws ApiError `aborted` if one of them has changed since it was read
 */
export async function settleConflict(path: string, kept: Entry, others: Entry[]): Promise<number> {
  return (await call('NamespaceService/SettleConflict', { path, kept, others })).change
}

/** @returns the number by which the change can be undone; undefined if the cluster keeps no removed entries */
export async function removePath(path: string): Promise<number | undefined> {
  const { change, keptUntilMs } = await call('NamespaceService/RemovePath', {
    path,
    recursive: true,
  })
  return keptUntilMs > 0 ? change : undefined
}

/**
 * Copies an entry, without copying bytes.
 *
 * @param versionTo the version of the entry that is replaced
 * @throws ApiError `already_exists` if there is an entry at `to`, and `aborted` if it has another version
 */
export function copyPath(from: string, to: string, versionTo = 0): Promise<Changed> {
  return call('NamespaceService/Copy', { from, to, exactly: true, versionTo })
}

export type Changes = Answer<'NamespaceService/FollowChanges'>
export type Change = Changes['changes'][number]

export function followChanges(options: Options): AsyncGenerator<Changes> {
  return stream('NamespaceService/FollowChanges', {}, options)
}

export type Status = Answer<'NodeService/Status'>

export function readStatus(options?: Options): Promise<Status> {
  return call('NodeService/Status', {}, options)
}

export type Cluster = Answer<'ClusterService/ClusterStatus'>
export type Member = Cluster['members'][number]

export function readCluster(options?: Options): Promise<Cluster> {
  return call('ClusterService/ClusterStatus', {}, options)
}

export type Invitation = Answer<'ClusterService/Invite'>

/** Creates an invitation with which one machine can join the cluster. It is valid for an hour. */
export function createInvitation(): Promise<Invitation> {
  return call('ClusterService/Invite', {})
}

/** The invitations with which a machine can still join. */
export async function listInvitations(options: Options) {
  return (await call('ClusterService/ListInvitations', {}, options)).invitations
}

export async function removeInvitation(id: string): Promise<void> {
  await call('ClusterService/RemoveInvitation', { id })
}

/** When the file was changed on this machine, in nanoseconds since the epoch. */
export function mtimeNsOf(file: File): bigint {
  return BigInt(file.lastModified) * 1_000_000n
}

/** Address of a file's bytes. */
export function fileUrl(path: string): string {
  return `/v1/files/${namesOf(path).map(encodeURIComponent).join('/')}`
}

export function namesOf(path: string): string[] {
  return path.split('/').filter((name) => name !== '')
}

export function joinPath(folder: string, name: string): string {
  return folder === '/' ? `/${name}` : `${folder}/${name}`
}

export function parentOf(path: string): string {
  return `/${namesOf(path).slice(0, -1).join('/')}`
}

/** Address of the bytes of this very version. */
export function contentUrl({ path, at, past }: Entry): string {
  if (past !== undefined) return `${fileUrl(path)}?past=${past}`
  return `${fileUrl(path)}${at === undefined ? '' : `?at=${at}`}`
}

/** For previews. The part after `#` makes the browser ask again when the content has changed. */
export function viewUrl(entry: Entry): string {
  return entry.guestUrl ?? `${contentUrl(entry)}#${entry.cid}`
}
