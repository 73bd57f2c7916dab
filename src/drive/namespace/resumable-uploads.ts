/**
 * Uploads that resume from the offset at which they were interrupted, as in tus 1.0
 * (https://tus.io/protocols/resumable-upload).
 *
 * The data is stored as parts in a part folder, each named after its offset. A part is committed
 * only if its name is not taken yet, so the parts never have gaps or overlaps, regardless of which
 * nodes handle the requests.
 */

import { createHash, type Hash, randomUUID } from 'node:crypto'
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
import { decodeUpload, encodeUpload, type ResumableUpload } from './codec.js'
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
  removePart,
  resumedElsewhere,
  type UploadedChunk,
  unscoped,
  uploadGone,
} from './part-folders.js'
import { destinationOf } from './paths.js'
import { checkReservation, ENDED } from './quotas.js'
import type { ExpectedVersion } from './types.js'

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

export interface NewUpload extends ExpectedVersion {
  path: string
  /** File name to use if `path` is a directory. */
  name?: string
  sizeBytes: number
  /** @default 'default' */
  policy?: string
  attributes?: { mode?: number; mtimeNs?: bigint }
}

export interface UploadState {
  /** Random upload ID that is known only to the sender. */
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
 * `create` throw NOT_FOUND for an unknown or expired ID.
 */
export class ResumableUploads {
  readonly #components: PartFolderComponents
  readonly #clock: WallClock
  readonly #requests = new LatestRequests()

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
   *   destination is not at the expected version
   */
  async create(init: NewUpload, call: CallOptions = {}): Promise<UploadState> {
    const { sizeBytes, policy = DEFAULT_POLICY, version: expected, attributes } = init
    if (!(sizeBytes <= MAX_CONTENT_BYTES)) {
      throw new DpsError(
        'INVALID_ARGUMENT',
        `the file is larger than the maximum of ${MAX_CONTENT_BYTES} bytes`,
      )
    }
    const view = await this.#components.metadata.read(call)
    const { place: file, path } = destinationOf(view, init.path, init.name ?? '')
    if (expected !== undefined) checkVersion(view, file, expected)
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
    const id = randomUUID()
    const folder = { id: hashedId(id), view, file, about, reservedBytes: sizeBytes, ttlMs: TTL_MS }
    await createPartFolder(this.#components, folder, unscoped(call))
    return (await this.#find(id, call)).state
  }

  /** Returns the destination path of an upload. */
  async pathOf(id: string, call: CallOptions = {}): Promise<string> {
    return (await this.#find(id, call)).record.path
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
   * the source fails or the signal aborts, the data received so far is kept. A file that is
   * uploaded in a single call gets the same CID as with `put`.
   *
   * @param options.checksum checksum of all the data in `source`. If it is given, the data is kept
   *   only if all of it arrives intact
   * @throws ABORTED if `offset` is not the upload's current offset, or if the upload is resumed on
   *   another connection; DATA_LOSS if the checksum does not match; DEADLINE_EXCEEDED if the source
   *   sends no data for a minute
   */
  append(
    id: string,
    offset: number,
    source: AsyncIterable<Uint8Array>,
    { checksum, ...call }: CallOptions & { checksum?: UploadChecksum | undefined } = {},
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
      const isCut = offset === 0 && sizeBytes > PART_BYTES && checksum === undefined
      const whole = isCut ? createHash('sha256') : undefined
      // Even if the client has disconnected, store the data that has arrived, and commit the file
      // if it is complete.
      const { caller } = call
      let at = offset
      while (await body.hasMore()) {
        if (at > offset) upload = await this.#find(id, {})
        const part = checksum ? checked(body, checksum) : body.take(PART_BYTES - (at % PART_BYTES))
        const details = () => encodeUpload({ sha256: whole!.copy().digest() })
        const bytes = whole ? hashed(part, whole) : part
        at += await this.#putPart(upload, at, bytes, whole && details, unscoped({ caller }))
      }
      const isLost = signal.aborted && at === sizeBytes
      if (body.failure !== undefined && !isLost) throw body.failure.error
      return this.#finishIfWhole(id, call)
    })
  }

  /**
   * Deletes an upload and its parts. If the upload has already finished, the resulting file is
   * kept.
   */
  remove(id: string, call: CallOptions = {}): Promise<void> {
    return this.#requests.run(id, async () => {
      const { unfinished } = await this.#find(id, call)
      await removePart(this.#components, hashedId(id) + (unfinished ? '' : ENDED), unscoped(call))
    })
  }

  /**
   * Stores one part at the given offset, and extends the upload's expiry if necessary.
   *
   * @returns the size of the part in bytes
   */
  async #putPart(
    { state, unfinished }: Upload,
    offset: number,
    bytes: AsyncIterable<Uint8Array>,
    details: (() => Uint8Array) | undefined,
    call: CallOptions,
  ): Promise<number> {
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
      const name = `${id}/${String(offset).padStart(15, '0')}`
      return (await putPart(this.#components, name, bytes, options, call)).sizeBytes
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
