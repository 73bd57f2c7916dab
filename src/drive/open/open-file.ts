/** One open file. All handles of this node share it, and each sees at once what the others write. */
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
  borderAfter,
  chunkSizeAt,
  composeFile,
  type FilePart,
  type HashPool,
  type LoadManifest,
  MAX_CONTENT_BYTES,
  openRoot,
  seekInFile,
} from '../../content/index.js'
import {
  type Attributes,
  contentOf,
  type NamespaceId,
  type Place,
  type View,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import { composeStoreOf, keepManifests } from '../../read/index.js'
import type { FilesService } from '../../sharing/index.js'
import type { ChunkStore, Lease, NewChunk, References } from '../../store/index.js'
import { PUT_PURPOSE, SMALL_BYTES, type Writes } from '../../write/index.js'
import { Contents } from './contents.js'
import {
  FileLayout,
  type FileRange,
  type NewRange,
  partOf,
  type StoredContent,
  settled,
} from './layout.js'
import { fetchAllButBases, type RemoteBaseComponents } from './remote-base.js'
import { SharedLease } from './shared-lease.js'
import { LEASE_TTL_MS, type SmallFiles } from './small-files.js'
import type { Staging } from './staging.js'

/** Limit of one read, so that its answer fits into memory. */
const READ_BYTES_MAX = 8 * 1024 * 1024
/** With this much in memory, a file is written to the store. With twice as much, its clients must wait for this. */
const MEMORY_BYTES = 16 * 1024 * 1024
/** With this many pieces, a file is written to the store, because each change would take longer and longer. */
const PIECES_MAX = 8192
/** A file that has less on this disk isn't moved into the cluster, because that would free little. */
const MOVED_BYTES_MIN = 1024 * 1024

export interface OpenFileComponents extends RemoteBaseComponents {
  /** The cluster's time, for the times of new files. @default this machine's */
  clock?: WallClock
  files: Pick<FilesService, 'open' | 'complete' | 'withLoader'>
  store: Pick<ChunkStore, 'put' | 'get' | 'barrier'>
  references: Pick<References, 'openLease' | 'placements' | 'incomplete'>
  hashes: HashPool
  writes: Pick<Writes, 'loader'>
  log: Log
  small: Pick<SmallFiles, 'store'>
  staging: Staging
  /** Shared by all files: the bytes that they have in memory. */
  memory: { usedBytes: number }
}

/** The entry that a file has in the namespace. */
export interface CommittedFile {
  /** 0: there is none yet. */
  version: number
  id?: NamespaceId | undefined
  cid?: CID
  sizeBytes: number
}

/** A content that is stored on this disk. With a `base`, only its new chunks and manifests are. */
export interface FlushedFile extends StoredContent {
  sizeBytes: number
  /** The hash of the whole content, if the manifest has it. */
  sha256: Uint8Array | undefined
  /** All chunks and manifests of a small new file. */
  blocks?: readonly NewChunk[]
}

/** `bases`: the contents of the cluster that have the blocks which this disk lacks. */
type ComposedFile = Omit<FlushedFile, 'sizeBytes' | 'base'> & { bases: readonly CID[] }

/** The pieces of a file at one moment. */
interface Snapshot {
  readonly id: number
  /** One piece after it was written to the store. */
  pieces: readonly FileRange[]
  sizeBytes: number
  revision: number
}

/** A state of the file that others may see. */
export interface FinishedState {
  /** The attributes that were changed since the last commit. */
  attributes: Partial<Attributes>
  /** Undefined if only attributes have changed. */
  content: Snapshot | undefined
}

interface HeldLease {
  lease: SharedLease
  /** The first snapshot that needs it. It ends when the cluster has that one, or a later one. */
  snapshot: number
  /** The new bytes that were stored under it. */
  storedBytes: number
  /** The size of the chunks that it keeps on this disk, if they count for {@link Staging}. */
  stagedBytes?: number
}

export class OpenFile {
  /** Number of open handles. */
  handles = 0
  isClosed = false
  committed: CommittedFile
  attributes: Attributes
  /** True if the file has a base only because its own bytes were moved into the cluster since the last commit. */
  isOwnBase = false
  /** The attributes that were set since {@link finish} was called. */
  #changedAttributes: Partial<Attributes> = {}
  #finished: FinishedState | undefined
  readonly #components: OpenFileComponents
  readonly #placeOf: () => Place | undefined
  readonly #contents: Contents
  readonly #flushes = new SerialQueue()
  #layout: FileLayout
  /** They keep the chunks that were stored since the last commit. */
  #leases: HeldLease[] = []
  /** Contents of which all chunks are on this disk. */
  readonly #stored = new Set<string>()
  /** The sizes of the states that were written to the store. */
  readonly #flushed = new Map<string, number>()
  /** The last state that was moved into the cluster, if that was after the last commit. */
  #moved: CID | undefined
  /** Buffers that only the layout uses. */
  readonly #ownBuffers = new WeakSet<ArrayBufferLike>()
  /** The ends of the chunks in which writes began or ended since the last flush, and the size of these chunks. */
  #touched = { borders: new Set<number>(), sizeBytes: 0 }
  /** The part of the shared memory that is counted for this file. */
  #countedBytes = 0
  /** Writes the content to the store, because it takes much memory. */
  #makingRoom: Promise<unknown> | undefined
  /** Why the store has refused what was written, for example because the disk is full. */
  #failure: { error: unknown } | undefined
  /** Counts the changes of the content. */
  #revision = 0
  #committedRevision = 0

  /** @param placeOf returns where the file is now */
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
    // A new file must get an entry, even if nothing is written to it.
    if (committed.version === 0) this.#revision++
  }

  get sizeBytes(): number {
    return this.#layout.sizeBytes
  }

  /** Whether there are changes that are not committed. */
  get isChanged(): boolean {
    return this.#finished !== undefined || this.isUnfinished
  }

  /** Whether a client has made changes that others must not see yet. */
  get isUnfinished(): boolean {
    const finished = this.#finished?.content?.revision ?? this.#committedRevision
    return this.#revision !== finished || Object.keys(this.#changedAttributes).length > 0
  }

  /** The state that the next commit makes visible to others. Undefined if nothing has changed. */
  get finished(): FinishedState | undefined {
    return this.#finished
  }

  /**
   * Call it when a client has closed or synced the file: then its state may be committed. Changes that are made later are not
   * part of the commit, so that others never see a half-written file.
   */
  finish(): void {
    if (!this.isUnfinished) return
    const attributes = { ...this.#finished?.attributes, ...this.#changedAttributes }
    this.#changedAttributes = {}
    const hasNewContent = this.#revision !== this.#committedRevision
    this.#share(this.#layout.pieces)
    this.#finished = { attributes, content: hasNewContent ? this.#snapshot() : undefined }
  }

  /** Call it for all pieces that are used outside of the layout, so that their buffers aren't freed. */
  #share(pieces: readonly FileRange[]): readonly FileRange[] {
    for (const { bytes } of pieces) if (bytes) this.#ownBuffers.delete(bytes.buffer)
    return pieces
  }

  #snapshot(): Snapshot {
    const { sizeBytes } = this
    return { ...this.#layout.snapshot(), sizeBytes, revision: this.#revision }
  }

  /** Number of bytes in memory that are not in the store yet. */
  get memoryBytes(): number {
    return this.#layout.memoryBytes
  }

  /** The bytes that are kept for changes that are not committed. Overwritten ones count until the next commit. */
  get uncommittedBytes(): number {
    return this.#leases.reduce((sum, { storedBytes }) => sum + storedBytes, this.memoryBytes)
  }

  async read(offset: number, length: number, options: AbortOptions = {}): Promise<Uint8Array> {
    if (length > READ_BYTES_MAX) {
      throw new DpsError('INVALID_ARGUMENT', `a read of ${length} bytes is too long`)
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
   * Like `SEEK_DATA` and `SEEK_HOLE`. In stored contents, only whole chunks of zeros are holes.
   *
   * @returns the first such offset from `offset` on, or the size of the file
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
    // Once the content is committed, its own holders have it. Those of its base lack the changes.
    const isCommitted = view !== undefined && contentOf(view, cid.bytes) !== undefined
    const base = isCommitted
      ? undefined
      : view
        ? this.#keptBase(view, piece.base!)
        : this.#baseOfOwn(cid)
    return this.#contents.read({ cid, ...(base && { base }) }, cidOffset, length, options)
  }

  /** A base may be freed as soon as a commit has replaced it. Then the committed content has the same chunks. */
  #keptBase(view: View, base: CID): CID {
    return contentOf(view, base.bytes) === undefined ? (this.committed.cid ?? base) : base
  }

  /** A later state shares chunks with the committed one, which this node may have freed if it isn't their holder. */
  #baseOfOwn(cid: CID): CID | undefined {
    const { cid: committed } = this.committed
    return this.#flushed.has(String(cid)) && !cid.equals(committed) ? committed : undefined
  }

  #view(): Promise<View> {
    return this.#components.metadata.read({ stale: true })
  }

  /**
   * @param pieces their bytes must not change any more
   * @param options.isOwner nothing else uses the buffers below these bytes, so they are freed when they are stored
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
      // Later writes succeed again if this does.
      this.flush().catch(() => {})
      throw error
    }
    if (isOwner) for (const { bytes } of pieces) if (bytes) this.#ownBuffers.add(bytes.buffer)
    this.#layout.write(offset, pieces)
    this.#touch(offset)
    this.#touch(end)
    this.#changed()
    await this.#makeRoom()
  }

  resize(sizeBytes: number): void {
    checkSize(sizeBytes)
    if (sizeBytes === this.sizeBytes) return
    this.#layout.resize(sizeBytes)
    this.#changed()
  }

  /** Replaces a range by one of another file. They share the chunks. */
  async copyFrom(source: OpenFile, from: number, offset: number, length: number): Promise<void> {
    if (source.memoryBytes > 0) await source.flush()
    const pieces = source.#share(source.#layout.range(from, length))
    // Chunks that are not committed yet are kept only by leases.
    const snapshot = Number.POSITIVE_INFINITY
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
    for (const held of leases) held.snapshot = this.#layout.nextSnapshot
    await written
  }

  setAttributes(changed: Partial<Attributes>): void {
    this.attributes = { ...this.attributes, ...changed }
    this.#changedAttributes = { ...this.#changedAttributes, ...changed }
  }

  /** Call it after each change of the layout. */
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

  /** A small write takes a whole chunk on the disk. */
  #touch(offset: number): void {
    const border = borderAfter(AUTO_CHUNKING, offset)
    if (this.#touched.borders.has(border)) return
    this.#touched.borders.add(border)
    this.#touched.sizeBytes += chunkSizeAt(AUTO_CHUNKING, offset)
  }

  /** Above 1 if the changes in memory should be written to the store, and above 2 if writers must wait for that. */
  get #fullness(): number {
    const { memory, staging } = this.#components
    // On a small disk, the memory of all files must fit into the staging too.
    if (memory.usedBytes > Math.min(memoryFor('openFiles'), 2 * staging.limitBytes)) return Infinity
    return Math.max(
      this.memoryBytes / MEMORY_BYTES,
      this.#layout.pieces.length / PIECES_MAX,
      this.#touched.sizeBytes / Math.max(MEMORY_BYTES, staging.limitBytes / 2),
    )
  }

  async #makeRoom(): Promise<void> {
    const fullness = this.#fullness
    if (fullness <= 1) return
    this.#makingRoom ??= this.flush().finally(() => {
      this.#makingRoom = undefined
    })
    // Otherwise the next writes are accepted meanwhile.
    if (fullness > 2) await this.#makingRoom
    else this.#makingRoom.catch(() => {})
  }

  /**
   * Writes a state to the store, by default the current one. Its chunks are kept while the file is open, but they are
   * durable only after a barrier. If the staging is full, the current state moves on into the cluster.
   */
  async flush(state?: Snapshot): Promise<FlushedFile> {
    try {
      const flushed = await this.#flushes.run(() => this.#flush(state))
      this.#failure = undefined
      return flushed
    } catch (error) {
      this.#failure = { error }
      throw error
    }
  }

  async #flush(finished: Snapshot | undefined): Promise<FlushedFile> {
    const state = finished ?? this.#snapshot()
    const { id, sizeBytes, pieces } = state
    this.#touched = { borders: new Set(), sizeBytes: 0 }
    const { bases, ...stored } = await this.#store(state)
    const { cid } = stored
    // A content can be read with only one base. A finished state needs no room, because its commit follows.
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
    // Until the commit, the leases keep the chunks, and then the cluster does. Only an open file needs more.
    if (this.handles > 0 && !moved) await this.#contents.keep(content)
    const later = this.#finished?.content
    if (later !== undefined && later.id > id) later.pieces = settled(later.pieces, id, content)
    state.pieces =
      sizeBytes === 0 ? [] : [{ offset: 0, length: sizeBytes, ...content, cidOffset: 0 }]
    this.#layout.settle(id, content)
    // The blocks of a small file are sent to its holders later.
    for (const { bytes } of stored.blocks === undefined ? pieces : []) {
      if (bytes && this.#ownBuffers.delete(bytes.buffer)) freeMemory(bytes)
    }
    this.#countMemory()
    const used = [...this.#layout.pieces, ...(this.#finished?.content?.pieces ?? [])]
    this.#contents.retain(used.flatMap((piece) => piece.cid ?? []))
    if (moved) await this.#replaceLeases(moved, id)
    return { ...stored, ...content, sizeBytes }
  }

  /** If the cluster can't take the state now, it stays on this disk. Writes then go on while that has room. */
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
      log.warn({ err }, 'could not move the changes of an open file into the cluster yet')
      return undefined
    }
  }

  #move(cid: CID, { sizeBytes }: Snapshot, bases: readonly CID[]): Promise<SharedLease> {
    const sources = this.sourcesWith(bases)
    return this.#components.staging.move({ cid, sizeBytes, sources, place: this.#placeOf() })
  }

  /** The contents of the cluster that have the blocks of a state which this disk lacks. */
  sourcesWith(bases: readonly CID[]): CID[] {
    const { cid } = this.committed
    // A comparison with the committed content loads its manifests, perhaps from a vault.
    const isCovered = bases.some((base) => base.equals(cid) || base.equals(this.#moved))
    return cid === undefined || isCovered ? [...bases] : [...bases, cid]
  }

  /** The cluster has this snapshot now. A finished state that waits for its commit may need older chunks. */
  #replaceLeases(lease: SharedLease, snapshot: number): Promise<void> {
    const needed = this.#finished?.content?.id ?? 0
    const isReplaced = (held: HeldLease) => needed < held.snapshot && held.snapshot <= snapshot
    const replaced = this.#leases.filter(isReplaced)
    const storedBytes = replaced.reduce((sum, held) => sum + held.storedBytes, 0)
    const released = this.#release(isReplaced)
    this.#leases.push({ lease, snapshot, storedBytes })
    return released
  }

  async #store({ pieces, sizeBytes, id: snapshot }: Snapshot): Promise<ComposedFile> {
    const { files, small, staging } = this.#components
    const isNew = pieces.every((piece) => piece.cid === undefined)
    if (isNew && sizeBytes <= chunkSizeAt(AUTO_CHUNKING, 0)) {
      const { cid, blocks, sha256, lease } = await small.store(joined(pieces, sizeBytes))
      this.#leases.push({ lease, snapshot, storedBytes: sizeBytes })
      return { cid, blocks, sha256, bases: [] }
    }
    const init = { ttlMs: LEASE_TTL_MS, purpose: PUT_PURPOSE, isVolatile: true }
    const lease = await this.#components.references.openLease(init)
    const storedBytes = pieces.reduce((sum, { bytes }) => sum + (bytes?.byteLength ?? 0), 0)
    const held = { lease: new SharedLease(lease), snapshot, storedBytes, stagedBytes: 0 }
    this.#leases.push(held)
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

  /** Afterwards, each manifest of the parts is on this disk or in the first base. */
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

  /** A whole content is shared as it is, without new manifests. */
  #partOf(piece: FileRange): FilePart {
    const { cid, cidOffset, length } = piece
    const isWhole = cidOffset === 0 && this.#flushed.get(String(cid)) === length
    return cid !== undefined && isWhole ? { cid } : partOf(piece)
  }

  /** Call it after the commit of a finished state. */
  async committedAs(committed: CommittedFile, state: FinishedState): Promise<void> {
    this.committed = committed
    if (this.#finished === state) this.#finished = undefined
    if (state.content === undefined) return
    const { id, revision } = state.content
    this.#committedRevision = revision
    // From now on, the references of the cluster keep the chunks, perhaps on other nodes.
    this.#stored.delete(String(committed.cid))
    this.isOwnBase = false
    this.#moved = undefined
    await this.#release(({ snapshot }) => snapshot <= id)
  }

  async #release(isUnneeded: (held: HeldLease) => boolean): Promise<void> {
    const unneeded = this.#leases.filter(isUnneeded)
    this.#leases = this.#leases.filter((held) => !isUnneeded(held))
    for (const { stagedBytes = 0 } of unneeded) this.#components.staging.usedBytes -= stagedBytes
    // The leases may have kept the contents that were fetched.
    for (const key of this.#stored) if (!this.#flushed.has(key)) this.#stored.delete(key)
    await Promise.all(unneeded.map(({ lease }) => lease.release()))
  }

  /** Continues with the content that another node has committed. Changes are dropped. */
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

  /** Frees everything that the file keeps. What was not committed is lost. */
  async close(): Promise<void> {
    this.isClosed = true
    await this.#flushes.settled()
    this.#components.memory.usedBytes -= this.#countedBytes
    this.#countedBytes = 0
    this.#contents.retain([])
    await this.#release(() => true)
  }
}

/** Pieces without stored contents, as one range of memory. */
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
  throw new DpsError('INVALID_ARGUMENT', `content larger than ${MAX_CONTENT_BYTES} bytes`)
}
