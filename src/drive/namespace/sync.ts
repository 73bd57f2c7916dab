/**
 * The server side of two-way sync. It applies a client's changes, and serves file data, chunk lists
 * and hashes.
 *
 * Sync uses optimistic concurrency control. Every change and every file read specifies the IDs and
 * versions that the client last saw, and fails if they no longer match, so that a client never
 * overwrites a change that it has not seen. Requests are validated before any data is stored (see
 * `sync-plan.ts`), and the commands check the versions again when they commit.
 *
 * Versions are only comparable within one history of the cluster. A client therefore sends the log
 * position that it last saw, and its changes are rejected if the cluster has since been rolled back
 * or replaced.
 *
 * The changes in one call are independent of each other, and each has its own outcome. New entries
 * go to the intake together, while moves, removals and attribute changes run as
 * separate, concurrent commands.
 *
 * All calls of one sync pass share a change number, so that the pass can be undone as a whole. This
 * is the only state that this class keeps between calls. It is an in-memory cache, and losing it
 * merely splits a pass into several changes.
 */

import { createHash } from 'node:crypto'
import { setMaxListeners } from 'node:events'
import { LRUCache } from 'lru-cache'
import type { CID } from 'multiformats/cid'
import type { UploadPart } from '../../api-protocol/index.js'
import {
  batches,
  DpsError,
  Limit,
  type RunningOperations,
  toDpsError,
  type WallClock,
} from '../../base/index.js'
import {
  AUTO_CHUNKING,
  chunkSizeAt,
  type FileChunk,
  fastCdcChunking,
  fileChunks,
  type HashPool,
  type SlabPool,
} from '../../content/index.js'
import { StreamReader, smallTree } from '../../ingest/index.js'
import {
  type Caller,
  callerKey,
  type EntryInfo,
  epochPosition,
  isBeforeOldestEpoch,
  isInHistory,
  isInScope,
  type MetadataClient,
  namesOfPath,
  ownPolicy,
  type PutItem,
  pastAccess,
  plainPath,
  policyOfNew,
  SAME_POLICY,
  type ScopeOptions,
  type View,
} from '../../metadata/index.js'
import { type RequestIds, requestIdsOf } from '../../observability/index.js'
import type { FilesService } from '../../publishing/index.js'
import { type CallOptions, getIfIntact } from '../../read/index.js'
import type { ChunkStore, NewChunk } from '../../store/index.js'
import {
  copiesOfPut,
  SharedChange,
  type SmallPut,
  type Write,
  type Writes,
  withOwnBytes,
} from '../../write/index.js'
import { keepingRedundancy } from './moved-redundancy.js'
import { pathInfo } from './paths.js'
import { BatchRun, type BatchRunComponents } from './put-batch.js'
import { ingestOf } from './put-file.js'
import { allowanceAt, checkQuota, type GarbageBudget } from './quotas.js'
import { entryAt, exactFile, placeIn, planEdit, planPut } from './sync-plan.js'
import type {
  AppliedChanges,
  BatchEntry,
  BatchOptions,
  BatchOutcome,
  FileVersion,
  LogPosition,
  PathInfo,
  Redundancy,
  SyncChange,
  SyncOutcome,
  SyncPass,
} from './types.js'
import type { StoredParts, UploadDraft, Uploads } from './uploads.js'

/**
 * Maximum number of changes or files in one call. `DATA_BYTES_MAX` limits the total size of their
 * data.
 */
const ITEMS_MAX = 1000
const DATA_BYTES_MAX = 4 * 1024 * 1024
/**
 * Maximum size, in bytes, of a file that is stored as a single chunk. A put uses the same
 * threshold.
 */
const ONE_CHUNK_BYTES = chunkSizeAt(AUTO_CHUNKING, 0)
const PASS_CHARS_MAX = 128
/**
 * Maximum number of sync passes to remember. If a pass is evicted, its remaining calls are recorded
 * as a separate change.
 */
const PASSES_MAX = 10_000
/**
 * Maximum number of commands from one call that run concurrently. Concurrent commands can share a
 * log write. Each move, removal and attribute change is one command.
 */
const COMMANDS_AT_ONCE = 128
/**
 * Timeout for reading a file whose holders are not responding. It limits how long one file can
 * delay the other files in the call.
 */
const READ_TIMEOUT_MS = 5000
const CHUNKS_PAGE = 4096
const HASHED_BYTES = 4 * 1024 * 1024

export interface SyncComponents {
  store: Pick<ChunkStore, 'get' | 'put'>
  hashes: HashPool
  slabs: SlabPool
  uploads: Pick<Uploads, 'receive'>
  /**
   * Source of the cluster's wall-clock time, used for the timestamps of new files.
   *
   * @default the local clock
   */
  clock?: WallClock
  metadata: Pick<MetadataClient, 'execute' | 'read' | 'status'>
  writes: Pick<Writes, 'putSmall' | 'loader'> & BatchRunComponents['writes']
  files: Pick<FilesService, 'open'>
  garbageBudget: GarbageBudget
  running: RunningOperations
  /** Peer ID of this node, which is recorded as the author of the changes. */
  peerId: string
}

/** Context shared by all the changes in one call. */
interface SyncCall extends RequestIds {
  view: View
  clusterId: string
  change: SharedChange
  caller: Caller | undefined
  signal: AbortSignal
}

/** A new entry, apart from what it contains. */
type NewItem = Omit<PutItem, 'content'>

/**
 * Handles the requests of sync clients. All reads are linearizable. If a call covers several
 * changes or files, each has its own result or error. A change that fails with UNAVAILABLE or
 * DEADLINE_EXCEEDED may or may not have been applied. After any other error, it was not applied.
 */
export class Sync {
  readonly #components: SyncComponents
  readonly #passes = new LRUCache<string, SharedChange>({
    maxSize: PASSES_MAX,
    sizeCalculation: () => 1,
  })

  constructor(components: SyncComponents) {
    this.#components = components
  }

  /**
   * Returns the entry at a path and the current log position. Also reports whether the position
   * `seen` is part of this cluster's history (`isInPast`), or is too old to verify (`isForgotten`).
   */
  async checkFolder(
    path: string,
    { seen, scope, signal }: CallOptions & ScopeOptions & Pick<SyncPass, 'seen'> = {},
  ): Promise<{
    position: LogPosition
    isInPast: boolean
    isForgotten: boolean
    folder: PathInfo | undefined
  }> {
    const view = await this.#read(signal)
    const entry = isInScope(scope, path) ? entryAt(view, namesOfPath(path)) : undefined
    const folder = entry && pathInfo(view, plainPath(path), entry, scope)
    const position = this.#position(view)
    return {
      position,
      isInPast: this.#isInPast(view, seen),
      isForgotten: seen?.clusterId === position.clusterId && isBeforeOldestEpoch(view, seen),
      folder,
    }
  }

  /** Checks whether a path was in the caller's folders at a log index, as they were named then. */
  async wasReadable(
    path: string,
    index: number,
    { caller, signal }: CallOptions,
  ): Promise<boolean> {
    if (caller === undefined) return false
    const couldRead = pastAccess(await this.#read(signal), caller)
    // The command at this index may be the one that granted the folder.
    return couldRead(path, index) || couldRead(path, index + 1)
  }

  /**
   * Applies a batch of independent changes and returns the outcome of each.
   *
   * @throws ABORTED if `seen` is not part of this cluster's history, INVALID_ARGUMENT if there are
   *   too many changes or bytes. In both cases nothing is changed
   */
  apply(changes: readonly SyncChange[], options: SyncPass & CallOptions): Promise<AppliedChanges> {
    return this.#inPass(options, (call) => {
      checkSize(changes.map(({ data }) => data?.length ?? 0))
      const limit = new Limit(COMMANDS_AT_ONCE)
      const hashing: Promise<unknown>[] = []
      // The files enter the intake together, so that they share a bundle.
      const hashed = Promise.resolve().then(() => Promise.allSettled(hashing))
      const outcomes = changes.map(async (change) => {
        const { kind, data = new Uint8Array(0), target = '' } = change
        if (kind !== 'mkdir' && kind !== 'symlink' && kind !== 'file')
          return limit.run(() => this.#edit(change, call))
        const { replaced, ...item } = planPut(call.view, { ...change, kind }, this.#clock)
        if (kind !== 'file') {
          const content = kind === 'mkdir' ? FOLDER : { kind, target }
          // Without a policy, it doesn't wait for the files if the disks are full.
          return this.#putSmall({ item: { ...item, content }, wanted: undefined }, call)
        }
        const room = allowanceAt(call.view, item.place, call)
        checkQuota(room, data.length)
        this.#components.garbageBudget.takeWrite(room, data.length)
        const wanted = copiesOfPut(call.view, policyOf(call.view, item, replaced))
        const splitting = this.#split(data, call.signal)
        hashing.push(splitting)
        await hashed
        const { cid, sha256, blocks } = await splitting
        const content = fileContent(cid, { sizeBytes: data.length, sha256 })
        return {
          ...(await this.#putSmall({ item: { ...item, content }, blocks, wanted }, call)),
          cid,
        }
      })
      return { outcomes }
    })
  }

  /**
   * Stores a batch of a folder upload, as part of a pass. See {@link BatchRun}.
   *
   * @throws the same errors as {@link apply}, and those of invalid options
   */
  async put(
    entries: readonly BatchEntry[],
    batch: BatchOptions,
    options: SyncPass & CallOptions,
  ): Promise<AppliedChanges<BatchOutcome> & { redundancy: Redundancy | undefined }> {
    let run!: BatchRun
    const applied = await this.#inPass(options, (call) => {
      checkSize(entries.map(({ data }) => data.length))
      const sizeBytes = entries.reduce((sum, { data }) => sum + data.length, 0)
      run = new BatchRun(this.#components, { ...call, sizeBytes }, batch)
      return { outcomes: entries.map((entry) => run.put(entry)) }
    })
    return { ...applied, redundancy: run.redundancy }
  }

  /**
   * Returns the change for `undo` that a caller's pass adds to. An empty name begins a new one.
   *
   * @throws INVALID_ARGUMENT if the name is too long
   */
  changeOf(pass: string, caller: Caller | undefined): SharedChange {
    if (pass.length > PASS_CHARS_MAX) {
      throw new DpsError(
        'INVALID_ARGUMENT',
        `the name of the sync pass is longer than ${PASS_CHARS_MAX} characters`,
      )
    }
    // The caller is part of the key, so that nobody can add to another caller's change.
    const { clusterId } = this.#components.metadata.status()
    const key = JSON.stringify([clusterId, callerKey(caller), pass])
    const change = this.#passes.get(key) ?? new SharedChange()
    if (pass !== '') this.#passes.set(key, change)
    return change
  }

  /**
   * Applies a change that stores one streamed file of any size, with the same semantics as
   * {@link apply}. If `parts` throws, nothing is committed, but a draft keeps the data received so
   * far.
   *
   * @param parts the file's data. Ranges refer to the version being replaced. If that version is
   *   currently unreadable, the change fails with FAILED_PRECONDITION, because the new version
   *   would be missing the same data
   * @param options.sizeBytes the final size of the file, if known
   */
  upload(
    change: Omit<SyncChange, 'kind'>,
    parts: AsyncIterable<UploadPart>,
    { sizeBytes = 0, draft, party, ...options }: SyncPass & CallOptions & Partial<UploadDraft>,
  ): Promise<AppliedChanges> {
    return this.#inPass(options, (call) => ({
      outcomes: [this.#upload(change, parts, { sizeBytes, draft, party }, call)],
    }))
  }

  /**
   * Reads several small files in full, and returns the data or an error for each.
   *
   * @throws INVALID_ARGUMENT if there are too many files or bytes
   */
  async readFiles(
    files: readonly FileVersion[],
    { signal: given }: CallOptions = {},
  ): Promise<(Uint8Array | DpsError)[]> {
    checkSize(files.map(() => 0))
    const signal = this.#signalWith(given)
    const view = await this.#read(signal)
    const found = await Promise.all(
      files.map(async (file) => exactFile(view, file)).map((each) => each.catch(toDpsError)),
    )
    checkSize(found.map((each) => (each instanceof DpsError ? 0 : each.sizeBytes)))
    const results = await Promise.all(
      found.map((each) =>
        each instanceof DpsError ? each : this.#bytesOf(each, signal).catch(toDpsError),
      ),
    )
    signal.throwIfAborted()
    return results
  }

  /**
   * Lists the chunks of a file in pages. Yields at least one page, even for an empty file.
   *
   * @throws the same errors as {@link exactFile}
   */
  async *chunks(
    file: FileVersion,
    { signal: given }: CallOptions = {},
  ): AsyncGenerator<{ cid: CID; chunks: readonly FileChunk[] }> {
    const signal = this.#signalWith(given)
    const { cid, sizeBytes } = exactFile(await this.#read(signal), file)
    if (sizeBytes === 0) return yield { cid, chunks: [] }
    const all = fileChunks(cid, this.#components.writes.loader(cid, signal), { signal })
    for await (const chunks of batches(all, CHUNKS_PAGE)) yield { cid, chunks }
  }

  /**
   * Returns the SHA-256 of a file, or of its first `sizeBytes` bytes, by reading the data.
   *
   * @throws the same errors as {@link exactFile}; DATA_LOSS if data is lost; UNAVAILABLE if it is
   *   temporarily unreadable
   */
  async hash(
    file: FileVersion,
    { sizeBytes, signal: given }: CallOptions & { sizeBytes?: number | undefined } = {},
  ): Promise<{ cid: CID; sha256: Uint8Array }> {
    const signal = this.#signalWith(given)
    const { cid, sizeBytes: wholeBytes } = exactFile(await this.#read(signal), file)
    const endBytes = Math.min(sizeBytes ?? wholeBytes, wholeBytes)
    const hash = createHash('sha256')
    if (endBytes > 0) {
      await this.#reading(cid, signal, async (handle) => {
        for (let at = 0; at < endBytes; at += HASHED_BYTES)
          hash.update(await handle.read(at, Math.min(HASHED_BYTES, endBytes - at), { signal }))
      })
    }
    return { cid, sha256: hash.digest() }
  }

  async #inPass<Outcome extends object>(
    { pass, seen, caller, signal: given, ...call }: SyncPass & CallOptions,
    begin: (call: SyncCall) => { outcomes: Promise<Outcome>[]; ended?: Promise<unknown> },
  ): Promise<AppliedChanges<Outcome>> {
    const signal = this.#signalWith(given)
    const view = await this.#read(signal)
    if (!this.#isInPast(view, seen)) throw otherPast()
    const before = this.#position(view)
    const { clusterId } = before
    const change = this.changeOf(pass, caller)
    const begun = begin({ view, clusterId, change, caller, signal, ...requestIdsOf(call) })
    const all = Promise.all(begun.outcomes.map((outcome) => outcome.catch(toDpsError)))
    const ended = Promise.all([all, begun.ended]).then(() => {})
    this.#components.running.track(ended)
    await ended
    const outcomes = await all
    signal.throwIfAborted()
    const refused = outcomes.find((each) => 'code' in each && each.code === 'UNAUTHENTICATED')
    if (refused !== undefined) throw refused
    // Without a quorum, this read fails the whole call.
    const after = await this.#read(signal)
    if (!this.#isInPast(after, before)) {
      throw new DpsError('UNAVAILABLE', 'this node moved to a different cluster during the request')
    }
    return { outcomes, position: this.#position(after), change: change.number }
  }

  async #edit(edit: SyncChange, call: SyncCall): Promise<SyncOutcome> {
    const { metadata, peerId: by } = this.#components
    const { view, change, ...rest } = call
    const options = { ...rest, isReadBack: true }
    const { kind, version: expected, mode, mtimeNs } = edit
    const { place, id } = planEdit(view, edit)
    if (kind === 'remove') {
      const remove = { type: 'remove' as const, place, recursive: true, expected, by }
      await change.run(
        (shared) => metadata.execute({ ...remove, ...shared }, options),
        (result) => result.change,
      )
      return { id, version: 0 }
    }
    if (kind === 'attributes') {
      const given = {
        ...(mode !== undefined && { mode }),
        ...(mtimeNs !== undefined && { mtimeNs }),
      }
      const command = { type: 'setAttributes' as const, place, expected, ...given }
      return { id, version: (await metadata.execute(command, options)).version }
    }
    const to = placeIn(view, edit.to ?? '', edit.toParentId ?? 0)
    const move = { from: place, to, into: false, expectedFrom: expected, expectedTo: 0, by }
    const { version, directoryId = id } = await keepingRedundancy(
      this.#components,
      move,
      rest,
      () =>
        change.run(
          (shared) => metadata.execute({ type: 'rename', ...move, ...shared }, options),
          (result) => result.version,
        ),
    )
    return { id: directoryId, version }
  }

  async #putSmall(
    put: Pick<SmallPut, 'item' | 'blocks' | 'wanted'>,
    call: SyncCall,
  ): Promise<SyncOutcome> {
    const { change, caller, clusterId, signal } = call
    const init = { ...put, clusterId, change, caller, ...requestIdsOf(call) }
    const { id, version } = await this.#components.writes.putSmall(init, { signal })
    return { id: id!, version }
  }

  /** Splits a small file into its chunks and manifests. */
  async #split(bytes: Uint8Array, signal: AbortSignal) {
    if (bytes.length <= ONE_CHUNK_BYTES) {
      const { cid, digest, blocks } = await smallTree(bytes, this.#components.hashes)
      return { cid, sha256: digest, blocks }
    }
    const blocks: NewChunk[] = []
    const sink = {
      add: async (some: readonly NewChunk[]) => void blocks.push(...some.map(withOwnBytes)),
    }
    const ingest = ingestOf(this.#components, fastCdcChunking())
    const { cid, sha256 } = await ingest.stream(new StreamReader(only(bytes)), { signal, sink })
    return { cid, sha256, blocks }
  }

  async #upload(
    change: Omit<SyncChange, 'kind'>,
    parts: AsyncIterable<UploadPart>,
    draft: UploadDraft,
    call: SyncCall,
  ): Promise<SyncOutcome> {
    const { view } = call
    const { replaced, ...item } = planPut(view, { ...change, kind: 'file' }, this.#clock)
    const base = replaced?.fileId && exactFile(view, { ...change, id: replaced.id })
    const policy = policyOf(view, item, replaced)
    const file = { path: change.path, place: item.place, policy, base, chunking: fastCdcChunking() }
    const init = { ...call, ...file, ...draft }
    return await this.#components.uploads.receive(parts, init, async (write, stored) => {
      const [outcome] = await Promise.allSettled([commit(write, item, stored), write.finish()])
      if (outcome.status === 'rejected') throw outcome.reason
      return outcome.value
    })
  }

  async #bytesOf(
    { cid, sizeBytes, sha256 }: ReturnType<typeof exactFile>,
    signal: AbortSignal,
  ): Promise<Uint8Array> {
    const { store } = this.#components
    if (sizeBytes === 0) return new Uint8Array(0)
    // A single-chunk file has the same hash as its chunk, so the manifest is not needed.
    const chunk = sha256 && (await getIfIntact(store, sha256, signal))
    if (chunk?.length === sizeBytes) return chunk
    return await this.#reading(cid, signal, (handle) => handle.read(0, sizeBytes, { signal }))
  }

  async #reading<T>(
    cid: CID,
    signal: AbortSignal,
    use: (handle: Awaited<ReturnType<FilesService['open']>>) => Promise<T>,
  ): Promise<T> {
    const { files } = this.#components
    try {
      const handle = await files.open(cid, { signal, timeoutMs: READ_TIMEOUT_MS })
      try {
        return await use(handle)
      } finally {
        handle.close()
      }
    } catch (cause) {
      // Report missing data as UNAVAILABLE, because a client takes NOT_FOUND to mean that the path
      // no longer exists.
      const { code, message } = toDpsError(cause)
      throw code === 'NOT_FOUND' ? new DpsError('UNAVAILABLE', message, { cause }) : cause
    }
  }

  get #clock(): SyncComponents['clock'] {
    return this.#components.clock
  }

  #read(signal: AbortSignal | undefined): Promise<View> {
    return this.#components.metadata.read(signal && { signal })
  }

  /**
   * Returns the abort signal for a call. Removes the signal's listener limit, because every change
   * or file in the call adds a listener.
   */
  #signalWith(signal = this.#components.running.signal): AbortSignal {
    setMaxListeners(0, signal)
    return signal
  }

  #position(view: View): LogPosition {
    return { clusterId: this.#components.metadata.status().clusterId, ...epochPosition(view) }
  }

  #isInPast(view: View, seen: LogPosition | undefined): boolean {
    if (seen === undefined) return true
    return (
      seen.clusterId === this.#components.metadata.status().clusterId && isInHistory(view, seen)
    )
  }
}

const FOLDER = { kind: 'directory' as const }

/**
 * Returns the storage policy for a synced file. An edited file keeps its own policy if it has one,
 * as it does in a mount.
 */
function policyOf(view: View, { place }: NewItem, replaced: EntryInfo | undefined): string {
  return policyOfNew(view, place, ownPolicy(replaced?.kind === 'file' ? replaced : undefined))
}

/**
 * Adds an entry to the write and resolves with its outcome. The entry is added synchronously,
 * before the first `await`.
 */
async function commit(
  write: Write,
  item: NewItem,
  { file, chunks: _, ...known }: StoredParts,
): Promise<SyncOutcome> {
  const { outcome } = await write.add({ ...item, content: fileContent(file.cid, known) }, file)
  const { id, version } = await outcome
  return { id: id!, version, cid: file.cid }
}

function fileContent(
  cid: CID,
  known: Pick<StoredParts, 'sizeBytes' | 'sha256'>,
): PutItem['content'] {
  return { kind: 'file', fileId: cid.bytes, policy: SAME_POLICY, ...known }
}

async function* only(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes
}

/**
 * Checks a call against the limits on the number of items and their total size.
 *
 * @throws INVALID_ARGUMENT if a limit is exceeded
 */
function checkSize(sizesBytes: readonly number[]): void {
  if (sizesBytes.length > ITEMS_MAX) {
    const message = `too many entries in one request (${sizesBytes.length}): the limit is ${ITEMS_MAX}`
    throw new DpsError('INVALID_ARGUMENT', message)
  }
  const bytes = sizesBytes.reduce((sum, each) => sum + each, 0)
  if (bytes <= DATA_BYTES_MAX) return
  throw new DpsError(
    'INVALID_ARGUMENT',
    `too much data in one request (${bytes} bytes): the limit is 4 MiB`,
  )
}

function otherPast(): DpsError {
  const message =
    'since the last sync, the cluster has been replaced or rolled back to an earlier state'
  return new DpsError('ABORTED', message, {
    hint: 'nothing was changed; compare the folder again from scratch',
  })
}
