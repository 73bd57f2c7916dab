/**
 * Uploads that resume from the offset at which they were interrupted, as in tus 1.0
 * (https://tus.io/protocols/resumable-upload).
 *
 * The data is stored as parts in a part folder, each named after its offset. A part is committed
 * only if its name is not taken yet, so the parts never have gaps or overlaps, regardless of which
 * nodes handle the requests.
 *
 * An upload that fits into one part and arrives with its first request is an ordinary put. It gets
 * a part folder only if that request ends early.
 */

import { createHash, type Hash, randomUUID } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import type { CID } from 'multiformats/cid'
import {
  DAY_MS,
  DpsError,
  HOUR_MS,
  systemClock,
  toDpsError,
  type WallClock,
} from '../../base/index.js'
import {
  AUTO_CHUNKING,
  chunkSizeAt,
  cidOfBytes,
  fixedChunking,
  MAX_CHUNK_BYTES,
  MAX_CONTENT_BYTES,
} from '../../content/index.js'
import {
  checkVersion,
  DEFAULT_POLICY,
  EXTENT_BYTES,
  entryIn,
  placeOf,
  usageOf,
  type View,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import {
  decodeReceipt,
  decodeUpload,
  encodeReceipt,
  encodeUpload,
  type ResumableUpload,
} from './codec.js'
import { InterruptibleBody } from './interruptible-body.js'
import {
  createPartFolder,
  findPartFolder,
  folderOf,
  hashedId,
  LatestRequests,
  listParts,
  type PartFolderComponents,
  policyOfParts,
  putPart,
  redactQuotaError,
  removePart,
  resumedElsewhere,
  type UploadedChunk,
  unscoped,
  uploadGone,
} from './part-folders.js'
import { destinationOf } from './paths.js'
import { checkReservation, ENDED } from './quotas.js'
import type { Diversion, ExpectedVersion } from './types.js'

/**
 * Size of a part in bytes. At most this much data has to be resent after a crash. The default chunk
 * size changes only at multiples of this size.
 */
const PART_BYTES = EXTENT_BYTES
/** Maximum number of parts per upload. It bounds the memory needed to join them. */
const PARTS_MAX = 100_000
/**
 * Time to live of an upload. An upload can be resumed for a day, and the extra hour avoids having
 * to extend the expiry for every part.
 */
const TTL_MS = DAY_MS + HOUR_MS
/** Maximum number of uploads for which a node keeps a running hash between requests. */
const HASHED_UPLOADS_MAX = 1000
/**
 * Size above which an upload is hashed as a whole, in addition to its parts. Smaller files usually
 * arrive as one part.
 */
const HASHED_BYTES_MIN = PART_BYTES / 2
/** The form of an ID that a sender may choose. It must be too long to guess. */
const CHOSEN_ID = /^[\w-]{32,64}$/

export interface NewUpload extends ExpectedVersion {
  /**
   * A random ID of the sender's choice, with which it can resume the upload even if the first
   * request gets no response.
   */
  id?: string
  path: string
  /** File name to use if `path` is a directory. */
  name?: string
  sizeBytes: number
  /** @default 'default' */
  policy?: string
  attributes?: { mode?: number; mtimeNs?: bigint }
}

export interface UploadState {
  /** Upload ID that is known only to the sender. */
  id: string
  sizeBytes: number
  /** Number of bytes already stored, which is the offset at which the upload resumes. */
  storedBytes: number
  expires: Date
  /** The resulting file. Set once the upload has finished. */
  put?: { path: string; version: number; cid: CID }
}

export interface UploadChecksum {
  algorithm: 'sha1' | 'sha256'
  digest: Uint8Array
}

interface AppendOptions extends CallOptions {
  /** Checksum of all the data in the source. With it, the data is kept only if all of it is intact. */
  checksum?: UploadChecksum | undefined
}

/** An upload as seen in one view of the replicated state. */
interface Upload {
  view: View
  record: ResumableUpload
  state: UploadState
  /** The upload's part folder, or undefined once the upload has finished. */
  unfinished: ReturnType<typeof findPartFolder>
}

/**
 * Manages resumable (tus) uploads. All methods throw UNAVAILABLE without a quorum, and all except
 * `create` and `createWith` throw NOT_FOUND for an unknown or expired ID.
 */
export class ResumableUploads {
  readonly #components: PartFolderComponents
  readonly #clock: WallClock
  readonly #requests = new LatestRequests()
  /** Destination paths of the uploads whose first request is running, by ID. */
  readonly #starting = new Map<string, string>()
  /** SHA-256 state of each upload after its latest part, with the name and version of that part. */
  readonly #hashes = new LRUCache<string, { hash: Hash; name: string; version: number }>({
    max: HASHED_UPLOADS_MAX,
  })

  /**
   * Creates the upload manager.
   *
   * @param clock source of the cluster's wall-clock time
   */
  constructor(components: PartFolderComponents, clock: WallClock = systemClock) {
    this.#components = components
    this.#clock = clock
  }

  /**
   * Starts an upload and reserves its size in the quota of its destination.
   *
   * @throws NOT_FOUND or FAILED_PRECONDITION if the destination directory does not exist;
   *   RESOURCE_EXHAUSTED if the upload would exceed a quota; ABORTED or ALREADY_EXISTS if the
   *   destination is not at the expected version; INVALID_ARGUMENT if the chosen ID is unusable
   */
  async create(init: NewUpload, call: CallOptions = {}): Promise<UploadState> {
    const { id, view, file, begin } = await this.#plan(init, call)
    if (init.version !== undefined) checkVersion(view, file, init.version)
    await begin(call)
    return (await this.#find(id, call)).state
  }

  /**
   * Starts an upload together with its first bytes, like {@link create} followed by {@link append}.
   * If these are all of its bytes and fit into one part, it costs no more than a put.
   *
   * @param options.mayRead whether the caller may read the destination. If so, a version conflict
   *   with an identical file counts as success, because the response to an earlier attempt may have
   *   been lost
   */
  async createWith(
    init: NewUpload,
    source: AsyncIterable<Uint8Array>,
    { mayRead = false, ...options }: AppendOptions & { mayRead?: boolean } = {},
  ): Promise<UploadState> {
    if (init.sizeBytes > PART_BYTES) return this.#createInParts(init, source, options)
    const { checksum, ...call } = options
    const { id, view, file, path, partPolicy, begin } = await this.#plan(init, call)
    const { sizeBytes, version: expected } = init
    /** Returns the file at the destination if an earlier attempt may have stored it. */
    const earlierIn = (view: View) => {
      const entry = mayRead ? entryIn(view, file.directoryId, file.names[0]!) : undefined
      if (!entry?.fileId || entry.sizeBytes !== sizeBytes) return undefined
      const { mtimeNs = entry.attributes.mtimeNs } = init.attributes ?? {}
      if (entry.version <= (expected ?? Infinity) || entry.attributes.mtimeNs !== mtimeNs)
        return undefined
      return { path, version: entry.version, cid: cidOfBytes(entry.fileId) }
    }
    if (expected !== undefined && !earlierIn(view)) checkVersion(view, file, expected)

    const receive = async (interrupt: AbortSignal) => {
      const signal = AbortSignal.any(call.signal ? [call.signal, interrupt] : [interrupt])
      const body = new InterruptibleBody(source, sizeBytes, signal)
      const isWhole = () => body.leftBytes === 0
      // The data that has arrived is stored even if the client has disconnected.
      const lasting = { ...call, signal: undefined }
      let sent: CID | undefined
      const divert = async (cid: CID): Promise<Diversion | undefined> => {
        sent = cid
        if (isWhole()) return undefined
        // The sender will never learn the ID, so a part folder would only block its quota.
        if (body.failure !== undefined && init.id === undefined) throw body.failure.error
        await begin(lasting)
        const path = folderOf(`${hashedId(id)}/${partName(0)}`)
        return { path, options: { policy: partPolicy, version: 0 }, caller: unscoped(call).caller }
      }
      if ((await body.hasMore()) || isWhole()) {
        const bytes = checksum ? checked(body, checksum) : body.take(Infinity)
        const put = await this.#components.namespace
          .putFile(bytes, init.path, { ...init, hasRead: true, divert }, lasting)
          .catch(async (error) => {
            if (!isWhole()) throw sent ? redactQuotaError(error, unscoped(call)) : error
            if (!['ALREADY_EXISTS', 'ABORTED'].includes(toDpsError(error).code)) throw error
            const earlier = earlierIn(await this.#components.metadata.read({}))
            if (!earlier?.cid.equals(sent)) throw error
            return earlier
          })
        if (isWhole()) return this.#receiptFor(put, sizeBytes)
      } else if (body.failure === undefined) await begin(call)
      if (body.failure !== undefined) throw body.failure.error
      return (await this.#find(id, call)).state
    }
    this.#starting.set(id, path)
    return this.#requests.run(id, receive).finally(() => this.#starting.delete(id))
  }

  async #createInParts(
    init: NewUpload,
    source: AsyncIterable<Uint8Array>,
    options: AppendOptions,
  ): Promise<UploadState> {
    const { id } = await this.create(init, options)
    try {
      return await this.append(id, 0, source, options)
    } catch (error) {
      // The sender will never learn the ID, so the parts would only block its quota. If they can't
      // be removed, they expire.
      if (init.id === undefined) await this.remove(id, { caller: options.caller }).catch(() => {})
      throw error
    }
  }

  /** Checks a new upload, except for its version. `begin` creates its part folder. */
  async #plan(init: NewUpload, call: CallOptions) {
    const { id = randomUUID(), sizeBytes, policy = DEFAULT_POLICY } = init
    const { version: expected, attributes } = init
    if (!(sizeBytes <= MAX_CONTENT_BYTES)) {
      throw new DpsError(
        'INVALID_ARGUMENT',
        `the file is larger than the maximum of ${MAX_CONTENT_BYTES} bytes`,
      )
    }
    const view = await this.#components.metadata.read(call)
    const isTaken = ['', ENDED].some((suffix) => findPartFolder(view, hashedId(id) + suffix))
    if (!CHOSEN_ID.test(id) || isTaken || this.#starting.has(id)) {
      throw new DpsError('INVALID_ARGUMENT', 'the upload ID is invalid or already in use', {
        hint: 'use 32 to 64 random letters and digits, and a new ID for each upload',
      })
    }
    const { place: file, path } = destinationOf(view, init.path, init.name ?? '')
    checkReservation(view, file, sizeBytes, call)
    const { directoryId, names } = file
    const record = {
      directoryId,
      name: names[0]!,
      path,
      sizeBytes,
      policy,
      expected,
      ...attributes,
    }
    const about = { policy: policyOfParts(view, file, policy), details: () => encodeUpload(record) }
    const folder = { id: hashedId(id), view, file, about, reservedBytes: sizeBytes, ttlMs: TTL_MS }
    const begin = (call: CallOptions) => createPartFolder(this.#components, folder, unscoped(call))
    return { id, view, file, path, partPolicy: about.policy, begin }
  }

  /** Returns the state of an upload that has finished without a part folder. */
  #receiptFor({ path, version, cid }: NonNullable<UploadState['put']>, sizeBytes: number) {
    const expires = new Date(this.#clock.now() + HOUR_MS)
    const id = encodeReceipt({ path, sizeBytes, version, fileId: cid.bytes }, expires)
    return { id, sizeBytes, storedBytes: sizeBytes, expires, put: { path, version, cid } }
  }

  /** Returns the destination path of an upload. */
  async pathOf(id: string, call: CallOptions = {}): Promise<string> {
    return this.#starting.get(id) ?? (await this.#find(id, call)).record.path
  }

  /**
   * Returns the progress of an upload. If all data has arrived but committing the file failed
   * earlier, retries the commit.
   */
  state(id: string, call: CallOptions = {}): Promise<UploadState> {
    return this.#requests.run(id, () => this.#finishIfWhole(id, call))
  }

  /**
   * Appends data to an upload, and commits the file at its path once the last byte is stored. If
   * the source fails or the signal aborts, the data received so far is kept. The file gets the
   * same CID as with `put` if it is uploaded in a single call. So does a file above 32 MiB whose
   * calls all reach this node, end at multiples of 4 MiB and have no checksum.
   *
   * @throws ABORTED if `offset` is not the upload's current offset, or if the upload is resumed on
   *   another connection; DATA_LOSS if the checksum does not match; DEADLINE_EXCEEDED if the source
   *   sends no data for a minute
   */
  append(
    id: string,
    offset: number,
    source: AsyncIterable<Uint8Array>,
    { checksum, ...call }: AppendOptions = {},
  ): Promise<UploadState> {
    return this.#requests.run(id, async (interrupt) => {
      let upload = await this.#find(id, call)
      const { sizeBytes, storedBytes, put } = upload.state
      if (offset !== storedBytes) {
        throw new DpsError(
          'ABORTED',
          `the upload must resume at byte ${storedBytes}, not ${offset}`,
        )
      }
      if (put !== undefined) return upload.state
      const signal = AbortSignal.any(call.signal ? [call.signal, interrupt] : [interrupt])
      const body = new InterruptibleBody(source, sizeBytes - offset, signal)
      const whole = checksum === undefined ? this.#hashSoFar(upload) : undefined
      // Even if the client has disconnected, store the data that has arrived, and commit the file
      // if it is complete.
      const { caller } = call
      let at = offset
      while (await body.hasMore()) {
        if (at > offset) upload = await this.#find(id, {})
        const part = checksum ? checked(body, checksum) : body.take(PART_BYTES - (at % PART_BYTES))
        const details = () => encodeUpload({ sha256: whole!.copy().digest() })
        const bytes = whole ? hashed(part, whole) : part
        const stored = await this.#putPart(
          upload,
          at,
          bytes,
          whole && details,
          unscoped({ caller }),
        )
        const last = { name: partName(at), version: stored.version }
        at += stored.sizeBytes
        // The parts consist of the same chunks as a put only if they end at chunk boundaries.
        if (whole && at % MAX_CHUNK_BYTES === 0 && at < sizeBytes)
          this.#hashes.set(id, { ...last, hash: whole.copy() })
        else this.#hashes.delete(id)
      }
      const isLost = signal.aborted && at === sizeBytes
      if (body.failure !== undefined && !isLost) throw body.failure.error
      return this.#finishIfWhole(id, call)
    })
  }

  /** Returns the SHA-256 state after all stored bytes of an upload, if this node knows it. */
  #hashSoFar({ view, state, unfinished }: Upload): Hash | undefined {
    if (state.storedBytes === 0)
      return state.sizeBytes > HASHED_BYTES_MIN ? createHash('sha256') : undefined
    const known = this.#hashes.get(state.id)
    const part = known && unfinished && entryIn(view, unfinished.folder.id, known.name)
    if (part === undefined || part.version !== known!.version) return undefined
    return Number(part.name) + part.sizeBytes === state.storedBytes ? known!.hash.copy() : undefined
  }

  /**
   * Deletes an upload and its parts. If the upload has already finished, the resulting file is
   * kept.
   */
  remove(id: string, call: CallOptions = {}): Promise<void> {
    return this.#requests.run(id, async () => {
      const { unfinished } = await this.#find(id, call)
      if (decodeReceipt(id) !== undefined) return
      await removePart(this.#components, hashedId(id) + (unfinished ? '' : ENDED), unscoped(call))
    })
  }

  /** Stores one part at the given offset, and extends the upload's expiry if necessary. */
  async #putPart(
    { state, unfinished }: Upload,
    offset: number,
    bytes: AsyncIterable<Uint8Array>,
    details: (() => Uint8Array) | undefined,
    call: CallOptions,
  ): Promise<{ sizeBytes: number; version: number }> {
    if (unfinished === undefined) throw resumedElsewhere()
    if (unfinished.parts >= PARTS_MAX) {
      const hint = 'start the upload again and send more data with each request'
      throw new DpsError('INVALID_ARGUMENT', `an upload can have at most ${PARTS_MAX} parts`, {
        hint,
      })
    }
    const id = hashedId(state.id)
    const later = { chunkSizeBytes: chunkSizeAt(AUTO_CHUNKING, offset), isContinuation: true }
    const options = { policy: unfinished.policy, version: 0, details, ...(offset > 0 && later) }
    try {
      if (state.expires.getTime() - this.#clock.now() < DAY_MS) {
        const renew = { type: 'setExpiry' as const, place: placeOf(folderOf(id)), ttlMs: TTL_MS }
        await this.#components.metadata.execute(renew, call)
      }
      return await putPart(this.#components, `${id}/${partName(offset)}`, bytes, options, call)
    } catch (error) {
      const { code } = toDpsError(error)
      if (code !== 'ALREADY_EXISTS') throw code === 'NOT_FOUND' ? uploadGone() : error
      const { storedBytes } = (await this.#find(state.id, {})).state
      throw storedBytes > offset ? resumedElsewhere() : await this.#giveUp(state.id, call)
    }
  }

  /**
   * Joins the parts and commits the file if all data has arrived. Continues even if the client
   * disconnects. It is safe to repeat after a crash, and then produces the same file.
   */
  async #finishIfWhole(id: string, { caller }: CallOptions): Promise<UploadState> {
    const { view, record, state, unfinished } = await this.#find(id, {})
    if (unfinished === undefined || state.storedBytes < state.sizeBytes) return state
    const { directoryId, name, policy, expected, mode, mtimeNs } = record
    const call = unscoped({ caller })
    const parts = await listParts(view, unfinished.folder.id, {})
    if (!isGapless(parts, state.sizeBytes)) throw await this.#giveUp(id, call)
    const files = parts.map((part, at) => {
      const chunking = fixedChunking(chunkSizeAt(AUTO_CHUNKING, Number(part.name)))
      return at === 0 ? part : { ...part, chunking }
    })
    const last =
      parts.length > 1 ? entryIn(view, unfinished.folder.id, parts.at(-1)!.name) : undefined
    const sha256 = decodeUpload(last?.details)?.sha256
    const attributes = {
      ...(mode !== undefined && { mode }),
      ...(mtimeNs !== undefined && { mtimeNs }),
    }
    const item = { place: { directoryId, names: [name] }, policy, expected, attributes, sha256 }
    const how = { isOrdinary: sha256 !== undefined, repeatedSince: unfinished.folder.version }
    const joined = await this.#components.namespace.join({ ...item, ...how }, files, { caller })
    const { cid, version, path = record.path } = joined

    // The file now exists, so a failed cleanup must not fail the request. A leftover upload expires
    // later.
    const about = { details: () => encodeUpload({ ...record, path, version, fileId: cid.bytes }) }
    const result = { id: hashedId(id) + ENDED, view, file: item.place, about, ttlMs: HOUR_MS }
    const forget = async () => {
      await createPartFolder(this.#components, result, call)
      // Remove a single part first. It has the same CID as the file, and would keep the file
      // private if a locked history retained the folder.
      if (parts.length === 1)
        await removePart(this.#components, `${hashedId(id)}/${parts[0]!.name}`, call)
      await removePart(this.#components, hashedId(id), call)
    }
    await forget().catch(() => {})
    return { ...state, expires: new Date(this.#clock.now() + HOUR_MS), put: { path, version, cid } }
  }

  /**
   * Deletes an upload that can no longer be completed because a user has removed one of its parts.
   *
   * @returns the error to report to the upload's client
   */
  async #giveUp(id: string, call: CallOptions): Promise<DpsError> {
    await removePart(this.#components, hashedId(id), call)
    return uploadGone()
  }

  async #find(id: string, { signal }: CallOptions): Promise<Upload> {
    const view = await this.#components.metadata.read({ signal })
    const receipt = decodeReceipt(id)
    if (receipt !== undefined && receipt.expires.getTime() > this.#clock.now()) {
      const { record, cid, expires } = receipt
      const { path, sizeBytes, version } = record
      const state = { id, sizeBytes, storedBytes: sizeBytes, expires, put: { path, version, cid } }
      return { view, record, state, unfinished: undefined }
    }
    const ended = findPartFolder(view, hashedId(id) + ENDED)
    const found = ended ?? findPartFolder(view, hashedId(id))
    const record = decodeUpload(found?.about.details)
    if (found === undefined || record === undefined) throw uploadGone()
    const { path, sizeBytes, version, fileId } = record
    const storedBytes = ended ? sizeBytes : usageOf(view, found.folder.id).files.bytes
    const put = ended && { put: { path, version, cid: cidOfBytes(fileId) } }
    const state = {
      id,
      sizeBytes,
      storedBytes,
      expires: new Date(found.folder.expiresAtMs ?? 0),
      ...put,
    }
    return { view, record, state, unfinished: ended ? undefined : found }
  }
}

function partName(offset: number): string {
  return String(offset).padStart(15, '0')
}

function isGapless(parts: readonly UploadedChunk[], sizeBytes: number): boolean {
  const ends = [0, ...parts.map((part) => Number(part.name) + part.sizeBytes)]
  return parts.every(({ name }, at) => Number(name) === ends[at]) && ends.at(-1) === sizeBytes
}

async function* hashed(source: AsyncIterable<Uint8Array>, hash: Hash): AsyncGenerator<Uint8Array> {
  for await (const bytes of source) {
    hash.update(bytes)
    yield bytes
  }
}

/**
 * Yields the whole body as one part, and throws unless all of it arrived and matches the checksum.
 */
async function* checked(body: InterruptibleBody, { algorithm, digest }: UploadChecksum) {
  const hash = createHash(algorithm)
  yield* hashed(body.take(Infinity), hash)
  if (body.failure !== undefined) throw body.failure.error
  if (hash.digest().equals(digest)) return
  throw new DpsError('DATA_LOSS', 'the received data does not match the Upload-Checksum header')
}
