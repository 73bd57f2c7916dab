/** Writes the files of a cluster that doesn't run into a folder, for `salvage` and `vault restore`. */

import { hash } from 'node:crypto'
import { closeSync, constants, existsSync, openSync, type Stats, writeFileSync } from 'node:fs'
import { mkdir, open, rm } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { DpsError, readAhead, syncFolder, toDpsError, yieldEvery } from '../../base/index.js'
import { fileNameProblem, localPath, readableName } from '../../content/index.js'
import { readTarget } from '../../ingest/index.js'
import { isUploadPath, nameOfS3Bucket, namesOfPath } from '../../metadata/index.js'
import type { MissingParts, SavedEntry, SavedFiles } from '../../recovery/index.js'
import type { CommandContext } from '../api/context.js'
import { EXIT_PARTLY } from '../output/errors.js'
import { count, humanBytes, shown } from '../output/format.js'
import { displayPath } from './get-place.js'
import {
  inTheWay,
  LocalWriter,
  localError,
  NEW_FILE_MODE,
  NEW_FOLDER_MODE,
  statOf,
} from './local-writer.js'
import { WrittenNames } from './names.js'

/** An entry, with its path in the cluster and its names below the local folder. */
interface Item {
  entry: SavedEntry
  path: string
  names: readonly string[]
}

/** The folder for buckets like `s3://photos`, which have no path below the root. */
const BUCKETS_FOLDER = 's3-buckets'
/** Files up to this size are loaded ahead and written synchronously, which takes a fraction of the time. */
const SMALL_BYTES = 256 * 1024
const FILES_AHEAD = 64
const NAME_BYTES_MAX = 255
const UNFINISHED_FLAGS = constants.O_RDWR | constants.O_CREAT | (constants.O_NOFOLLOW ?? 0)

/** It never replaces a file. It can be repeated: complete files are not written again. */
export class SavedFilesWriter {
  readonly #context: CommandContext
  readonly #source: SavedFiles
  readonly #out: string
  readonly #links: Item[] = []
  readonly #local: LocalWriter
  readonly #turn = yieldEvery(FILES_AHEAD)
  readonly #incomplete: string[] = []
  readonly #leftOut: string[] = []
  #files = 0
  #writtenBytes = 0
  #resumedFiles = 0
  #doneBytes = 0
  #totalBytes = 0

  constructor(context: CommandContext, source: SavedFiles, out: string) {
    this.#context = context
    this.#source = source
    this.#out = out
    this.#local = new LocalWriter(out)
  }

  /**
   * Each entry gets its whole path below the folder.
   *
   * @param allowsAnyLink also makes symlinks that lead out of the folder
   * @throws NOT_FOUND if a path doesn't exist. Then nothing was written
   */
  async write(paths: readonly string[], { allowsAnyLink = false } = {}): Promise<void> {
    const tops = paths.map((path) => ({ path, entry: this.#source.stat(path) }))
    if (paths.includes('/')) this.#totalBytes = this.#source.sizeBytes
    this.#context.progress.start('writing')
    await mkdir(localPath(this.#out), { mode: NEW_FOLDER_MODE, recursive: true }).catch((error) => {
      throw localError(this.#out, error)
    })
    const written = new WrittenNames()
    for (const { path, entry } of tops) {
      const item = { entry, path, names: localNames(path) }
      await this.#guarded(item, async () => {
        if (path === '/') await this.#children(item)
        else if (await this.#makeParents(item.names)) await this.#entry(item, written)
        else throw inTheWay()
      })
    }
    // Links come last, so that nothing is written through them.
    for (const link of this.#links) await this.#guarded(link, () => this.#link(link, allowsAnyLink))
    this.#local.endFolder([])
    await this.#local.finish().catch((error) => {
      throw localError(this.#out, error)
    })
    await syncFolder(dirname(this.#out))
  }

  /** Files before folders: in this order a vault has packed them. */
  async #children({ entry: { directoryId, name }, path, names }: Item): Promise<void> {
    const isBucket = nameOfS3Bucket(name) !== undefined
    const load = async (entry: SavedEntry) => {
      const isTop = nameOfS3Bucket(entry.name) !== undefined && path === '/'
      const own = isTop ? entry.name : `${path === '/' ? '' : path}/${entry.name}`
      const item = {
        entry,
        path: own,
        names: isTop || isBucket ? localNames(own) : [...names, entry.name],
      }
      const isWanted =
        entry.fileId &&
        entry.sizeBytes <= SMALL_BYTES &&
        !existsSync(localPath(this.#local.pathOf(item.names)))
      return {
        item,
        hasParents: !isTop && !isBucket,
        bytes: isWanted ? await this.#source.bytesOf(entry.fileId!) : undefined,
      }
    }
    const written = new WrittenNames()
    const later: (() => Promise<void>)[] = []
    const entries = this.#source.entries(directoryId!, { signal: this.#context.signal })
    for await (const { item, hasParents, bytes } of readAhead(entries, load, FILES_AHEAD)) {
      const write = () =>
        this.#guarded(item, async () => {
          if (hasParents || (await this.#makeParents(item.names)))
            await this.#entry(item, written, bytes)
          // A bucket may have the keys `a` and `a/b`.
          else
            await this.#entry(
              { ...item, names: [...names, flatName(item.entry.name)] },
              written,
              bytes,
            )
        })
      if (item.entry.kind !== 'directory') await write()
      else if (!isUploadPath(item.path)) later.push(write)
    }
    for (const write of later) await write()
  }

  async #guarded(item: Item, work: () => Promise<void>): Promise<void> {
    const { signal } = this.#context
    try {
      await this.#turn()
      signal.throwIfAborted()
      await work()
    } catch (error) {
      signal.throwIfAborted()
      if (!concernsOneEntry(error))
        throw error instanceof DpsError ? error : localError(this.#local.pathOf(item.names), error)
      this.#leaveOut(item, toDpsError(error).message)
    }
  }

  async #entry(item: Item, written: WrittenNames, bytes?: Uint8Array): Promise<void> {
    const { entry, names } = item
    const problem = fileNameProblem(names.at(-1)!)
    if (problem !== undefined) return this.#leaveOut(item, problem)
    written.claim(this.#local.pathOf(names))
    if (entry.kind === 'symlink') this.#links.push(item)
    else if (entry.kind === 'file') await this.#file(item, written, bytes)
    else {
      await this.#local.makeFolder(names, { isPrivate: true })
      await this.#children(item)
      this.#local.endFolder(names, entry.attributes)
    }
  }

  /** @returns false if a parent has an impossible name, or something else is in its way */
  async #makeParents(names: readonly string[]): Promise<boolean> {
    for (let depth = 1; depth < names.length; depth++) {
      const parent = names.slice(0, depth)
      if (
        fileNameProblem(parent.at(-1)!) ||
        statOf(this.#local.pathOf(parent))?.isDirectory() === false
      )
        return false
      if (await this.#local.makeFolder(parent, { isPrivate: true })) this.#local.endFolder(parent)
    }
    return true
  }

  async #file(item: Item, written: WrittenNames, bytes: Uint8Array | undefined): Promise<void> {
    const { sizeBytes, attributes } = item.entry
    const path = this.#local.pathOf(item.names)
    const stats = statOf(path)
    if (stats !== undefined) return this.#compare(item, stats)
    const unfinished = unfinishedPath(path)
    written.claim(unfinished)
    if (bytes === undefined) {
      const missing = await this.#copy(item.entry, unfinished)
      if (missing !== undefined) return this.#keepIncomplete(item, missing)
    } else {
      const file = openSync(
        localPath(unfinished),
        UNFINISHED_FLAGS | constants.O_TRUNC,
        NEW_FILE_MODE,
      )
      try {
        writeFileSync(file, bytes)
      } finally {
        closeSync(file)
      }
      this.#showBytes(sizeBytes)
    }
    await this.#local.commit(unfinished, item.names, { attributes })
    this.#files++
    this.#writtenBytes += sizeBytes
  }

  async #copy({ fileId, sizeBytes }: SavedEntry, path: string): Promise<MissingParts | undefined> {
    const file = await open(localPath(path), UNFINISHED_FLAGS, NEW_FILE_MODE)
    const options = { signal: this.#context.signal, onBytes: this.#showBytes }
    return this.#source
      .copy({ fileId: fileId!, sizeBytes }, file, options)
      .finally(() => file.close())
  }

  /** By its bytes, because ransomware may keep the size and the time of a file. */
  async #compare(item: Item, stats: Stats): Promise<void> {
    const { fileId, sizeBytes } = item.entry
    const isAlike = stats.isFile() && stats.size === sizeBytes
    const file = isAlike
      ? await open(localPath(this.#local.pathOf(item.names))).catch(() => undefined)
      : undefined
    const isSame =
      file && (await this.#source.isIn(fileId!, file, this.#context).finally(() => file.close()))
    if (!isSame) throw inTheWay()
    this.#resumedFiles++
    this.#files++
    this.#showBytes(sizeBytes)
  }

  async #keepIncomplete(
    { entry: { sizeBytes }, path, names }: Item,
    missing: MissingParts,
  ): Promise<void> {
    const { missingBytes, nodes = [], reason } = missing
    if (missingBytes === sizeBytes) await rm(localPath(unfinishedPath(this.#local.pathOf(names))))
    if (this.#context.json)
      this.#context.value({ event: 'incomplete', path, sizeBytes, ...missing })
    const parts = [
      `${shown(readableName(path))}: ${humanBytes(missingBytes)} of ${humanBytes(sizeBytes)} are missing`,
      reason,
      nodes.length > 0 && `it was also on: ${nodes.join(', ')}`,
    ]
    this.#incomplete.push(parts.filter(Boolean).join('; '))
  }

  async #link(item: Item, mayLeadOut: boolean): Promise<void> {
    const target = item.entry.target!
    const path = this.#local.pathOf(item.names)
    if (statOf(path)?.isSymbolicLink() && (await readTarget(path)) === target) return
    const reason = await this.#local.makeLink({ path: item.names, target }, { mayLeadOut })
    if (reason !== undefined) this.#leaveOut(item, reason)
  }

  #leaveOut({ path }: Item, reason: string): void {
    if (this.#context.json) this.#context.value({ event: 'leftOut', path, reason })
    this.#leftOut.push(shown(`${readableName(path)}: ${reason}`))
  }

  readonly #showBytes = (bytes: number): void => {
    this.#doneBytes += bytes
    const { progress } = this.#context
    if (progress.enabled)
      progress.update(this.#doneBytes, this.#totalBytes, count(this.#files, 'file'))
  }

  /** @returns the exit code */
  report(): number {
    const context = this.#context
    const incomplete = this.#incomplete.length
    const leftOut = this.#leftOut.length
    if (context.json) {
      context.value({
        event: 'summary',
        path: this.#out,
        files: this.#files,
        resumedFiles: this.#resumedFiles,
        writtenBytes: this.#writtenBytes,
        incomplete,
        leftOut,
      })
    } else {
      for (const line of [...this.#incomplete, ...this.#leftOut]) context.line(line)
      const place = shown(displayPath(context.io.cwd, this.#out))
      const before = this.#resumedFiles > 0 ? `, ${this.#resumedFiles} of them before` : ''
      context.line(`saved ${count(this.#files, 'file')} to ${place}${before}`)
      if (incomplete > 0) context.line(`${count(incomplete, 'file')} incomplete`)
      if (leftOut > 0) context.line(`${count(leftOut, 'entry', 'entries')} left out`)
    }
    return incomplete + leftOut > 0 ? EXIT_PARTLY : 0
  }
}

/** The slashes in a key become folders, unless that gives impossible names, as `a//b` does. */
function localNames(path: string): string[] {
  const [first = '', key] = namesOfPath(path)
  const bucket = nameOfS3Bucket(first)
  if (bucket === undefined) return namesOfPath(path)
  const names = key?.split('/') ?? []
  const isPossible = names.every(
    (name) => name !== '' && fileNameProblem(name) === undefined && fitted(name) === name,
  )
  return [BUCKETS_FOLDER, bucket, ...(isPossible ? names : [flatName(key!)])]
}

function flatName(key: string): string {
  return fitted(encodeURIComponent(key).replace(/^\./, '%2E'))
}

function unfinishedPath(path: string): string {
  return join(dirname(path), fitted(basename(path), '.incomplete'))
}

/** A name that is too long is replaced by its beginning and its hash. */
function fitted(name: string, ending = ''): string {
  if (Buffer.byteLength(name + ending) <= NAME_BYTES_MAX) return name + ending
  return `${[...name].slice(0, 40).join('')}-${hash('sha256', name, 'hex')}${ending}`
}

/** A full or failing disk would stop all other files too. A name or size that the file system refuses would not. */
function concernsOneEntry(error: unknown): boolean {
  const { code = '' } = error as NodeJS.ErrnoException
  return [
    'DATA_LOSS',
    'ENAMETOOLONG',
    'EILSEQ',
    'EINVAL',
    'EFBIG',
    'EEXIST',
    'ALREADY_EXISTS',
  ].includes(code)
}
