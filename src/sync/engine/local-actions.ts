/**
 * Executes the sync actions that change the local folder.
 *
 * The user and other programs may change the folder at any time, and there are no locks. Each
 * action therefore checks that the entry and its parent folder still match the tree immediately
 * before changing them, using synchronous calls to keep the race window small. On a mismatch the
 * action fails with ABORTED, and the engine rescans and plans again.
 *
 * These rules protect the user's data:
 *
 * - A file is rehashed before it is removed or replaced, because its content can change without its
 *   size or times changing. A file that is known to be open for writing is left alone.
 * - Removed and replaced files go to the local trash. An eviction deletes a file directly, but only
 *   after both copies have been verified.
 * - A download is written to the incoming folder, checked against the remote size and hash, and
 *   only then renamed into place. A partial download of a large file is kept so that it can be
 *   resumed.
 * - A file that replaces another one stays private until it is complete, and then inherits the old
 *   file's permissions.
 *
 * Large downloads reserve their disk space in advance, so that two of them never count on the same
 * free space, and `RESERVE_BYTES` are left free.
 */
import { createHash } from 'node:crypto'
import {
  type AbortOptions,
  DpsError,
  humanBytes,
  type MonotonicClock,
  raceSignal,
} from '../../base/index.js'
import {
  changed,
  isCopyBy,
  isSameContent,
  originalName,
  recordAction,
  type Side,
  type SyncAction,
  type SyncItem,
  type SyncTree,
  wantedEntry,
  withExecutable,
} from '../plan/index.js'
import { IGNORE_FILE, isJunkFile } from './filter.js'
import type { IgnoreRules } from './ignore-rules.js'
import {
  checkSmallFile,
  concurrentChangeError,
  type DiskTraits,
  isSameStamp,
  type LocalFolder,
  STILL_OPEN,
  type Stamp,
} from './local-folder.js'
import { type StaleFolders, setSnapshot, setStamp, stampOf } from './local-scan.js'
import { isSidecar } from './nas-files.js'
import type { DiskFile, Pieces, RemoteVersion, SyncRemote, SyncTrash } from './ports.js'
import type { PairFacts } from './state.js'

/**
 * Free space, in bytes, that downloads leave on the disk so that the pair's database and other
 * programs can still write.
 */
const RESERVE_BYTES = 16 * 1024 * 1024
/**
 * Time, in milliseconds, for which the list of open files is cached, because building it takes
 * longer than replacing a small file.
 */
const OPEN_FILES_MS = 250

/** Disk space reserved for a download. */
export interface DiskClaim {
  missingBytes(): number
  /**
   * False while space is still being freed for the download. Until then it may turn out not to fit,
   * so it must not block small files.
   */
  isGranted: boolean
}

export interface LocalActionsComponents {
  tree: SyncTree
  local: LocalFolder
  ignoreRules: Pick<IgnoreRules, 'beforePatternsChange' | 'beforeMove'>
  remote: Pick<SyncRemote, 'download' | 'isEqual' | 'hash'>
  trash: SyncTrash
  facts: Pick<PairFacts, 'seen'>
  clock: MonotonicClock
  traits: DiskTraits
  stale: StaleFolders
  /** Collects the folders from which entries were removed. */
  touched: Set<SyncItem>
  /** The large downloads in progress, with their space reservations. */
  downloads: Map<Promise<void>, DiskClaim>
  /**
   * Waits until the transfer may modify the sync tree; see `TransferScope`. Set only for large
   * files.
   */
  inTurn: (() => Promise<void>) | undefined
  onBytes(bytes: number): void
}

/** Returns the path, id and version that identify an item's remote entry as it was last seen. */
export function remoteVersionOf(tree: SyncTree, item: SyncItem): RemoteVersion {
  return { path: tree.pathOf(item, 'remote'), id: item.id, version: item.version }
}

/**
 * Checks whether two files that appear to differ could still be equal, because they have the same
 * size and the cluster does not know the remote file's hash.
 */
export function mayBeEqual({ local, remote }: SyncItem): boolean {
  return (
    remote!.content === remote!.cid &&
    local!.kind === 'file' &&
    local!.sizeBytes === remote!.sizeBytes
  )
}

/**
 * Rebuilds {@link LocalFolder.conflictCopies} after a restart, from the names of the copies. If a
 * file has several copies, the newest one is used.
 */
export function findConflictCopies(tree: SyncTree, local: LocalFolder, device: string): void {
  const pending = [...tree.conflicts].flatMap((copy) => {
    if (copy.local?.kind !== 'file') return []
    const { parent, name, mode } = copy.local
    const item = tree.child(parent, 'remote', originalName(name))
    if (!item || item.local || local.conflictCopies.has(item) || !isCopyBy(device, name)) return []
    // The copy may come from an earlier file with the same name, so it must not grant read access
    // to anyone new.
    return (mode & ~item.remote!.mode & 0o044) === 0 ? { item, copy } : []
  })
  for (const { item, copy } of pending.sort((a, b) => a.copy.ctimeMs - b.copy.ctimeMs))
    local.conflictCopies.set(item, copy)
}

/**
 * Checks that the freshly computed hash of a local file matches the recorded one. Content can
 * change without a change of the stamp: through bit rot, through a memory map, or on FAT. It is
 * then unknown which side is right, so the item's base is dropped and both versions are kept.
 *
 * @throws ABORTED if the hashes differ
 */
export async function expectContent(
  { tree, inTurn }: Pick<LocalActionsComponents, 'tree' | 'inTurn'>,
  item: SyncItem,
  content: string,
): Promise<void> {
  if (content === item.local!.content) return
  await inTurn?.()
  // Make the next plan hash the file again, because the content just read may not be durable.
  tree.set(item, 'local', changed(item.local!, { content: undefined }))
  tree.setBase(item, undefined)
  throw concurrentChangeError()
}

/**
 * Executes actions on the local folder. If an item no longer matches the tree, a method rejects
 * with an error for which `isOutdated` is true.
 */
export class LocalActions {
  readonly #components: LocalActionsComponents
  readonly #options: AbortOptions
  #openFiles: { has(path: string): boolean; atMs: number } | undefined

  constructor(components: LocalActionsComponents, options: AbortOptions) {
    this.#components = components
    this.#options = options
  }

  /**
   * Hashes a local file, which may still be growing, and records the hash and the matching stamp in
   * the tree.
   */
  async hash(item: SyncItem): Promise<void> {
    const { tree, local } = this.#components
    const stamp = stampOf(item)
    const snapshot = await local.snapshot(tree.pathOf(item, 'local'), stamp, this.#options)
    await this.#components.inTurn?.()
    setSnapshot(tree, item, snapshot)
    if (local.isGrowing(tree.pathOf(item, 'local'), snapshot.stamp))
      local.snapshots.add(item.local!)
  }

  /**
   * Compares a local file with a remote file whose hash is unknown. If they are equal, the local
   * hash is recorded for the remote entry.
   */
  async compare(item: SyncItem): Promise<void> {
    const { tree, local, remote } = this.#components
    const [here, there] = [item.local!, item.remote!]
    const isEqual = await local.reading(tree.pathOf(item, 'local'), stampOf(item), (file) =>
      remote.isEqual(remoteVersionOf(tree, item), file, this.#options),
    )
    if (isEqual) tree.set(item, 'remote', changed(there, { content: here.content }))
  }

  /** Checks whether the file on `side` is a strict prefix of the file on the other side. */
  async isPrefix(item: SyncItem, side: Side): Promise<boolean> {
    const { tree, local, remote } = this.#components
    if (item.local!.kind !== 'file' || item.remote!.kind !== 'file') return false
    const { sizeBytes, content } = item[side]!
    if (sizeBytes >= Math.max(item.local!.sizeBytes, item.remote!.sizeBytes)) return false
    const beginning =
      side === 'local'
        ? remote.hash(remoteVersionOf(tree, item), sizeBytes, this.#options)
        : local.hash(tree.pathOf(item, 'local'), stampOf(item), { ...this.#options, sizeBytes })
    return (await beginning) === content
  }

  /**
   * Verifies both copies of a file against their recorded hashes before the local copy is evicted.
   * @throws ABORTED if the local copy differs, DATA_LOSS if the cluster's copy differs
   */
  async verify(item: SyncItem): Promise<void> {
    const { tree, remote } = this.#components
    await this.#verifyLocal(item)
    const { kind, sizeBytes, content, cid } = item.remote!
    if (kind !== 'file') return
    const found = await remote.hash(remoteVersionOf(tree, item), sizeBytes, this.#options)
    if (found !== content && content !== cid)
      throw new DpsError('DATA_LOSS', 'the copy in the drive does not match its checksum')
  }

  async #verifyLocal(item: SyncItem): Promise<void> {
    const { local } = this.#components
    if (item.local!.kind !== 'file') return
    const content = await local.hash(this.#closedPath(item), stampOf(item), this.#options)
    await expectContent(this.#components, item, content)
  }

  /**
   * Executes one action on the local folder and records the result in the tree.
   * @param bytes the content of a small file to create or update. If it is omitted, the file is
   *   downloaded
   */
  async run(action: SyncAction, bytes?: Uint8Array): Promise<void> {
    const { item } = action
    // An unreadable `.dpsignore` would prevent every later pass from starting.
    const isPatterns =
      item === this.#components.tree.child(this.#components.tree.root, 'remote', IGNORE_FILE)
    if (isPatterns && ['create', 'update', 'move'].includes(action.type))
      checkSmallFile(IGNORE_FILE, item.remote!)
    if (action.type === 'remove' || action.type === 'update') await this.#verifyLocal(item)
    await this.#saveFormerPatterns(action, bytes)
    if ('to' in action) this.#move(action)
    else if (action.type === 'attributes') this.#setAttributes(action)
    else if (action.type === 'remove' || action.type === 'evict') this.#remove(action)
    else if (item.folder) this.#mkdir(action)
    else if (item.remote!.kind === 'symlink') {
      const source = { target: item.remote!.content! }
      await this.#components.local.withIncoming(source, (path) => this.#install(action, path))
    } else if (bytes) await this.#write(action, bytes)
    else await this.#downloadInTurn(action)
  }

  async #saveFormerPatterns(action: SyncAction, bytes: Uint8Array | undefined): Promise<void> {
    const { tree, ignoreRules } = this.#components
    const { type, item } = action
    if (item === tree.child(tree.root, 'local', IGNORE_FILE) && type !== 'attributes')
      await ignoreRules.beforePatternsChange(new TextDecoder().decode(bytes))
    else if (item.folder && 'to' in action)
      await ignoreRules.beforeMove(this.#unchangedPath(item), this.#checkedPath(action.to))
  }

  /**
   * Frees space in the local trash until `sizeBytes` fit in addition to the running downloads.
   * @throws RESOURCE_EXHAUSTED if there is still not enough free space
   */
  async freeUpSpace(sizeBytes: number): Promise<void> {
    const { local, trash, downloads } = this.#components
    const granted = () => [...downloads.values()].filter(({ isGranted }) => isGranted)
    await trash.freeUpSpace(sizeBytes + reservedBytes(granted()), this.#options)
    if (local.disk.freeBytes() >= sizeBytes + reservedBytes(granted())) return
    const message = `not enough free space on this machine: sync always leaves ${humanBytes(RESERVE_BYTES)} free`
    throw new DpsError('RESOURCE_EXHAUSTED', message, {
      hint: 'free up space. Sync does not empty .dps-sync/trash while the drive has unreadable files; see: dps-node repair ls',
    })
  }

  /** Returns the path for a name in a folder, after checking that the folder is still in place. */
  #checkedPath({ parent, name }: { parent: SyncItem; name: string }): string {
    const { tree, local } = this.#components
    local.expectFolder(tree.pathOf(parent, 'local'), parent.inode)
    return tree.pathAt(parent, name, 'local')
  }

  /** Returns an item's local path, after checking that the item has not changed. */
  #unchangedPath(item: SyncItem): string {
    const { local } = this.#components
    const path = this.#checkedPath(item.local!)
    if (item.folder) local.expectFolder(path, item.inode)
    else local.expect(path, stampOf(item))
    return path
  }

  /**
   * Returns the local path of a file that is about to be replaced or removed, after checking that
   * it is unchanged and closed.
   * @throws {@link STILL_OPEN} if a program has it open for writing, because later writes would be
   *   lost
   */
  #closedPath(item: SyncItem): string {
    const { local, clock } = this.#components
    if (item.local!.kind !== 'file') return this.#unchangedPath(item)
    if (!this.#openFiles || clock.monotonicMs() - this.#openFiles.atMs > OPEN_FILES_MS)
      this.#openFiles = { has: local.disk.openFiles(), atMs: clock.monotonicMs() }
    const path = this.#unchangedPath(item)
    if (!this.#openFiles.has(path)) return path
    throw STILL_OPEN
  }

  #mkdir(action: SyncAction): void {
    const { tree, local, stale } = this.#components
    const entry = wantedEntry(action)
    const path = this.#checkedPath(entry)
    local.disk.mkdir(path, (entry.mode & 0o777) | 0o700)
    local.disk.copyOwner?.(tree.pathOf(entry.parent, 'local'), path)
    this.#restamp(action.item, path)
    recordAction(tree, action)
    tree.setGaps(action.item, {})
    // Listing the folder also starts watching it.
    stale.set(action.item, false)
  }

  #move(action: SyncAction & { to: { parent: SyncItem; name: string } }): void {
    const { tree, local, stale, touched } = this.#components
    const { item, to: place } = action
    // Another move in this plan may have put the destination inside the item.
    if (tree.isInside(place.parent, item, 'local')) return
    // An open database must not be swapped for a different one next to its own journal.
    const from = action.type === 'conflict' ? this.#closedPath(item) : this.#unchangedPath(item)
    const to = this.#checkedPath(place)
    // If the new name resolves to the item itself, only its spelling changes.
    if (tree.child(place.parent, 'local', place.name) !== item) local.expect(to, undefined)
    local.disk.rename(from, to)
    touched.add(item.local!.parent)
    const before = stampOf(item)
    const moved = recordAction(tree, action)
    if (action.type === 'conflict') local.conflictCopies.set(item, moved)
    this.#restamp(moved, to, before)
    if (moved.folder) stale.set(moved, true)
  }

  #setAttributes(action: SyncAction): void {
    const { tree, local, traits } = this.#components
    const { item } = action
    const path = this.#unchangedPath(item)
    const { mode, mtimeMs } = wantedEntry(action)
    const own = local.disk.stat(path)!.mode
    local.disk.setAttributes(path, {
      ...(traits.hasModes && { mode: withModeOf(own, mode) }),
      ...(mtimeMs !== item.local!.mtimeMs && { mtimeMs }),
    })
    recordAction(tree, action)
    this.#restamp(item, path)
  }

  #remove(action: SyncAction): void {
    const { tree, local, touched } = this.#components
    const { item, type } = action
    // Removing a child has failed, which was already reported.
    if (item.folder?.local.size) throw concurrentChangeError()
    const path = this.#closedPath(item)
    if (item.folder) {
      const names = local.disk.names(path)
      const isIgnored = (name: string) => item.folder!.skipped?.get(name) === ''
      if (!names.every((name) => isJunkFile(name) || (isSidecar(name) && isIgnored(name))))
        throw concurrentChangeError()
      for (const name of names) local.moveAllToTrash(`${path}/${name}`)
      local.disk.rmdir(path)
    } else if (type === 'evict' && isSameContent(item.local!, item.remote!)) local.disk.unlink(path)
    else this.#addReceipt(item, local.moveToTrash(path))
    touched.add(item.local!.parent)
    recordAction(tree, action)
  }

  /**
   * Adds a trash receipt if the file matches its last synced state (its base), which proves that
   * both sides had this content. After a merge there are no bases, and therefore no receipts.
   */
  #addReceipt({ local, base }: SyncItem, path: string): void {
    const { trash, facts } = this.#components
    if (base?.kind !== 'file' || !isSameContent(local!, base) || !facts.seen) return
    const { content, sizeBytes } = local!
    trash.addReceipt({ path, content: content!, sizeBytes, position: facts.seen })
  }

  /**
   * Reserves disk space and downloads a large file. Waits for other downloads unless they all fit
   * together, so that no two count on the same free space.
   */
  async #downloadInTurn(action: SyncAction): Promise<void> {
    const { local, downloads, onBytes } = this.#components
    const { item } = action
    const path = local.partPath(item.id, this.#attributesOf(action).mode)
    const [{ sizeBytes }, partBytes] = [item.remote!, local.disk.stat(path)?.sizeBytes ?? 0]
    const arrival = new Arrival(onBytes)
    const missingBytes = () => Math.max(0, sizeBytes - Math.max(partBytes, arrival.sizeBytes))
    const claim = { missingBytes, isGranted: false }
    const allFit = () => local.disk.freeBytes() >= reservedBytes([claim, ...downloads.values()])
    while (downloads.size > 0 && !allFit())
      await raceSignal(Promise.allSettled(downloads.keys()), this.#options.signal)
    const download = this.freeUpSpace(missingBytes())
      .then(() => {
        claim.isGranted = true
        return this.#download(action, path, arrival)
      })
      .finally(() => downloads.delete(download))
    downloads.set(download, claim)
    await download
  }

  /**
   * Downloads a file, resuming the partial download at `path`, and moves it into place. After a
   * failure the partial file is kept, unless its content is wrong or a local error occurred, such
   * as a full disk.
   */
  async #download(action: SyncAction, path: string, arrival: Arrival): Promise<void> {
    const { local, traits, inTurn } = this.#components
    const { disk } = local
    if (!action.item.local) local.expect(this.#checkedPath(wantedEntry(action)), undefined)
    try {
      await this.#completePart(action, path, arrival)
    } catch (error) {
      const isLocal =
        !(error instanceof DpsError) && (error as { code?: string }).code !== undefined
      if (isLocal && disk.stat(path)) disk.unlink(path)
      throw error
    }
    const written = disk.stat(path)
    if (written?.sizeBytes !== arrival.sizeBytes) throw concurrentChangeError()
    await inTurn?.()
    this.#options.signal?.throwIfAborted()
    local.expect(path, written)
    try {
      this.#checkArrival(action, arrival)
    } catch (error) {
      disk.unlink(path)
      throw error
    }
    // While a program has the old file open, the partial download must stay writable for the retry.
    if (action.item.local) this.#closedPath(action.item)
    if (traits.hasModes && (this.#attributesOf(action).mode & 0o200) === 0)
      disk.setAttributes(path, { mode: disk.stat(path)!.mode & ~0o200 })
    this.#install(action, path)
  }

  async #completePart(action: SyncAction, path: string, arrival: Arrival): Promise<void> {
    const { tree, local, remote } = this.#components
    const { disk } = local
    const { item } = action
    const { mode, mtimeMs } = this.#attributesOf(action)
    let old: DiskFile | undefined
    let part: DiskFile | undefined
    try {
      if (item.local?.kind === 'file') old = disk.open(this.#unchangedPath(item))
      if (disk.stat(path)) part = disk.open(path)
      const sources = { old, part, onKept: (bytes: Uint8Array) => arrival.add(bytes) }
      const rest = await remote.download(remoteVersionOf(tree, item), sources, this.#options)
      const keptBytes = part && arrival.sizeBytes
      await disk.write(path, arrival.through(rest), { mode: mode | 0o200, mtimeMs, keptBytes })
    } finally {
      // Windows can't replace a file while it is open.
      old?.close()
      part?.close()
    }
  }

  async #write(action: SyncAction, bytes: Uint8Array): Promise<void> {
    const { local, onBytes } = this.#components
    const arrival = new Arrival(onBytes)
    arrival.add(bytes)
    await local.withIncoming({ pieces: [bytes], ...this.#attributesOf(action) }, (path) => {
      this.#checkArrival(action, arrival)
      this.#install(action, path)
    })
  }

  #attributesOf(action: SyncAction): { mode: number; mtimeMs: number } {
    const { mode, mtimeMs } = wantedEntry(action)
    // The file may be confidential, so it gets the old file's permissions only once it is complete.
    if (this.#replacedBy(action)?.local?.kind === 'file') return { mode: 0o600, mtimeMs }
    // Windows can't replace a file that is read-only.
    const ownMode = this.#components.traits.hasModes ? 0o400 : 0o600
    return { mode: (mode & 0o777) | ownMode, mtimeMs }
  }

  /**
   * Verifies a download, and records its hash if the cluster does not know it.
   * @throws DATA_LOSS if the size or hash does not match the remote file
   */
  #checkArrival({ item }: SyncAction, arrival: Arrival): void {
    const there = item.remote!
    const content = arrival.digest()
    const isRight =
      arrival.sizeBytes === there.sizeBytes &&
      (there.content === there.cid || content === there.content)
    if (!isRight)
      throw new DpsError('DATA_LOSS', 'the downloaded data does not match the checksum of the file')
    if (content !== there.content)
      this.#components.tree.set(item, 'remote', changed(there, { content }))
  }

  /**
   * Renames a complete file or symlink into place, after saving the entry that it replaces in the
   * trash.
   */
  #install(action: SyncAction, incoming: string): void {
    const { tree, local } = this.#components
    const { item } = action
    const entry = wantedEntry(action)
    const path = item.local ? this.#closedPath(item) : this.#checkedPath(entry)
    this.#setAccess(action, incoming)
    if (item.local === undefined) local.expect(path, undefined)
    else this.#addReceipt(item, local.copyToTrash(this.#unchangedPath(item)))
    const written = local.disk.stat(incoming)
    local.disk.rename(incoming, path)
    recordAction(tree, action)
    this.#restamp(item, path, written)
  }

  /**
   * Returns the item whose local file a download replaces. This is the file with the same name or,
   * if that file has just been renamed, its conflict copy.
   */
  #replacedBy({ item }: SyncAction): SyncItem | undefined {
    const { tree, local } = this.#components
    const replaced = item.local ? item : local.conflictCopies.get(item)
    return replaced && tree.has(replaced, 'local') ? replaced : undefined
  }

  #setAccess(action: SyncAction, incoming: string): void {
    const { tree, local, traits } = this.#components
    const { disk } = local
    if (!traits.hasModes) return
    const [entry, replaced] = [wantedEntry(action), this.#replacedBy(action)]
    if (replaced === undefined) {
      disk.copyOwner?.(tree.pathOf(entry.parent, 'local'), incoming)
      return
    }
    const from = this.#checkedPath(replaced.local!)
    const old = disk.stat(from)
    if (old === undefined) throw concurrentChangeError()
    const areFiles = old.kind === 'file' && entry.kind === 'file'
    const mode = areFiles ? withModeOf(old.mode, entry.mode) : undefined
    if (disk.copyAccess) disk.copyAccess(from, incoming, mode)
    else if (mode !== undefined) disk.setAttributes(incoming, { mode })
  }

  /**
   * Records an item's stamp (inode, size, mtime and ctime) after an action.
   *
   * @param before the stamp before a rename, which preserves both size and modification time
   */
  #restamp(item: SyncItem, path: string, before?: Stamp): void {
    const { tree, local, stale } = this.#components
    const stat = local.disk.stat(path)
    if (stat !== undefined) setStamp(item, stat)
    if (item.folder) return
    const isKept =
      stat &&
      (!before || isSameStamp(stat, { ...before, inode: stat.inode, ctimeMs: stat.ctimeMs }))
    if (!isKept) {
      // Another program has just written to the file. Record an impossible stamp, so that the next
      // scan rechecks it.
      item.ctimeMs = -1
      stale.set(item.local!.parent, stale.get(item.local!.parent) ?? false)
    } else if (stat.kind === 'file' && local.untilQuietMs(stat, [stat.mtimeMs]) > 0) {
      // The modification time is so recent that another write might not change it.
      tree.set(item, 'local', changed(item.local!, { content: undefined }))
    }
  }
}

/** Counts and hashes the bytes of a file as they arrive. */
class Arrival {
  sizeBytes = 0
  readonly #hash = createHash('sha256')
  readonly #onBytes: (bytes: number) => void

  constructor(onBytes: (bytes: number) => void) {
    this.#onBytes = onBytes
  }

  add(piece: Uint8Array): void {
    this.#hash.update(piece)
    this.sizeBytes += piece.byteLength
    this.#onBytes(piece.byteLength)
  }

  async *through(pieces: Pieces): AsyncGenerator<Uint8Array> {
    for await (const piece of pieces) {
      this.add(piece)
      yield piece
    }
  }

  /** Returns the SHA-256 in base64. May be called only once. */
  digest(): string {
    return this.#hash.digest('base64')
  }
}

/**
 * Returns the free space, in bytes, that another download must leave for the given claims and the
 * fixed reserve.
 */
function reservedBytes(claims: readonly DiskClaim[]): number {
  return claims.reduce((sum, { missingBytes }) => sum + missingBytes(), RESERVE_BYTES)
}

/** Returns the local permission bits `own`, with the executable bit taken from `wanted`. */
function withModeOf(own: number, wanted: number): number {
  return withExecutable(own, (wanted & 0o100) !== 0)
}
