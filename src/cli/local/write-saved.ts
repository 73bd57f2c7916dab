/**
 * Restores the files of a cluster that isn't running into a local folder, for `salvage` and
 * `vault restore`.
 *
 * The writer first walks the tree, creates the folders and adds each file to a read plan. It then
 * writes the chunks in the order in which the source stores them, not file by file. A large restore
 * takes several such rounds. Bookkeeping that grows with the number of entries is kept in the
 * source's scratch tables instead of in memory.
 *
 * A restore never replaces an existing file. A file is written as `NAME.dps-incomplete`, and gets
 * its real name only after it has been synced to disk. A file that already exists is compared byte
 * for byte, and reported as skipped if it differs. An interrupted restore can therefore be run
 * again, and doesn't re-read chunks that were already written. A file with missing chunks keeps its
 * `.dps-incomplete` name.
 *
 * An incomplete file may be closed and reopened between chunks, so another program could modify it
 * unnoticed. The writer tracks a stamp (inode, size and modification time) for each one, and
 * verifies the content before the rename if the stamp has changed.
 *
 * Symlinks are created last, so that nothing is written through them. An error that affects a
 * single entry skips that entry, whereas a full or failing disk aborts the restore.
 */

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
import {
  bucketsFolderName,
  fileNameProblem,
  fittedName,
  flatNameOfKey,
  localPath,
  namesOfKey,
  readableName,
} from '../../content/index.js'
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
import { EXIT_PARTIAL } from '../output/errors.js'
import { count, humanBytes, shown } from '../output/format.js'
import { displayPath } from './get-place.js'
import { twinKey, WrittenNames } from './names.js'

/**
 * An entry to restore, with its path in the cluster and its path components relative to the output
 * folder.
 */
interface Item {
  entry: SavedEntry
  path: string
  names: readonly string[]
  /**
   * Set if the entry's parent folders haven't been created yet. If they can't be created, the entry
   * is saved under `otherNames`.
   */
  orphan?: { otherNames?: readonly string[] } | undefined
}

/**
 * A file in the read plan, whose data is written later. `writtenBytes` is the size of the partial
 * file left by an interrupted run.
 */
interface PlannedFile extends Omit<Item, 'entry'> {
  entry: Pick<SavedEntry, 'fileId' | 'sizeBytes'> & { attributes: FileAttributes }
  writtenBytes: number
  /** The temporary local path of the file until it is complete. */
  unfinished: string
  /**
   * The stamp of the partial file left by an interrupted run, if there is one. See {@link stampOf}.
   */
  stamp: string | undefined
}

const TURN_ENTRIES = 64
/**
 * Maximum number of concurrent file commits. The file system can flush concurrent commits together.
 */
const COMMITS_AT_ONCE = 64
const FOLDERS_AT_ONCE = 1000
const DEPTH_MAX = 99_999
const UNFINISHED_FLAGS = constants.O_RDWR | (constants.O_NOFOLLOW ?? 0)
const CREATING_FLAGS = UNFINISHED_FLAGS | constants.O_CREAT | constants.O_EXCL
/**
 * Placeholder stamp for a file that another program may have modified. It never matches a real
 * stamp.
 */
const DOUBTED = 'doubted'

/**
 * Restores saved files into a local folder. It creates the folders and a read plan first, and then
 * writes the chunks in source order. A file gets its final name once all of it is on disk. Existing
 * files are never replaced, and a repeated run doesn't re-read chunks that were already written.
 */
export class SavedFilesWriter {
  readonly #context: CommandContext
  readonly #source: SavedFiles
  readonly #out: string
  readonly #links: ScratchTable<Item>
  /** The folders whose attributes are set at the end, deepest first. */
  readonly #folders: ScratchTable<{
    names: readonly string[]
    attributes?: FileAttributes | undefined
  }>
  /**
   * The local paths claimed so far, indexed by `twinKey`. For a planned file, `round` is the number
   * of the read plan that writes it.
   */
  readonly #claims: ScratchTable<{ path: string; round?: number }>
  /**
   * Entries that are postponed until the current read plan has been written, because their names
   * may collide with a file in that plan. The file system reveals a collision only once that file
   * exists.
   */
  #postponed: ScratchTable<Item>
  #plan: ReadPlan<PlannedFile>
  #round = 0
  readonly #local: LocalWriter
  readonly #turn = yieldEvery(TURN_ENTRIES)
  readonly #incomplete: string[] = []
  readonly #leftOut: string[] = []
  #bucketsFolder = ''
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
   * Restores the given paths, each under its full path inside the output folder.
   *
   * @param allowsAnyLink whether to create symlinks that point outside the output folder
   * @throws NOT_FOUND if a path doesn't exist, in which case nothing is written
   */
  async write(paths: readonly string[], { allowsAnyLink = false } = {}): Promise<void> {
    const tops = paths.map((path) => ({ path, entry: this.#source.stat(path) }))
    this.#bucketsFolder = await bucketsFolderName((name) => this.#exists(`/${name}`))
    if (paths.includes('/')) this.#totalBytes = this.#source.sizeBytes
    this.#context.progress.start('writing')
    await mkdir(localPath(this.#out), { mode: NEW_FOLDER_MODE, recursive: true }).catch((error) => {
      throw localError(this.#out, error)
    })
    for (const { path, entry } of tops) {
      const item = { entry, path, names: this.#localNames(path), orphan: {} }
      await this.#guarded(item, () => (path === '/' ? this.#children(item) : this.#entry(item)))
    }
    await this.#writePlanned()
    while (this.#postponed.size > 0) {
      const items = this.#postponed
      this.#postponed = this.#source.table()
      for await (const item of items.values()) await this.#guarded(item, () => this.#entry(item))
      await this.#writePlanned()
    }
    // Create symlinks last, so that nothing is written through them.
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

  #exists(path: string): boolean {
    try {
      this.#source.stat(path)
      return true
    } catch {
      // An entry whose record is unreadable can't be restored, so it doesn't need its name.
      return false
    }
  }

  /** Maps a cluster path to local path components. */
  #localNames(path: string): string[] {
    const [first = '', key] = namesOfPath(path)
    const bucket = nameOfS3Bucket(first)
    if (bucket === undefined) return namesOfPath(path)
    return [this.#bucketsFolder, bucket, ...(key === undefined ? [] : namesOfKey(key))]
  }

  /**
   * Restores the entries of a folder. Files come before subfolders, because a vault packs their
   * manifests in that order.
   *
   * @param isNew true if this run created the folder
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
        item.names = this.#localNames(own)
        // A bucket can contain both `a` and `a/b`, which a file system can't, so provide a fallback
        // name.
        item.orphan = { otherNames: [...names, flatNameOfKey(entry.name)] }
      }
      if (entry.kind !== 'directory') await this.#guarded(item, () => this.#entry(item, isNew))
      else if (!isUploadPath(own) && !this.#source.excludedPaths.includes(own)) folders.push(item)
      if (this.#plan.isFull) await this.#writePlanned()
    }
    for (const item of folders) await this.#guarded(item, () => this.#entry(item))
  }

  /**
   * Runs `work` for one entry. If it fails with an error that affects only this entry, records the
   * entry as skipped and returns false.
   */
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

  /**
   * Restores one entry: creates a folder, plans or compares a file, or queues a symlink.
   *
   * @param isInNewFolder skips the check for leftovers of an earlier run. A file that another
   *   program creates there is still detected when it is written
   */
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
   * Reserves the local paths of an entry, and checks them for name collisions.
   *
   * @param unfinished the temporary path, for a file that is about to be added to the plan
   * @returns false if the entry must wait until the files in the current plan have been written
   * @throws ALREADY_EXISTS if the file system treats its name as identical to that of an earlier
   *   entry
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

  /**
   * Creates the parent folders of a path. Returns false if a parent has an invalid name, or if
   * something other than a folder is in its place.
   */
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

  /**
   * Adds a file to the read plan, reusing the data that an earlier run has written.
   *
   * @param stats the stats of the partial file, if it exists
   */
  async #planFile(item: Item, unfinished: string, stats: Stats | undefined): Promise<void> {
    const { fileId, sizeBytes, attributes } = item.entry
    // An earlier run may have been interrupted after setting the final mode, which may not allow
    // writing.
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
          // The error is thrown later, when this commit is awaited.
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
    // Some file systems change stamps on their own, so compare the content before failing.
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

  /**
   * Counts an existing file as restored if it has the right content, and throws otherwise. It
   * compares bytes because ransomware can preserve a file's size and modification time.
   */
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
    // Delete the partial file only if it has no data. An earlier run may have recovered some from
    // another source.
    if (missingBytes === sizeBytes && writtenBytes === 0)
      await rm(localPath(unfinished), { force: true })
    this.#showBytes(missingBytes)
    if (this.#context.json)
      this.#context.value({ event: 'incomplete', path, sizeBytes, ...missing })
    const parts = [
      `${shown(readableName(path))}: ${humanBytes(missingBytes)} of ${humanBytes(sizeBytes)} are missing`,
      reason,
      nodes.length > 0 && `it was also stored on: ${nodes.join(', ')}`,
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

  /** Prints the incomplete and skipped entries and a summary, and returns the exit code. */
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
      const before = this.#resumedFiles > 0 ? `, ${this.#resumedFiles} of them already there` : ''
      context.line(`saved ${count(this.#files, 'file')} to ${place}${before}`)
      if (incomplete > 0) context.line(`${count(incomplete, 'file')} incomplete`)
      if (leftOut > 0) context.line(`${count(leftOut, 'entry', 'entries')} skipped`)
    }
    return incomplete + leftOut > 0 ? EXIT_PARTIAL : 0
  }
}

interface OpenFile {
  number: number
  path: string
  file: number
  /** Whether the file may have been modified by another program while it was closed. */
  isDoubted: boolean
  /**
   * Detects writes by other programs. It is created after our first write, which happens
   * immediately after the file is opened.
   */
  watch?: WriteWatch
}

/**
 * Writes pieces of planned files, keeping only the most recent file open. It uses synchronous I/O,
 * which is much faster for small files.
 */
class PieceWriter {
  /** The stamp of the most recently closed file. */
  lastStamp = DOUBTED
  /** The stamps of files that were closed before they were complete, indexed by file number. */
  readonly #stamps: ScratchTable<string>
  #open: OpenFile | undefined

  constructor(stamps: ScratchTable<string>) {
    this.#stamps = stamps
  }

  /**
   * Writes one piece of a file. The final piece, which has no data, sets the file's size and closes
   * it. Each file is created only once.
   *
   * @throws DATA_LOSS if the file has disappeared since it was created, or EEXIST if another
   *   program created it first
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
    await (open.watch?.runOwnWrite(write) ?? write())
    open.watch ??= new WriteWatch(open.file)
  }

  #enter({ number, file: planned }: FilePiece<PlannedFile>) {
    const path = planned.unfinished
    const stamp = this.#stamps.get(`${number}`) ?? planned.stamp
    const isDoubted = stamp !== undefined && stamp !== stampOf(statOfUnfinished(path))
    const flags = stamp === undefined ? CREATING_FLAGS : UNFINISHED_FLAGS
    return { number, path, isDoubted, file: openSync(localPath(path), flags, NEW_FILE_MODE) }
  }

  /**
   * Closes the open file and returns its stamp. The stamp is taken after closing, because closing
   * may update the modification time.
   */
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
  // Overwrite any wrong bytes from an earlier run, even with zeros, so this can't be a sparse
  // write. Loop because a write may be partial.
  for (let done = 0; done < bytes.length; )
    done += writevSync(file, [bytes.subarray(done)], offset + done)
}

/**
 * Extracts the attributes that a restore applies: mode and modification time. Extended attributes
 * are dropped because they can be large, and a read plan keeps many entries in memory.
 */
function restoredPart({ mode, mtimeNs }: FileAttributes): FileAttributes {
  return { mode, mtimeNs }
}

/**
 * Returns a stamp that changes when a file is replaced or written to. The inode number alone isn't
 * enough, because new files often reuse the inodes of deleted ones.
 */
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
    'its .dps-incomplete file was removed or modified during the restore; run the command again',
  )
}

/**
 * Returns the temporary path for an incomplete file. An existing file with this name is assumed to
 * be from an earlier run and is overwritten, so the suffix must be one that no other program uses.
 */
function unfinishedPath(path: string): string {
  return join(dirname(path), fittedName(basename(path), '.dps-incomplete'))
}

/**
 * Checks whether an error affects only one entry, such as a name or size that the file system
 * rejects. A full or failing disk affects all files.
 */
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
