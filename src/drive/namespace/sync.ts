/** The node's side of two-way sync: changes and reads that name the ids and versions which their client has seen. */

import { createHash } from 'node:crypto'
import { setMaxListeners } from 'node:events'
import { LRUCache } from 'lru-cache'
import type { CID } from 'multiformats/cid'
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
} from '../../content/index.js'
import type { UploadPart } from '../../contract/index.js'
import { smallTree } from '../../ingest/index.js'
import {
  type Caller,
  callerKey,
  DEFAULT_POLICY,
  type EntryInfo,
  epochPosition,
  hasPassed,
  isForgotten,
  type MetadataClient,
  namesOfPath,
  ownPolicy,
  type PutItem,
  plainPath,
  policyOfNew,
  SAME_POLICY,
  type ScopeOptions,
  type View,
} from '../../metadata/index.js'
import { type RequestIds, requestIdsOf } from '../../observability/index.js'
import { type CallOptions, getIfIntact } from '../../read/index.js'
import type { FilesService } from '../../sharing/index.js'
import type { ChunkStore } from '../../store/index.js'
import { copiesOfPut, SharedChange, type Write, type Writes } from '../../write/index.js'
import { pathInfo } from './paths.js'
import { checkRoom, type GarbageBudget, roomAt } from './quotas.js'
import { entryAt, exactFile, placeIn, planEdit, planPut } from './sync-plan.js'
import type {
  AppliedChanges,
  FileVersion,
  LogPosition,
  PathInfo,
  SyncChange,
  SyncOutcome,
  SyncPass,
} from './types.js'
import type { StoredParts, UploadDraft, Uploads } from './uploads.js'

/** The most changes or files of one call, and the most bytes of their contents together. */
const ITEMS_MAX = 1000
const DATA_BYTES_MAX = 4 * 1024 * 1024
/** A file up to this size is one chunk, as after a put. */
const ONE_CHUNK_BYTES = chunkSizeAt(AUTO_CHUNKING, 0)
const PASS_CHARS_MAX = 128
/** Passes that are remembered. One that is forgotten continues as another change. */
const PASSES_MAX = 10_000
/** Each move, removal and change of attributes is a command. So many of one call share a write of the log. */
const COMMANDS_AT_ONCE = 128
/** The other files of a call wait this long for one whose holders are silent. */
const READ_TIMEOUT_MS = 5000
const CHUNKS_PAGE = 4096
const HASHED_BYTES = 4 * 1024 * 1024

export interface SyncComponents {
  store: Pick<ChunkStore, 'get'>
  hashes: HashPool
  uploads: Pick<Uploads, 'receive' | 'store'>
  /** The cluster's time, for the times of new files. @default this machine's */
  clock?: WallClock
  metadata: Pick<MetadataClient, 'execute' | 'read' | 'status'>
  writes: Pick<Writes, 'begin' | 'loader'>
  files: Pick<FilesService, 'open'>
  garbageBudget: GarbageBudget
  running: RunningOperations
  /** Peer id of this node, which makes the changes. */
  peerId: string
}

/** What the changes of one call share. */
interface SyncCall extends RequestIds {
  view: View
  clusterId: string
  change: SharedChange
  caller: Caller | undefined
  signal: AbortSignal
}

/** A new entry that waits for its write. */
interface NewEntry {
  item: Omit<PutItem, 'content'>
  /** The bytes of a file, or what another entry is. */
  content: Uint8Array | PutItem['content']
  settle(outcome: Promise<SyncOutcome>): void
}

/**
 * All reads are linearizable. Where a call has several changes or files, each one has its own result or error. A change
 * that fails with UNAVAILABLE or DEADLINE_EXCEEDED may have been made. After any other error it was not.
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

  /** Returns the entry at a path, the current position, and whether `seen` is in the past of this cluster or too old to tell. */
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
    const entry = entryAt(view, namesOfPath(path))
    const folder = entry && pathInfo(view, plainPath(path), entry, scope)
    const position = this.#position(view)
    return {
      position,
      isInPast: this.#isInPast(view, seen),
      isForgotten: seen?.clusterId === position.clusterId && isForgotten(view, seen),
      folder,
    }
  }

  /**
   * Makes changes that don't depend on each other.
   *
   * @throws ABORTED if `seen` is not in the past, INVALID_ARGUMENT for too many changes or bytes. Nothing has changed then
   */
  apply(changes: readonly SyncChange[], options: SyncPass & CallOptions): Promise<AppliedChanges> {
    return this.#inPass(options, (call) => {
      checkSize(changes.map(({ data }) => data?.length ?? 0))
      const limit = new Limit(COMMANDS_AT_ONCE)
      /** By policy. Entries without bytes have a write of their own, so that a full disk doesn't stop them. */
      const writes = new Map<string | undefined, NewEntry[]>()
      const outcomes = changes.map(async (change) => {
        const { kind } = change
        if (kind !== 'mkdir' && kind !== 'symlink' && kind !== 'file')
          return limit.run(() => this.#edit(change, call))
        const { replaced, ...item } = planPut(call.view, { ...change, kind }, this.#clock)
        const { data = new Uint8Array(0), target = '' } = change
        if (kind === 'file') {
          const room = roomAt(call.view, item.place, call)
          checkRoom(room, data.length)
          this.#components.garbageBudget.takeWrite(room, data.length)
        }
        const policy = kind === 'file' ? policyOf(call.view, item, replaced) : undefined
        const content = kind === 'file' ? data : kind === 'mkdir' ? FOLDER : { kind, target }
        const entries = writes.get(policy) ?? []
        writes.set(policy, entries)
        return new Promise<SyncOutcome>((settle) => entries.push({ item, content, settle }))
      })
      const written = [...writes].map(([policy, entries]) => this.#putAll(entries, policy, call))
      return { outcomes, ended: Promise.all(written) }
    })
  }

  /**
   * Like {@link apply}, for one file of any size. Nothing is put if `parts` throws, but a draft keeps what has arrived.
   *
   * @param parts ranges are those of the version that is replaced. The change fails with FAILED_PRECONDITION if that
   * version can't be read now, because the new one would lack these bytes too
   * @param options.sizeBytes the size that the file will have, if it is known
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

  /** @throws INVALID_ARGUMENT for too many files or bytes */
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

  /** Yields at least one page. @throws like {@link exactFile} */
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
   * Reads a file, or its first `sizeBytes`, and returns the SHA-256 of what was read.
   *
   * @throws like {@link exactFile}; DATA_LOSS if bytes are lost, UNAVAILABLE if they can't be read now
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

  async #inPass(
    { pass, seen, caller, signal: given, ...call }: SyncPass & CallOptions,
    begin: (call: SyncCall) => { outcomes: Promise<SyncOutcome>[]; ended?: Promise<unknown> },
  ): Promise<AppliedChanges> {
    if (pass.length > PASS_CHARS_MAX) {
      throw new DpsError('INVALID_ARGUMENT', `pass: longer than ${PASS_CHARS_MAX} characters`)
    }
    const signal = this.#signalWith(given)
    const view = await this.#read(signal)
    if (!this.#isInPast(view, seen)) throw otherPast()
    const before = this.#position(view)
    const { clusterId } = before
    // The caller is part of the key, so nobody can add to the change of somebody else.
    const key = JSON.stringify([clusterId, callerKey(caller), pass])
    const change = this.#passes.get(key) ?? new SharedChange()
    if (pass !== '') this.#passes.set(key, change)
    const begun = begin({ view, clusterId, change, caller, signal, ...requestIdsOf(call) })
    const all = Promise.all(begun.outcomes.map((outcome) => outcome.catch(toDpsError)))
    const ended = Promise.all([all, begun.ended]).then(() => {})
    this.#components.running.track(ended)
    await ended
    const outcomes = await all
    signal.throwIfAborted()
    const refused = outcomes.find((each) => 'code' in each && each.code === 'UNAUTHENTICATED')
    if (refused !== undefined) throw refused
    // Without a quorum, this fails the whole call.
    const after = await this.#read(signal)
    if (!this.#isInPast(after, before)) {
      throw new DpsError('UNAVAILABLE', 'this node has moved to another cluster meanwhile')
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
    const { version, directoryId = id } = await change.run(
      (shared) => metadata.execute({ type: 'rename', ...move, ...shared }, options),
      (result) => result.version,
    )
    return { id: directoryId, version }
  }

  /** Settles the outcome of each entry. Never rejects. */
  async #putAll(
    entries: readonly NewEntry[],
    policy: string | undefined,
    call: SyncCall,
  ): Promise<void> {
    let write: Write | undefined
    try {
      write = await this.#begin(policy ?? DEFAULT_POLICY, call)
      const files = entries.flatMap(({ content }) => (content instanceof Uint8Array ? content : []))
      const stored = await this.#storeAll(files, write, call.signal)
      // All are added in one turn, so the command that commits them also ends the write.
      for (const [at, { item, content, settle }] of entries.entries())
        settle(commit(write, item, content instanceof Uint8Array ? stored[at]! : content))
      await write.finish()
    } catch (error) {
      const failure = Promise.reject(error)
      failure.catch(() => {})
      // This doesn't change an outcome that is settled already.
      for (const { settle } of entries) settle(failure)
    } finally {
      write?.close()
    }
  }

  async #storeAll(
    files: readonly Uint8Array[],
    write: Write,
    signal: AbortSignal,
  ): Promise<StoredParts[]> {
    const small = files.filter(({ length }) => length <= ONE_CHUNK_BYTES)
    const trees = await Promise.all(small.map((bytes) => smallTree(bytes, this.#components.hashes)))
    const written = trees.length === 0 ? [] : await write.addSmall(trees)
    const stored: StoredParts[] = []
    let next = 0
    for (const bytes of files) {
      const sizeBytes = bytes.length
      if (sizeBytes > ONE_CHUNK_BYTES)
        stored.push(await this.#components.uploads.store(bytes, write, signal))
      else
        stored.push({ file: written[next]!, sizeBytes, chunks: 1, sha256: trees[next++]!.digest })
    }
    return stored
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

  #begin(policy: string, { view, change, caller, signal, ...call }: SyncCall): Promise<Write> {
    const wanted = copiesOfPut(view, policy)
    return this.#components.writes.begin({ wanted, change, caller, signal, ...requestIdsOf(call) })
  }

  async #bytesOf(
    { cid, sizeBytes, sha256 }: ReturnType<typeof exactFile>,
    signal: AbortSignal,
  ): Promise<Uint8Array> {
    const { store } = this.#components
    if (sizeBytes === 0) return new Uint8Array(0)
    // The only chunk of a file has the hash of the file, so its manifest isn't needed.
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
      // For a client, NOT_FOUND means that the path is gone.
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

  /** Each change or file of a call listens to its signal. */
  #signalWith(signal = this.#components.running.signal): AbortSignal {
    setMaxListeners(0, signal)
    return signal
  }

  #position(view: View): LogPosition {
    return { clusterId: this.#components.metadata.status().clusterId, ...epochPosition(view) }
  }

  #isInPast(view: View, seen: LogPosition | undefined): boolean {
    if (seen === undefined) return true
    return seen.clusterId === this.#components.metadata.status().clusterId && hasPassed(view, seen)
  }
}

const FOLDER = { kind: 'directory' as const }

/** A file that is edited keeps a policy of its own, as in a mount. */
function policyOf(
  view: View,
  { place }: NewEntry['item'],
  replaced: EntryInfo | undefined,
): string {
  return policyOfNew(view, place, ownPolicy(replaced?.kind === 'file' ? replaced : undefined))
}

/** Adds the entry to the write before it returns. */
async function commit(
  write: Write,
  item: NewEntry['item'],
  what: StoredParts | PutItem['content'],
): Promise<SyncOutcome> {
  const {
    file,
    chunks: _,
    ...known
  } = 'file' in what ? what : { file: undefined, sizeBytes: 0, chunks: 0 }
  const content =
    'file' in what
      ? { kind: 'file' as const, fileId: what.file.cid.bytes, policy: SAME_POLICY, ...known }
      : what
  const { outcome } = await write.add({ ...item, content }, file)
  const { id, version } = await outcome
  return { id: id!, version, ...(file && { cid: file.cid }) }
}

/** @throws INVALID_ARGUMENT */
function checkSize(sizesBytes: readonly number[]): void {
  if (sizesBytes.length > ITEMS_MAX) {
    const message = `${sizesBytes.length} entries in one call: the limit is ${ITEMS_MAX}`
    throw new DpsError('INVALID_ARGUMENT', message)
  }
  const bytes = sizesBytes.reduce((sum, each) => sum + each, 0)
  if (bytes <= DATA_BYTES_MAX) return
  throw new DpsError('INVALID_ARGUMENT', `${bytes} bytes in one call: the limit is 4 MiB`)
}

function otherPast(): DpsError {
  const message = 'this is another cluster, or it was set back to an earlier state'
  return new DpsError('ABORTED', message, { hint: 'nothing was changed; compare the folder anew' })
}
