/**
 * Uploads that continue at the byte where they were interrupted, as in tus 1.0 (https://tus.io/protocols/resumable-upload).
 *
 * The bytes become the parts of a part folder, each named by its offset. A part is committed only if that name is free.
 * So the parts have no gaps and don't overlap, whichever nodes get the requests.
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
  continuedElsewhere,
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
  type UploadedChunk,
  unscoped,
  uploadGone,
} from './part-folders.js'
import { destinationOf } from './paths.js'
import { checkReservation, ENDED } from './quotas.js'
import type { ExpectedVersion } from './types.js'

/** After a crash, at most this much must be sent again. The default chunks change their size only at multiples of it. */
const PART_BYTES = EXTENT_BYTES
/** Limits the memory for joining them. */
const PARTS_MAX = 100_000
/** An upload can be continued for a day. With the hour more, few parts have to renew that time. */
const TTL_MS = DAY_MS + HOUR_MS

export interface NewUpload extends ExpectedVersion {
  path: string
  /** Name of the file if the path is a directory. */
  name?: string
  sizeBytes: number
  /** @default 'default' */
  policy?: string
  attributes?: { mode?: number; mtimeNs?: bigint }
}

export interface UploadState {
  /** Random. Only the sender knows it. */
  id: string
  sizeBytes: number
  /** Number of bytes that need not be sent again. */
  storedBytes: number
  expires: Date
  /** The new entry, once the upload has ended. */
  put?: { path: string; version: number; cid: CID }
}

export interface UploadChecksum {
  algorithm: 'sha1' | 'sha256'
  digest: Uint8Array
}

/** An upload in one view of the state. */
interface Upload {
  view: View
  record: ResumableUpload
  state: UploadState
  /** Undefined once the upload has ended. */
  unfinished: ReturnType<typeof findPartFolder>
}

/** All methods throw UNAVAILABLE without a quorum. Except for `create`, they throw NOT_FOUND for an unknown or expired id. */
export class ResumableUploads {
  readonly #components: PartFolderComponents
  readonly #clock: WallClock
  readonly #requests = new LatestRequests()

  /** @param clock the cluster's time */
  constructor(components: PartFolderComponents, clock: WallClock = systemClock) {
    this.#components = components
    this.#clock = clock
  }

  /** @throws NOT_FOUND or FAILED_PRECONDITION when the directory doesn't exist, RESOURCE_EXHAUSTED if a quota has no room, ABORTED or ALREADY_EXISTS for another version */
  async create(init: NewUpload, call: CallOptions = {}): Promise<UploadState> {
    const { sizeBytes, policy = DEFAULT_POLICY, version: expected, attributes } = init
    if (!(sizeBytes <= MAX_CONTENT_BYTES)) {
      throw new DpsError('INVALID_ARGUMENT', `content larger than ${MAX_CONTENT_BYTES} bytes`)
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

  /** Returns where the file will be. */
  async pathOf(id: string, call: CallOptions = {}): Promise<string> {
    return (await this.#find(id, call)).record.path
  }

  /** Returns how far an upload is. If all bytes are there and the file could not be put before, it tries that again. */
  state(id: string, call: CallOptions = {}): Promise<UploadState> {
    return this.#requests.run(id, () => this.#finishIfWhole(id, call))
  }

  /**
   * Stores the next bytes. After the last one, the file is at its path. If the source fails or the signal aborts, the
   * bytes until then are kept. A file that arrives with one call gets the CID that `put` would give it.
   *
   * @param options.checksum of all bytes of the source. With it, they are only kept if all have arrived unchanged
   * @throws ABORTED if other bytes are next, or if the upload continues on another connection; DATA_LOSS if the bytes
   * have another checksum; DEADLINE_EXCEEDED if the source is silent for a minute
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
        throw new DpsError('ABORTED', `the upload continues at byte ${storedBytes}, not ${offset}`)
      }
      if (put !== undefined) return upload.state
      const signal = AbortSignal.any(call.signal ? [call.signal, interrupt] : [interrupt])
      const body = new InterruptibleBody(source, sizeBytes - offset, signal)
      const isCut = offset === 0 && sizeBytes > PART_BYTES && checksum === undefined
      const whole = isCut ? createHash('sha256') : undefined
      // What has arrived is stored, and put if it is all, also when the client has gone.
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

  /** Forgets an upload. If it has ended, its file stays. */
  remove(id: string, call: CallOptions = {}): Promise<void> {
    return this.#requests.run(id, async () => {
      const { unfinished } = await this.#find(id, call)
      await removePart(this.#components, hashedId(id) + (unfinished ? '' : ENDED), unscoped(call))
    })
  }

  /** @returns the size of the part in bytes */
  async #putPart(
    { state, unfinished }: Upload,
    offset: number,
    bytes: AsyncIterable<Uint8Array>,
    details: (() => Uint8Array) | undefined,
    call: CallOptions,
  ): Promise<number> {
    if (unfinished === undefined) throw continuedElsewhere()
    if (unfinished.parts >= PARTS_MAX) {
      const hint = 'begin it again, and send more bytes with each request'
      throw new DpsError('INVALID_ARGUMENT', `an upload has at most ${PARTS_MAX} parts`, { hint })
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
      throw storedBytes > offset ? continuedElsewhere() : await this.#giveUp(state.id, call)
    }
  }

  /** Goes on when the client has gone. After a crash it can be repeated, and then makes the same content. */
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

    // The file exists now, so the client mustn't get an error. An upload that stays here expires later.
    const about = { details: () => encodeUpload({ ...record, path, version, fileId: cid.bytes }) }
    const result = { id: hashedId(id) + ENDED, view, file: item.place, about, ttlMs: HOUR_MS }
    const forget = async () => {
      await createPartFolder(this.#components, result, call)
      // In a folder that a locked history keeps, the only part would keep its content private.
      if (parts.length === 1)
        await removePart(this.#components, `${hashedId(id)}/${parts[0]!.name}`, call)
      await removePart(this.#components, hashedId(id), call)
    }
    await forget().catch(() => {})
    return { ...state, expires: new Date(this.#clock.now() + HOUR_MS), put: { path, version, cid } }
  }

  /** Removes an upload of which a person has removed a part. @returns the error for its client */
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

/** The whole body as one part, which fails unless all bytes have arrived unchanged. */
async function* checked(body: InterruptibleBody, { algorithm, digest }: UploadChecksum) {
  const hash = createHash(algorithm)
  yield* hashed(body.take(Infinity), hash)
  if (body.failure !== undefined) throw body.failure.error
  if (hash.digest().equals(digest)) return
  throw new DpsError('DATA_LOSS', 'the bytes have another checksum than Upload-Checksum')
}
