/**
 * Uploads in parts. Each part is a file in a folder of the upload, so the cluster keeps it like any other file. At the
 * end the parts become one composed file, without reading or copying their bytes.
 */

import { createHash, randomBytes } from 'node:crypto'
import { UPLOADS_FOLDER } from '../../base/index.js'
import { cidOfBytes, type WholeFile } from '../../content/index.js'
import {
  coldParts,
  listEntries,
  type Metadata,
  onlyChange,
  placeOf,
  ROOT_DIRECTORY,
  type View,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import type { Namespace } from '../namespace/namespace.js'
import {
  createPartFolder,
  findPartFolder,
  folderOf,
  policyOfParts,
  putPart,
  removePart,
} from '../namespace/part-folders.js'
import { checkRoom, type Room, roomAt, sizeAt, within } from '../namespace/quotas.js'
import { decodeDetails, encodeDetails, type ObjectDetails } from './codec.js'
import { type ListedObject, listedObject, lookUp, namesIn } from './entries.js'

const ID = /^[0-9a-f]{32}$/
const PARTS_MAX = 10_000
/** With more different sizes, the details of the object don't contain them. */
const SIZES_MAX = 1000
/** Details with the checksums of the parts may be this large. The other half of their limit stays free for tags. */
const WITH_CHECKSUMS_BYTES_MAX = 8 * 1024

export interface MultipartComponents {
  metadata: Pick<Metadata, 'execute' | 'read' | 'onApplied'>
  namespace: Pick<Namespace, 'putFile' | 'join' | 'mkdir'>
}

/** An unfinished multipart upload. `details` are those that its object will get. */
export interface MultipartUpload {
  /** 32 hexadecimal digits. */
  id: string
  bucket: string
  key: string
  /** Milliseconds since the epoch. */
  startedMs: number
  details: ObjectDetails
}

/** What the source of an object or a part knows about its bytes. Both are called after the last byte. */
export interface DescribedBytes {
  details: () => ObjectDetails
  /** Set if the source computes the sha2-256 of all bytes anyway. */
  sha256?: (() => Uint8Array) | undefined
}

export interface UploadedPart extends Omit<ListedObject, 'fileId'>, WholeFile {
  /** The part number, from 1 to 10,000. */
  number: number
}

/** Other entries in the folder of an upload aren't parts. */
const PART_NAME = /^\d{5}$/

export class MultipartUploads {
  readonly #components: MultipartComponents

  constructor(components: MultipartComponents) {
    this.#components = components
  }

  /**
   * Begins an upload. `details` has the metadata, tags and lock of the object.
   *
   * @returns the id of the upload
   * @throws NOT_FOUND if there is no such bucket
   */
  async create(
    { bucket, key, details }: Pick<MultipartUpload, 'bucket' | 'key' | 'details'>,
    options: CallOptions = {},
  ): Promise<string> {
    const id = randomBytes(16).toString('hex')
    const about = { details: () => encodeDetails({ ...details, upload: { bucket, key } }) }
    const view = await this.#components.metadata.read({ ...options, stale: true })
    const object = { directoryId: ROOT_DIRECTORY, names: namesIn(view, bucket, key) }
    await createPartFolder(this.#components, { id, view, file: object, about }, options)
    return id
  }

  /** Finds an upload. Undefined if it has ended, or belongs to another object. */
  async find(
    id: string,
    { bucket, key }: { bucket: string; key: string },
    options: CallOptions = {},
  ): Promise<MultipartUpload | undefined> {
    if (!ID.test(id)) return undefined
    const found = uploadIn(await this.#components.metadata.read(options), id)
    return found?.bucket === bucket && found.key === key ? found : undefined
  }

  /**
   * Stores a part. It replaces an earlier one with the same number, which doesn't become a past version.
   * @throws RESOURCE_EXHAUSTED if a folder above the object has no room for it and all other unfinished parts
   */
  async putPart(
    upload: MultipartUpload,
    number: number,
    source: AsyncIterable<Uint8Array>,
    { details, sha256, ...options }: CallOptions & DescribedBytes,
  ): Promise<void> {
    const room = await this.#roomFor(upload, number, options)
    const limited = within(source, (sizeBytes) => checkRoom(room, sizeBytes))
    const policy = await this.#policyFor(upload, options)
    const put = { policy, sha256, details: () => encodeDetails(details()) }
    await putPart(this.#components, `${upload.id}/${nameOf(number)}`, limited, put, options)
  }

  async #policyFor({ bucket, key }: MultipartUpload, options: CallOptions): Promise<string> {
    const view = await this.#components.metadata.read({ ...options, stale: true })
    const place = { directoryId: ROOT_DIRECTORY, names: namesIn(view, bucket, key) }
    return policyOfParts(view, place)
  }

  /** Refuses a part early if the unfinished uploads couldn't all become objects. */
  async #roomFor(upload: MultipartUpload, number: number, options: CallOptions): Promise<Room> {
    const view = await this.#components.metadata.read({ ...options, stale: true })
    const { bucket, key } = upload
    const names = namesIn(view, bucket, key)
    const room = roomAt(view, { directoryId: ROOT_DIRECTORY, names }, options)
    const [quota] = room.quotas ?? []
    if (quota === undefined) return room
    const replacedBytes = sizeAt(view, placeOf(`${folderOf(upload.id)}/${nameOf(number)}`))
    return { ...room, bytes: room.bytes - quota.usage.uploads.bytes + replacedBytes }
  }

  /** Uses a whole object as a part, without reading it. @param names its place */
  async copyPart(
    upload: MultipartUpload,
    number: number,
    from: { names: readonly string[]; version: number; sizeBytes: number },
    details: ObjectDetails,
    options: CallOptions = {},
  ): Promise<void> {
    checkRoom(await this.#roomFor(upload, number, options), from.sizeBytes)
    const place = (names: readonly string[]) => ({ directoryId: ROOT_DIRECTORY, names })
    const item = {
      from: place(from.names),
      to: place([UPLOADS_FOLDER, upload.id, nameOf(number)]),
      expectedFrom: from.version,
      details: encodeDetails(details),
    }
    onlyChange(await this.#components.metadata.execute({ type: 'copy', items: [item] }, options))
  }

  /**
   * Uses a range of a cold object as a part, without fetching it. The MD5 of its bytes is then unknown, so its entity tag
   * is another number of the same form.
   *
   * @returns the details of the part. Undefined if nothing was done, because no part of the object is cold
   * @throws like {@link putPart}
   */
  async shareColdPart(
    upload: MultipartUpload,
    number: number,
    { fileId, sizeBytes }: Pick<ListedObject, 'fileId' | 'sizeBytes'>,
    { checksum, ...range }: Pick<ObjectDetails, 'checksum'> & { offset: number; length: number },
    options: CallOptions = {},
  ): Promise<ObjectDetails | undefined> {
    const { metadata, namespace } = this.#components
    const view = await metadata.read({ ...options, stale: true })
    if (coldParts(view, fileId).length === 0) return undefined
    checkRoom(await this.#roomFor(upload, number, options), range.length)
    const etag = createHash('md5').update(fileId).update(`${range.offset} ${range.length}`)
    const none = new Map<string, string>()
    const details = {
      etag: etag.digest('hex'),
      checksum,
      headers: none,
      metadata: none,
      tags: none,
    }
    const item = {
      place: placeOf(folderOf(`${upload.id}/${nameOf(number)}`)),
      policy: await this.#policyFor(upload, options),
      details: encodeDetails(details),
      range,
    }
    await namespace.join(item, [{ cid: cidOfBytes(fileId), sizeBytes }], options)
    return details
  }

  /** The parts in the order of their numbers, beginning after one. */
  async parts(
    { id }: MultipartUpload,
    { after = 0, limit = PARTS_MAX }: { after?: number; limit?: number },
    options: CallOptions = {},
  ): Promise<UploadedPart[]> {
    const view = await this.#components.metadata.read(options)
    const directoryId = lookUp(view, [UPLOADS_FOLDER, id])?.directoryId
    if (directoryId === undefined) return []
    const parts: UploadedPart[] = []
    for await (const page of listEntries(view, directoryId, options)) {
      for (const info of page) {
        if (!PART_NAME.test(info.name) || Number(info.name) <= after) continue
        const { fileId, ...object } = listedObject(info)
        const file = { cid: cidOfBytes(fileId), isComposed: info.sha256 === undefined }
        if (parts.push({ ...object, ...file, number: Number(info.name) }) === limit) return parts
      }
    }
    return parts
  }

  /** All unfinished uploads to a bucket, sorted by their keys. */
  async list(bucket: string, options: CallOptions = {}): Promise<MultipartUpload[]> {
    const view = await this.#components.metadata.read(options)
    const { directoryId } = lookUp(view, [UPLOADS_FOLDER]) ?? {}
    const found: MultipartUpload[] = []
    if (directoryId === undefined) return found
    for await (const page of listEntries(view, directoryId, options)) {
      for (const { name } of page) {
        const upload = uploadIn(view, name)
        if (upload?.bucket === bucket) found.push(upload)
      }
    }
    const order = ({ key, startedMs }: MultipartUpload) => [Buffer.from(key), startedMs] as const
    return found.sort((a, b) => {
      const [[x, first], [y, second]] = [order(a), order(b)]
      return Buffer.compare(x, y) || first - second
    })
  }

  /**
   * Creates the object from these parts, and removes the upload.
   *
   * @param options.to the names of the object's place
   * @throws ABORTED or ALREADY_EXISTS if the object has another version
   */
  async complete(
    upload: MultipartUpload,
    parts: readonly UploadedPart[],
    {
      to,
      version,
      details,
      ...options
    }: CallOptions & {
      to: { names: readonly string[]; parents: boolean }
      version?: number
      details?: Partial<ObjectDetails>
    },
  ): Promise<{ etag: string; version: number }> {
    const etag = etagOf(parts)
    const about = {
      ...upload.details,
      ...details,
      etag,
      partSizes: sizesOf(parts),
      uploadId: upload.id,
    }
    const object = {
      ...to,
      details: withChecksumsOf(parts, about),
      ...(version !== undefined && { version }),
    }
    const made = await composeObject(this.#components.namespace, object, parts, options)
    // The object exists now, so the client mustn't get an error. An upload that stays here expires later.
    await this.abort(upload, options).catch(() => {})
    return { etag, version: made }
  }

  /** Removes an upload with its parts. They don't become past versions. */
  async abort({ id }: Pick<MultipartUpload, 'id'>, options: CallOptions = {}): Promise<void> {
    await removePart(this.#components, id, options)
  }
}

/**
 * Creates an object that consists of whole files, without copying their bytes.
 *
 * @returns the number of its version
 * @throws ABORTED or ALREADY_EXISTS if the object has another version than this
 */
export async function composeObject(
  namespace: Pick<Namespace, 'join'>,
  {
    names,
    parents,
    details,
    version,
  }: { names: readonly string[]; parents: boolean; details: ObjectDetails; version?: number },
  files: readonly WholeFile[],
  options: CallOptions,
): Promise<number> {
  const item = {
    place: { directoryId: ROOT_DIRECTORY, names },
    parents,
    details: encodeDetails(details),
    ...(version !== undefined && { expected: version }),
  }
  return (await namespace.join(item, files, options)).version
}

function nameOf(number: number): string {
  return String(number).padStart(5, '0')
}

function uploadIn(view: View, id: string): MultipartUpload | undefined {
  const info = findPartFolder(view, id)?.about
  if (info?.details === undefined) return undefined
  const { upload, ...details } = decodeDetails(info.details)
  if (upload === undefined) return undefined
  return { id, ...upload, startedMs: Number(info.attributes.mtimeNs / 1_000_000n), details }
}

/** As in AWS: the MD5 of the MD5s of all parts, and their number. */
function etagOf(parts: readonly UploadedPart[]): string {
  const hash = createHash('md5').update(parts.map(({ details }) => details.etag).join(''), 'hex')
  return `${hash.digest('hex')}-${parts.length}`
}

/** Adds the checksums of the parts, if there is room. An object has a checksum only if each part has one. */
function withChecksumsOf(parts: readonly UploadedPart[], details: ObjectDetails): ObjectDetails {
  if (details.checksum === undefined) return details
  const values = parts.map((part) => part.details.checksum?.value ?? '')
  const all = { ...details, checksum: { ...details.checksum, parts: values } }
  return encodeDetails(all).byteLength > WITH_CHECKSUMS_BYTES_MAX ? details : all
}

/** Equal sizes in a row are one pair: size and number. */
function sizesOf(parts: readonly UploadedPart[]): number[] {
  const runs: number[] = []
  for (const { sizeBytes } of parts) {
    if (runs.at(-2) === sizeBytes) runs[runs.length - 1]!++
    else runs.push(sizeBytes, 1)
  }
  return runs.length > 2 * SIZES_MAX ? [] : runs
}
