/** Finds what a purge destroys. Reads all entries and past versions, because there is no index by content. */

import { createHash } from 'node:crypto'
import { type AbortOptions, DpsError, UPLOADS_FOLDER } from '../../base/index.js'
import { cidOfBytes, formatCid } from '../../content/index.js'
import { type FileId, isSameFile } from '../contents/index.js'
import { textOfKey, type View } from '../machine/index.js'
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
import { type ContentUse, type KeptFile, KeptFiles, spanOfFile } from './kept-files.js'

export interface PurgeTarget {
  /** A file with its earlier versions, or all files in a folder. It may have been removed. Alternatively `fileId`. */
  path?: string
  /** A content, with all files, past versions and the pin that have it. */
  fileId?: FileId
}

export interface PurgePlan {
  files: KeptFile[]
  /** The pin that is removed. Only for a content. */
  pins: ContentUse[]
  /** Removed folders and symlinks that leave the trash. */
  dropped: NumberedVersion[]
  /** Other files and pins with the same contents. They stay, and so do their bytes. */
  others: ContentUse[]
  /** Changes with the list of what is destroyed. */
  id: string
}

/**
 * @param options.nowMs the cluster's time, for locks. The commands check them again
 * @throws NOT_FOUND; PERMISSION_DENIED for a locked object; FAILED_PRECONDITION if a locked block needs a file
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
    throw new DpsError('NOT_FOUND', `there is no file and no past version ${what}`)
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
    // Buckets are not shown below the top folder.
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
  // A removed file can also be named by the path that it had before its folder was moved.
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

/** The past files that an editor has moved from the name of one of these files to a backup name beside it. */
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
  // An empty file tells nothing about another one.
  const filled = files.filter(({ sizeBytes }) => sizeBytes > 0)
  const contents = new Map(filled.map(({ fileId }) => [textOfKey(fileId), fileId]))
  const others = await kept.where(
    (file) =>
      contents.has(textOfKey(file.fileId)) && !listed.has(keyOfFile(file)) && !isOfDraft(file),
  )
  return [...others, ...pinsOf(view, [...contents.values()])]
}

/** Every purge removes these. */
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
