/**
 * API calls that list and restore earlier versions, which are entries that were replaced or
 * deleted.
 */
import type { Author, Changed } from './drive'
import type { ResponseOf } from './messages'
import { ApiError, call, stream } from './rpc'

export interface PastVersion {
  /** Identifies this version in a restore request. */
  number: number
  path: string
  kind: 'file' | 'directory' | 'symlink'
  sizeBytes: number
  cid: string
  /** Modification time. Like the two times below, it is in milliseconds since the epoch. */
  changedAt: number
  endedAt: number
  keptUntil: number
  putBy: Author
  /** Who replaced or deleted this version. */
  endedBy: Author
}

function versionOf(
  wire: ResponseOf<'VersionsService/ListVersions'>['versions'][number],
): PastVersion {
  const { number, path, sizeBytes, cid, endedAtMs: endedAt, keptUntilMs: keptUntil } = wire
  const kind = wire.kind || 'file'
  const changedAt = Number(wire.mtimeNs / 1_000_000n)
  const putBy = { actor: wire.putActor, node: wire.putBy }
  const endedBy = { actor: wire.endedActor, node: wire.endedBy }
  return { number, path, kind, sizeBytes, cid, changedAt, putBy, endedAt, keptUntil, endedBy }
}

interface Options {
  signal?: AbortSignal
}

/** Lists the earlier versions of a file, newest first. */
export async function listVersions(path: string, options: Options): Promise<PastVersion[]> {
  const answer = await call('VersionsService/ListVersions', { path }, options)
  return answer.versions.map(versionOf)
}

/** Lists deleted files and folders, newest first. */
export async function listTrash(options: Options): Promise<PastVersion[]> {
  const found: PastVersion[] = []
  const pages = stream('VersionsService/ListTrash', {}, options)
  for await (const { versions } of pages) found.push(...versions.map(versionOf))
  return found
}

/** What a restore does about a shared folder that has only the name of the original one. */
export type Namesakes = 'ask' | 'avoid' | 'use'

/** The shared folder `path`, and the folder `to` that a restore uses instead, if there is one. */
export type Detour = NonNullable<ResponseOf<'VersionsService/Restore'>['detour']>

export interface Detours {
  detours: readonly Detour[]
  /** The total number, of which `detours` may list only the first. */
  detourCount: number
}

/**
 * Restores an earlier version. If that replaces an entry, the entry is kept as an earlier version
 * too.
 */
export async function restore(
  { path, number }: PastVersion,
  namesakes: Namesakes,
): Promise<Changed & Detours> {
  const { detour, ...changed } = await call('VersionsService/Restore', { path, number, namesakes })
  return { ...changed, detours: detour ? [detour] : [], detourCount: detour ? 1 : 0 }
}

/** Restores an earlier version to a path that must not exist yet. */
export function restoreAs({ path, number }: PastVersion, to: string): Promise<Changed> {
  return call('VersionsService/Restore', { path, number, to, version: 0 })
}

/**
 * Undoes a change, identified by the change number from its response.
 *
 * @returns the first shared folder that the undo has avoided, if any
 * @throws ApiError if an entry could not be reverted, for example because someone has changed it
 *   since
 */
export async function undoChange(change: number): Promise<Detour | undefined> {
  const pages = stream('VersionsService/Undo', { change })
  let failure: string | undefined
  let avoided: Detour | undefined
  for await (const { entries } of pages) {
    failure ??= entries.find(({ error }) => error)?.error
    avoided ??= entries.find(({ detour }) => detour)?.detour
  }
  if (failure !== undefined) throw new ApiError('failed_precondition', failure)
  return avoided
}

/** Describes the files that emptying the trash would also remove from the history. */
export interface SealedInTrash {
  files: number
  /**
   * Whether the user can remove these files, which only admins can. For other users, they stay in
   * the trash.
   */
  mayDestroy: boolean
}

/** Counts the files in the trash that are also part of the history, without deleting anything. */
export async function sealedInTrash(): Promise<SealedInTrash> {
  const answer = await call('VersionsService/EmptyTrash', { dryRun: true })
  return { files: answer.sealed?.files ?? 0, mayDestroy: answer.mayForce }
}

/**
 * Empties the trash.
 *
 * @param sealed what to do with files that are also part of the history. If omitted, the call fails
 *   when there are any
 */
export async function emptyTrash(sealed?: 'destroy' | 'keep'): Promise<void> {
  const choice = { force: sealed === 'destroy', keepHistory: sealed === 'keep' }
  await call('VersionsService/EmptyTrash', choice)
}
