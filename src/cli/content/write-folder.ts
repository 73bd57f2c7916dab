/** Writes a folder from the node to a path. Symlinks come last, and only those that stay inside the folder. */
import { lstat, mkdir, rename, rm, rmdir, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError, Limit } from '../../base/index.js'
import { localPath, nameOfBytes, readableName } from '../../content/index.js'
import type { ApiClient } from '../../gateway/index.js'
import type { Session } from '../api/session.js'
import { grouped, shown } from '../output/format.js'
import { fileNameProblem } from './names.js'
import { SMALL_FILE_BYTES_MAX, SMALL_FILES_MAX, SmallFileReader } from './small-files.js'
import { type FetchedSymlink, staysInside } from './symlinks.js'
import {
  type Downloader,
  type DownloadInit,
  download,
  exists,
  type FileAttributes,
  localError,
  NEW_FOLDER_MODE,
  restoreAttributes,
  temporaryBeside,
  writeBytes,
} from './write-file.js'

/** A folder that can be read, entry by entry. */
export interface Folder {
  entries(): AsyncIterable<FolderEntry>
  /** Returns the folder of one of the entries. */
  folder(entry: FolderEntry): Folder
  attributes?: FileAttributes
}

export interface FolderEntry {
  name: string
  kind: string
  /** The CID of a file, or of a folder that is a content. */
  cid: string
  sizeBytes: number
  target: string
  attributes?: FileAttributes
}

/** Returns the folder with this CID. */
export function contentFolder(session: Session, client: ApiClient, cid: string): Folder {
  const { settings, signal } = session
  const request = { cid, timeoutMs: settings.get.timeoutMs }
  return {
    async *entries() {
      for await (const entry of client.content.list(request, { signal })) {
        const { nameBytes, targetBytes } = entry
        if (nameBytes !== undefined) entry.name = nameOfBytes(nameBytes)
        if (targetBytes !== undefined) entry.target = nameOfBytes(targetBytes)
        yield entry
      }
    },
    folder: (entry) => contentFolder(session, client, entry.cid),
  }
}

export interface WriteFolderInit {
  folder: Folder
  sizeBytes: number
  path: string
  /** Merges into an existing folder and overwrites files with the same name. */
  force: boolean
}

// Files mostly wait for round trips, so several are downloaded at once. Few, to spare the disk.
const DOWNLOADS_AT_ONCE = 8
/** Enough to ask for the next small files while others are written. */
const FILES_AT_ONCE = 3 * SMALL_FILES_MAX

/** Resolves to one line for each entry that was left out. A new folder appears when it is complete. */
export async function writeFolder(
  session: Session,
  client: Downloader,
  { folder, sizeBytes, path, force }: WriteFolderInit,
): Promise<string[]> {
  const merge = force && (await exists(path))
  const root = merge ? path : temporaryBeside(path)
  const writer = new FolderWriter(session, client, { root, sizeBytes, merge })
  try {
    if (!merge) await makeFolder(root, folder.attributes)
    await writer.folder(folder, [], !merge)
    await writer.finish()
    if (!merge) {
      // `path` may be an empty folder. If it is no longer empty, this fails.
      if (await exists(path)) await rmdir(path)
      await rename(root, path)
    }
  } catch (error) {
    await writer.abandon()
    if (!merge) await rm(root, { recursive: true, force: true })
    throw localError(path, error)
  }
  return writer.refused
}

async function makeFolder(path: string, attributes: FileAttributes | undefined): Promise<void> {
  await mkdir(localPath(path), attributes === undefined ? {} : { mode: NEW_FOLDER_MODE })
}

interface FolderWriterInit {
  root: string
  sizeBytes: number
  merge: boolean
}

class FolderWriter {
  /** Entries that were left out, and why. */
  readonly refused: string[] = []
  readonly #session: Session
  readonly #client: Downloader
  readonly #root: string
  readonly #sizeBytes: number
  readonly #merge: boolean
  readonly #links: FetchedSymlink[] = []
  /** New folders, children before their parents. Their times are set last, because new entries change them. */
  readonly #folders: { names: readonly string[]; attributes: FileAttributes }[] = []
  readonly #running = new Set<Promise<void>>()
  readonly #downloads = new Limit(DOWNLOADS_AT_ONCE)
  readonly #small: SmallFileReader | undefined
  #onFileEnded = () => {}
  #failure: { error: unknown } | undefined
  #doneBytes = 0
  #files = 0

  constructor(session: Session, client: Downloader, init: FolderWriterInit) {
    this.#session = session
    this.#client = client
    this.#small = client.content && new SmallFileReader(session, client.content)
    this.#root = init.root
    this.#sizeBytes = init.sizeBytes
    this.#merge = init.merge
  }

  /**
   * @param names the path from the root; the folder itself exists
   * @param isNew false for a folder that existed before, which keeps its attributes
   */
  async folder(folder: Folder, names: readonly string[], isNew: boolean): Promise<void> {
    for await (const entry of folder.entries()) {
      if (this.#failure !== undefined) throw this.#failure.error
      const path = [...names, entry.name]
      const problem = fileNameProblem(entry.name)
      if (problem !== undefined) {
        this.#refuse(path, `left out: ${problem}`)
      } else if (entry.kind === 'symlink') {
        this.#links.push({ path, target: entry.target })
      } else if (entry.kind === 'directory') {
        const isNew = await this.#makeFolder(path, entry.attributes)
        await this.folder(folder.folder(entry), path, isNew)
      } else {
        await this.#startFile(entry, path)
      }
    }
    const { attributes } = folder
    if (attributes !== undefined && isNew) this.#folders.push({ names, attributes })
  }

  /** Waits for the files, then makes the symlinks. */
  async finish(): Promise<void> {
    await Promise.all(this.#running)
    if (this.#failure !== undefined) throw this.#failure.error
    for (const link of this.#links) {
      if (await staysInside(this.#root, link)) await this.#makeLink(link)
      else
        this.#refuse(link.path, `left out: the symlink may lead out of the folder: ${link.target}`)
    }
    for (const { names, attributes } of this.#folders) {
      await restoreAttributes(join(this.#root, ...names), attributes)
    }
  }

  /** Starts no further files, and waits for those in progress. */
  async abandon(): Promise<void> {
    this.#failure ??= { error: new DpsError('CANCELLED', 'abandoned') }
    await Promise.allSettled(this.#running)
  }

  /** @returns whether the folder is new */
  async #makeFolder(
    names: readonly string[],
    attributes: FileAttributes | undefined,
  ): Promise<boolean> {
    const path = join(this.#root, ...names)
    const stats = this.#merge ? await lstat(localPath(path)).catch(() => undefined) : undefined
    // A symlink to a folder doesn't count, because it may lead anywhere.
    if (stats?.isDirectory()) return false
    if (stats !== undefined) {
      throw new DpsError('ALREADY_EXISTS', `${path} is in the way of a folder`, {
        hint: 'move it away, or write to another name with: -o OUT',
      })
    }
    await makeFolder(path, attributes)
    return true
  }

  async #startFile(entry: FolderEntry, names: readonly string[]): Promise<void> {
    while (this.#running.size >= FILES_AT_ONCE) {
      await new Promise<void>((resolve) => {
        this.#onFileEnded = resolve
      })
    }
    if (this.#failure !== undefined) throw this.#failure.error
    const work = this.#file(entry, join(this.#root, ...names))
      .catch((error) => {
        this.#failure ??= { error }
      })
      .finally(() => {
        this.#running.delete(work)
        this.#onFileEnded()
      })
    this.#running.add(work)
  }

  async #file({ cid, sizeBytes, attributes }: FolderEntry, path: string): Promise<void> {
    const onBytes = (bytes: number) => {
      this.#doneBytes += bytes
      const files = `${grouped(this.#files + 1)} files`
      this.#session.progress.update(this.#doneBytes, this.#sizeBytes, files)
    }
    // Files of a new folder need no temporary names, because the folder has one until it is complete.
    const place = this.#merge ? temporaryBeside(path) : path
    try {
      const hasAttributes = attributes !== undefined
      const init = { cid, sizeBytes, path: place, hasAttributes, onBytes }
      const isSmall = sizeBytes > 0 && sizeBytes <= SMALL_FILE_BYTES_MAX
      const bytes = isSmall ? await this.#small?.read(cid) : undefined
      if (bytes !== undefined) writeBytes(bytes, init)
      else await this.#downloads.run(() => this.#download(init))
      if (attributes !== undefined) await restoreAttributes(place, attributes)
      if (this.#merge) await rename(localPath(place), localPath(path))
    } catch (error) {
      if (this.#merge) await rm(localPath(place), { force: true })
      throw localError(path, error)
    }
    this.#files++
  }

  async #download(init: DownloadInit): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure.error
    await download(this.#session, this.#client, init)
  }

  async #makeLink({ path: names, target }: FetchedSymlink): Promise<void> {
    const path = join(this.#root, ...names)
    if (this.#merge) {
      const stats = await lstat(localPath(path)).catch(() => undefined)
      if (stats?.isDirectory()) {
        this.#refuse(names, 'left out: a folder is in the way of the symlink')
        return
      }
      await rm(localPath(path), { force: true })
    }
    try {
      await symlink(localPath(target), localPath(path))
    } catch (error) {
      // Windows requires a privilege for symlinks.
      if ((error as NodeJS.ErrnoException).code !== 'EPERM') throw error
      this.#refuse(names, 'left out: this system refuses to make symlinks')
    }
  }

  #refuse(names: readonly string[], why: string): void {
    this.refused.push(`note: ${shown(readableName(names.join('/')))} ${why}`)
  }
}
