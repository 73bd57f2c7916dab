/** Writes the files of a cluster that doesn't run into a folder, for `salvage` and `vault restore`. */

import { hash } from 'node:crypto'
import {
  closeSync,
  constants,
  fstatSync,
  ftruncateSync,
  openSync,
  type Stats,
  writevSync,
} from 'node:fs'
import { chmod, type FileHandle, mkdir, open, rm } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import {
  batches,
  DpsError,
  syncFolder,
  toDpsError,
  WriteWatch,
  writeSparse,
  yieldEvery,
} from '../../base/index.js'
import { fileNameProblem, localPath, readableName } from '../../content/index.js'
import { readTarget } from '../../ingest/index.js'
import {
  type FileAttributes,
  inTheWay,
  LocalWriter,
  localError,
  NEW_FILE_MODE,
  NEW_FOLDER_MODE,
  statOf,
} from '../../localfs/index.js'
import { isUploadPath, nameOfS3Bucket, namesOfPath } from '../../metadata/index.js'
import type {
  FilePiece,
  MissingParts,
  ReadPlan,
  SavedEntry,
  SavedFiles,
} from '../../recovery/index.js'
import type { ScratchTable } from '../../vault/index.js'
import type { CommandContext } from '../api/context.js'
import { EXIT_PARTLY } from '../output/errors.js'
import { count, humanBytes, shown } from '../output/format.js'
import { displayPath } from './get-place.js'
import { twinKey, WrittenNames } from './names.js'

/** An entry, with its path in the cluster and its names below the local folder. */
interface Item {
  entry: SavedEntry
  path: string
  names: readonly string[]
  /** Set unless its parent was made. If that can't be done, `otherNames` are used. */
  orphan?: { otherNames?: readonly string[] } | undefined
}

/** A file that gets its bytes later. `writtenBytes` is the size that an interrupted attempt has left. */
interface PlannedFile extends Omit<Item, 'entry'> {
  entry: Pick<SavedEntry, 'fileId' | 'sizeBytes'> & { attributes: FileAttributes }
  writtenBytes: number
  /** The local path that it has until it is complete. */
  unfinished: string
  /** See {@link stampOf}. Set if that attempt has left a file. */
  stamp: string | undefined
}

/** The folder for buckets like `s3://photos`, which have no path below the root. */
const BUCKETS_FOLDER = 's3-buckets'
const TURN_ENTRIES = 64
/** A file system writes files together if they wait together. */
const COMMITS_AT_ONCE = 64
const FOLDERS_AT_ONCE = 1000
const DEPTH_MAX = 99_999
const NAME_BYTES_MAX = 255
const UNFINISHED_FLAGS = constants.O_RDWR | (constants.O_NOFOLLOW ?? 0)
const CREATING_FLAGS = UNFINISHED_FLAGS | constants.O_CREAT | constants.O_EXCL
/** The stamp of a file that somebody else may have changed. No file has it. */
const DOUBTED = 'doubted'

/**
 * It first makes the folders and a plan, and then writes the chunks in the order of their source. A file gets its name
 * when all of it is on the disk. It never replaces a file, and can be repeated: written chunks are not read again.
 */
export class SavedFilesWriter {
  readonly #context: CommandContext
  readonly #source: SavedFiles
  readonly #out: string
  readonly #links: ScratchTable<Item>
  /** The deepest first. */
  readonly #folders: ScratchTable<{
    names: readonly string[]
    attributes?: FileAttributes | undefined
  }>
  /** By `twinKey`. `round` is that of the plan that writes the file. */
  readonly #claims: ScratchTable<{ path: string; round?: number }>
  /** Entries whose names a planned file may take. The file system tells that only when the file is there. */
  #postponed: ScratchTable<Item>
  #plan: ReadPlan<PlannedFile>
  #round = 0
  readonly #local: LocalWriter
  readonly #turn = yieldEvery(TURN_ENTRIES)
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
    this.#links = source.table()
    this.#folders = source.table()
    this.#claims = source.table()
    this.#postponed = source.table()
    this.#plan = source.plan()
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
    for (const { path, entry } of tops) {
      const item = { entry, path, names: localNames(path), orphan: {} }
      await this.#guarded(item, () => (path === '/' ? this.#children(item) : this.#entry(item)))
    }
    await this.#writePlanned()
    while (this.#postponed.size > 0) {
      const items = this.#postponed
      this.#postponed = this.#source.table()
      for await (const item of items.values()) await this.#guarded(item, () => this.#entry(item))
      await this.#writePlanned()
    }
    // Links come last, so that nothing is written through them.
    for await (const link of this.#links.values())
      await this.#guarded(link, () => this.#link(link, allowsAnyLink))
    await this.#endFolder([])
    for await (const folders of batches(this.#folders.values(), FOLDERS_AT_ONCE)) {
      for (const { names, attributes } of folders) this.#local.endFolder(names, attributes)
      await this.#local.finish().catch((error) => {
        throw localError(this.#out, error)
      })
    }
    await syncFolder(dirname(this.#out))
  }

  /**
   * Files before folders: in this order a vault has packed their manifests.
   *
   * @param isNew true if this attempt has made the folder
   */
  async #children(
    { entry: { directoryId, name }, path, names }: Item,
    isNew = false,
  ): Promise<void> {
    const isBucket = nameOfS3Bucket(name) !== undefined
    const folders: Item[] = []
    for await (const entry of this.#source.entries(directoryId!, {
      signal: this.#context.signal,
    })) {
      const isTop = nameOfS3Bucket(entry.name) !== undefined && path === '/'
      const own = isTop ? entry.name : `${path === '/' ? '' : path}/${entry.name}`
      const item: Item = { entry, path: own, names: [...names, entry.name] }
      if (isTop || isBucket) {
        item.names = localNames(own)
        // A bucket may have the keys `a` and `a/b`.
        item.orphan = { otherNames: [...names, flatName(entry.name)] }
      }
      if (entry.kind !== 'directory') await this.#guarded(item, () => this.#entry(item, isNew))
      else if (!isUploadPath(own) && !this.#source.excludedPaths.includes(own)) folders.push(item)
      if (this.#plan.isFull) await this.#writePlanned()
    }
    for (const item of folders) await this.#guarded(item, () => this.#entry(item))
  }

  /** @returns false if the entry was left out */
  async #guarded(item: Omit<Item, 'entry'>, work: () => Promise<void>): Promise<boolean> {
    const { signal } = this.#context
    try {
      await this.#turn()
      signal.throwIfAborted()
      await work()
      return true
    } catch (error) {
      signal.throwIfAborted()
      if (!concernsOneEntry(error))
        throw error instanceof DpsError ? error : localError(this.#local.pathOf(item.names), error)
      this.#leaveOut(item, toDpsError(error).message)
      return false
    }
  }

  /** @param isInNewFolder then no earlier attempt has left anything. What others put there is noticed when the file is written */
  async #entry(item: Item, isInNewFolder = false): Promise<void> {
    const { entry, names, orphan } = item
    if (orphan !== undefined) {
      const parents = names.slice(1).map((_, at) => this.#local.pathOf(names.slice(0, at + 1)))
      if (parents.some((parent) => this.#claims.get(twinKey(parent))?.round === this.#round))
        return this.#postponed.push(item)
      const usable = (await this.#makeParents(names)) ? names : orphan.otherNames
      if (usable === undefined) throw inTheWay()
      return this.#entry({ ...item, names: usable, orphan: undefined })
    }
    const problem = fileNameProblem(names.at(-1)!)
    if (problem !== undefined) return this.#leaveOut(item, problem)
    const path = this.#local.pathOf(names)
    const stats = entry.kind === 'file' && !isInNewFolder ? statOf(path) : undefined
    const unfinished = entry.kind === 'file' && !stats ? unfinishedPath(path) : undefined
    if (!(await this.#claim(path, unfinished))) return this.#postponed.push(item)
    if (entry.kind === 'symlink') await this.#links.push(item)
    else if (unfinished !== undefined)
      await this.#planFile(item, unfinished, isInNewFolder ? undefined : statOf(unfinished))
    else if (stats !== undefined) await this.#compare(item, stats)
    else {
      await this.#children(item, await this.#local.makeFolder(names, { isPrivate: true }))
      await this.#endFolder(names, restoredPart(entry.attributes))
    }
  }

  /**
   * @param unfinished only for a file that will be planned
   * @returns false if the entry must wait for the files of the current plan
   * @throws ALREADY_EXISTS if the file system doesn't tell its name from that of an earlier entry
   */
  async #claim(own: string, unfinished: string | undefined): Promise<boolean> {
    const isPlanned = unfinished !== undefined
    const claims = (isPlanned ? [own, unfinished] : [own]).map((path) => {
      const key = twinKey(path)
      return { path, key, twin: this.#claims.get(key) }
    })
    if (claims.some(({ twin }) => twin?.round === this.#round)) return false
    for (const { path, twin } of claims) {
      if (twin === undefined) continue
      const written = new WrittenNames()
      for (const each of [twin.path, path]) written.claim(each)
    }
    for (const { path, key } of claims)
      await this.#claims.set(key, { path, ...(isPlanned && { round: this.#round }) })
    return true
  }

  #endFolder(names: readonly string[], attributes?: FileAttributes): Promise<void> | undefined {
    return this.#folders.push({ names, attributes }, `${DEPTH_MAX - names.length}`)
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
      if (await this.#local.makeFolder(parent, { isPrivate: true })) await this.#endFolder(parent)
    }
    return true
  }

  /** @param stats of the unfinished file, if it exists */
  async #planFile(item: Item, unfinished: string, stats: Stats | undefined): Promise<void> {
    const { fileId, sizeBytes, attributes } = item.entry
    // An attempt may have ended after it had set the final mode.
    if (stats?.isFile()) await chmod(localPath(unfinished), NEW_FILE_MODE).catch(() => {})
    const written = stats && (await open(localPath(unfinished), UNFINISHED_FLAGS))
    const file = {
      ...item,
      entry: { fileId, sizeBytes, attributes: restoredPart(attributes) },
      writtenBytes: stats?.size ?? 0,
      unfinished,
      stamp: stats && stampOf(stats),
    }
    const options = { signal: this.#context.signal, written }
    const adding = this.#plan.add(file, { fileId: fileId!, sizeBytes }, options)
    this.#showBytes(await adding.finally(() => written?.close()))
  }

  async #writePlanned(): Promise<void> {
    const plan = this.#plan
    this.#plan = this.#source.plan()
    this.#round++
    const stamps = this.#source.table<string>()
    const output = new PieceWriter(stamps)
    const leftOut = new Set<number>()
    const commits: Promise<unknown>[] = []
    try {
      for await (const piece of plan.read(this.#context)) {
        const { file, number, bytes } = piece
        if (leftOut.has(number)) continue
        if (!(await this.#guarded(file, () => output.write(piece)))) leftOut.add(number)
        else if (bytes !== undefined) this.#showBytes(bytes.length)
        else if (piece.missing !== undefined) await this.#keepIncomplete(file, piece.missing)
        else {
          const stamp = output.lastStamp
          const commit = this.#guarded(file, () => this.#commit(file, stamp))
          // Its error is thrown when it has its turn.
          commit.catch(() => {})
          if (commits.push(commit) > COMMITS_AT_ONCE) await commits.shift()
        }
      }
      await Promise.all(commits)
    } finally {
      await Promise.allSettled(commits)
      output.close()
    }
    await stamps.drop()
  }

  async #commit({ entry, names, unfinished }: PlannedFile, stamp: string): Promise<void> {
    const { attributes, sizeBytes } = entry
    const stats = statOfUnfinished(unfinished)
    // Some file systems change stamps by themselves, so the bytes decide.
    if (stampOf(stats) !== stamp && !(await this.#isSame(unfinished, stats, entry)))
      throw disturbed()
    const beforeRename = () => {
      if (statOfUnfinished(unfinished).ino !== stats.ino) throw disturbed()
      if (statOf(this.#local.pathOf(names)) !== undefined) throw inTheWay()
    }
    await this.#local.commit(unfinished, names, { attributes, syncsFirst: true, beforeRename })
    this.#files++
    this.#writtenBytes += sizeBytes
  }

  /** By its bytes, because ransomware may keep the size and the time of a file. */
  async #compare({ entry, names }: Item, stats: Stats): Promise<void> {
    if (!(await this.#isSame(this.#local.pathOf(names), stats, entry))) throw inTheWay()
    this.#resumedFiles++
    this.#files++
    this.#showBytes(entry.sizeBytes)
  }

  async #isSame(
    path: string,
    stats: Stats,
    { fileId, sizeBytes }: PlannedFile['entry'],
  ): Promise<boolean> {
    if (!stats.isFile() || stats.size !== sizeBytes) return false
    const file = await open(localPath(path)).catch(() => undefined)
    if (file === undefined) return false
    return this.#source.isIn(fileId!, file, this.#context).finally(() => file.close())
  }

  async #keepIncomplete(
    { entry: { sizeBytes }, path, unfinished, writtenBytes }: PlannedFile,
    missing: MissingParts,
  ): Promise<void> {
    const { missingBytes, nodes = [], reason } = missing
    // An earlier attempt may have got bytes from another source.
    if (missingBytes === sizeBytes && writtenBytes === 0)
      await rm(localPath(unfinished), { force: true })
    this.#showBytes(missingBytes)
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

  #leaveOut({ path }: Pick<Item, 'path'>, reason: string): void {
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

interface OpenFile {
  number: number
  path: string
  file: number
  /** Whether it was changed while it was closed. */
  isDoubted: boolean
  /** Begins after the first write, which follows the opening at once. */
  watch?: WriteWatch
}

/** Writes synchronously, which takes a fraction of the time for small files. Only the last file stays open. */
class PieceWriter {
  /** Of the file that was closed last. */
  lastStamp = DOUBTED
  /** By the numbers of the files that were closed before their end. */
  readonly #stamps: ScratchTable<string>
  #open: OpenFile | undefined

  constructor(stamps: ScratchTable<string>) {
    this.#stamps = stamps
  }

  /**
   * The end of a file sets its size, and closes it. Each file is created only once.
   *
   * @throws DATA_LOSS if it is gone since, EEXIST if somebody else has created it
   */
  async write(piece: FilePiece<PlannedFile>): Promise<void> {
    const left = this.#open?.number
    if (left !== undefined && left !== piece.number)
      await this.#stamps.set(`${left}`, this.#leave())
    this.#open ??= this.#enter(piece)
    const open = this.#open
    if (piece.bytes === undefined) {
      this.#leave(piece.file.entry.sizeBytes)
      return
    }
    const write = () => writePiece(open.file, piece)
    await (open.watch?.own(write) ?? write())
    open.watch ??= new WriteWatch(open.file)
  }

  #enter({ number, file: planned }: FilePiece<PlannedFile>) {
    const path = planned.unfinished
    const stamp = this.#stamps.get(`${number}`) ?? planned.stamp
    const isDoubted = stamp !== undefined && stamp !== stampOf(statOfUnfinished(path))
    const flags = stamp === undefined ? CREATING_FLAGS : UNFINISHED_FLAGS
    return { number, path, isDoubted, file: openSync(localPath(path), flags, NEW_FILE_MODE) }
  }

  /** @returns its stamp, which is taken after the close, because that may set the time */
  #leave(sizeBytes?: number): string {
    const { path, file, watch } = this.#open!
    const isDoubted = this.#open!.isDoubted || watch?.isChanged()
    const { ino, size } = fstatSync(file)
    if (sizeBytes !== undefined && size !== sizeBytes) ftruncateSync(file, sizeBytes)
    this.close()
    const stats = statOf(path)
    this.lastStamp = !isDoubted && stats?.ino === ino ? stampOf(stats) : DOUBTED
    return this.lastStamp
  }

  close(): void {
    const open = this.#open
    this.#open = undefined
    if (open !== undefined) closeSync(open.file)
  }
}

async function writePiece(
  file: number,
  { bytes, offset, file: { writtenBytes } }: FilePiece<PlannedFile> & { bytes: Uint8Array },
): Promise<void> {
  if (offset >= writtenBytes) {
    const writev = async (pieces: Uint8Array[], at: number) => ({
      bytesWritten: writevSync(file, pieces, at),
    })
    return writeSparse({ writev } as Pick<FileHandle, 'writev'>, [bytes], offset)
  }
  // Wrong bytes of an earlier attempt must be overwritten, also with zeros. A write may stop early.
  for (let done = 0; done < bytes.length; )
    done += writevSync(file, [bytes.subarray(done)], offset + done)
}

/** A plan has many rows in the memory, and takes them for small. Extended attributes may be large. */
function restoredPart({ mode, mtimeNs }: FileAttributes): FileAttributes {
  return { mode, mtimeNs }
}

/** Changes if a file is replaced or written. The inode alone would not do: a new file often gets that of a removed one. */
function stampOf({ ino, size, mtimeMs }: Stats): string {
  return `${ino} ${size} ${mtimeMs}`
}

function statOfUnfinished(path: string): Stats {
  const stats = statOf(path)
  if (!stats?.isFile()) throw disturbed()
  return stats
}

function disturbed(): DpsError {
  return new DpsError(
    'DATA_LOSS',
    'its .dps-incomplete file was removed or changed meanwhile; repeat the command',
  )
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

/** A file with this name is taken for that of an earlier attempt, and overwritten. So no other program may use the ending. */
function unfinishedPath(path: string): string {
  return join(dirname(path), fitted(basename(path), '.dps-incomplete'))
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
