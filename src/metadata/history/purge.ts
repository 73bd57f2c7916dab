/** Finds everything that refers to a content, and destroys it. */
import { type AbortOptions, DpsError, shellWord } from '../../base/index.js'
import { cidOfBytes, formatCid } from '../../content/index.js'
import type { AuthorityClient } from '../authority/authority-on-demand.js'
import { partsOf, patchedFiles } from '../contents/index.js'
import type { View } from '../machine/view.js'
import { ENTRIES } from '../namespace/codec.js'
import { spanOf, spanOfEntry } from '../namespace/commands/past.js'
import { namesOfPath } from '../namespace/import.js'
import { ALL_ENTRIES, entryDirectoryOf, entryNameOf } from '../namespace/keys.js'
import { pastVersions, versionsAt } from '../namespace/past-versions.js'
import { clusterPinOf } from '../namespace/pins.js'
import { fileAt, pathAt, statEntry } from '../namespace/reads.js'
import { type DirectoryId, type Place, ROOT_DIRECTORY } from '../namespace/types.js'
import { lockedContent, PURGE_ITEMS_MAX } from './commands/purge.js'
import { isRetained, lockedBlocks, retainedBlocks, retentionOf } from './retention.js'

export interface ContentUses {
  fileId: Uint8Array
  /** Current entries, and those of removed folders. */
  entries: { directoryId: DirectoryId; name: string }[]
  /** The paths of the current entries. */
  paths: string[]
  /** Numbers of past versions. */
  versions: number[]
  /** Whether the cluster has pinned the content. */
  isPinned: boolean
  /** Whether a locked block of the history needs the content. */
  isLocked: boolean
}

/** Reads all entries and past versions once, because there is no index by content. */
export async function usesOf(
  view: View,
  fileIds: readonly Uint8Array[],
  options: AbortOptions = {},
): Promise<ContentUses[]> {
  const found = new Map<string, ContentUses>()
  for (const fileId of fileIds) {
    const isPinned = clusterPinOf(view, fileId) !== undefined
    const uses = { fileId, entries: [], paths: [], versions: [], isPinned, isLocked: false }
    found.set(hexOf(fileId), uses)
  }
  const locked = lockedBlocks(retainedBlocks(view), retentionOf(view))
  for await (const rows of view.range(ALL_ENTRIES, options)) {
    for (const [key, value] of rows) {
      const entry = ENTRIES.decode(value)
      const uses = entry.kind === 'file' ? found.get(hexOf(entry.fileId)) : undefined
      if (entry.kind !== 'file' || uses === undefined) continue
      const [directoryId, name] = [entryDirectoryOf(key), entryNameOf(key)]
      uses.entries.push({ directoryId, name })
      uses.isLocked ||= isRetained(locked, spanOfEntry(entry))
      const path = pathAt(view, { directoryId, names: [name] })
      if (path !== undefined) uses.paths.push(path)
    }
  }
  for await (const page of pastVersions(view, options)) {
    for (const version of page) {
      const { entry, number } = version
      const uses = entry.kind === 'file' ? found.get(hexOf(entry.fileId)) : undefined
      if (uses === undefined) continue
      uses.versions.push(number)
      uses.isLocked ||= isRetained(locked, spanOf(version))
    }
  }
  return [...found.values()]
}

function hexOf(fileId: Uint8Array): string {
  return Buffer.from(fileId).toString('hex')
}

export interface PurgeTarget {
  /** All contents that the file has and had. Alternatively `fileId`. */
  path?: string
  fileId?: Uint8Array
  /** Also removes other paths with the same content. */
  force?: boolean
}

export interface Purged {
  contents: number
  /** The paths that were removed. */
  paths: string[]
}

/**
 * @param by peer id of this node
 * @throws NOT_FOUND; FAILED_PRECONDITION if other paths have the content too, or a locked block needs it
 */
export async function purgeContents(
  authority: Pick<AuthorityClient, 'execute' | 'read'>,
  { path, fileId, force = false, by }: PurgeTarget & { by: string },
  options: AbortOptions = {},
): Promise<Purged> {
  const view = await authority.read(options)
  const fileIds = fileId === undefined ? await contentsAt(view, path ?? '/', options) : [fileId]
  await checkPatched(view, fileIds, options)
  const uses = await usesOf(view, fileIds, options)
  if (
    uses.some(
      ({ entries, versions, isPinned }) => !isPinned && entries.length + versions.length === 0,
    )
  ) {
    throw new DpsError('NOT_FOUND', 'no path, no past version and no pin has this content')
  }
  // Before anything is destroyed. The command checks it again.
  if (uses.some(({ isLocked }) => isLocked)) throw lockedContent()
  const paths = new Set(uses.flatMap((each) => each.paths))
  const others = [...paths].filter((each) => each !== path)
  if (path !== undefined && others.length > 0 && !force) {
    throw new DpsError('FAILED_PRECONDITION', `${others[0]} has the same content`, {
      hint: `remove ${others.length === 1 ? 'this path' : `all ${others.length} paths`} too: --force`,
    })
  }
  // Somebody may copy a file meanwhile, and a command with large files ends early.
  for (let left = patchedFirst(view, uses); left.length > 0; ) {
    const remaining: Uint8Array[] = []
    for (const each of left) {
      if (!(await purgeContent(authority, each, by, options))) remaining.push(each.fileId)
    }
    left =
      remaining.length === 0 ? [] : await usesOf(await authority.read(options), remaining, options)
  }
  return { contents: fileIds.length, paths: [...paths] }
}

/** @throws FAILED_PRECONDITION if one of the contents is the base of a patched file that would stay */
async function checkPatched(
  view: View,
  fileIds: readonly Uint8Array[],
  options: AbortOptions,
): Promise<void> {
  const purged = new Set(fileIds.map(hexOf))
  const staying: Uint8Array[] = []
  for await (const { fileId, base } of patchedFiles(view, options)) {
    if (purged.has(hexOf(base.fileId)) && !purged.has(hexOf(fileId))) staying.push(fileId)
  }
  if (staying.length === 0) return
  const [path] = (await usesOf(view, staying, options)).flatMap(({ paths }) => paths)
  const other = path ?? formatCid(cidOfBytes(staying[0]!))
  throw new DpsError('FAILED_PRECONDITION', `${other} is stored as changes to this content`, {
    hint: `get a copy of it if you need one, then purge it too: dps-node purge ${shellWord(other)}`,
  })
}

/** A base is only gone after its patched files. */
function patchedFirst(view: View, uses: readonly ContentUses[]): ContentUses[] {
  const isPatched = ({ fileId }: ContentUses) => partsOf(view, fileId) !== undefined
  return [...uses.filter(isPatched), ...uses.filter((each) => !isPatched(each))]
}

/** The current content of a path and those of its past versions, each once. */
async function contentsAt(view: View, path: string, options: AbortOptions): Promise<Uint8Array[]> {
  const place = { directoryId: ROOT_DIRECTORY, names: namesOfPath(path) }
  const found = new Map<string, Uint8Array>()
  const add = (fileId: Uint8Array) => found.set(hexOf(fileId), fileId)
  const versions = await versionsAt(view, place, { ...options, limit: Number.POSITIVE_INFINITY })
  for (const { entry } of versions) if (entry.kind === 'file') add(entry.fileId)
  // Without past versions, this says what is wrong with the path.
  if (versions.length === 0 || hasEntry(view, place)) add(fileAt(view, place).fileId)
  return [...found.values()]
}

function hasEntry(view: View, place: Place): boolean {
  try {
    statEntry(view, place)
    return true
  } catch {
    return false
  }
}

/** @returns whether nothing refers to the content any more */
async function purgeContent(
  authority: Pick<AuthorityClient, 'execute'>,
  { fileId, entries, versions, isPinned }: ContentUses,
  by: string,
  options: AbortOptions,
): Promise<boolean> {
  if (isPinned) await authority.execute({ type: 'unpinContent', fileId }, options)
  let isGone = false
  for (let at = 0; at === 0 || at < entries.length || at < versions.length; ) {
    const next = at + PURGE_ITEMS_MAX
    const items = { entries: entries.slice(at, next), versions: versions.slice(at, next) }
    const result = await authority.execute({ type: 'purge', fileId, ...items, by }, options)
    isGone = result.isGone
    at = next
  }
  if (!isGone && !isPinned && entries.length + versions.length === 0) {
    throw new DpsError('INTERNAL', 'the content is still in use, but no path has it')
  }
  return isGone
}
