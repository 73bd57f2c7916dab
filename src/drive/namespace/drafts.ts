/**
 * Drafts preserve the progress of long uploads by sync and `put`, so that a retry does not have to
 * resend the chunks that have already arrived.
 *
 * A draft is a part folder (see `part-folders.ts`) whose parts list the received chunks. Its ID is
 * a hash of the caller, the destination path and a name chosen by the sender. {@link Drafts} looks
 * up a draft and runs one attempt at a time for it on this node. {@link DraftWriter} commits
 * incoming chunks as parts, which later become the segments of the file.
 *
 * A draft is only a cache of chunks and records nothing about the file itself. On every attempt,
 * the sender chunks the file again and refers to those chunks of the draft whose digests match. As
 * a result, the file can never become a mix of two versions, and a draft can be discarded at any
 * time.
 *
 * A draft is bounded by twice the declared file size, by a maximum number of parts, and by the
 * quotas of the destination. Chunks beyond those bounds bypass the draft and go directly to the
 * write that commits the file. A draft is deleted once its file is committed, and otherwise expires
 * after about a week without progress.
 *
 * See docs/decisions/0135-drafts.md.
 */
import { setMaxListeners } from 'node:events'
import type { CID } from 'multiformats/cid'
import {
  DAY_MS,
  DpsError,
  nowNs,
  type RunningOperations,
  systemClock,
  toDpsError,
  type WallClock,
} from '../../base/index.js'
import {
  buildSegment,
  cidOf,
  cidOfBytes,
  type Digest,
  digestKey,
  fileChunks,
  type WholeFile,
} from '../../content/index.js'
import { afterBoth, type ChunkSink } from '../../ingest/index.js'
import {
  type Caller,
  DRAFT_SUFFIX,
  EXTENT_BYTES,
  type Place,
  placeOf,
  plainPath,
  quotasAbove,
  unsetAttributes,
  type View,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import type { ChunkStore, NewChunk } from '../../store/index.js'
import {
  copiesOfPut,
  type FileWriter,
  SMALL_BYTES,
  type Write,
  type Writes,
  type WrittenFile,
  withOwnBytes,
} from '../../write/index.js'
import { type CountChunks, TooManyChunks } from './chunk-lists.js'
import {
  createPartFolder,
  findPartFolder,
  folderOf,
  hashedId,
  LatestRequests,
  listParts,
  type PartFolderComponents,
  policyOfParts,
  redactQuotaError,
  removePart,
  unscoped,
} from './part-folders.js'
import { folderOfPlace } from './quotas.js'

const MIB = 1024 * 1024
/**
 * Maximum number of new bytes to buffer in memory before a draft is created. An upload that stays
 * below this size and is not interrupted needs no part folder.
 */
const WAITING_BYTES_MAX = 2 * MIB
/**
 * Time after which an upload counts as slow and starts saving its progress in small parts, so that
 * it still makes durable progress.
 */
const SAVE_MS = 10_000
/** Maximum number of parts in a draft. It bounds the memory needed to list them. */
const PARTS_MAX = 100_000
/**
 * Maximum size, in bytes, of a part that counts as tiny. If a file has more than two tiny parts,
 * they are not reused as its segments.
 */
const TINY_BYTES = MIB
const TTL_MS = 7 * DAY_MS

export interface DraftsComponents extends PartFolderComponents {
  writes: Pick<Writes, 'begin' | 'loader' | 'isIntact' | 'copiesOnline'>
  store: Pick<ChunkStore, 'put'>
  running: RunningOperations
  /**
   * Source of the cluster's wall-clock time.
   *
   * @default the local clock
   */
  clock?: WallClock
}

/**
 * Identifies a draft. Names are scoped to the caller, so two callers can use the same name without
 * conflict.
 */
export interface DraftName {
  path: string
  /** Distinguishes between several senders that authenticate as the same caller. */
  name: string
  /**
   * CID of an existing file that the caller is allowed to read. Its chunks also count as already
   * stored, because an earlier attempt may have committed the file.
   */
  file?: CID | undefined
}

export interface DraftInit {
  view: View
  /** The destination of the file. */
  place: Place
  /** The write that commits the file. */
  write: Write
  /** The size of the file as declared by the sender. It limits how large the draft can grow. */
  sizeBytes: number
  /**
   * The draft to use, or undefined to save no progress. `token` is the value returned by
   * {@link Drafts.list}; if it is omitted, all of the draft's chunks are used.
   */
  draft: (DraftName & { token?: string | undefined }) | undefined
  /** True if the sender is this node, in which case each part fills a whole extent. */
  isLocal?: boolean
  /**
   * Callback that charges the chunk list to the memory budget. Draft chunks that exceed the budget
   * are not reused.
   */
  count?: CountChunks
  signal: AbortSignal
}

export interface KeptChunk {
  digest: Digest
  sizeBytes: number
  /** Byte offset of the chunk within `source`. */
  offset: number
  source: CID
}

/** The stored state of a draft. */
export interface FoundDraft {
  folder: ReturnType<typeof findPartFolder>
  /**
   * All parts of the draft, including any that are currently unreadable. Each name starts with the
   * part's offset in the file.
   */
  parts: (WholeFile & { name: string })[]
  chunks: KeptChunk[]
  token: string
}

const NOTHING: FoundDraft = { folder: undefined, parts: [], chunks: [], token: '' }

/**
 * Looks up drafts and runs upload attempts that use them. On each node, a new request for a draft
 * interrupts the previous one.
 */
export class Drafts {
  readonly #components: DraftsComponents
  readonly #requests = new LatestRequests()

  constructor(components: DraftsComponents) {
    this.#components = components
  }

  /**
   * Returns the chunks that do not need to be sent again. If another request for this draft is
   * still running on this node, cancels it and waits until it has saved its chunks.
   *
   * @returns the chunks and a `token` that identifies this list. The token is empty if there are no
   *   chunks
   * @throws UNAVAILABLE without a quorum
   */
  list(
    draft: DraftName,
    call: CallOptions & Pick<DraftInit, 'count'>,
  ): Promise<Pick<FoundDraft, 'chunks' | 'token'>> {
    const id = idOf(draft, call.caller)
    return this.#requests.run(id, () => this.#find(id, draft.file, call))
  }

  /**
   * Runs `work`, which stores the file through the draft and commits it, and then deletes the
   * draft. If `work` fails, the chunks received so far are saved, unless the cluster is out of
   * space.
   *
   * @param work receives a signal that also aborts, with ABORTED, when the upload is resumed on
   *   another connection
   * @throws UNAVAILABLE (CONTENT_GONE) if the draft has changed since it was listed
   */
  using<T>(
    init: DraftInit,
    work: (draft: DraftWriter, signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const { draft: name, signal: given, write } = init
    if (name === undefined) return work(new DraftWriter(this.#components, init, '', NOTHING), given)
    const id = idOf(name, write.caller)
    return this.#requests.run(id, async (interrupt) => {
      const signal = AbortSignal.any([given, interrupt])
      // Many chunks wait for their hashes concurrently, and each adds a listener.
      setMaxListeners(0, signal)
      const found = await this.#find(id, name.file, { ...init, signal })
      const { token = found.token } = name
      if (token !== '' && token !== found.token) {
        const message = 'the saved progress of this upload has changed in the meantime'
        throw new DpsError('UNAVAILABLE', message, { reason: 'CONTENT_GONE' })
      }
      const draft = new DraftWriter(
        this.#components,
        init,
        id,
        token ? found : { ...found, chunks: [] },
      )
      try {
        const result = await work(draft, signal)
        await draft.drop()
        return result
      } catch (error) {
        const { code, reason } = toDpsError(error)
        const mayPass = reason === 'QUOTA_EXCEEDED' || error instanceof TooManyChunks
        await (code === 'RESOURCE_EXHAUSTED' && !mayPass ? draft.drop() : draft.save())
        throw error
      }
    })
  }

  async #find(
    id: string,
    file: CID | undefined,
    { signal, count }: Pick<DraftInit, 'count'> & CallOptions,
  ): Promise<FoundDraft> {
    const { metadata, writes } = this.#components
    const view = await metadata.read({ signal })
    const folder = findPartFolder(view, id)
    const parts = folder ? await listParts(view, folder.folder.id, { signal }) : []
    count?.(parts.length)
    const sources: string[] = []
    const chunks: KeptChunk[] = []
    for (const source of [...(file ? [file] : []), ...parts.map(({ cid }) => cid)]) {
      const isIntact = await writes.isIntact(view, source)
      // A file that may be corrupt is not reused. Sending it again repairs it.
      if (!isIntact && (source === file || writes.copiesOnline(view, source) === 0)) continue
      const load = writes.loader(source, signal)
      const before = chunks.length
      try {
        const all = fileChunks(source, load, { signal })
        for await (const { digest, sizeBytes, offset } of all) {
          count?.(chunks.length + 1)
          // The holders have lost some data, so the only way to know whether they have this chunk
          // is to read it.
          if (!isIntact) await load(cidOf('chunk', digest), { offset })
          chunks.push({ digest, sizeBytes, offset, source })
        }
      } catch {
        signal?.throwIfAborted()
        // Stop here, because each remaining part could take just as long to fail. The sender
        // resends their data.
        chunks.length = before
        break
      }
      sources.push(source.toString())
    }
    return { folder, parts, chunks, token: chunks.length > 0 ? hashedId(sources.join()) : '' }
  }
}

/** The chunks that will be committed as the next part. */
interface OpenPart {
  file: FileWriter
  chunks: Pick<KeptChunk, 'digest' | 'sizeBytes'>[]
  sizeBytes: number
  /** Byte offset in the file at which this part starts. */
  offset: number
  beganAtMs: number
}

/**
 * State of a draft that is being saved: the write that commits its parts, and how many more bytes
 * and parts it may hold.
 */
interface Saving {
  write: Write
  /** Resolves once the part folder exists. */
  folder: Promise<unknown>
  leftBytes: number
  leftParts: number
}

/**
 * Receives the chunks of one upload attempt, and saves them as parts of the draft until the draft
 * is full. The remaining chunks go directly to the write that commits the file, so that existing
 * drafts never cause a file to be rejected for exceeding a quota.
 */
export class DraftWriter implements ChunkSink {
  readonly #components: DraftsComponents
  readonly #init: DraftInit
  readonly #id: string
  readonly #found: FoundDraft
  /**
   * All chunks seen so far, by digest key. Chunks from earlier attempts map to their location, and
   * chunks from this attempt map to undefined.
   */
  readonly #known: Map<string, KeptChunk | undefined>
  /** The parts from earlier attempts that this attempt has reused, by CID. */
  readonly #used = new Map<string, CID>()
  readonly #saved: WholeFile[] = []
  /** The location of each chunk within the parts that this attempt has committed, by digest key. */
  readonly #places = new Map<string, KeptChunk>()
  #waiting: NewChunk[] = []
  #waitingBytes = 0
  #waitingSinceMs = 0
  #saving: Promise<Saving> | undefined
  #part: OpenPart | undefined
  /** Resolves once all closed parts have been committed. */
  #committed: Promise<unknown> = Promise.resolve()
  #direct: FileWriter | undefined
  readonly #manifests: NewChunk[] = []
  #newBytes = 0
  /** The byte offset in the file that this attempt has reached. */
  #offset = 0

  constructor(components: DraftsComponents, init: DraftInit, id: string, found: FoundDraft) {
    this.#components = components
    this.#init = init
    this.#id = id
    this.#found = found
    this.#known = new Map(found.chunks.map((chunk) => [digestKey(chunk.digest), chunk]))
  }

  /**
   * Whether this upload resumes a failed attempt. If so, it uses smaller parts, so that another
   * failure loses little progress.
   */
  get isResumed(): boolean {
    return this.#found.folder !== undefined
  }

  /**
   * Returns the chunk at `index` in the result of {@link Drafts.list}, and marks it as used by the
   * file.
   *
   * @throws INVALID_ARGUMENT if the index is out of range
   */
  use(index: number): KeptChunk {
    const chunk = this.#found.chunks[index]
    if (chunk === undefined)
      throw new DpsError('INVALID_ARGUMENT', `the draft has no chunk ${index}`)
    this.#used.set(chunk.source.toString(), chunk.source)
    return chunk
  }

  /** Advances the file offset past bytes that are already stored. */
  skip(sizeBytes: number): void {
    this.#offset += sizeBytes
  }

  /**
   * Adds the next chunks or manifests of the file. Resolves once the caller may reuse their
   * buffers. Calls may overlap.
   */
  async add(blocks: readonly NewChunk[]): Promise<void> {
    const offset = this.#offset - this.#waitingBytes
    const chunks = blocks.filter((block) => this.#isNew(block))
    if (chunks.length === 0) return
    if (this.#init.draft === undefined) return await this.#directFile.add(chunks)
    if (this.#saving === undefined && this.#mayWait(chunks)) return
    await this.#store([...this.#takeWaiting(), ...chunks], offset)
  }

  #isNew(block: NewChunk): boolean {
    if (block.kind === 'manifest') {
      this.#manifests.push(block)
      return false
    }
    this.#offset += block.bytes.length
    const key = digestKey(block.digest)
    const source = this.#known.get(key)?.source
    if (source !== undefined) this.#used.set(source.toString(), source)
    if (this.#known.has(key)) return false
    this.#known.set(key, undefined)
    return true
  }

  #mayWait(chunks: readonly NewChunk[]): boolean {
    const nowMs = performance.now()
    if (this.#waiting.length === 0) this.#waitingSinceMs = nowMs
    const sizeBytes = chunks.reduce((sum, { bytes }) => sum + bytes.length, this.#waitingBytes)
    if (sizeBytes > WAITING_BYTES_MAX || nowMs - this.#waitingSinceMs > SAVE_MS) return false
    this.#waiting.push(...chunks.map(withOwnBytes))
    this.#waitingBytes = sizeBytes
    return true
  }

  #takeWaiting(): NewChunk[] {
    this.#waitingBytes = 0
    return this.#waiting.splice(0)
  }

  get #directFile(): FileWriter {
    this.#direct ??= this.#init.write.beginFile()
    return this.#direct
  }

  async #store(chunks: readonly NewChunk[], offset: number): Promise<void> {
    this.#saving ??= this.#beginSaving()
    const saving = await this.#saving
    const adding: Promise<unknown>[] = []
    let next: NewChunk[] = []
    const direct: NewChunk[] = []
    for (const chunk of chunks) {
      const { digest, bytes } = chunk
      if (this.#part !== undefined && this.#isFull(this.#part, bytes.length)) {
        // Commit one part while the next one is being received.
        adding.push(this.#part.file.add(next), this.#committed)
        next = []
        this.#commitPart(saving)
      }
      if (bytes.length > saving.leftBytes || saving.leftParts <= 0) {
        direct.push(chunk)
        continue
      }
      if (this.#part === undefined) {
        const file = saving.write.beginFile({ isContinuation: offset > 0 })
        this.#part = { file, chunks: [], sizeBytes: 0, offset, beganAtMs: performance.now() }
      }
      next.push(chunk)
      this.#part.chunks.push({ digest, sizeBytes: bytes.length })
      this.#part.sizeBytes += bytes.length
      saving.leftBytes -= bytes.length
      offset += bytes.length
    }
    if (next.length > 0) adding.push(this.#part!.file.add(next))
    if (direct.length > 0) adding.push(this.#directFile.add(direct))
    for (const result of await Promise.allSettled(adding))
      if (result.status === 'rejected') throw result.reason
  }

  /**
   * Checks whether a part must be closed before `moreBytes` are added. Parts become the file's
   * segments, so they are kept large unless an attempt has failed or the upload is slow. A crash
   * loses the part that is still open.
   */
  #isFull({ sizeBytes, beganAtMs }: OpenPart, moreBytes: number): boolean {
    const share = (parts: number, bytesMin: number) =>
      Math.min(EXTENT_BYTES, Math.max(bytesMin, this.#init.sizeBytes / parts))
    const isSmall = this.isResumed || performance.now() - beganAtMs > SAVE_MS
    const bytesMax = isSmall ? share(256, MIB) : share(32, EXTENT_BYTES / 2)
    return sizeBytes + moreBytes > (this.#init.isLocal ? EXTENT_BYTES : bytesMax)
  }

  async #beginSaving(): Promise<Saving> {
    const { metadata, writes, running, clock = systemClock } = this.#components
    const { view, place: file, sizeBytes, write: ofFile } = this.#init
    const { folder: found, parts } = this.#found
    // Use the node's signal, so that received data is saved even after the client has disconnected.
    const call = { caller: unscoped({ caller: ofFile.caller }).caller, signal: running.signal }
    const policy = policyOfParts(view, file, ofFile.wanted.policy)
    const write = await writes.begin({ wanted: copiesOfPut(view, policy), ...call })
    const init = { id: this.#id, view, file, about: { policy }, ttlMs: TTL_MS }
    const renew = { type: 'setExpiry' as const, place: placeOf(folderOf(this.#id)), ttlMs: TTL_MS }
    let folder: Promise<unknown> = Promise.resolve()
    const leftMs = found && (found.folder.expiresAtMs ?? 0) - clock.now()
    if (leftMs === undefined) folder = createPartFolder(this.#components, init, call)
    else if (leftMs < TTL_MS - DAY_MS) folder = metadata.execute(renew, call)
    folder.catch(() => {})
    const leftBytes = Math.min(
      parts.reduce((left, part) => left - part.sizeBytes, 2 * sizeBytes),
      ...quotasAbove(view, folderOfPlace(view, file)).map(
        ({ limitBytes, usage }) => limitBytes - usage.uploads.bytes,
      ),
    )
    return { write, folder, leftBytes, leftParts: PARTS_MAX - parts.length }
  }

  /**
   * Closes the open part and starts committing it in the background.
   *
   * @param whole the complete file, if this part contains all of its chunks
   */
  #commitPart(saving: Saving, whole?: WholeFile): void {
    const { file, chunks, offset } = this.#part!
    const { write } = saving
    this.#part = undefined
    saving.leftParts--
    const commit = async () => {
      const { cid, sizeBytes, blocks } = whole
        ? { ...whole, blocks: this.#manifests }
        : await buildSegment(chunks)
      await file.add(blocks)
      const written = await file.finish(cid, sizeBytes)
      await saving.folder
      const name = `${String(offset).padStart(15, '0')}-${cid}`
      const { policy } = write.wanted
      const item = {
        place: placeOf(folderOf(`${this.#id}/${name}`)),
        content: { kind: 'file' as const, fileId: cid.bytes, sizeBytes, policy },
        attributes: unsetAttributes('file', nowNs(this.#components.clock)),
      }
      await (await write.add(item, written)).outcome.catch((cause) => {
        if (toDpsError(cause).code !== 'NOT_FOUND') throw redactQuotaError(cause, write)
        const hint = 'upload the file again (a purge also cancels uploads)'
        throw new DpsError('ABORTED', 'this upload was cancelled', { cause, hint })
      })
      this.#saved.push({ cid, sizeBytes })
      this.#newBytes += written.newBytes
      let at = 0
      for (const chunk of chunks) {
        this.#places.set(digestKey(chunk.digest), { ...chunk, offset: at, source: cid })
        at += chunk.sizeBytes
      }
    }
    this.#committed = afterBoth(this.#committed, commit())
    this.#committed.catch(() => {})
  }

  /** Commits the chunks that do not belong to a committed part yet. */
  async #commitRest(whole?: WholeFile): Promise<void> {
    const offset = this.#offset - this.#waitingBytes
    if (this.#waiting.length > 0) await this.#store(this.#takeWaiting(), offset)
    const saving = await this.#saving
    if (this.#part !== undefined) this.#commitPart(saving!, whole)
    await this.#committed
  }

  /**
   * Commits all pending chunks and returns a function that looks up where a chunk can be read. The
   * function returns undefined for a chunk that did not fit into the draft.
   */
  async locate(): Promise<(digest: Digest) => KeptChunk | undefined> {
    await this.#commitRest()
    return (digest) => this.#known.get(digestKey(digest)) ?? this.#places.get(digestKey(digest))
  }

  /**
   * Finishes writing the file. Call this after all of its chunks and manifests have been added or
   * reused.
   *
   * @param base the version being replaced, if the new file shares chunks with it
   */
  async finish(cid: CID, sizeBytes: number, base?: CID): Promise<WrittenFile> {
    const { metadata, store } = this.#components
    const { write, signal } = this.#init
    const isAllNew = base === undefined && this.#used.size === 0
    if (this.#saving === undefined) {
      if (this.#waiting.length > 0) await this.#directFile.add(this.#takeWaiting())
      if (isAllNew) {
        await this.#directFile.add(this.#manifests)
        return await this.#directFile.finish(cid, sizeBytes)
      }
    }
    // A public file must not itself be stored as a part, because parts are private and a locked
    // history would then keep the file private.
    const isOnePart = isAllNew && !this.#direct && this.#part?.offset === 0 && !write.wanted.isWhole
    await this.#commitRest(isOnePart ? { cid, sizeBytes } : undefined)
    await store.put(this.#manifests, { lease: write.lease, signal })
    // Wait until the local replica includes the parts.
    if (this.#saved.length > 0) await metadata.read({ signal })
    const parts = [...this.#found.parts, ...this.#saved]
    const tiny = new Set(parts.filter((p) => p.sizeBytes <= TINY_BYTES).map((p) => `${p.cid}`))
    // A small file is stored on its own instead of sharing the parts, as with any other write.
    const without = ({ fileId }: { fileId: Uint8Array }) =>
      sizeBytes <= SMALL_BYTES || (tiny.size > 2 && tiny.has(`${cidOfBytes(fileId)}`))
    const own = [...this.#used.values(), ...this.#saved.map((part) => part.cid)]
    const sources = sizeBytes === 0 ? [] : base ? [base, ...own] : own
    const file =
      this.#direct ?? (write.wanted.isWhole && own.length > 0 ? undefined : this.#directFile)
    const written = await write.addStored(cid, sizeBytes, { file, sources, without })
    return { ...written, newBytes: written.newBytes + this.#newBytes }
  }

  /**
   * Saves the progress of a failed attempt. Deletes the parts from earlier attempts that lie before
   * the current offset and were not reused. Never rejects.
   */
  async save(): Promise<void> {
    await this.#commitRest().catch(() => {})
    await this.#endSaving()
    const saved = new Set(this.#saved.map(({ cid }) => `${cid}`))
    try {
      for (const { name, cid, sizeBytes } of this.#found.parts) {
        const isPassed = Number.parseInt(name, 10) + sizeBytes <= this.#offset
        if (isPassed && !this.#used.has(`${cid}`) && !saved.has(`${cid}`))
          await this.#remove(`${this.#id}/${name}`)
      }
    } catch {
      // Parts that could not be deleted expire with the folder.
    }
  }

  /** Deletes the draft. Never rejects, because a leftover draft expires later. */
  async drop(): Promise<void> {
    const exists = this.#saving !== undefined || this.#found.folder !== undefined
    await this.#endSaving()
    if (exists) await this.#remove(this.#id).catch(() => {})
  }

  async #endSaving(): Promise<void> {
    const saving = await this.#saving?.catch(() => undefined)
    await Promise.allSettled([this.#committed, saving?.folder])
    saving?.write.close()
  }

  #remove(name: string): Promise<void> {
    const call = unscoped({ caller: this.#init.write.caller })
    return removePart(this.#components, name, { ...call, signal: this.#components.running.signal })
  }
}

/**
 * Derives the folder ID of a draft. It includes the caller's version, which distinguishes a user
 * from a deleted user with the same name.
 */
function idOf({ path, name }: DraftName, caller: Caller | undefined): string {
  const sender = `${caller?.kind} ${caller?.version} ${caller?.id}`
  return hashedId(sender, plainPath(path), name) + DRAFT_SUFFIX
}
