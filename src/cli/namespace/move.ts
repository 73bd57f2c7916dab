/**
 * Implements `put -r --move`, which imports a folder that is larger than the free space. It works
 * in batches that fit: each batch is uploaded and verified, and its originals are deleted to free
 * space for the next one.
 *
 * Because this deletes the user's files, an original is deleted only if all of the following hold:
 *
 * 1. The drive has returned identical bytes for the file's path, and still has that version there.
 * 2. The file is stored on two disks, or on a disk and in a vault (see {@link CopyVerifier}). With
 *    `--force`, one disk is enough.
 * 3. The original has not changed since it was listed, has no other hard links, and is not open in
 *    any program.
 *
 * The move keeps no persistent state and never replaces an existing entry in the drive. An
 * interrupted move can therefore simply be run again: a file that is already in the drive skips the
 * upload, but still goes through every check. Anything that can't be moved is left in place and
 * reported.
 */
import { createHash } from 'node:crypto'
import { createReadStream, lstatSync, rmdirSync, unlinkSync } from 'node:fs'
import { lstat, mkdir, readdir, realpath } from 'node:fs/promises'
import { basename, join, posix } from 'node:path'
import {
  type Chunker,
  type PathEntry,
  type PutEvent,
  VERIFIED_FILES_MAX,
} from '../../api-protocol/index.js'
import {
  DpsError,
  delay,
  forEachConcurrently,
  Limit,
  shellWord,
  toDpsError,
} from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { isText, localPath, readableName } from '../../content/index.js'
import { type FoundEntry, folderEntries, readTarget } from '../../ingest/index.js'
import { openFiles } from '../../localfs/index.js'
import type { CommandContext } from '../api/context.js'
import { RetryingNode } from '../api/retrying-node.js'
import { incompleteStreamError } from '../api/unfinished.js'
import { EXIT_PARTIAL } from '../output/errors.js'
import { count, entries, humanBytes, shown } from '../output/format.js'
import { confirmLoss, isInteractive } from '../questions.js'
import { CopyVerifier } from './copy-verifier.js'
import { freeBytesAt, type ImportSize, importText } from './import-size.js'
import { MoveSource } from './move-source.js'
import { BATCHED_BYTES_MAX } from './put-batches.js'
import { Uploader, type UploadItem } from './uploader.js'

/**
 * Maximum size, in bytes, of one batch. Larger batches need fewer backups, but an interrupted batch
 * has to be read again from the start.
 */
const BATCH_BYTES_MAX = 8 * 2 ** 30
/**
 * Maximum fraction of the free space that one batch may use. The rest is left for other writers.
 */
const BATCH_SHARE = 1 / 3
const FILES_AT_ONCE = 8
/** Number of concurrent lookups in the drive. They share one connection. */
const LOOKUPS_AT_ONCE = 64
/**
 * Resolution of FAT timestamps, in milliseconds. A write that happens at least this long after a
 * file was listed is guaranteed to change its mtime.
 */
const TIME_STEP_MS = 2000
const PAUSE_MS = { first: 500, noted: 4000, max: 60_000 }
/** Number of consecutive files that may fail for lack of space before the move is aborted. */
const FULL_FILES_MAX = 10
/**
 * Error codes that affect only a single entry, so the move continues with the remaining entries.
 */
const OF_ONE_ENTRY = [
  'ABORTED',
  'ALREADY_EXISTS',
  'DATA_LOSS',
  'FAILED_PRECONDITION',
  'INVALID_ARGUMENT',
  'NOT_FOUND',
  'PERMISSION_DENIED',
]

export interface MoveInit {
  /** Absolute path of the local folder. */
  local: string
  /** Destination path of the folder in the drive. */
  path: string
  /** Storage policy and chunking options for the files. */
  storage: { policy: string; chunkSizeBytes: number; chunker: Chunker }
  /** Accepts a copy on a single disk. Without a terminal, it also implies `yes`. */
  force: boolean
  yes: boolean
  quiet: boolean
}

/**
 * An item that exists in the drive with the same size or symlink target. File contents are compared
 * in a later step.
 */
interface Stored extends UploadItem {
  cid: string
  version: number
  /** True if this move created the entry, false if it was already in the drive. */
  isNew: boolean
}

interface Batch {
  /** The files and symlinks in the batch. */
  items: UploadItem[]
  /** The folders that have been listed completely. Children come before their parents. */
  folders: (UploadItem & { isNew: boolean })[]
  sizeBytes: number
  bytesMax: number
}

/**
 * Asks for confirmation, then moves the contents of a local folder into the drive. The folder
 * itself is not removed.
 *
 * @returns the exit code, which is 3 if some entries were left in place
 * @throws FAILED_PRECONDITION if the folder must not be emptied, no second copy is possible, or the
 *   user declines
 * @throws RESOURCE_EXHAUSTED if the drive is full
 */
export async function moveFolder(context: CommandContext, init: MoveInit): Promise<number> {
  const { path, force, yes } = init
  const { signal } = context
  const { client } = await context.running()
  const node = new RetryingNode(context, client)
  const proof = new CopyVerifier(context, node, force)
  const source = new MoveSource(await realpath(init.local))
  context.progress.waiting('measuring the folder')
  const size = await source.check(signal)
  await proof.checkPossible(path)
  const freeBytes = await freeBytesAt(client, path, { policy: init.storage.policy, signal })
  const copies = force
    ? 'it is stored on one disk'
    : 'it is stored on two disks, or on a disk and in a backup'
  await confirmLoss(context, {
    warning: `${importText(size, freeBytes)}. Each file will be deleted from ${shown(readableName(source.root))} once ${copies}. Extended attributes and ACLs are not preserved`,
    force: yes || (force && !isInteractive(context)),
    hint: 'to continue, add --yes',
  })
  const uploading = new RetryingNode(context, client)
  await uploading.notePosition(path)
  // There is no pass, so that a single `undo` can't take back files whose originals are all gone.
  const uploader = new Uploader(context, uploading, {
    storage: init.storage,
    pass: '',
    forceRead: true,
  })
  try {
    return await new FolderMove({ context, node, proof, source, uploader }, { ...init, size }).run()
  } finally {
    uploader.close()
  }
}

interface FolderMoveComponents {
  context: CommandContext
  node: RetryingNode
  proof: CopyVerifier
  source: MoveSource
  uploader: Uploader
}

class FolderMove {
  readonly #context: CommandContext
  readonly #node: RetryingNode
  readonly #proof: CopyVerifier
  readonly #source: MoveSource
  readonly #uploader: Uploader
  readonly #lookups = new Limit(LOOKUPS_AT_ONCE)
  readonly #largeFiles = new Limit(FILES_AT_ONCE)
  readonly #init: MoveInit & { size: ImportSize }
  readonly #call: { signal: AbortSignal }
  readonly #sums = { files: 0, sizeBytes: 0, kept: 0 }
  #batch!: Batch
  #storedBytes = 0
  #fullFiles = 0
  /**
   * Cached result of {@link #checkSeparate}. It is reset for each batch, because a check that
   * failed on a full disk may succeed once space has been freed.
   */
  #separation: Promise<void> | undefined

  constructor(
    { context, node, proof, source, uploader }: FolderMoveComponents,
    init: MoveInit & { size: ImportSize },
  ) {
    this.#context = context
    this.#node = node
    this.#proof = proof
    this.#source = source
    this.#uploader = uploader
    this.#init = init
    this.#call = { signal: context.signal }
  }

  async run(): Promise<number> {
    const context = this.#context
    const { path, quiet } = this.#init
    const local = this.#source.root
    await this.#checkNoExpiry([path])
    const root = { local, path, stats: await lstat(local, { bigint: true }) }
    context.progress.start('moving')
    await this.#beginBatch()
    await this.#list(root, await this.#makeFolder(root))
    await this.#moveBatch()
    context.progress.clear()
    const { files, sizeBytes, kept } = this.#sums
    if (context.json) context.value({ event: 'summary', path, ...this.#sums })
    else {
      if (!quiet) context.printSummary(`moved ${count(files, 'file')}, ${humanBytes(sizeBytes)}`)
      if (kept > 0) context.note(`left ${entries(kept)} in ${shown(readableName(local))}`)
    }
    return kept > 0 ? EXIT_PARTIAL : 0
  }

  /**
   * Recursively adds a folder's entries to the current batch, and moves the batch whenever it is
   * full.
   */
  async #list(folder: UploadItem, isNew: boolean): Promise<void> {
    // Check again, because during a long move a folder may appear that the initial scan didn't see.
    await this.#source.checkFolder(folder.local)
    const listed = await this.#orKeep(folder, () => folderEntries(folder.local, this.#call))
    for await (const entry of listed ?? []) {
      if ('error' in entry) {
        this.#keep({ local: entry.path }, toDpsError(entry.error).message)
        continue
      }
      const { name, stats } = entry
      // Skip the probe folder, which an interrupted move may have left behind.
      if (name === PROBE_NAME) continue
      const item = { local: entry.path, path: posix.join(folder.path, name), stats }
      const obstacle = this.#obstacleOf(entry)
      if (obstacle !== undefined) this.#keep(item, obstacle)
      else if (stats.isDirectory()) {
        const isMade = await this.#orKeep(item, () => this.#makeFolder(item))
        if (isMade !== undefined) await this.#list(item, isMade)
      } else {
        const { items, sizeBytes } = this.#batch
        const isFull =
          items.length >= VERIFIED_FILES_MAX ||
          sizeBytes + Number(stats.size) > this.#batch.bytesMax
        if (isFull && stats.isFile() && items.length > 0) {
          await this.#moveBatch()
          await this.#beginBatch()
        }
        this.#batch.items.push(item)
        this.#batch.sizeBytes += Number(stats.size)
      }
    }
    this.#batch.folders.push({ ...folder, isNew })
  }

  #obstacleOf(entry: FoundEntry): string | undefined {
    const { name, stats } = entry
    if (!isText(name)) return 'its name is not valid UTF-8'
    if (this.#source.isMountPoint(entry)) return 'another file system is mounted there'
    if (stats.isDirectory()) return undefined
    if (!stats.isFile() && !stats.isSymbolicLink())
      return 'it is not a regular file, folder or symlink'
    return stats.nlink > 1n ? 'it has other hard links' : undefined
  }

  /** Creates a folder in the drive. Returns false if it already exists. */
  async #makeFolder(folder: UploadItem): Promise<boolean> {
    if ((await this.#find(folder.path))?.kind === 'directory') return false
    return !(await this.#uploader.folder(folder)).replaced
  }

  async #beginBatch(): Promise<void> {
    const { path, storage } = this.#init
    this.#source.refresh()
    this.#separation = undefined
    const freeBytes = await this.#node.call((client) =>
      freeBytesAt(client, path, { policy: storage.policy, ...this.#call }),
    )
    const bytesMax = Math.min(BATCH_BYTES_MAX, (freeBytes ?? Infinity) * BATCH_SHARE)
    this.#batch = { items: [], folders: [], sizeBytes: 0, bytesMax }
  }

  async #moveBatch(): Promise<void> {
    const { items, folders } = this.#batch
    this.#proof.resetMetadataCoverage()
    let unfitting = await this.#move(items)
    // Retry the files that didn't fit, because moving the others has freed space.
    for (let before = items.length; unfitting.size > 0 && unfitting.size < before; ) {
      before = unfitting.size
      unfitting = await this.#move([...unfitting.keys()])
    }
    // Files that don't fit together may fit one at a time.
    for (const item of unfitting.keys()) {
      const error = (await this.#move([item])).get(item)
      if (error === undefined) continue
      if (++this.#fullFiles >= FULL_FILES_MAX) throw error
      this.#keep(item, `it doesn't fit: ${error.message}`)
    }
    // Restore the mtimes of the folders, which changed whenever an entry was added.
    const made = folders.filter(({ isNew }) => isNew)
    await forEachConcurrently(Infinity, made, (folder) =>
      this.#orKeep(folder, () => this.#uploader.restore(folder)),
    )
    for (const { local, path } of folders) {
      if (local === this.#source.root) continue
      if (this.#proof.isMetadataReplicated(path)) removeIfEmpty(local)
      else if (await isEmpty(local)) this.#keep({ local }, UNPROVEN)
    }
  }

  /**
   * Uploads, verifies and deletes the given items. Returns the ones that didn't fit in the drive,
   * each with its error.
   */
  async #move(items: readonly UploadItem[]): Promise<Map<UploadItem, DpsError>> {
    const unfitting = new Map<UploadItem, DpsError>()
    const comparesFromMs = performance.now() + TIME_STEP_MS
    const stored: Stored[] = []
    // The uploader limits the bytes in flight, and needs many small files at once to batch them.
    await forEachConcurrently(Infinity, this.#withoutOpen(items), async (item) => {
      try {
        const result = await this.#orKeep(item, () => this.#store(item))
        if (result !== undefined) stored.push(result)
      } catch (thrown) {
        const error = toDpsError(thrown)
        if (error.code !== 'RESOURCE_EXHAUSTED') throw thrown
        unfitting.set(item, error)
      }
    })
    if (stored.length === 0) return unfitting
    await delay(Math.max(0, comparesFromMs - performance.now()), this.#call)
    const equal = await this.#filter(stored, (item) => this.#compare(item))
    await this.#removeWhenProven(equal.filter(({ stats }) => stats.isFile()))
    const links = await this.#filter(
      equal.filter(({ stats }) => stats.isSymbolicLink()),
      async ({ path }) => {
        if (!this.#proof.isMetadataReplicated(path)) throw obstacle(UNPROVEN)
      },
    )
    await this.#remove(links)
    return unfitting
  }

  /**
   * Uploads an item, unless the drive already has an entry at its path. Throws if the entry in the
   * drive differs in kind, size or symlink target.
   */
  async #store(item: UploadItem): Promise<Stored> {
    const found = await this.#find(item.path)
    let failure: unknown
    if (found === undefined) {
      await (item.stats.isFile() ? this.#putFile(item) : this.#putSymlink(item)).catch((error) => {
        // An interrupted attempt may have stored the item after all. The comparison will tell.
        if (!OF_ONE_ENTRY.includes(toDpsError(error).code)) throw error
        failure = error
      })
    }
    const isNew = found === undefined && failure === undefined
    const entry = found ?? (await this.#find(item.path))
    if (entry === undefined) throw failure ?? obstacle(`${item.path} was removed from the drive`)
    this.#storedBytes += Number(item.stats.size)
    this.#context.progress.update(this.#storedBytes, this.#init.size.sizeBytes)
    const isSame = item.stats.isFile()
      ? entry.kind === 'file' && entry.sizeBytes === Number(item.stats.size)
      : entry.kind === 'symlink' && entry.target === (await readTarget(item.local))
    const stored = { ...item, cid: entry.cid, version: entry.version, isNew }
    if (!isSame) throw await this.#difference(stored)
    return stored
  }

  /** Stores a file. The node reads a large one itself if it can, and small ones go in batches. */
  async #putFile(item: UploadItem): Promise<void> {
    const { local, path, stats } = item
    if (stats.size > BATCHED_BYTES_MAX) {
      const options = { ...this.#init.storage, path, version: 0, forceRead: true }
      const source = { path: local, dev: String(stats.dev), ino: String(stats.ino) }
      const put = ({ namespace }: ApiClient) =>
        namespace.putPath({ ...options, source }, this.#call)
      try {
        return await this.#largeFiles.run(() => awaitSummary(this.#node.stream(put)))
      } catch (error) {
        if (toDpsError(error).reason !== 'NEEDS_UPLOAD') throw error
      }
    }
    await this.#uploader.file(item, { version: 0, mayExist: false })
  }

  async #putSymlink(item: UploadItem): Promise<void> {
    const target = await readTarget(item.local)
    if (!isText(target)) throw obstacle('its target is not valid UTF-8')
    await this.#uploader.symlink(item, target, { version: 0 })
  }

  /**
   * Reads a file from both the drive and the source folder, and compares the SHA-256 hashes.
   *
   * @throws FAILED_PRECONDITION if they differ
   */
  async #compare(item: Stored): Promise<void> {
    if (!item.stats.isFile()) return
    const { path, cid, local } = item
    const theirs = await this.#node.call(async (client) =>
      hashOf((await client.downloadPath(path, { cid, ...this.#call })).body),
    )
    const ours = await hashOf(createReadStream(localPath(local), { highWaterMark: 2 ** 20 }))
    if (ours !== theirs) throw await this.#difference(item)
  }

  /**
   * Deletes each original once its copies have been verified. Waits, with exponential backoff, for
   * files that can still get a second copy.
   */
  async #removeWhenProven(files: readonly Stored[]): Promise<void> {
    let waiting = files
    for (let pauseMs = PAUSE_MS.first; waiting.length > 0; ) {
      this.#context.progress.waiting('verifying the copies')
      const proven = await this.#proof.verify(waiting)
      await this.#remove([...proven])
      waiting = waiting.filter((file) => !proven.has(file))
      if (waiting.length === 0) break
      const isPossible = await this.#proof.possiblePaths()
      waiting = await this.#filter(waiting, async (file) => {
        if (!isPossible(file.path)) throw obstacle(`no backup includes ${file.path}`)
        await this.#checkInDrive(file)
      })
      if (waiting.length === 0) break
      if (pauseMs === PAUSE_MS.noted) {
        // With `--force`, no second copy is expected, so waiting longer won't help.
        if (this.#init.force) {
          for (const file of waiting) this.#keep(file, "its copy in the drive can't be read back")
          break
        }
        this.#context.note(this.#proof.pauseText(waiting[0]!))
      }
      await delay(pauseMs, this.#call)
      pauseMs = Math.min(PAUSE_MS.max, 2 * pauseMs)
    }
    this.#context.progress.start('moving')
  }

  async #remove(items: readonly Stored[]): Promise<void> {
    if (items.length === 0) return
    await this.#checkNoExpiry(items.map(({ path }) => posix.dirname(path)))
    const current = await this.#filter(
      items,
      async (item) => {
        if (!item.isNew) await this.#checkSeparate()
        await this.#checkInDrive(item)
      },
      LOOKUPS_AT_ONCE,
    )
    for (const item of this.#withoutOpen(current)) {
      this.#call.signal.throwIfAborted()
      try {
        // The check and the unlink are synchronous, to minimise the window for a race with a
        // writer.
        if (hasChanged(item)) throw await this.#difference(item)
        unlinkSync(localPath(item.local))
      } catch (error) {
        this.#keep(item, toDpsError(error).message)
        continue
      }
      this.#noteMoved(item)
    }
  }

  /**
   * Checks that the source folder is not the drive's own WebDAV or Samba share. If it were, an
   * entry that is "already in the drive" would be the original itself. The check creates a probe
   * folder in the source and tests whether it appears in the drive.
   *
   * @throws FAILED_PRECONDITION if the source is the drive itself, or the error from `mkdir` if the
   *   probe can't be created
   */
  #checkSeparate(): Promise<void> {
    const probe = async () => {
      const local = join(this.#source.root, PROBE_NAME)
      await mkdir(localPath(local), { recursive: true })
      const found = await this.#find(posix.join(this.#init.path, PROBE_NAME)).finally(() =>
        removeIfEmpty(local),
      )
      if (found !== undefined) throw obstacle('the folder is a share or mount of the drive itself')
    }
    this.#separation ??= probe()
    return this.#separation
  }

  /**
   * Checks that the drive still has this version of the entry, and that it is stored on the drive's
   * own disks rather than only in a vault.
   *
   * @throws FAILED_PRECONDITION otherwise
   */
  async #checkInDrive({ path, version }: Stored): Promise<void> {
    const { entry, vault } = await this.#stat(path)
    if (entry?.version !== version) throw obstacle(`${path} has changed in the drive`)
    if (vault !== undefined) throw obstacle(`${path} is stored only in the vault ${vault}`)
  }

  #stat(path: string) {
    return this.#lookups.run(() =>
      this.#node.call(({ namespace }) => namespace.statPath({ path }, this.#call)),
    )
  }

  /**
   * Returns the entry at a path in the drive, or undefined if there is none.
   *
   * @throws FAILED_PRECONDITION if the entry is set to expire
   */
  async #find(path: string): Promise<PathEntry | undefined> {
    const { entry } = await this.#stat(path).catch((error) => {
      if (toDpsError(error).code !== 'NOT_FOUND') throw error
      return { entry: undefined }
    })
    if (!entry?.expiresAtMs) return entry
    throw new DpsError('FAILED_PRECONDITION', `${path} is set to expire from the drive`, {
      hint: `to keep it, run: dps-node expire ${shellWord(path)} never`,
    })
  }

  /**
   * Checks that none of these folders or their ancestors is set to expire.
   *
   * @throws FAILED_PRECONDITION otherwise
   */
  async #checkNoExpiry(folders: readonly string[]): Promise<void> {
    const all = new Set(folders)
    for (const folder of all) all.add(posix.dirname(folder))
    await forEachConcurrently(
      LOOKUPS_AT_ONCE,
      [...all],
      async (path) => void (await this.#find(path)),
    )
  }

  #withoutOpen<T extends UploadItem>(items: readonly T[]): T[] {
    const isOpen = openFiles()
    return items.filter((item) => {
      if (!isOpen(basename(item.local), item.stats.ino)) return true
      this.#keep(item, 'it is open in another program')
      return false
    })
  }

  /** Returns the items that pass a check. The others are left in place and reported. */
  async #filter(
    items: readonly Stored[],
    check: (item: Stored) => Promise<void>,
    atOnce = FILES_AT_ONCE,
  ) {
    const passed = new Set<Stored>()
    await forEachConcurrently(atOnce, items, async (item) => {
      await this.#orKeep(item, () => check(item).then(() => passed.add(item)))
    })
    return items.filter((item) => passed.has(item))
  }

  /**
   * Runs a step for one entry. If the step fails with an error specific to that entry, the entry is
   * left in place and reported, and the result is undefined. Other errors are rethrown.
   */
  async #orKeep<T>(item: { local: string }, step: () => Promise<T>): Promise<T | undefined> {
    try {
      return await step()
    } catch (error) {
      this.#call.signal.throwIfAborted()
      const { code, message } = toDpsError(error)
      const isLocal = error instanceof Error && 'syscall' in error && 'path' in error
      if (!isLocal && !OF_ONE_ENTRY.includes(code)) throw error
      this.#keep(item, message)
      return undefined
    }
  }

  /**
   * Returns an error that explains why the original and the drive's entry differ.
   *
   * If the original has changed and this move created the copy, the copy is moved to the trash.
   * Otherwise the stale copy could be mistaken for the file, and would block the next move.
   */
  async #difference(item: Stored): Promise<DpsError> {
    const { path, version, isNew } = item
    if (!hasChanged(item))
      return obstacle(
        `a different file already exists at ${path} in the drive; remove or rename one of them`,
      )
    if (isNew)
      await this.#node.call(({ namespace }) => namespace.removePath({ path, version }, this.#call))
    return obstacle('it changed during the move')
  }

  #keep({ local }: { local: string }, reason: string): void {
    const context = this.#context
    const source = readableName(local)
    this.#sums.kept++
    if (context.json) context.value({ event: 'kept', source, reason })
    else context.noteAsIs(shown(`kept ${source}: ${reason}`))
  }

  #noteMoved({ path, cid, stats }: Stored): void {
    const context = this.#context
    const sizeBytes = stats.isFile() ? Number(stats.size) : 0
    if (stats.isFile()) this.#sums.files++
    this.#sums.sizeBytes += sizeBytes
    this.#fullFiles = 0
    if (context.json) context.value({ event: 'moved', path, cid: cid || null, sizeBytes })
    else if (!this.#init.quiet) context.line(`moved ${shown(path)}`)
    else if (cid !== '') context.line(cid)
  }
}

const UNPROVEN = 'it was copied, but could not be confirmed to be on a second disk'
const PROBE_NAME = '.dps-move-probe'

function obstacle(reason: string): DpsError {
  return new DpsError('FAILED_PRECONDITION', reason)
}

/**
 * Checks whether a local entry has changed since it was listed. This also detects a new hard link,
 * which changes `ctime`.
 */
function hasChanged({ local, stats }: UploadItem): boolean {
  const now = lstatSync(localPath(local), { bigint: true })
  const fields = ['dev', 'ino', 'size', 'mtimeNs', 'ctimeNs', 'nlink'] as const
  return fields.some((field) => now[field] !== stats[field])
}

async function isEmpty(folder: string): Promise<boolean> {
  return (await readdir(localPath(folder)).catch(() => undefined))?.length === 0
}

function removeIfEmpty(folder: string): void {
  try {
    rmdirSync(localPath(folder))
  } catch {
    // The folder still has skipped or new entries, or is in use.
  }
}

async function awaitSummary(events: AsyncIterable<PutEvent>): Promise<void> {
  let isDone = false
  for await (const { event } of events) {
    // A file that changed during the upload is stored anyway. The caller detects the change.
    if (event.case === 'notice' && event.value.code !== 'CHANGED')
      throw obstacle(event.value.message)
    isDone ||= event.case === 'summary'
  }
  if (!isDone) throw incompleteStreamError()
}

async function hashOf(pieces: AsyncIterable<Uint8Array>): Promise<string> {
  const hash = createHash('sha256')
  for await (const piece of pieces) hash.update(piece)
  return hash.digest('hex')
}
