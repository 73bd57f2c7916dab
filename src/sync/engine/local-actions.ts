/** Carries out the actions that change the local folder. Each checks the disk again just before it changes it. */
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
import { IGNORE_FILE, isLitter } from './filter.js'
import type { IgnoreRules } from './ignore-rules.js'
import {
  changedMeanwhile,
  checkSmallFile,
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

/** A download leaves this much free, so that the database of the pair and other programs can still write. */
const RESERVE_BYTES = 16 * 1024 * 1024
/** The list of open files is used for this long, because making it takes longer than replacing a small file. */
const OPEN_FILES_MS = 250

/** What a download needs on the disk. */
export interface DiskClaim {
  missingBytes(): number
  /** False while room is being made. It may not fit at all, and must not keep small files away then. */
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
  /** Gets the folders from which names were taken. */
  touched: Set<SyncItem>
  /** The large downloads that are running. */
  downloads: Map<Promise<void>, DiskClaim>
  /** See `TransferScope`. Undefined unless the actions are for a large file. */
  inTurn: (() => Promise<void>) | undefined
  onBytes(bytes: number): void
}

export function remoteVersionOf(tree: SyncTree, item: SyncItem): RemoteVersion {
  return { path: tree.pathOf(item, 'remote'), id: item.id, version: item.version }
}

/** Whether two files that seem to differ may be equal, because the cluster lacks the hash of its file. */
export function mayBeEqual({ local, remote }: SyncItem): boolean {
  return (
    remote!.content === remote!.cid &&
    local!.kind === 'file' &&
    local!.sizeBytes === remote!.sizeBytes
  )
}

/** Finds the {@link LocalFolder.conflictCopies} that a restart has forgotten, by their names. The newest copy counts. */
export function findConflictCopies(tree: SyncTree, local: LocalFolder, device: string): void {
  const pending = [...tree.conflicts].flatMap((copy) => {
    if (copy.local?.kind !== 'file') return []
    const { parent, name, mode } = copy.local
    const item = tree.child(parent, 'remote', originalName(name))
    if (!item || item.local || local.conflictCopies.has(item) || !isCopyBy(device, name)) return []
    // The copy may be from an earlier file of this name, so it must not add readers.
    return (mode & ~item.remote!.mode & 0o044) === 0 ? { item, copy } : []
  })
  for (const { item, copy } of pending.sort((a, b) => a.copy.ctimeMs - b.copy.ctimeMs))
    local.conflictCopies.set(item, copy)
}

/**
 * Compares the hash of a local file that was just read with the recorded one. Bytes can change under the same stamp: by bit
 * rot, through a memory map, or on FAT. Nobody knows which side is right then, so the item loses its base, and both are kept.
 *
 * @throws ABORTED if they differ
 */
export async function expectContent(
  { tree, inTurn }: Pick<LocalActionsComponents, 'tree' | 'inTurn'>,
  item: SyncItem,
  content: string,
): Promise<void> {
  if (content === item.local!.content) return
  await inTurn?.()
  // The next plan has the file read again, because these bytes may not be durable.
  tree.set(item, 'local', changed(item.local!, { content: undefined }))
  tree.setBase(item, undefined)
  throw changedMeanwhile()
}

/** Each method rejects with an error for which `isOutdated` is true if the item isn't as the tree says. */
export class LocalActions {
  readonly #components: LocalActionsComponents
  readonly #options: AbortOptions
  #openFiles: { has(path: string): boolean; atMs: number } | undefined

  constructor(components: LocalActionsComponents, options: AbortOptions) {
    this.#components = components
    this.#options = options
  }

  async hash(item: SyncItem): Promise<void> {
    const { tree, local } = this.#components
    const stamp = stampOf(item)
    const snapshot = await local.snapshot(tree.pathOf(item, 'local'), stamp, this.#options)
    await this.#components.inTurn?.()
    setSnapshot(tree, item, snapshot)
    if (local.isGrowing(tree.pathOf(item, 'local'), snapshot.stamp))
      local.snapshots.add(item.local!)
  }

  /** If the remote file has the same bytes, it gets the hash of the local one. */
  async compare(item: SyncItem): Promise<void> {
    const { tree, local, remote } = this.#components
    const [here, there] = [item.local!, item.remote!]
    const isEqual = await local.reading(tree.pathOf(item, 'local'), stampOf(item), (file) =>
      remote.isEqual(remoteVersionOf(tree, item), file, this.#options),
    )
    if (isEqual) tree.set(item, 'remote', changed(there, { content: here.content }))
  }

  /** Whether the file on the other side begins with all bytes of that on `side`. */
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

  /** Reads both sides of a file before its eviction. @throws unless each has its recorded bytes; DATA_LOSS for the cluster's */
  async verify(item: SyncItem): Promise<void> {
    const { tree, remote } = this.#components
    await this.#verifyLocal(item)
    const { kind, sizeBytes, content, cid } = item.remote!
    if (kind !== 'file') return
    const found = await remote.hash(remoteVersionOf(tree, item), sizeBytes, this.#options)
    if (found !== content && content !== cid)
      throw new DpsError('DATA_LOSS', 'its bytes in the drive have another hash than the file')
  }

  async #verifyLocal(item: SyncItem): Promise<void> {
    const { local } = this.#components
    if (item.local!.kind !== 'file') return
    const content = await local.hash(this.#closedPath(item), stampOf(item), this.#options)
    await expectContent(this.#components, item, content)
  }

  /** @param bytes the content of a small file that is created or updated. Without it, the file is downloaded */
  async run(action: SyncAction, bytes?: Uint8Array): Promise<void> {
    const { item } = action
    // Otherwise no pass could begin any more.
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

  /** Lets the local trash give way to so many bytes and the running downloads. @throws RESOURCE_EXHAUSTED if that is not enough */
  async makeRoom(sizeBytes: number): Promise<void> {
    const { local, trash, downloads } = this.#components
    const granted = () => [...downloads.values()].filter(({ isGranted }) => isGranted)
    await trash.makeRoom(sizeBytes + reservedBytes(granted()), this.#options)
    if (local.disk.freeBytes() >= sizeBytes + reservedBytes(granted())) return
    const message = `the disk of this machine has no room for it: sync leaves ${humanBytes(RESERVE_BYTES)} free`
    throw new DpsError('RESOURCE_EXHAUSTED', message, {
      hint: "make room. Nothing leaves .dps-sync/trash while the drive can't read a file; see: dps-node repair ls",
    })
  }

  /** The path of a name in a folder, after checking that the folder is still there. */
  #checkedPath({ parent, name }: { parent: SyncItem; name: string }): string {
    const { tree, local } = this.#components
    local.expectFolder(tree.pathOf(parent, 'local'), parent.inode)
    return tree.pathAt(parent, name, 'local')
  }

  /** The path of an item, after checking that it hasn't changed. */
  #unchangedPath(item: SyncItem): string {
    const { local } = this.#components
    const path = this.#checkedPath(item.local!)
    if (item.folder) local.expectFolder(path, item.inode)
    else local.expect(path, stampOf(item))
    return path
  }

  /** Like `#unchangedPath`, for a file that gives way. @throws {@link STILL_OPEN}, because later writes would be lost */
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
    // Listing it also begins to watch it.
    stale.set(action.item, false)
  }

  #move(action: SyncAction & { to: { parent: SyncItem; name: string } }): void {
    const { tree, local, stale, touched } = this.#components
    const { item, to: place } = action
    // Another move of this plan may have put the target there.
    if (tree.isInside(place.parent, item, 'local')) return
    // A database must not find another one under its name, beside its own journal.
    const from = action.type === 'conflict' ? this.#closedPath(item) : this.#unchangedPath(item)
    const to = this.#checkedPath(place)
    // Only the spelling changes if the name leads to the item itself.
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
    // The removal of a child has failed, and was reported.
    if (item.folder?.local.size) throw changedMeanwhile()
    const path = this.#closedPath(item)
    if (item.folder) {
      const names = local.disk.names(path)
      const isIgnored = (name: string) => item.folder!.skipped?.get(name) === ''
      if (!names.every((name) => isLitter(name) || (isSidecar(name) && isIgnored(name))))
        throw changedMeanwhile()
      for (const name of names) local.moveAllToTrash(`${path}/${name}`)
      local.disk.rmdir(path)
    } else if (type === 'evict' && isSameContent(item.local!, item.remote!)) local.disk.unlink(path)
    else this.#addReceipt(item, local.moveToTrash(path))
    touched.add(item.local!.parent)
    recordAction(tree, action)
  }

  /** Only a file with the bytes of its base gets one: both sides had these. A merge forgets all bases. */
  #addReceipt({ local, base }: SyncItem, path: string): void {
    const { trash, facts } = this.#components
    if (base?.kind !== 'file' || !isSameContent(local!, base) || !facts.seen) return
    const { content, sizeBytes } = local!
    trash.addReceipt({ path, content: content!, sizeBytes, position: facts.seen })
  }

  /** Waits for other downloads unless all fit together, so that no two count on the same free space. */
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
    const download = this.makeRoom(missingBytes())
      .then(() => {
        claim.isGranted = true
        return this.#download(action, path, arrival)
      })
      .finally(() => downloads.delete(download))
    downloads.set(download, claim)
    await download
  }

  /** Goes on with the part at `path`, which stays after a failure unless its bytes are wrong or fill the disk. */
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
    if (written?.sizeBytes !== arrival.sizeBytes) throw changedMeanwhile()
    await inTurn?.()
    this.#options.signal?.throwIfAborted()
    local.expect(path, written)
    try {
      this.#checkArrival(action, arrival)
    } catch (error) {
      disk.unlink(path)
      throw error
    }
    // While a program has the old file open, the part must stay writable.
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
    // It may be a secret, and gets the rights of the old file only when it is complete.
    if (this.#replacedBy(action)?.local?.kind === 'file') return { mode: 0o600, mtimeMs }
    // Windows can't replace a file that is read-only.
    const ownMode = this.#components.traits.hasModes ? 0o400 : 0o600
    return { mode: (mode & 0o777) | ownMode, mtimeMs }
  }

  /** Notes the hash if the cluster doesn't know it. @throws DATA_LOSS unless the bytes are those of the remote file */
  #checkArrival({ item }: SyncAction, arrival: Arrival): void {
    const there = item.remote!
    const content = arrival.digest()
    const isRight =
      arrival.sizeBytes === there.sizeBytes &&
      (there.content === there.cid || content === there.content)
    if (!isRight)
      throw new DpsError('DATA_LOSS', 'the bytes that arrived have another hash than the file')
    if (content !== there.content)
      this.#components.tree.set(item, 'remote', changed(there, { content }))
  }

  /** Gives a complete file or symlink its name. */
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

  /** The item whose local file has the name that a download gets, or had it until a conflict. */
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
    if (old === undefined) throw changedMeanwhile()
    const areFiles = old.kind === 'file' && entry.kind === 'file'
    const mode = areFiles ? withModeOf(old.mode, entry.mode) : undefined
    if (disk.copyAccess) disk.copyAccess(from, incoming, mode)
    else if (mode !== undefined) disk.setAttributes(incoming, { mode })
  }

  /** Notes the stamp that the action has left. @param before the stamp before a rename, which changes neither size nor time */
  #restamp(item: SyncItem, path: string, before?: Stamp): void {
    const { tree, local, stale } = this.#components
    const stat = local.disk.stat(path)
    if (stat !== undefined) setStamp(item, stat)
    if (item.folder) return
    const isKept =
      stat &&
      (!before || isSameStamp(stat, { ...before, inode: stat.inode, ctimeMs: stat.ctimeMs }))
    if (!isKept) {
      // Somebody has just written to it. No file has this stamp, so the next scan looks at it.
      item.ctimeMs = -1
      stale.set(item.local!.parent, stale.get(item.local!.parent) ?? false)
    } else if (stat.kind === 'file' && local.untilQuietMs(stat, [stat.mtimeMs]) > 0) {
      // Its time is so recent that a change now may not alter it.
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

  /** The SHA-256 in base64. Call it once. */
  digest(): string {
    return this.#hash.digest('base64')
  }
}

/** The free space that a further file must leave. */
function reservedBytes(claims: readonly DiskClaim[]): number {
  return claims.reduce((sum, { missingBytes }) => sum + missingBytes(), RESERVE_BYTES)
}

/** The local permissions, with the executable bit of `wanted`. */
function withModeOf(own: number, wanted: number): number {
  return withExecutable(own, (wanted & 0o100) !== 0)
}
