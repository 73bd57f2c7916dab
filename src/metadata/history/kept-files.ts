/**
 * Lists all files that the cluster retains: current files, earlier versions, and files in removed
 * folders.
 */
import type { AbortOptions } from '../../base/index.js'
import type { FileId } from '../contents/index.js'
import {
  ALL_ENTRIES,
  DETACHED,
  type DirectoryId,
  ENTRIES,
  type EntryName,
  entryDirectoryOf,
  entryNameOf,
  entryRange,
  type FileEntry,
  type NumberedVersion,
  namesInPath,
  pastVersions,
  pathOfNames,
  ROOT_DIRECTORY,
  readDirectory,
} from '../namespace/index.js'
import { isRetained, sealedStates } from '../seals/index.js'
import type { View } from '../state-machine/index.js'

/**
 * A file, earlier version or pin that references a content record, and thus keeps its data in the
 * cluster.
 */
export interface ContentUse {
  /** The path of the file, or the CID of a pin. */
  path: string
  /**
   * The kind of reference. `version` means that the file was replaced; `removed` means that it is
   * in the trash, on its own or with its folder.
   */
  kind: 'file' | 'version' | 'removed' | 'pin'
  fileId: FileId
  sizeBytes: number
  /** True if a sealed state contains the file. */
  isSealed: boolean
}

/**
 * A file that the cluster retains: either an entry in a current or removed folder, or an earlier
 * version.
 */
export interface KeptFile extends ContentUse {
  names: readonly string[]
  entry: FileEntry
  directoryId: DirectoryId
  name: string
  /** The record of the earlier version, or undefined if the file is an entry of a folder. */
  version?: NumberedVersion
  /**
   * The log index at which the file or its folder was replaced or removed. Infinity for a current
   * file.
   */
  untilIndex: number
}

/**
 * Lists the files that the cluster retains, each with its current path or the path that it would be
 * restored to.
 */
export class KeptFiles {
  readonly versions: readonly NumberedVersion[]
  readonly #view: View
  readonly #options: AbortOptions
  readonly #states: readonly { index: number }[]
  /** The earlier-version record of each removed folder. */
  readonly #removed = new Map<DirectoryId, NumberedVersion>()
  readonly #folders = new Map<DirectoryId, Folder | undefined>([[ROOT_DIRECTORY, ROOT]])

  /**
   * Loads the records of all earlier versions, and returns an instance that can list all retained
   * files.
   */
  static async read(view: View, options: AbortOptions): Promise<KeptFiles> {
    const versions: NumberedVersion[] = []
    for await (const page of pastVersions(view, options)) versions.push(...page)
    return new KeptFiles(view, versions, options)
  }

  /**
   * Yields only the current files below a folder, in pages, without reading the earlier versions.
   */
  static async *current(
    view: View,
    top: DirectoryId,
    options: AbortOptions,
  ): AsyncGenerator<KeptFile[]> {
    const kept = new KeptFiles(view, [], options)
    const todo = [top]
    for (let id = todo.pop(); id !== undefined; id = todo.pop()) {
      // For the whole namespace, a single range scan is faster than one scan per folder.
      const pages =
        id === ROOT_DIRECTORY
          ? kept.#entries(ALL_ENTRIES)
          : kept.#entries(entryRange(id), (below) => todo.push(below))
      for await (const page of pages) yield page.filter(({ kind }) => kind === 'file')
    }
  }

  private constructor(view: View, versions: readonly NumberedVersion[], options: AbortOptions) {
    this.versions = versions
    this.#view = view
    this.#options = options
    this.#states = sealedStates(view)
    for (const version of versions) {
      if (version.entry.kind === 'directory') this.#removed.set(version.entry.directoryId, version)
    }
  }

  /**
   * Yields all retained files in pages: first the entries of current and removed folders, then the
   * earlier versions, oldest first.
   */
  async *all(): AsyncGenerator<KeptFile[]> {
    yield* this.#entries(ALL_ENTRIES)
    yield this.pastFiles()
  }

  /** Returns the retained files that match `isWanted`, in the same order as {@link all}. */
  async where(isWanted: (file: KeptFile) => boolean): Promise<KeptFile[]> {
    const found: KeptFile[] = []
    for await (const page of this.all()) {
      for (const file of page) if (isWanted(file)) found.push(file)
    }
    return found
  }

  async *#entries(
    range: { gte: Uint8Array; lt: Uint8Array },
    onFolder?: (id: DirectoryId) => void,
  ): AsyncGenerator<KeptFile[]> {
    for await (const rows of this.#view.range(range, this.#options)) {
      yield rows.flatMap(([key, value]) => {
        const entry = ENTRIES.decode(value)
        if (entry.kind === 'directory') onFolder?.(entry.directoryId)
        if (entry.kind !== 'file') return []
        const [directoryId, name] = [entryDirectoryOf(key), entryNameOf(key)]
        const folder = this.#folder(directoryId)
        const untilIndex = folder?.untilIndex ?? 0
        const kind = untilIndex === Number.POSITIVE_INFINITY ? 'file' : 'removed'
        const file = this.#file({
          entry,
          directoryId,
          name,
          names: namesIn(folder, name),
          kind,
          untilIndex,
        })
        // A folder that the leader is pruning has no path.
        if (folder === undefined) file.names = []
        return file
      })
    }
  }

  /**
   * Returns the earlier versions that are files, oldest first. Files inside removed folders are not
   * included.
   */
  pastFiles(): KeptFile[] {
    return this.versions.flatMap((version) => {
      const { entry, directoryId, name, untilIndex } = version
      if (entry.kind !== 'file') return []
      const kind = version.isReplaced ? 'version' : 'removed'
      const names = this.namesOf(version)
      return [this.#file({ entry, directoryId, name, names, kind, untilIndex, version })]
    })
  }

  /**
   * Returns the path that an earlier version had when it was replaced or removed. For a file in a
   * removed folder, returns the folder's former path. Returns undefined for a current file.
   */
  endedPathOf({ version, directoryId }: KeptFile): string | undefined {
    return version?.path ?? this.#folder(directoryId)?.endedPath
  }

  /**
   * Returns an entry's current path, or the path that it would be restored to, as a list of names.
   */
  namesOf({ directoryId, name, path }: EntryName & { path: string }): readonly string[] {
    const folder = this.#folder(directoryId)
    return folder === undefined ? namesInPath(path || `/${name}`) : namesIn(folder, name)
  }

  #file(file: Omit<KeptFile, 'path' | 'fileId' | 'sizeBytes' | 'isSealed'>): KeptFile {
    const { fileId, sizeBytes } = file.entry
    const isSealed = isRetained(this.#states, spanOfFile(file))
    return { ...file, path: pathOfNames(file.names), fileId, sizeBytes, isSealed }
  }

  /**
   * Resolves a folder's location, or returns undefined if it was permanently deleted. This is
   * iterative because moves can make a tree too deep for recursion.
   */
  #folder(id: DirectoryId): Folder | undefined {
    const unknown: { id: DirectoryId; name: string; version: NumberedVersion | undefined }[] = []
    let at = id
    while (!this.#folders.has(at)) {
      // Guard against cycles: two removed folders may each have been inside the other.
      this.#folders.set(at, undefined)
      const record = readDirectory(this.#view, at)
      if (record === undefined) break
      const version = record.parentId === DETACHED ? this.#removed.get(at) : undefined
      unknown.push({ id: at, name: version?.name ?? record.name, version })
      at = version?.directoryId ?? record.parentId
    }
    let folder = this.#folders.get(at)
    for (const { id, name, version } of unknown.reverse()) {
      const untilIndex = (version ?? folder)?.untilIndex
      if (untilIndex === undefined) continue
      const names = folder === undefined ? namesInPath(version?.path || `/${name}`) : [name]
      folder = { above: folder, names, untilIndex, endedPath: version?.path ?? folder?.endedPath }
      this.#folders.set(id, folder)
    }
    return folder
  }
}

interface Folder {
  above: Folder | undefined
  /** The path components from `above` to this folder, or from the root if `above` is undefined. */
  names: readonly string[]
  /**
   * The log index at which this folder or one of its ancestors was removed. Infinity for a current
   * folder.
   */
  untilIndex: number
  /** The path that the removed folder had at the time of its removal. */
  endedPath?: string | undefined
}

const ROOT: Folder = { above: undefined, names: [], untilIndex: Number.POSITIVE_INFINITY }

function namesIn(folder: Folder | undefined, name: string): string[] {
  const parts: (readonly string[])[] = [[name]]
  for (let at = folder; at !== undefined; at = at.above) parts.push(at.names)
  return parts.reverse().flat()
}

/**
 * Returns the range of log indexes during which a file had this content, for determining which
 * sealed states contain it.
 */
export function spanOfFile({ entry, untilIndex }: Pick<KeptFile, 'entry' | 'untilIndex'>) {
  return { from: entry.origin?.index ?? 0, until: untilIndex }
}
