/**
 * Finds the files that one branch of a drive has and another is missing. It is the only place that
 * decides this, whether the branch is a returning disk or machine, a folder, or a vault.
 *
 * The logs show where the two histories part, so no clocks are compared. Only files and symlinks
 * count: renames, removals, the trash and earlier versions are not carried over.
 */
import { type AbortOptions, UPLOADS_FOLDER } from '../../base/index.js'
import { parseBlock, parseNote } from '../../signed-history/index.js'
import { purgeOf } from '../contents/index.js'
import {
  type DirectoryId,
  type EntryInfo,
  isBucketName,
  listEntries,
  nameOfS3Bucket,
  pathOfNames,
  ROOT_DIRECTORY,
  readEntry,
  walkEntries,
} from '../namespace/index.js'
import { lastHeight, noteAt } from '../seals/index.js'
import { lastCommonIndex, textOfKey, type View } from '../state-machine/index.js'
import { KeptFiles } from './kept-files.js'

/** One state of a drive's history. */
export interface Branch {
  view: View
  /** The signed blocks of its history. Only needed if the view is a sealed state. */
  notes?: readonly string[]
}

export interface NewerEntry {
  info: EntryInfo
  /** Its path in the branch. */
  path: string
  /** Its path below the folder that receives an import. A bucket becomes `buckets/NAME`. */
  names: readonly string[]
}

export interface NewerSummary {
  count: number
  sizeBytes: number
  /** The paths of the first few. */
  examples: string[]
}

/** Number of entries that are held in memory. Each such batch costs one scan of the drive. */
const BATCH = 100_000
const EXAMPLES = 3
const NAME_BYTES_MAX = 255

/**
 * Yields the files and symlinks that `branch` received after it parted from `drive`, in batches. It
 * omits those that the drive has purged, or that it has at the same path, as an earlier version,
 * or below another folder, as it does after an import.
 */
export async function* newerEntries(
  branch: Branch,
  drive: Branch,
  options: AbortOptions = {},
): AsyncGenerator<NewerEntry[]> {
  const after = Math.max(lastCommonIndex(branch.view, drive.view), lastCommonSeal(branch, drive))
  const isWanted = (info: EntryInfo) => info.version > after
  let batch: NewerEntry[] = []
  for await (const [names, info] of walk(branch.view, isWanted, options)) {
    if (info.fileId !== undefined && isPurged(info.fileId, branch.view, drive.view)) continue
    if (hasSame(drive.view, names, info)) continue
    if (batch.push({ info, path: pathOfNames(names), names: importNames(names) }) < BATCH) continue
    yield await withoutKnown(batch, drive.view, after, options)
    batch = []
  }
  if (batch.length > 0) yield await withoutKnown(batch, drive.view, after, options)
}

/** Counts the entries that {@link newerEntries} yields. */
export async function summarizeNewer(
  branch: Branch,
  drive: Branch,
  options: AbortOptions = {},
): Promise<NewerSummary> {
  const summary: NewerSummary = { count: 0, sizeBytes: 0, examples: [] }
  for await (const batch of newerEntries(branch, drive, options)) {
    for (const { info, path } of batch) {
      summary.sizeBytes += info.sizeBytes
      if (summary.count++ < EXAMPLES) summary.examples.push(path)
    }
  }
  return summary
}

/**
 * Returns the log index of the last block that both histories have. A rebuilt cluster has no epochs
 * from before the rebuild, so this is all that it can be compared by.
 */
function lastCommonSeal(...branches: [Branch, Branch]): number {
  const textsAt = (height: number) =>
    branches.map(({ view, notes }) => {
      const note = notes ? notes[height - 1] : noteAt(view, height)
      return note && parseNote(note).text
    })
  let low = 0
  let high = Math.min(...branches.map(({ view, notes }) => notes?.length ?? lastHeight(view)))
  while (low < high) {
    const height = Math.ceil((low + high) / 2)
    const [a, b] = textsAt(height)
    if (a !== undefined && a === b) low = height
    else high = height - 1
  }
  return low === 0 ? 0 : parseBlock(textsAt(low)[0]!).index
}

/** Yields the wanted files and symlinks with their paths, and enters only wanted folders. */
async function* walk(
  view: View,
  isWanted: (info: EntryInfo) => boolean,
  options: AbortOptions,
): AsyncGenerator<[readonly string[], EntryInfo]> {
  const todo: [DirectoryId, readonly string[]][] = [[ROOT_DIRECTORY, []]]
  for (let next = todo.pop(); next !== undefined; next = todo.pop()) {
    const [id, folder] = next
    for await (const page of listEntries(view, id, options)) {
      for (const info of page.filter(isWanted)) {
        const names = [...folder, info.name]
        // No client could resume an unfinished upload.
        if (names[0] === UPLOADS_FOLDER) continue
        // S3 clients create empty objects that stand for folders.
        if (info.name.endsWith('/') && info.sizeBytes === 0) continue
        if (info.directoryId === undefined) yield [names, info]
        else todo.push([info.directoryId, names])
      }
    }
  }
}

/** A purge that the branch knows of too doesn't count, because it has stored the file again since. */
function isPurged(fileId: Uint8Array, branch: View, drive: View): boolean {
  const [known, purge] = [purgeOf(branch, fileId), purgeOf(drive, fileId)]
  return purge !== undefined && purge.timeMs > (known?.timeMs ?? -1)
}

function hasSame(drive: View, names: readonly string[], info: EntryInfo): boolean {
  let id = ROOT_DIRECTORY
  for (const name of names.slice(0, -1)) {
    const folder = readEntry(drive, id, name)
    if (folder?.kind !== 'directory') return false
    id = folder.directoryId
  }
  const entry = readEntry(drive, id, info.name)
  return entry !== undefined && entry.kind !== 'directory' && contentKey(entry) === contentKey(info)
}

function contentKey({ fileId, target }: { fileId?: Uint8Array; target?: string }): string {
  return fileId === undefined ? `link ${target}` : textOfKey(fileId)
}

/** Identifies the write that created an entry, which stays the same when the entry is moved. */
function writeKey(entry: Pick<EntryInfo, 'id' | 'fileId' | 'target'> & { origin?: Origin }) {
  return `${entry.id} ${entry.origin?.timeMs} ${contentKey(entry)}`
}
type Origin = { timeMs: number } | undefined

function copyKey(info: EntryInfo, names: readonly string[]): string {
  return `${contentKey(info)} ${names.at(-1)}`
}

async function withoutKnown(
  batch: readonly NewerEntry[],
  drive: View,
  after: number,
  options: AbortOptions,
): Promise<NewerEntry[]> {
  const left = new Set(batch)
  const writes = new Map(batch.map((each) => [writeKey(each.info), each]))
  const copies = new Map<string, NewerEntry[]>()
  for (const each of batch) {
    const key = copyKey(each.info, each.names)
    if (!copies.has(key)) copies.set(key, [])
    copies.get(key)!.push(each)
  }
  for await (const { folder, entries } of walkEntries(drive, ROOT_DIRECTORY, options)) {
    for (const info of entries) {
      if (info.kind === 'directory') continue
      left.delete(writes.get(writeKey(info))!)
      const below = [...folder, info.name]
      // An older copy in another folder doesn't stand for a new file.
      for (const each of (info.version > after && copies.get(copyKey(info, below))) || []) {
        const above = below.length - each.names.length
        if (above > 0 && each.names.every((name, at) => name === below[above + at]))
          left.delete(each)
      }
    }
  }
  if (left.size === 0) return []
  for await (const page of (await KeptFiles.read(drive, options)).all())
    for (const { entry } of page) left.delete(writes.get(writeKey(entry))!)
  return [...left]
}

/** Converts the path of an S3 object, whose key may be any text, into valid file names. */
function importNames(names: readonly string[]): readonly string[] {
  if (!isBucketName(names[0])) return names
  const parts = names[1]!.split('/').flatMap((part) => {
    const text = part.replaceAll('%', '%25').replaceAll('\0', '%00')
    const name = /^\.{0,2}$/.test(text) ? `%2F${text}` : text
    if (Buffer.byteLength(name) <= NAME_BYTES_MAX) return name
    // Sixty characters take at most 240 bytes.
    return name.match(/.{1,60}/gsu)!
  })
  return ['buckets', nameOfS3Bucket(names[0]!)!, ...parts]
}
