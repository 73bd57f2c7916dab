/**
 * S3 multipart uploads. Each part is stored as a file in the upload's folder, so the cluster
 * protects it like any other file. On completion, the parts are joined into one composed file
 * without reading or copying their data.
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
import {
  allowanceAt,
  checkQuota,
  type QuotaAllowance,
  sizeAt,
  withSizeCheck,
} from '../namespace/quotas.js'
import { decodeDetails, encodeDetails, type ObjectDetails } from './codec.js'
import { type ListedObject, listedObject, lookUp, namesIn } from './entries.js'

const ID = /^[0-9a-f]{32}$/
const PARTS_MAX = 10_000
/**
 * Maximum number of `[size, count]` pairs in the run-length encoded part sizes. If an object needs
 * more, its part sizes are not recorded.
 */
const SIZES_MAX = 1000
/**
 * Maximum encoded size, in bytes, of object details that include the part checksums. The other half
 * of the size limit for details is reserved for tags.
 */
const WITH_CHECKSUMS_BYTES_MAX = 8 * 1024

export interface MultipartComponents {
  metadata: Pick<Metadata, 'execute' | 'read' | 'onApplied'>
  namespace: Pick<Namespace, 'putFile' | 'join' | 'mkdir'>
}

/** An unfinished multipart upload. `details` will be applied to the resulting object. */
export interface MultipartUpload {
  /** The upload ID, as 32 hexadecimal digits. */
  id: string
  bucket: string
  key: string
  /** When the upload was started, in milliseconds since the epoch. */
  startedMs: number
  details: ObjectDetails
}

/**
 * Callbacks that supply the metadata and hash of an object or part. Both are called only after the
 * last byte has been read.
 */
export interface DescribedBytes {
  details: () => ObjectDetails
  /**
   * Returns the SHA-256 hash of all the data. Set it only if the source computes that hash anyway.
   */
  sha256?: (() => Uint8Array) | undefined
}

export interface UploadedPart extends Omit<ListedObject, 'fileId'>, WholeFile {
  /** The part number, from 1 to 10,000. */
  number: number
}

/** Matches the file name of a part. Other entries in an upload's folder are not parts. */
const PART_NAME = /^\d{5}$/

/** Manages S3 multipart uploads, from creation through uploading parts to completion or abort. */
export class MultipartUploads {
  readonly #components: MultipartComponents

  constructor(components: MultipartComponents) {
    this.#components = components
  }

  /**
   * Starts a multipart upload. `details` holds the metadata, tags and lock for the resulting
   * object.
   *
   * @returns the upload ID
   * @throws NOT_FOUND if the bucket does not exist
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

  /**
   * Looks up an upload by ID. Returns undefined if the upload has been completed or aborted, or
   * belongs to a different object.
   */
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
   * Stores a part, replacing any existing part with the same number. The replaced part is not kept
   * in the version history.
   *
   * @throws RESOURCE_EXHAUSTED if this part, together with all other unfinished parts, would exceed
   *   the quota of a folder that contains the object
   */
  async putPart(
    upload: MultipartUpload,
    number: number,
    source: AsyncIterable<Uint8Array>,
    { details, sha256, ...options }: CallOptions & DescribedBytes,
  ): Promise<void> {
    const room = await this.#roomFor(upload, number, options)
    const limited = withSizeCheck(source, (sizeBytes) => checkQuota(room, sizeBytes))
    const policy = await this.#policyFor(upload, options)
    const put = { policy, sha256, details: () => encodeDetails(details()) }
    await putPart(this.#components, `${upload.id}/${nameOf(number)}`, limited, put, options)
  }

  async #policyFor({ bucket, key }: MultipartUpload, options: CallOptions): Promise<string> {
    const view = await this.#components.metadata.read({ ...options, stale: true })
    const place = { directoryId: ROOT_DIRECTORY, names: namesIn(view, bucket, key) }
    return policyOfParts(view, place)
  }

  /**
   * Returns the space available for a part. Unfinished uploads count against the quota, so that a
   * part is rejected early if the uploads could not all be completed.
   */
  async #roomFor(
    upload: MultipartUpload,
    number: number,
    options: CallOptions,
  ): Promise<QuotaAllowance> {
    const view = await this.#components.metadata.read({ ...options, stale: true })
    const { bucket, key } = upload
    const names = namesIn(view, bucket, key)
    const room = allowanceAt(view, { directoryId: ROOT_DIRECTORY, names }, options)
    const [quota] = room.quotas ?? []
    if (quota === undefined) return room
    const replacedBytes = sizeAt(view, placeOf(`${folderOf(upload.id)}/${nameOf(number)}`))
    return { ...room, bytes: room.bytes - quota.usage.uploads.bytes + replacedBytes }
  }

  /**
   * Adds an existing object, in its entirety, as a part without reading its data.
   *
   * @param from the source object; `names` holds the components of its path
   */
  async copyPart(
    upload: MultipartUpload,
    number: number,
    from: { names: readonly string[]; version: number; sizeBytes: number },
    details: ObjectDetails,
    options: CallOptions = {},
  ): Promise<void> {
    checkQuota(await this.#roomFor(upload, number, options), from.sizeBytes)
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
   * Adds a byte range of an object in cold storage as a part, without fetching the data. Because
   * the MD5 of the range is unknown, the part gets a synthetic entity tag in the same format.
   *
   * @returns the details of the part, or undefined if none of the object is in cold storage, in
   *   which case nothing is done
   * @throws the same errors as {@link putPart}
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
    checkQuota(await this.#roomFor(upload, number, options), range.length)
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

  /** Lists an upload's parts in order of part number, starting after part number `after`. */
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

  /** Lists all unfinished uploads to a bucket, sorted by key and then by start time. */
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
   * Creates the object from the given parts and removes the upload.
   *
   * @param options.to the location of the object in the namespace
   * @throws ABORTED or ALREADY_EXISTS if the object is not at the expected version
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
    // The object now exists, so a failed cleanup must not fail the request. A leftover upload
    // expires later.
    await this.abort(upload, options).catch(() => {})
    return { etag, version: made }
  }

  /** Deletes an upload and its parts. The parts are not kept in the version history. */
  async abort({ id }: Pick<MultipartUpload, 'id'>, options: CallOptions = {}): Promise<void> {
    await removePart(this.#components, id, options)
  }
}

/**
 * Creates an object by concatenating whole files, without copying their data.
 *
 * @returns the new version number
 * @throws ABORTED or ALREADY_EXISTS if the object is not at the expected `version`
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

/**
 * Computes a multipart entity tag as AWS does: the MD5 of the concatenated part MD5s, followed by
 * the number of parts.
 */
function etagOf(parts: readonly UploadedPart[]): string {
  const hash = createHash('md5').update(parts.map(({ details }) => details.etag).join(''), 'hex')
  return `${hash.digest('hex')}-${parts.length}`
}

/**
 * Adds the part checksums to an object's details, if they fit within the size limit. An object has
 * a checksum only if all of its parts have one.
 */
function withChecksumsOf(parts: readonly UploadedPart[], details: ObjectDetails): ObjectDetails {
  if (details.checksum === undefined) return details
  const values = parts.map((part) => part.details.checksum?.value ?? '')
  const all = { ...details, checksum: { ...details.checksum, parts: values } }
  return encodeDetails(all).byteLength > WITH_CHECKSUMS_BYTES_MAX ? details : all
}

/**
 * Run-length encodes the part sizes as `[size, count, …]`. Returns an empty array if there are too
 * many runs.
 */
function sizesOf(parts: readonly UploadedPart[]): number[] {
  const runs: number[] = []
  for (const { sizeBytes } of parts) {
    if (runs.at(-2) === sizeBytes) runs[runs.length - 1]!++
    else runs.push(sizeBytes, 1)
  }
  return runs.length > 2 * SIZES_MAX ? [] : runs
}
