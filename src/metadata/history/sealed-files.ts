/**
 * Finds the files that could no longer be restored from sealed states after an operation, so that
 * the user can be asked to confirm it.
 */
import type { AbortOptions } from '../../base/index.js'
import { contentOf, type FileId, referencesOf } from '../contents/index.js'
import {
  type DirectoryId,
  type EntryInfo,
  isUploadPath,
  listEntries,
  type NumberedVersion,
  namesInPath,
  pathOfNames,
  spanOf,
  undoWindows,
} from '../namespace/index.js'
import { isRetained, sealedStates } from '../seals/index.js'
import type { View } from '../state-machine/index.js'

/** A summary of files in sealed states. Identical content is counted once. */
export interface SealedFiles {
  files: number
  sizeBytes: number
  /** A few example paths. */
  examples: string[]
}

const EXAMPLES = 5

interface FoundFile {
  path: string
  fileId: FileId
  sizeBytes: number
  /** The log index at which the file got its current content. */
  since: number
}

/**
 * Determines how dropping the given earlier versions would affect sealed states. Removed folders
 * are examined along with all files in them.
 *
 * The result has these fields:
 *
 * - `sealed`: the numbers of the versions that contain a file from a sealed state
 * - `losing`: the subset of `sealed` whose content would be lost if all of `versions` were dropped
 * - `lost`: a summary of all sealed files in the `losing` versions. A removed folder counts in
 *   full, because it is dropped as a whole
 */
export async function sealedAmong(
  view: View,
  versions: readonly NumberedVersion[],
  options: AbortOptions = {},
): Promise<{ sealed: Set<number>; losing: Set<number>; lost: SealedFiles }> {
  const states = sealedStates(view)
  const sealed = new Set<number>()
  const contents = new Map<
    string,
    { references: number; sealedAs?: FoundFile; versions: number[] }
  >()
  for (const version of states.length === 0 ? [] : versions) {
    for await (const file of filesOfVersion(view, version, options)) {
      const content = contents.get(keyOfFile(file)) ?? { references: 0, versions: [] }
      contents.set(keyOfFile(file), content)
      content.references++
      content.versions.push(version.number)
      if (!isRetained(states, { from: file.since, until: version.untilIndex })) continue
      sealed.add(version.number)
      content.sealedAs ??= file
    }
  }
  const losing = new Set<number>()
  for (const { references, sealedAs, versions } of contents.values()) {
    const content = sealedAs && contentOf(view, sealedAs.fileId)
    if (!content || referencesOf(content) > references) continue
    for (const number of versions) if (sealed.has(number)) losing.add(number)
  }
  const lost = [...contents.values()].flatMap(({ sealedAs, versions }) =>
    sealedAs && versions.some((number) => losing.has(number)) ? [sealedAs] : [],
  )
  return { sealed, losing, lost: summaryOf(lost) }
}

/**
 * Summarizes the current files below a folder that are part of a sealed state. Subfolders with
 * their own undo window are skipped.
 */
export async function sealedBelow(
  view: View,
  folder: { directoryId: DirectoryId; names: readonly string[] },
  options: AbortOptions = {},
): Promise<SealedFiles> {
  const states = sealedStates(view)
  if (states.length === 0) return summaryOf([])
  const found = new Map<string, FoundFile>()
  const skipped = undoWindows(view).folders
  for await (const file of filesBelow(view, folder, { ...options, skipped })) {
    const isSealed = isRetained(states, { from: file.since, until: Number.POSITIVE_INFINITY })
    if (isSealed && !isUploadPath(file.path)) found.set(keyOfFile(file), file)
  }
  return summaryOf([...found.values()])
}

function summaryOf(files: readonly { path: string; sizeBytes: number }[]): SealedFiles {
  return {
    files: files.length,
    sizeBytes: files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
    examples: [...new Set(files.map(({ path }) => path))].slice(0, EXAMPLES),
  }
}

function keyOfFile({ fileId }: FoundFile): string {
  return Buffer.from(fileId).toString('latin1')
}

async function* filesOfVersion(
  view: View,
  version: NumberedVersion,
  options: AbortOptions,
): AsyncGenerator<FoundFile> {
  const { entry, name } = version
  const path = version.path || `/${name}`
  if (entry.kind === 'file') {
    yield { path, fileId: entry.fileId, sizeBytes: entry.sizeBytes, since: spanOf(version).from }
  } else if (entry.kind === 'directory') {
    yield* filesBelow(view, { directoryId: entry.directoryId, names: namesInPath(path) }, options)
  }
}

/** Yields all files below a folder, even if the folder has been removed. */
async function* filesBelow(
  view: View,
  top: { directoryId: DirectoryId; names: readonly string[] },
  { skipped, ...abort }: AbortOptions & { skipped?: ReadonlyMap<DirectoryId, unknown> },
): AsyncGenerator<FoundFile> {
  const todo = [top]
  for (let folder = todo.pop(); folder !== undefined; folder = todo.pop()) {
    const pages: AsyncIterable<EntryInfo[]> = listEntries(view, folder.directoryId, {
      ...abort,
      isRemoved: true,
    })
    for await (const page of pages) {
      for (const { name, directoryId, fileId, sizeBytes, origin } of page) {
        const names = [...folder.names, name]
        if (directoryId !== undefined && !skipped?.has(directoryId)) {
          todo.push({ directoryId, names })
        }
        if (fileId === undefined) continue
        yield { path: pathOfNames(names), fileId, sizeBytes, since: origin?.index ?? 0 }
      }
    }
  }
}
