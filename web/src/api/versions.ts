/** The API calls that list and restore past versions: entries that were replaced or removed. */
import type { Author, Changed } from './drive'
import type { Answer } from './messages'
import { ApiError, call, stream } from './rpc'

export interface PastVersion {
  /** Names this version when it is restored. */
  number: number
  path: string
  kind: 'file' | 'directory' | 'symlink'
  sizeBytes: number
  cid: string
  /** Milliseconds since the epoch. */
  changedAt: number
  endedAt: number
  keptUntil: number
  putBy: Author
  /** Who replaced or removed it. */
  endedBy: Author
}

function versionOf(wire: Answer<'VersionsService/ListVersions'>['versions'][number]): PastVersion {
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

/** Lists the earlier versions of a file, the newest first. */
export async function listVersions(path: string, options: Options): Promise<PastVersion[]> {
  const answer = await call('VersionsService/ListVersions', { path }, options)
  return answer.versions.map(versionOf)
}

/** Lists removed files and folders, the newest first. */
export async function listTrash(options: Options): Promise<PastVersion[]> {
  const found: PastVersion[] = []
  const pages = stream('VersionsService/ListTrash', {}, options)
  for await (const { versions } of pages) found.push(...versions.map(versionOf))
  return found
}

/** Restores a past version. An entry that it replaces becomes a past version too. */
export function restore({ path, number }: PastVersion): Promise<Changed> {
  return call('VersionsService/Restore', { path, number })
}

/**
 * Undoes one change, by the number that its answer had.
 * @throws ApiError if an entry could not be undone, for example because somebody has changed it since
 */
export async function undoChange(change: number): Promise<void> {
  const pages = stream('VersionsService/Undo', { change })
  let failure: string | undefined
  for await (const { entries } of pages) failure ??= entries.find(({ error }) => error)?.error
  if (failure !== undefined) throw new ApiError('failed_precondition', failure)
}

/** What emptying the trash would take out of the sealed states of the history. */
export interface SealedInTrash {
  files: number
  /** Only admins may. For other people these files stay in the trash. */
  mayDestroy: boolean
}

export async function sealedInTrash(): Promise<SealedInTrash> {
  const answer = await call('VersionsService/EmptyTrash', { dryRun: true })
  return { files: answer.sealed?.files ?? 0, mayDestroy: answer.mayForce }
}

/** @param sealed what happens to files that sealed states contain. Without it, the call fails if there are some */
export async function emptyTrash(sealed?: 'destroy' | 'keep'): Promise<void> {
  const choice = { force: sealed === 'destroy', keepHistory: sealed === 'keep' }
  await call('VersionsService/EmptyTrash', choice)
}
