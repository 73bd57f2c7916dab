/**
 * Drafts keep the progress of long uploads by sync and `put`.
 *
 * A draft is a part folder whose parts list the chunks that have arrived. It knows nothing about the file: its sender
 * cuts the file again for each attempt, and names those chunks of the draft whose digests it finds. So a file can't
 * become a mix of two versions, and a draft may be dropped at any time. See docs/decisions/0135-drafts.md.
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
import { type ChunkSink, inTurn } from '../../ingest/index.js'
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
  removePart,
  unscoped,
  withoutFigures,
} from './part-folders.js'
import { folderOfPlace } from './quotas.js'

const MIB = 1024 * 1024
/** Fewer new bytes wait in memory, and need no folder if the upload ends without a cut. */
const WAITING_BYTES_MAX = 2 * MIB
/** On a slow line, progress is saved after this time, in small parts. */
const SAVE_MS = 10_000
/** Limits the memory for the list of a draft. */
const PARTS_MAX = 100_000
/** A file with more than two parts up to this size doesn't keep them as segments. */
const TINY_BYTES = MIB
const TTL_MS = 7 * DAY_MS

export interface DraftsComponents extends PartFolderComponents {
  writes: Pick<Writes, 'begin' | 'loader' | 'isIntact' | 'copiesOnline'>
  store: Pick<ChunkStore, 'put'>
  running: RunningOperations
  /** The cluster's time. @default this machine's */
  clock?: WallClock
}

/** Equal names of different callers are different drafts. */
export interface DraftName {
  path: string
  /** Tells the senders of one caller apart. */
  name: string
  /** A file that the caller may read. Its chunks count as kept too, because an earlier attempt may have put it. */
  file?: CID | undefined
}

export interface DraftInit {
  view: View
  /** Where the file will be. */
  place: Place
  /** The write that commits the file. */
  write: Write
  /** The announced size of the file. It bounds the draft. */
  sizeBytes: number
  /** Undefined: no progress is kept. `token` is that of {@link Drafts.list}. Without it, all chunks are used. */
  draft: (DraftName & { token?: string | undefined }) | undefined
  /** True if the sender is this node. Its parts are full extents. */
  isLocal?: boolean
  /** Chunks of the draft that it refuses are not used. */
  count?: CountChunks
  signal: AbortSignal
}

export interface KeptChunk {
  digest: Digest
  sizeBytes: number
  /** In its source. */
  offset: number
  source: CID
}

/** What the cluster has of a draft. */
interface Found {
  folder: ReturnType<typeof findPartFolder>
  /** Also those that can't be read now. Each name begins with the offset in the file at which the part began. */
  parts: (WholeFile & { name: string })[]
  chunks: KeptChunk[]
  token: string
}

const NOTHING: Found = { folder: undefined, parts: [], chunks: [], token: '' }

export class Drafts {
  readonly #components: DraftsComponents
  readonly #requests = new LatestRequests()

  constructor(components: DraftsComponents) {
    this.#components = components
  }

  /**
   * Returns the chunks that need not be sent again. Ends a request that still runs for this draft on this node, and
   * waits until it has saved its chunks.
   *
   * @returns `token`: identifies this list. Empty if there are no chunks
   * @throws UNAVAILABLE without a quorum
   */
  list(
    draft: DraftName,
    call: CallOptions & Pick<DraftInit, 'count'>,
  ): Promise<Pick<Found, 'chunks' | 'token'>> {
    const id = idOf(draft, call.caller)
    return this.#requests.run(id, () => this.#find(id, draft.file, call))
  }

  /**
   * Runs `work`, which stores the file through the draft and commits it. Then removes the draft. If `work` fails, the
   * chunks until then are saved, unless the cluster has no room for them.
   *
   * @param work its signal also aborts, with ABORTED, when the upload continues on another connection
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
      // Many chunks wait for their hashes at once.
      setMaxListeners(0, signal)
      const found = await this.#find(id, name.file, { ...init, signal })
      const { token = found.token } = name
      if (token !== '' && token !== found.token) {
        const message = 'the saved part of this upload has changed meanwhile'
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
  ): Promise<Found> {
    const { metadata, writes } = this.#components
    const view = await metadata.read({ signal })
    const folder = findPartFolder(view, id)
    const parts = folder ? await listParts(view, folder.folder.id, { signal }) : []
    count?.(parts.length)
    const sources: string[] = []
    const chunks: KeptChunk[] = []
    for (const source of [...(file ? [file] : []), ...parts.map(({ cid }) => cid)]) {
      const isIntact = await writes.isIntact(view, source)
      // A file that may be damaged is sent again, which repairs it.
      if (!isIntact && (source === file || writes.copiesOnline(view, source) === 0)) continue
      const load = writes.loader(source, signal)
      const before = chunks.length
      try {
        const all = fileChunks(source, load, { signal })
        for await (const { digest, sizeBytes, offset } of all) {
          count?.(chunks.length + 1)
          // Its holders have lost something, so only reading tells whether they have this chunk.
          if (!isIntact) await load(cidOf('chunk', digest), { offset })
          chunks.push({ digest, sizeBytes, offset, source })
        }
      } catch {
        signal?.throwIfAborted()
        // Each further part might take as long to fail. Their bytes are sent again.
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
  /** In the file. */
  offset: number
  beganAtMs: number
}

/** The write that commits the parts, and what may still be added to them. */
interface Saving {
  write: Write
  /** Resolves when the folder exists. */
  folder: Promise<unknown>
  leftBytes: number
  leftParts: number
}

/**
 * Receives the chunks of one attempt. They become parts as far as there is room for that. The others go to the write of
 * the file, so the drafts that are there already never make a quota refuse a file.
 */
export class DraftWriter implements ChunkSink {
  readonly #components: DraftsComponents
  readonly #init: DraftInit
  readonly #id: string
  readonly #found: Found
  /** The chunks of earlier attempts, and those of this one's parts (without a value), by the keys of their digests. */
  readonly #known: Map<string, KeptChunk | undefined>
  /** The earlier parts that this attempt has used, by their CIDs. */
  readonly #used = new Map<string, CID>()
  readonly #saved: WholeFile[] = []
  /** The committed part of each chunk, by the key of its digest. */
  readonly #places = new Map<string, KeptChunk>()
  #waiting: NewChunk[] = []
  #waitingBytes = 0
  #waitingSinceMs = 0
  #saving: Promise<Saving> | undefined
  #part: OpenPart | undefined
  /** Resolves when all full parts are committed. */
  #committed: Promise<unknown> = Promise.resolve()
  #direct: FileWriter | undefined
  readonly #manifests: NewChunk[] = []
  #newBytes = 0
  /** How far the attempt has come in the file. */
  #offset = 0

  constructor(components: DraftsComponents, init: DraftInit, id: string, found: Found) {
    this.#components = components
    this.#init = init
    this.#id = id
    this.#found = found
    this.#known = new Map(found.chunks.map((chunk) => [digestKey(chunk.digest), chunk]))
  }

  /** Whether an earlier attempt has failed. The next failure should then cost little. */
  get isResumed(): boolean {
    return this.#found.folder !== undefined
  }

  /** Returns a chunk of {@link Drafts.list} that the file needs. @throws INVALID_ARGUMENT */
  use(index: number): KeptChunk {
    const chunk = this.#found.chunks[index]
    if (chunk === undefined)
      throw new DpsError('INVALID_ARGUMENT', `the draft has no chunk ${index}`)
    this.#used.set(chunk.source.toString(), chunk.source)
    return chunk
  }

  /** Says that the next bytes of the file are stored already. */
  skip(sizeBytes: number): void {
    this.#offset += sizeBytes
  }

  /** Takes the next chunks of the file, or its manifests. Resolves when the caller may reuse the bytes. Calls may overlap. */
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
        // One part is committed while the next one arrives.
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

  /** Parts become the segments of the file, so they are large until an attempt has failed. A crash loses the open one. */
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
    // What has arrived is saved also when the client has gone.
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

  /** @param whole the file itself, if the part has all of its chunks */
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
        if (toDpsError(cause).code !== 'NOT_FOUND') throw withoutFigures(cause, write)
        const hint = 'a purge does that too; send the file again'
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
    this.#committed = inTurn(this.#committed, commit())
    this.#committed.catch(() => {})
  }

  /** Commits the chunks that are in no part yet. */
  async #commitRest(whole?: WholeFile): Promise<void> {
    const offset = this.#offset - this.#waitingBytes
    if (this.#waiting.length > 0) await this.#store(this.#takeWaiting(), offset)
    const saving = await this.#saving
    if (this.#part !== undefined) this.#commitPart(saving!, whole)
    await this.#committed
  }

  /** Commits all chunks, and returns where each one can be read. Undefined for one that had no room in a part. */
  async locate(): Promise<(digest: Digest) => KeptChunk | undefined> {
    await this.#commitRest()
    return (digest) => this.#known.get(digestKey(digest)) ?? this.#places.get(digestKey(digest))
  }

  /**
   * Ends the file. Call it when all of its chunks and manifests were added or used.
   *
   * @param base the version that is replaced, if the file shares chunks with it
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
    // A locked history would keep a public file private if it was a part.
    const isOnePart = isAllNew && !this.#direct && this.#part?.offset === 0 && !write.wanted.isWhole
    await this.#commitRest(isOnePart ? { cid, sizeBytes } : undefined)
    await store.put(this.#manifests, { lease: write.lease, signal })
    // So that this node's replica has the parts.
    if (this.#saved.length > 0) await metadata.read({ signal })
    const parts = [...this.#found.parts, ...this.#saved]
    const tiny = new Set(parts.filter((p) => p.sizeBytes <= TINY_BYTES).map((p) => `${p.cid}`))
    // A small file is stored by itself, as after every other write.
    const without = ({ fileId }: { fileId: Uint8Array }) =>
      sizeBytes <= SMALL_BYTES || (tiny.size > 2 && tiny.has(`${cidOfBytes(fileId)}`))
    const own = [...this.#used.values(), ...this.#saved.map((part) => part.cid)]
    const sources = sizeBytes === 0 ? [] : base ? [base, ...own] : own
    const file =
      this.#direct ?? (write.wanted.isWhole && own.length > 0 ? undefined : this.#directFile)
    const written = await write.addStored(cid, sizeBytes, { file, sources, without })
    return { ...written, newBytes: written.newBytes + this.#newBytes }
  }

  /** Ends an attempt that has failed. Removes the earlier parts that it has passed without using them. Never rejects. */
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
      // They expire with the folder.
    }
  }

  /** Removes the draft. Never rejects: a draft that stays expires later. */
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

/** The version tells a user from a removed one with the same name. */
function idOf({ path, name }: DraftName, caller: Caller | undefined): string {
  const sender = `${caller?.kind} ${caller?.version} ${caller?.id}`
  return hashedId(sender, plainPath(path), name) + DRAFT_SUFFIX
}
