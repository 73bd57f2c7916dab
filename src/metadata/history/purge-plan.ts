/**
 * Determines what a purge will destroy. It scans all entries and earlier versions, because there is
 * no index by content.
 */

import { createHash } from 'node:crypto'
import { type AbortOptions, DpsError, UPLOADS_FOLDER } from '../../base/index.js'
import { cidOfBytes, formatCid } from '../../content/index.js'
import { type FileId, isSameFile } from '../contents/index.js'
import {
  changeNotes,
  clusterPinOf,
  DRAFT_SUFFIX,
  type EntryName,
  FileTrail,
  identityOf,
  isBucketName,
  isLockedEntry,
  lockedContent,
  lockedObject,
  type NumberedVersion,
  namesOfPath,
  pathOfNames,
} from '../namespace/index.js'
import { isRetained, lockedBlocks, retainedBlocks, retentionOf } from '../seals/index.js'
import { textOfKey, type View } from '../state-machine/index.js'
import { type ContentUse, type KeptFile, KeptFiles, spanOfFile } from './kept-files.js'

export interface PurgeTarget {
  /**
   * Path of a file to purge along with its earlier versions, or of a folder whose files are all
   * purged. The path may already have been removed. Specify either this or `fileId`.
   */
  path?: string
  /**
   * Id of the content to purge, along with every file, earlier version and pin that references it.
   */
  fileId?: FileId
}

export interface PurgePlan {
  files: KeptFile[]
  /** The pin to remove, if any. This applies only when purging by `fileId`. */
  pins: ContentUse[]
  /** Removed folders and symlinks that will be deleted from the trash. */
  dropped: NumberedVersion[]
  /** Other files and pins with identical content. They are kept, and so is their data. */
  others: ContentUse[]
  /** A hash of the list of items to destroy, which changes whenever the list does. */
  id: string
}

/**
 * Lists everything that purging the target would destroy, without changing anything.
 *
 * @param options.nowMs the cluster time, used to check locks. The purge commands check them again
 * @throws NOT_FOUND if nothing matches the target
 * @throws PERMISSION_DENIED if an object is locked
 * @throws FAILED_PRECONDITION if a locked block needs one of the files
 */
export async function planPurge(
  view: View,
  { path = '/', fileId }: PurgeTarget,
  { nowMs, ...options }: AbortOptions & { nowMs: number },
): Promise<PurgePlan> {
  const kept = await KeptFiles.read(view, options)
  const { files, dropped } =
    fileId === undefined
      ? await atPath(view, kept, namesOfPath(path), options)
      : { files: await kept.where((file) => isSameFile(file.fileId, fileId)), dropped: [] }
  const pins = fileId === undefined ? [] : pinsOf(view, [fileId])
  if (files.length + pins.length + dropped.length === 0) {
    const what = fileId === undefined ? `at ${path}` : 'with this content'
    throw new DpsError('NOT_FOUND', `there is no file or earlier version ${what}`)
  }
  const locked = lockedBlocks(retainedBlocks(view), retentionOf(view))
  if (files.some(({ entry }) => isLockedEntry(entry, nowMs))) throw lockedObject()
  if (files.some((file) => isRetained(locked, spanOfFile(file)))) throw lockedContent()
  const others = fileId === undefined ? await othersOf(view, kept, files) : []
  const listed = [files.map(keyOfFile).sort(), pins.length, dropped.map(({ number }) => number)]
  const id = createHash('sha256').update(JSON.stringify(listed)).digest('hex')
  return { files, pins, dropped, others, id }
}

function keyOfFile({ version, directoryId, name, entry }: KeptFile): string {
  return version ? String(version.number) : `${directoryId} ${entry.version} ${name}`
}

async function atPath(
  view: View,
  kept: KeptFiles,
  target: readonly string[],
  options: AbortOptions,
): Promise<Pick<PurgePlan, 'files' | 'dropped'>> {
  const isWithin = (names: readonly string[]) =>
    target.every((name, at) => names[at] === name) &&
    // Buckets don't appear under the root folder.
    (target.length > 0 || (names.length > 0 && !isBucketName(names[0])))
  const trail = new FileTrail(view)
  const owners = new Map(kept.versions.toReversed().map((each) => [each, trail.ownerOf(each)]))
  const isSelected = ({ names, version }: KeptFile) => {
    if (version === undefined) return isWithin(names)
    const owner = owners.get(version)!
    return isWithin(kept.namesOf(owner)) || (!owner.exists && isWithin(names))
  }
  let files = await kept.where(isSelected)
  const dropped = kept.versions.filter(
    (version) => version.entry.kind !== 'file' && isWithin(kept.namesOf(owners.get(version)!)),
  )
  // A removed file can also be specified by the path that it had before its folder was moved.
  if (files.length + dropped.length === 0) {
    const path = pathOfNames(target)
    const isFormer = (version: NumberedVersion) =>
      version.path === path && !owners.get(version)!.exists
    files = kept.pastFiles().filter(({ version }) => isFormer(version!))
  }
  const past = kept.pastFiles()
  const backups = await backupsOf(view, files, past, options)
  const ended = backups.map(({ version }) => owners.get(version!)!).filter(({ exists }) => !exists)
  const ids = new Set(ended.map(({ id }) => id))
  const listed = new Set(files.map(keyOfFile))
  const more = past.filter(
    (file) => ids.has(owners.get(file.version!)!.id) && !listed.has(keyOfFile(file)),
  )
  return { files: [...files, ...more.reverse()], dropped }
}

/**
 * Returns the earlier versions that an editor created by renaming one of `files` to a backup name
 * in the same folder.
 */
async function backupsOf(
  view: View,
  files: readonly KeptFile[],
  past: readonly KeptFile[],
  options: AbortOptions,
): Promise<KeptFile[]> {
  const at = ({ directoryId, name }: EntryName) => `${directoryId}/${name}`
  const names = new Set(files.map(at))
  const moved = new Set<string>()
  for await (const notes of changeNotes(view, options)) {
    for (const { movedFrom: from, added } of notes) {
      const to = added[0]!
      if (from?.directoryId === to.directoryId && names.has(at(from)))
        moved.add(`${to.identity} ${at(to)}`)
    }
  }
  return past.filter((file) => moved.has(`${identityOf(file.entry)} ${at(file)}`))
}

async function othersOf(
  view: View,
  kept: KeptFiles,
  files: readonly KeptFile[],
): Promise<ContentUse[]> {
  const listed = new Set(files.map(keyOfFile))
  // Ignore empty files, because an empty file reveals nothing about another one.
  const filled = files.filter(({ sizeBytes }) => sizeBytes > 0)
  const contents = new Map(filled.map(({ fileId }) => [textOfKey(fileId), fileId]))
  const others = await kept.where(
    (file) =>
      contents.has(textOfKey(file.fileId)) && !listed.has(keyOfFile(file)) && !isOfDraft(file),
  )
  return [...others, ...pinsOf(view, [...contents.values()])]
}

/** Checks whether a file belongs to an upload draft. Every purge removes all drafts. */
function isOfDraft({ kind, names: [top, folder] }: KeptFile): boolean {
  return kind === 'file' && top === UPLOADS_FOLDER && folder?.endsWith(DRAFT_SUFFIX) === true
}

function pinsOf(view: View, fileIds: readonly FileId[]): ContentUse[] {
  return fileIds
    .filter((fileId) => clusterPinOf(view, fileId) !== undefined)
    .map((fileId) => {
      const path = formatCid(cidOfBytes(fileId))
      return { path, kind: 'pin', fileId, sizeBytes: 0, isSealed: false }
    })
}
