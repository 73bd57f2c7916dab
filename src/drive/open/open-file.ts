/**
 * The content of one open file. All handles on this node share it, so each sees the others' writes
 * immediately.
 *
 * The content is a piece table (see `layout.ts`), which makes a random write cheap. Changes move
 * through up to three stages before they are committed. They are first held in memory. When they
 * take up too much memory or form too many pieces, they are flushed to the local chunk store as a
 * composed file that shares its unchanged chunks with the previous version. If the local staging
 * space fills up, they are moved into the cluster, so that a file can be larger than this node's
 * disk. Writers are blocked when flushing falls too far behind. A small file that was written whole
 * is committed straight from memory.
 *
 * Other nodes must never see a half-written file. A commit therefore publishes only a finished
 * state, which is the snapshot that `finish` takes when a client closes or syncs the file. Writes
 * that arrive later belong to the next commit. The commit itself is made by the owner of this
 * object, which then calls `committedAs`.
 *
 * Uncommitted chunks are not referenced by the namespace, so leases protect them from garbage
 * collection. Each lease is released only once the cluster has the snapshot that needs it, or when
 * the file is closed. Flushed data is not durable, and changes that were never committed are lost
 * on close or in a crash.
 *
 * A stored piece may have a base, which is a file in the cluster whose holders have the chunks that
 * this node is missing. This allows a large file to be modified without fetching all of it first.
 */
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  DpsError,
  freeMemory,
  memoryFor,
  nowNs,
  SerialQueue,
  type WallClock,
} from '../../base/index.js'
import {
  AUTO_CHUNKING,
  boundaryAfter,
  chunkSizeAt,
  composeFile,
  type FilePart,
  type HashPool,
  type LoadManifest,
  MAX_CONTENT_BYTES,
  openRoot,
  seekInFile,
} from '../../content/index.js'
import { blocksOf, type SmallTree, smallTree } from '../../ingest/index.js'
import {
  type Attributes,
  contentOf,
  type NamespaceId,
  type Place,
  type View,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import type { FilesService } from '../../publishing/index.js'
import { composeStoreOf, keepManifests } from '../../read/index.js'
import type { ChunkStore, Lease, References } from '../../store/index.js'
import { PUT_PURPOSE, SMALL_BYTES, type Writes } from '../../write/index.js'
import { Contents } from './contents.js'
import {
  FileLayout,
  type FileRange,
  memoryOf,
  type NewRange,
  partOf,
  type StoredContent,
  settled,
} from './layout.js'
import { fetchAllButBases, type RemoteBaseComponents } from './remote-base.js'
import { LEASE_TTL_MS, SharedLease } from './shared-lease.js'
import type { StagedState, Staging } from './staging.js'

/** Maximum length of one read, in bytes, so that the response fits into memory. */
const READ_BYTES_MAX = 8 * 1024 * 1024
/**
 * Number of bytes buffered in memory that triggers a flush to the store. At twice this amount,
 * writers must wait for the flush.
 */
const MEMORY_BYTES = 16 * 1024 * 1024
/**
 * Number of pieces that triggers a flush to the store. The limit exists because every change gets
 * slower as the piece table grows.
 */
const PIECES_MAX = 8192
/**
 * Minimum number of bytes that a file must have staged before it is moved into the cluster. Moving
 * less would free too little disk space.
 */
const MOVED_BYTES_MIN = 1024 * 1024

export interface OpenFileComponents extends RemoteBaseComponents {
  /**
   * Source of the cluster's wall-clock time, used for file timestamps.
   *
   * @default the local clock
   */
  clock?: WallClock
  files: Pick<FilesService, 'open' | 'complete' | 'withLoader'>
  store: Pick<ChunkStore, 'put' | 'get' | 'barrier'>
  references: Pick<References, 'openLease' | 'placements' | 'incomplete'>
  hashes: HashPool
  writes: Pick<Writes, 'loader'>
  log: Log
  staging: Staging
  /**
   * Total number of bytes that all open files hold in memory. The counter is shared between them.
   */
  memory: { usedBytes: number }
}

/** The committed state of an open file, as recorded in its namespace entry. */
export interface CommittedFile {
  /** Version of the entry, or 0 if the file has no entry yet. */
  version: number
  id?: NamespaceId | undefined
  cid?: CID
  sizeBytes: number
}

/**
 * A state of a file that has been flushed to the local store. If it has a `base`, only its new
 * chunks and manifests are stored locally.
 */
export interface FlushedFile extends StoredContent {
  sizeBytes: number
  /** SHA-256 of the whole file, if its manifest contains one. */
  sha256: Uint8Array | undefined
}

/**
 * The result of storing a snapshot. `bases` lists the files in the cluster that can supply the
 * blocks missing from the local disk.
 */
type ComposedFile = Omit<FlushedFile, 'sizeBytes' | 'base'> & { bases: readonly CID[] }

/** The pieces of a file at one point in time. */
interface Snapshot {
  readonly id: number
  /**
   * The snapshot's pieces. After a flush, they are replaced by a single piece that refers to the
   * stored object.
   */
  pieces: readonly FileRange[]
  sizeBytes: number
  revision: number
}

/** A consistent state of the file that is ready to be committed and made visible to others. */
export interface FinishedState {
  /** The attributes that have changed since the last commit. */
  attributes: Partial<Attributes>
  /** Snapshot of the content, or undefined if only attributes have changed. */
  content: Snapshot | undefined
}

interface HeldLease {
  lease: SharedLease
  /**
   * ID of the first snapshot that needs the lease. The lease is released once the cluster has that
   * snapshot or a later one.
   */
  snapshot: number
  /** Number of new bytes that were stored under the lease. */
  storedBytes: number
  /**
   * Total size, in bytes, of the chunks that the lease keeps on the local disk, if they count
   * against {@link Staging}.
   */
  stagedBytes?: number
}

/** The readable and writable content of one open file, including its uncommitted changes. */
export class OpenFile {
  /** Number of open handles. */
  handles = 0
  isClosed = false
  committed: CommittedFile
  attributes: Attributes
  /**
   * True if the file's base is its own staged data, which was moved into the cluster since the last
   * commit.
   */
  isOwnBase = false
  /** The attributes that have been set since the last call to {@link finish}. */
  #changedAttributes: Partial<Attributes> = {}
  #finished: FinishedState | undefined
  readonly #components: OpenFileComponents
  readonly #placeOf: () => Place | undefined
  readonly #contents: Contents
  readonly #flushes = new SerialQueue()
  #layout: FileLayout
  /** Leases that protect the chunks stored since the last commit from garbage collection. */
  #leases: HeldLease[] = []
  /** CIDs of the objects whose chunks are all on the local disk. */
  readonly #stored = new Set<string>()
  /** Sizes of the states that have been flushed to the store, by CID. */
  readonly #flushed = new Map<string, number>()
  /** CID of the most recent state that was moved into the cluster since the last commit, if any. */
  #moved: CID | undefined
  /** The latest hidden file that {@link stage} has made, and the revision that it contains. */
  #staged: { cid: CID; lease: SharedLease; revision: number } | undefined
  /** Buffers that only the layout references, and that can therefore be freed after a flush. */
  readonly #ownBuffers = new WeakSet<ArrayBufferLike>()
  /**
   * The chunks in which writes have started or ended since the last flush: their end offsets and
   * their total size.
   */
  #touched = { borders: new Set<number>(), sizeBytes: 0 }
  /** This file's current contribution to the shared memory counter. */
  #countedBytes = 0
  /** The running flush that was started to free memory, if any. */
  #makingRoom: Promise<unknown> | undefined
  /** The error from the last flush if it failed, for example because the disk is full. */
  #failure: { error: unknown } | undefined
  /** Counter that is incremented on every change to the content. */
  #revision = 0
  #committedRevision = 0
  /** Number of ranges that were copied from this file, and whose copies are not committed yet. */
  #loans = 0
  /** Settles when the latest commit that leaves no past version has ended. */
  #amended: Promise<unknown> | undefined

  /**
   * Creates an open file whose initial content is its committed state.
   *
   * @param placeOf returns the file's current location in the namespace
   */
  constructor(
    components: OpenFileComponents,
    committed: CommittedFile,
    attributes: Attributes,
    placeOf: () => Place | undefined,
  ) {
    this.#components = components
    this.#placeOf = placeOf
    this.#contents = new Contents(components.files)
    this.committed = committed
    this.attributes = attributes
    this.#layout = layoutOf(committed)
    // Mark a new file as changed, because it needs an entry even if nothing is written to it.
    if (committed.version === 0) this.#revision++
  }

  /** Current size of the file in bytes, including uncommitted changes. */
  get sizeBytes(): number {
    return this.#layout.sizeBytes
  }

  /** Whether the file has uncommitted changes. */
  get isChanged(): boolean {
    return this.#finished !== undefined || this.isUnfinished
  }

  /**
   * Whether the file has changed since the last call to {@link finish}. These changes must not be
   * visible to other nodes yet.
   */
  get isUnfinished(): boolean {
    const finished = this.#finished?.content?.revision ?? this.#committedRevision
    return this.#revision !== finished || Object.keys(this.#changedAttributes).length > 0
  }

  /**
   * The state that the next commit will make visible to others, or undefined if no finished state
   * is waiting.
   */
  get finished(): FinishedState | undefined {
    return this.#finished
  }

  /**
   * Marks the current state as ready to commit. Call this when a client closes or syncs the file.
   * Later changes are not part of that commit, so that others never see a half-written file.
   */
  finish(): void {
    if (!this.isUnfinished) return
    const attributes = { ...this.#finished?.attributes, ...this.#changedAttributes }
    this.#changedAttributes = {}
    const hasNewContent = this.#revision !== this.#committedRevision
    this.#share(this.#layout.pieces)
    this.#finished = { attributes, content: hasNewContent ? this.#snapshot() : undefined }
  }

  /**
   * Marks the pieces' buffers as shared, so that a flush does not free them. Must be called for all
   * pieces that are used outside the layout.
   */
  #share(pieces: readonly FileRange[]): readonly FileRange[] {
    for (const { bytes } of pieces) if (bytes) this.#ownBuffers.delete(bytes.buffer)
    return pieces
  }

  #snapshot(): Snapshot {
    const { sizeBytes } = this
    return { ...this.#layout.snapshot(), sizeBytes, revision: this.#revision }
  }

  /** Number of bytes in memory that have not been flushed to the store yet. */
  get memoryBytes(): number {
    return this.#layout.memoryBytes
  }

  /**
   * Number of bytes held for uncommitted changes. Overwritten data still counts until the next
   * commit.
   */
  get uncommittedBytes(): number {
    return this.#leases.reduce((sum, { storedBytes }) => sum + storedBytes, this.memoryBytes)
  }

  /**
   * Reads up to `length` bytes at `offset`, including uncommitted changes. Returns fewer bytes at
   * the end of the file.
   *
   * @throws INVALID_ARGUMENT if `length` exceeds 8 MiB
   */
  async read(offset: number, length: number, options: AbortOptions = {}): Promise<Uint8Array> {
    if (length > READ_BYTES_MAX) {
      throw new DpsError(
        'INVALID_ARGUMENT',
        `a read of ${length} bytes exceeds the limit of ${READ_BYTES_MAX} bytes`,
      )
    }
    const pieces = this.#share(this.#layout.range(offset, length))
    const [piece] = pieces
    if (piece === undefined) return new Uint8Array(0)
    if (pieces.length === 1) return this.#bytesOf(piece, options)
    const last = pieces.at(-1)!
    const bytes = new Uint8Array(last.offset + last.length - offset)
    const fill = async (each: FileRange) => {
      if (each.bytes !== undefined) bytes.set(each.bytes, each.offset - offset)
      else if (each.cid !== undefined) {
        bytes.set(await this.#bytesOf(each, options), each.offset - offset)
      }
    }
    await Promise.all(pieces.map(fill))
    return bytes
  }

  /**
   * Finds the next data or hole, like `SEEK_DATA` and `SEEK_HOLE`. In stored data, only whole
   * chunks of zeros count as holes.
   *
   * @returns the first matching offset at or after `offset`, or the size of the file if there is
   *   none
   */
  async seek(offset: number, wanted: 'data' | 'hole'): Promise<number> {
    const { sizeBytes } = this
    for (const piece of this.#layout.range(offset, sizeBytes)) {
      const { cid, cidOffset = 0, length, bytes, base } = piece
      if (cid === undefined) {
        if ((bytes === undefined) === (wanted === 'hole')) return piece.offset
        continue
      }
      const found = await this.#components.files.withLoader(base ?? cid, (load) =>
        seekInFile(cid, load, { offset: cidOffset, length, wanted }),
      )
      if (found !== undefined) return piece.offset + found - cidOffset
    }
    return sizeBytes
  }

  async #bytesOf(piece: FileRange, options: AbortOptions): Promise<Uint8Array> {
    const { bytes, cid, cidOffset = 0, length } = piece
    if (bytes !== undefined) return bytes
    if (cid === undefined) return new Uint8Array(length)
    const view = piece.base && (await this.#view())
    // Once this object is committed, read it from its own holders, because the holders of its base
    // don't have the changes.
    const isCommitted = view !== undefined && contentOf(view, cid.bytes) !== undefined
    const base = isCommitted
      ? undefined
      : view
        ? this.#keptBase(view, piece.base!)
        : this.#baseOfOwn(cid)
    return this.#contents.read({ cid, ...(base && { base }) }, cidOffset, length, options)
  }

  /**
   * Returns `base` if the cluster still has it, or otherwise the committed file. A base may be
   * freed as soon as a commit replaces it, but the committed file then has the same chunks.
   */
  #keptBase(view: View, base: CID): CID {
    return contentOf(view, base.bytes) === undefined ? (this.committed.cid ?? base) : base
  }

  /**
   * Returns the committed file as the base for a state that was flushed after it. The two share
   * chunks, which this node may have freed if it is not one of their holders.
   */
  #baseOfOwn(cid: CID): CID | undefined {
    const { cid: committed } = this.committed
    return this.#flushed.has(String(cid)) && !cid.equals(committed) ? committed : undefined
  }

  #view(): Promise<View> {
    return this.#components.metadata.read({ stale: true })
  }

  /**
   * Writes pieces at `offset`, and flushes the file if too much data is held in memory.
   *
   * @param pieces the data to write, which must not be modified afterwards
   * @param options.isOwner true if nothing else uses the underlying buffers, so that they can be
   *   freed once they are stored
   */
  async write(
    offset: number,
    pieces: readonly NewRange[],
    { isOwner = false } = {},
  ): Promise<void> {
    const end = pieces.reduce((sum, { length }) => sum + length, offset)
    checkSize(end)
    if (this.#failure !== undefined && this.memoryBytes > MEMORY_BYTES) {
      const { error } = this.#failure
      // Retry the flush in the background. If it succeeds, later writes are accepted again.
      this.flush().catch(() => {})
      throw error
    }
    if (isOwner) for (const { bytes } of pieces) if (bytes) this.#ownBuffers.add(bytes.buffer)
    this.#layout.write(offset, pieces)
    this.#touch(offset)
    this.#touch(end)
    this.#changed()
    await this.#freeUpSpace()
  }

  /**
   * Truncates the file, or extends it with zeros, to the given size.
   *
   * @throws INVALID_ARGUMENT if the size exceeds the maximum file size
   */
  resize(sizeBytes: number): void {
    checkSize(sizeBytes)
    if (sizeBytes === this.sizeBytes) return
    this.#layout.resize(sizeBytes)
    this.#changed()
  }

  /** Copies a byte range from another open file into this one. The two files share the chunks. */
  async copyFrom(source: OpenFile, from: number, offset: number, length: number): Promise<void> {
    const snapshot = Number.POSITIVE_INFINITY
    const loan = { lease: source.#lend(), snapshot, storedBytes: 0 }
    this.#leases.push(loan)
    await source.#amended
    if (source.memoryBytes > 0) await source.flush()
    const view = await this.#view()
    const pieces = source
      .#share(source.#layout.range(from, length))
      .map((piece) => (piece.base ? { ...piece, base: source.#keptBase(view, piece.base) } : piece))
    // Share the source's leases, because nothing else protects its uncommitted chunks.
    const own = new Set(this.#leases.map(({ lease }) => lease))
    const leases = source.#leases.map(({ lease, storedBytes }) => ({
      lease: lease.share(),
      snapshot,
      storedBytes: own.has(lease) ? 0 : storedBytes,
    }))
    this.#leases.push(...leases)
    for (const { cid, base } of pieces) {
      if (cid !== undefined) await this.#contents.keep({ cid, ...(base && { base }) })
    }
    const written = this.write(
      offset,
      pieces.map(({ snapshot: _, ...piece }) => piece),
    )
    for (const held of [loan, ...leases]) held.snapshot = this.#layout.nextSnapshot
    await written
  }

  #lend(): SharedLease {
    this.#loans++
    return new SharedLease({ release: async () => void this.#loans-- })
  }

  /**
   * Whether an uncommitted copy refers to this file's content. Only the cluster's references protect
   * committed chunks, so a commit must then keep the version that it replaces.
   */
  get isLent(): boolean {
    return this.#loans > 0
  }

  /** Makes copies from this file wait for a running commit that leaves no past version. */
  noteAmending(commit: Promise<void>): void {
    this.#amended = commit.catch(() => {})
  }

  /**
   * Copies a byte range from a file that the cluster has into this one. The two share the chunks.
   *
   * @param options.isOwn true if the source is an earlier, uncommitted state of this file
   */
  async copyStored(
    cid: CID,
    range: { from: number; offset: number; length: number },
    { isOwn }: { isOwn: boolean },
  ): Promise<void> {
    const { from: cidOffset, offset, length } = range
    await this.#contents.keep({ cid, base: cid })
    this.isOwnBase ||= isOwn
    await this.write(offset, [{ length, cid, cidOffset, base: cid }])
  }

  /**
   * Copies the current state into the cluster as a hidden file, which makes it durable. Writes and
   * flushes continue meanwhile, and the next hidden file or commit shares its segments.
   *
   * @param onMoved called with the location of the hidden file
   */
  async stage(onMoved: StagedState['onMoved']): Promise<void> {
    const revision = this.#revision
    const { cid, sizeBytes, base } = await this.flush()
    const state = { cid, sizeBytes, sources: this.sourcesWith(base ? [base] : []), onMoved }
    const lease = await this.#components.staging.move({ ...state, place: this.#placeOf() })
    if (this.isClosed || revision <= this.#committedRevision) return await lease.release()
    const former = this.#staged
    this.#staged = { cid, lease, revision }
    await former?.lease.release()
  }

  async #dropStaged(): Promise<void> {
    const staged = this.#staged
    this.#staged = undefined
    await staged?.lease.release()
  }

  /** Updates the given attributes. They become visible to other nodes with the next commit. */
  setAttributes(changed: Partial<Attributes>): void {
    this.attributes = { ...this.attributes, ...changed }
    this.#changedAttributes = { ...this.#changedAttributes, ...changed }
  }

  /** Updates the shared memory counter. Must be called after every change to the layout. */
  #countMemory(): void {
    const { memory } = this.#components
    memory.usedBytes += this.memoryBytes - this.#countedBytes
    this.#countedBytes = this.memoryBytes
  }

  #changed(): void {
    this.#countMemory()
    this.#revision++
    this.setAttributes({ mtimeNs: nowNs(this.#components.clock) })
  }

  /**
   * Records that the chunk at `offset` was modified, because even a small write takes up a whole
   * chunk on disk.
   */
  #touch(offset: number): void {
    const border = boundaryAfter(AUTO_CHUNKING, offset)
    if (this.#touched.borders.has(border)) return
    this.#touched.borders.add(border)
    this.#touched.sizeBytes += chunkSizeAt(AUTO_CHUNKING, offset)
  }

  /**
   * How close the pending changes are to their limits. Above 1, the file should be flushed; above
   * 2, writers must wait for the flush.
   */
  get #fullness(): number {
    const { memory, staging } = this.#components
    // On a small disk, the data that all files hold in memory must also fit into the staging space.
    if (memory.usedBytes > Math.min(memoryFor('openFiles'), 2 * staging.limitBytes)) return Infinity
    return Math.max(
      this.memoryBytes / MEMORY_BYTES,
      this.#layout.pieces.length / PIECES_MAX,
      this.#touched.sizeBytes / Math.max(MEMORY_BYTES, staging.limitBytes / 2),
    )
  }

  async #freeUpSpace(): Promise<void> {
    const fullness = this.#fullness
    if (fullness <= 1) return
    this.#makingRoom ??= this.flush().finally(() => {
      this.#makingRoom = undefined
    })
    // Apply backpressure only when far over the limit. Otherwise keep accepting writes during the
    // flush.
    if (fullness > 2) await this.#makingRoom
    else this.#makingRoom.catch(() => {})
  }

  /**
   * Returns all blocks of a finished state that {@link isSmallInMemory}. A file that is still open is
   * also flushed, which frees its memory and keeps it readable after it has been removed.
   */
  async smallTreeOf(state: Snapshot): Promise<SmallTree> {
    const { pieces, sizeBytes } = state
    const tree = await smallTree(joined(pieces, sizeBytes), this.#components.hashes)
    if (this.handles > 0) await this.flush(state, tree)
    return tree
  }

  /**
   * Writes a snapshot, by default the current state, to the local store. Its chunks are kept while
   * the file is open, but are durable only after a barrier. If the staging space is full, the
   * current state is then moved into the cluster.
   *
   * @param tree the snapshot's blocks, if they are known already
   */
  async flush(state?: Snapshot, tree?: SmallTree): Promise<FlushedFile> {
    try {
      const flushed = await this.#flushes.run(() => this.#flush(state, tree))
      this.#failure = undefined
      return flushed
    } catch (error) {
      this.#failure = { error }
      throw error
    }
  }

  async #flush(finished: Snapshot | undefined, tree?: SmallTree): Promise<FlushedFile> {
    const state = finished ?? this.#snapshot()
    const { id, sizeBytes, pieces } = state
    this.#touched = { borders: new Set(), sizeBytes: 0 }
    const { bases, ...stored } = await this.#store(state, tree)
    const { cid } = stored
    // A stored object can have only one base, so a state with several must be moved into the
    // cluster. A finished state is not moved to free space, because it is about to be committed.
    const moved =
      bases.length > 1
        ? await this.#move(cid, state, bases)
        : finished === undefined
          ? await this.#moveIfFull(cid, state, bases)
          : undefined
    if (moved) this.#moved = cid
    const [base] = moved ? [cid] : bases
    const content = { cid, ...(base && { base }) }
    if (base === undefined) this.#stored.add(String(cid))
    else this.#stored.delete(String(cid))
    this.#flushed.set(String(cid), sizeBytes)
    // The leases protect the chunks until the commit, and the cluster does afterwards. Only a file
    // that is still open needs its own handle on them.
    if (this.handles > 0 && !moved) await this.#contents.keep(content)
    const later = this.#finished?.content
    if (later !== undefined && later.id > id) later.pieces = settled(later.pieces, id, content)
    state.pieces =
      sizeBytes === 0 ? [] : [{ offset: 0, length: sizeBytes, ...content, cidOffset: 0 }]
    this.#layout.settle(id, content)
    for (const { bytes } of pieces) {
      if (bytes && this.#ownBuffers.delete(bytes.buffer)) freeMemory(bytes)
    }
    this.#countMemory()
    const used = [...this.#layout.pieces, ...(this.#finished?.content?.pieces ?? [])]
    this.#contents.retain(used.flatMap((piece) => piece.cid ?? []))
    if (moved) await Promise.all([this.#replaceLeases(moved, id), this.#dropStaged()])
    return { ...stored, ...content, sizeBytes }
  }

  /**
   * Moves a flushed state into the cluster if the staging space is full. If the cluster cannot
   * accept it now, the state stays on the local disk, and writes continue until that disk is full.
   */
  async #moveIfFull(
    cid: CID,
    state: Snapshot,
    bases: readonly CID[],
  ): Promise<SharedLease | undefined> {
    const { staging, log } = this.#components
    const stagedBytes = this.#leases.reduce((sum, { stagedBytes = 0 }) => sum + stagedBytes, 0)
    if (state.sizeBytes <= SMALL_BYTES || stagedBytes < MOVED_BYTES_MIN) return undefined
    try {
      await staging.measure()
      if (staging.usedBytes < staging.limitBytes) return undefined
      const moved = await this.#move(cid, state, bases)
      this.isOwnBase ||= bases.length === 0
      return moved
    } catch (err) {
      log.warn(
        { err },
        'could not move the changes to an open file into the cluster; keeping them on this disk for now',
      )
      return undefined
    }
  }

  #move(cid: CID, { sizeBytes }: Snapshot, bases: readonly CID[]): Promise<SharedLease> {
    const sources = this.sourcesWith(bases)
    return this.#components.staging.move({ cid, sizeBytes, sources, place: this.#placeOf() })
  }

  /**
   * Returns the files in the cluster that can supply the blocks missing from the local disk: the
   * given bases, the staged copy, and the committed file unless a base already covers it.
   */
  sourcesWith(bases: readonly CID[]): CID[] {
    const { cid } = this.committed
    // Omit the committed file if a base already covers it, because comparing against it loads its
    // manifests, possibly from a vault.
    const isCovered = bases.some((base) => base.equals(cid) || base.equals(this.#moved))
    const others = [this.#staged?.cid, isCovered ? undefined : cid]
    return [...bases, ...others.flatMap((each) => each ?? [])]
  }

  /**
   * Replaces the leases of a snapshot that has been moved into the cluster. Keeps the leases that a
   * finished state still needs for its pending commit.
   */
  #replaceLeases(lease: SharedLease, snapshot: number): Promise<void> {
    const needed = this.#finished?.content?.id ?? 0
    const isReplaced = (held: HeldLease) => needed < held.snapshot && held.snapshot <= snapshot
    const replaced = this.#leases.filter(isReplaced)
    const storedBytes = replaced.reduce((sum, held) => sum + held.storedBytes, 0)
    const released = this.#release(isReplaced)
    this.#leases.push({ lease, snapshot, storedBytes })
    return released
  }

  async #store({ pieces, id: snapshot }: Snapshot, tree?: SmallTree): Promise<ComposedFile> {
    const { files, staging } = this.#components
    const init = { ttlMs: LEASE_TTL_MS, purpose: PUT_PURPOSE, isVolatile: true }
    const lease = await this.#components.references.openLease(init)
    const storedBytes = memoryOf(pieces)
    const held = { lease: new SharedLease(lease), snapshot, storedBytes, stagedBytes: 0 }
    this.#leases.push(held)
    if (tree !== undefined) {
      await this.#components.store.put(blocksOf([tree]), { lease })
      return { cid: tree.cid, sha256: tree.digest, bases: [] }
    }
    const { parts, bases } = await this.#partsOf(pieces, lease)
    const compose = async (load?: LoadManifest) => {
      const store = composeStoreOf(this.#components, { lease, load })
      const addChunk = (bytes: Uint8Array) => {
        held.stagedBytes += bytes.length
        staging.usedBytes += bytes.length
        return store.addChunk(bytes)
      }
      const { cid } = await composeFile(parts, { ...store, addChunk })
      const root = await openRoot(cid, store.load)
      return { cid, sha256: root.kind === 'file' ? root.sha256 : undefined }
    }
    const root = bases[0] ?? this.committed.cid
    const composed = await (root === undefined ? compose() : files.withLoader(root, compose))
    return { ...composed, bases }
  }

  /**
   * Converts pieces into parts for composing a file, fetching data where necessary. Afterwards,
   * every manifest of the parts is either on the local disk or in the first base.
   */
  async #partsOf(
    pieces: readonly FileRange[],
    lease: Lease,
  ): Promise<{ parts: FilePart[]; bases: CID[] }> {
    const { writes } = this.#components
    const view = pieces.some(({ base }) => base !== undefined) ? await this.#view() : undefined
    const kept = pieces.map((piece) => {
      return view && piece.base ? { ...piece, base: this.#keptBase(view, piece.base) } : piece
    })
    const remote = await fetchAllButBases(this.#components, kept, { stored: this.#stored, lease })
    const bases = [...new Map([...remote.values()].map(({ base }) => [`${base}`, base])).values()]
    const loaders = new Map<string, LoadManifest>()
    for (const [key, { cid, base }] of remote) {
      if (base.equals(bases[0])) continue
      const load = writes.loader(base)
      await keepManifests(this.#components, cid, { load, lease })
      loaders.set(key, load)
    }
    const parts = pieces.map((piece) => {
      const load = loaders.size > 0 ? loaders.get(String(piece.cid)) : undefined
      return { ...this.#partOf(piece), ...(load && { load }) }
    })
    return { parts, bases }
  }

  /**
   * Converts a piece to a part. A piece that covers a whole stored object is shared as is, without
   * new manifests.
   */
  #partOf(piece: FileRange): FilePart {
    const { cid, cidOffset, length } = piece
    const isWhole = cidOffset === 0 && this.#flushed.get(String(cid)) === length
    return cid !== undefined && isWhole ? { cid } : partOf(piece)
  }

  /**
   * Records that a finished state has been committed, and releases the leases that are no longer
   * needed.
   */
  async committedAs(committed: CommittedFile, state: FinishedState): Promise<void> {
    this.committed = committed
    if (this.#finished === state) this.#finished = undefined
    if (state.content === undefined) return
    const { id, revision } = state.content
    this.#committedRevision = revision
    // From now on, the cluster's references protect the chunks, possibly on other nodes.
    this.#stored.delete(String(committed.cid))
    this.isOwnBase = false
    this.#moved = undefined
    if (revision >= (this.#staged?.revision ?? 0)) await this.#dropStaged()
    await this.#release(({ snapshot }) => snapshot <= id)
  }

  async #release(isUnneeded: (held: HeldLease) => boolean): Promise<void> {
    const unneeded = this.#leases.filter(isUnneeded)
    this.#leases = this.#leases.filter((held) => !isUnneeded(held))
    for (const { stagedBytes = 0 } of unneeded) this.#components.staging.usedBytes -= stagedBytes
    // Fetched objects may have been protected only by these leases, so they no longer count as
    // stored.
    for (const key of this.#stored) if (!this.#flushed.has(key)) this.#stored.delete(key)
    await Promise.all(unneeded.map(({ lease }) => lease.release()))
  }

  /** Switches to a version that another node has committed, discarding any local changes. */
  replace(committed: CommittedFile, attributes: Attributes): void {
    this.#finished = undefined
    this.#changedAttributes = {}
    this.#committedRevision = this.#revision
    this.committed = committed
    this.attributes = attributes
    this.#layout = layoutOf(committed)
    this.#countMemory()
    this.#contents.retain(committed.cid === undefined ? [] : [committed.cid])
  }

  /** Releases the file's memory, read handles and leases. Uncommitted changes are lost. */
  async close(): Promise<void> {
    this.isClosed = true
    await this.#flushes.settled()
    this.#components.memory.usedBytes -= this.#countedBytes
    this.#countedBytes = 0
    this.#contents.retain([])
    await this.#dropStaged()
    await this.#release(() => true)
  }
}

/** Checks whether a state is small enough for the intake, and refers to no stored object. */
export function isSmallInMemory({ pieces, sizeBytes }: Snapshot): boolean {
  if (sizeBytes > SMALL_BYTES || pieces.some(({ cid }) => cid !== undefined)) return false
  // Holes don't count towards the memory budget, so large ones must not be filled.
  return sizeBytes - memoryOf(pieces) <= chunkSizeAt(AUTO_CHUNKING, 0)
}

/**
 * Concatenates in-memory and zero pieces into one buffer. The pieces must not refer to stored
 * objects.
 */
function joined(pieces: readonly FileRange[], sizeBytes: number): Uint8Array {
  const only = pieces.length === 1 ? pieces[0]?.bytes : undefined
  if (only !== undefined) return only
  const all = new Uint8Array(sizeBytes)
  for (const { offset, bytes } of pieces) if (bytes !== undefined) all.set(bytes, offset)
  return all
}

function layoutOf({ cid, sizeBytes }: CommittedFile): FileLayout {
  return cid === undefined ? new FileLayout() : new FileLayout({ cid, sizeBytes })
}

function checkSize(sizeBytes: number): void {
  if (sizeBytes <= MAX_CONTENT_BYTES) return
  throw new DpsError(
    'INVALID_ARGUMENT',
    `the file is larger than the maximum of ${MAX_CONTENT_BYTES} bytes`,
  )
}
