/**
 * Maps S3 buckets and objects onto the namespace. The S3 protocol itself is implemented in
 * `gateway`.
 *
 * There are two kinds of bucket. A bucket created through S3 has a flat key space, in which slashes
 * have no special meaning and each key is a single entry. Each top-level folder of the drive also
 * acts as a bucket, so that S3 clients can reach the same files as every other protocol. Its keys
 * must be valid file paths, and its folders are created and removed implicitly along with their
 * keys. If both kinds exist under one name, the flat bucket takes precedence.
 *
 * An object is an ordinary file whose entry also carries its S3 details (see `codec.ts`), so it
 * gets the same redundancy, quotas and version history as any other file. Copying an object shares
 * its chunks and transfers no data. A conditional write passes the expected version on to the state
 * machine, which checks it when the command is applied.
 *
 * Multipart uploads, versioning, Object Lock and anonymous access each have their own file, and are
 * exposed as fields of {@link Buckets}.
 */

import { DpsError, toDpsError } from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import {
  fileAt,
  listEntries,
  type Metadata,
  nameOfS3Bucket,
  onlyChange,
  pathOfNames,
  ROOT_DIRECTORY,
  S3_LOCK_ATTRIBUTE,
  s3BucketName,
  type View,
  versioningOf,
} from '../../metadata/index.js'
import type { CallOptions, ContentHandle, ContentOpenOptions } from '../../read/index.js'
import type { Namespace } from '../namespace/namespace.js'
import { encodeDetails, type ObjectDetails } from './codec.js'
import {
  BUCKET_NAME,
  type Bucket,
  type BucketReadOptions,
  bucketIn,
  checkFileKey,
  existingBucket,
  lookUp,
  millisecondsOf,
  namesBelow,
  namesIn,
  objectOf,
  type StoredObject,
} from './entries.js'
import { type KeyPage, type ListKeysOptions, pageOf, pageOfFolder } from './list-keys.js'
import { defaultLockIn, ObjectLocks } from './locks.js'
import {
  composeObject,
  type DescribedBytes,
  type MultipartUpload,
  MultipartUploads,
  type UploadedPart,
} from './multipart.js'
import { objectKeys } from './object-keys.js'
import { PublicBuckets } from './public-buckets.js'
import { type BucketSettings, changeSettings, settingsIn } from './settings.js'
import { ObjectVersions, type ObjectVersionsComponents } from './versions.js'

export interface BucketsComponents extends ObjectVersionsComponents {
  metadata: Pick<Metadata, 'execute' | 'read' | 'onApplied'>
  namespace: Pick<Namespace, 'putFile' | 'putObject' | 'mkdir' | 'join'>
}

/** The current version of an object, with an open handle for reading its data. */
export interface OpenObject {
  object: StoredObject
  content: ContentHandle
  /** Whether versioning is, or has ever been, enabled on the object's bucket. */
  isVersioned: boolean
}

/**
 * Options for a conditional write. The write succeeds only if the object is at `version`; 0 means
 * that the object must not exist.
 */
export interface ExpectedObject extends CallOptions {
  version?: number
}

/**
 * Implements the S3 operations on buckets and objects. `bucket` and `name` are bare bucket names
 * such as `photos`, and `key` is the rest of the object's address, such as `2026/a.jpg`. Without a
 * quorum, methods fail with the same errors as those of `Namespace`.
 */
export class Buckets {
  readonly multipart: MultipartUploads
  readonly versions: ObjectVersions
  readonly locks: ObjectLocks
  readonly public: PublicBuckets
  readonly #components: BucketsComponents

  constructor(components: BucketsComponents) {
    this.#components = components
    this.multipart = new MultipartUploads(components)
    this.versions = new ObjectVersions(components)
    this.locks = new ObjectLocks(components)
    this.public = new PublicBuckets({ metadata: components.metadata })
  }

  /**
   * Lists all buckets, sorted by name. Folders whose names are not valid bucket names are omitted.
   *
   * @param options.having lists only the buckets that have a value for this setting
   */
  async list({
    having,
    ...options
  }: CallOptions & { having?: keyof BucketSettings } = {}): Promise<Bucket[]> {
    const view = await this.#components.metadata.read(options)
    const found = new Map<string, Bucket>()
    for await (const page of listEntries(view, ROOT_DIRECTORY, options)) {
      for (const info of page) {
        const { kind, name: given, attributes } = info
        const name = nameOfS3Bucket(given) ?? given
        if (kind !== 'directory' || !BUCKET_NAME.test(name)) continue
        if (having !== undefined && settingsIn(info)[having] === undefined) continue
        found.set(name, { name, createdMs: millisecondsOf(attributes.mtimeNs) })
      }
    }
    return [...found.values()].sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  /** Returns the bucket with the given name, or undefined if it does not exist. */
  async find(name: string, options: BucketReadOptions = {}): Promise<Bucket | undefined> {
    return bucketNamed(await this.#components.metadata.read(options), name)
  }

  /**
   * Returns the settings of a bucket.
   *
   * @throws NOT_FOUND if the bucket does not exist
   */
  async settings(name: string, options: CallOptions = {}): Promise<BucketSettings> {
    const found = bucketIn(await this.#components.metadata.read(options), name)
    if (found === undefined) throw new DpsError('NOT_FOUND', `bucket ${name} does not exist`)
    return settingsIn(found.info)
  }

  /**
   * Updates the given settings of a bucket. A value of undefined removes that setting.
   *
   * @throws NOT_FOUND if the bucket does not exist, RESOURCE_EXHAUSTED if the settings exceed the
   *   size limit
   */
  set(name: string, changes: BucketSettings, options: CallOptions = {}): Promise<void> {
    return changeSettings(this.#components.metadata, name, changes, options)
  }

  /**
   * Creates an empty bucket with a flat key space.
   *
   * @throws ALREADY_EXISTS if a bucket or a top-level folder with this name already exists
   */
  async create(name: string, options: CallOptions = {}): Promise<void> {
    if ((await this.find(name, options)) !== undefined) {
      throw new DpsError('ALREADY_EXISTS', `bucket ${name} already exists`)
    }
    await this.#components.namespace.mkdir(pathOfNames([s3BucketName(name)]), {}, options)
  }

  /**
   * Deletes an empty bucket and aborts its unfinished uploads. A bucket that contains only empty
   * folders counts as empty.
   *
   * @throws FAILED_PRECONDITION if the bucket has objects or versions, NOT_FOUND if the bucket does
   *   not exist
   */
  async remove(name: string, options: CallOptions = {}): Promise<void> {
    const { metadata, peerId: by } = this.#components
    const found = bucketIn(await metadata.read(options), name)
    const all = { prefix: '', delimiter: '', after: '', limit: 1 }
    const { items } = await this.keys(name, all, options)
    const any = { prefix: '', delimiter: '', after: { key: '', id: '' }, limit: 1 }
    // Versions that are hidden from the caller also make the bucket non-empty.
    const asNode = { ...options, caller: undefined }
    const versions = items.length > 0 ? items : (await this.versions.list(name, any, asNode)).items
    if (versions.length > 0) throw new DpsError('FAILED_PRECONDITION', `${name} is not empty`)
    const place = { directoryId: ROOT_DIRECTORY, names: found?.names ?? [name] }
    const recursive = found?.hasKeys === false
    const hasLock = found?.info.attributes.user?.has(S3_LOCK_ATTRIBUTE)
    const empty = hasLock ? { emptySinceNs: found!.info.ctimeNs } : {}
    // An object may have been created since the listing, and a recursive removal would delete it
    // too.
    const expected = recursive ? found!.info.version : undefined
    await metadata.execute({ type: 'remove', place, recursive, expected, by, ...empty }, options)
    // Abort the uploads, because a new bucket with the same name would otherwise inherit them.
    const uploads = await this.multipart.list(name, options)
    for (const upload of uploads) await this.multipart.abort(upload, options)
  }

  /**
   * Returns one page of a bucket's keys, sorted in UTF-8 byte order.
   *
   * @throws NOT_FOUND if the bucket does not exist
   */
  async keys(bucket: string, list: ListKeysOptions, options: CallOptions = {}): Promise<KeyPage> {
    const view = await this.#components.metadata.read(options)
    const found = bucketIn(view, bucket)
    if (found?.info.directoryId === undefined) {
      throw new DpsError('NOT_FOUND', `bucket ${bucket} does not exist`)
    }
    const { directoryId } = found.info
    if (!found.hasKeys) return pageOfFolder(view, directoryId, list, options)
    const from = list.after > list.prefix ? list.after : list.prefix
    const skip = { prefix: '' }
    return pageOf(objectKeys(view, directoryId, { ...options, from, skip }), list, skip)
  }

  /**
   * Returns the current version of an object, or undefined if the bucket or the key does not exist.
   */
  async object(
    bucket: string,
    key: string,
    options: BucketReadOptions = {},
  ): Promise<StoredObject | undefined> {
    const view = await this.#components.metadata.read(options)
    const found = bucketIn(view, bucket)
    const info = found && lookUp(view, namesBelow(found, key))
    if (info?.kind !== 'file' || (!found?.hasKeys && key.endsWith('/'))) return undefined
    return objectOf(key, info)
  }

  /**
   * Opens the current version of an object for reading. The caller must close the returned
   * `content` handle.
   *
   * @throws NOT_FOUND if the bucket or the key does not exist, FAILED_PRECONDITION if the key does
   *   not refer to a file
   */
  async open(bucket: string, key: string, options: ContentOpenOptions = {}): Promise<OpenObject> {
    const view = await this.#components.metadata.read(options)
    const found = existingBucket(view, bucket)
    if (key.endsWith('/') && !found.hasKeys) throw new DpsError('NOT_FOUND', `${key} is not a file`)
    const names = namesBelow(found, key).filter((name) => name !== '')
    const object = objectOf(key, fileAt(view, { directoryId: ROOT_DIRECTORY, names }))
    const isVersioned = versioningOf(view, found.info.directoryId!) !== undefined
    return { object, content: await this.versions.open(object, options), isVersioned }
  }

  /**
   * Stores an object, creating missing parent folders as implicit folders. If the details specify
   * no lock, the object gets the bucket's default retention. This method is safe to call while the
   * local replica is stale.
   *
   * @returns the new version number, or undefined if the key refers to a folder
   * @throws ABORTED or ALREADY_EXISTS if the object is not at the expected version; NOT_FOUND if
   *   the bucket does not exist; INVALID_ARGUMENT if the bucket is a folder and the key is not a
   *   valid path; any error of `Namespace.putFile`
   */
  async put(
    bucket: string,
    key: string,
    source: AsyncIterable<Uint8Array>,
    { details, sha256, version, ...options }: ExpectedObject & DescribedBytes,
  ): Promise<number | undefined> {
    const { metadata, namespace } = this.#components
    if (key.endsWith('/')) {
      const { names, isFile } = placeOfNew(await metadata.read(options), bucket, key)
      if (isFile) {
        await checkEmpty(source)
        const folder = { parents: true, hasImplicitParents: true }
        await namespace.mkdir(pathOfNames(names), folder, options)
        return undefined
      }
    }
    const plan = (view: View) => {
      const { names, isFile: parents, info } = placeOfNew(view, bucket, key)
      const lock = defaultLockIn(info)
      const encoded = () => {
        const given = details()
        return encodeDetails(given.lock || !lock ? given : { ...given, lock })
      }
      return { path: pathOfNames(names), version, parents, details: encoded }
    }
    return namespace.putObject(source, plan, { sha256, ...options })
  }

  async #placeOfNew(bucket: string, key: string, options: CallOptions) {
    // A stale read is enough, because the caller has just looked up the bucket on this node.
    const view = await this.#components.metadata.read({ ...options, stale: true })
    return placeOfNew(view, bucket, key)
  }

  /**
   * Completes a multipart upload by creating the object from the given parts.
   *
   * @throws the same errors as {@link put}
   */
  async complete(
    upload: MultipartUpload,
    parts: readonly UploadedPart[],
    options: ExpectedObject & { details?: Partial<ObjectDetails> } = {},
  ): Promise<{ etag: string; version: number }> {
    const { names, isFile } = await this.#placeOfNew(upload.bucket, upload.key, options)
    return this.multipart.complete(upload, parts, { ...options, to: { names, parents: isFile } })
  }

  /**
   * Copies an object. The copy shares the source's chunks, so no data is transferred.
   *
   * @param options.details the details of the copy; defaults to the details of the source
   * @returns the new version number
   * @throws ABORTED if the source is no longer at `from.version`; otherwise the same errors as
   *   {@link put}
   */
  async copy(
    from: { bucket: string; key: string; version: number },
    to: { bucket: string; key: string },
    { details, version, ...options }: ExpectedObject & { details?: ObjectDetails } = {},
  ): Promise<number> {
    const { metadata, peerId: by } = this.#components
    const { names, isFile } = await this.#placeOfNew(to.bucket, to.key, options)
    const view = await metadata.read({ ...options, stale: true })
    const item = {
      from: { directoryId: ROOT_DIRECTORY, names: namesIn(view, from.bucket, from.key) },
      to: { directoryId: ROOT_DIRECTORY, names },
      expectedFrom: from.version,
      parents: isFile,
      ...(version !== undefined && { expected: version }),
      ...(details !== undefined && { details: encodeDetails(details) }),
    }
    const copied = onlyChange(await metadata.execute({ type: 'copy', items: [item], by }, options))
    return copied.version
  }

  /**
   * Copies an earlier version of an object to the given key. The copy shares the source's chunks,
   * so no data is transferred.
   *
   * @returns the new version number
   */
  async copyVersion(
    source: Pick<StoredObject, 'fileId' | 'sizeBytes'>,
    to: { bucket: string; key: string },
    { details, version, ...options }: ExpectedObject & { details: ObjectDetails },
  ): Promise<number> {
    const { names, isFile: parents } = await this.#placeOfNew(to.bucket, to.key, options)
    const object = { names, parents, details, ...(version !== undefined && { version }) }
    const file = { cid: cidOfBytes(source.fileId), sizeBytes: source.sizeBytes }
    return composeObject(this.#components.namespace, object, [file], options)
  }

  /**
   * Adds an existing object, in its entirety, as a part of a multipart upload.
   *
   * @param from the source object. Its entity tag must be the MD5 of its data. Only PutObject
   *   creates such objects, which guarantees the default chunking that `concatenate` requires
   * @throws ABORTED if the source has changed, RESOURCE_EXHAUSTED if the part would exceed a quota
   */
  async copyPart(
    from: { bucket: string } & StoredObject,
    upload: MultipartUpload,
    number: number,
    options: CallOptions = {},
  ): Promise<void> {
    const view = await this.#components.metadata.read({ ...options, stale: true })
    const names = namesIn(view, from.bucket, from.key)
    const none = new Map<string, string>()
    const { etag, checksum } = from.details
    const details = { etag, checksum, headers: none, metadata: none, tags: none }
    await this.multipart.copyPart(upload, number, { ...from, names }, details, options)
  }

  /**
   * Deletes an object. Deleting a key that does not exist is not an error. An implicit folder is
   * removed together with its last key.
   *
   * @returns the change number of the deletion, or undefined if nothing was deleted
   * @throws ABORTED if the object is not at the expected version, NOT_FOUND if the bucket does not
   *   exist
   */
  async delete(
    bucket: string,
    key: string,
    { version: expected, ...options }: ExpectedObject = {},
  ): Promise<number | undefined> {
    const { metadata, peerId: by } = this.#components
    const view = await metadata.read({ ...options, stale: true })
    const hasKeys = bucketIn(view, bucket)?.hasKeys
    const place = { directoryId: ROOT_DIRECTORY, names: namesIn(view, bucket, key) }
    const isFolder = !hasKeys && lookUp(view, place.names)?.kind === 'directory'
    // In a folder bucket, the key `a/` never refers to the file `a`, and the key `a` never refers
    // to the folder.
    if (!hasKeys && isFolder !== key.endsWith('/')) return undefined
    const remove = { type: 'remove' as const, place, recursive: false, by, parents: !hasKeys }
    try {
      const condition = expected === undefined ? {} : { expected }
      return (await metadata.execute({ ...remove, ...condition }, options)).change
    } catch (error) {
      const { code } = toDpsError(error)
      // A folder that still contains files is left in place.
      if (code !== 'NOT_FOUND' && !(isFolder && code === 'FAILED_PRECONDITION')) throw error
      return undefined
    }
  }
}

/**
 * Resolves the location in the namespace at which a new object will be stored.
 *
 * @throws NOT_FOUND if the bucket does not exist, INVALID_ARGUMENT if the bucket is a folder and
 *   the key is not a valid path
 */
function placeOfNew(view: View, bucket: string, key: string) {
  const found = existingBucket(view, bucket)
  if (!found.hasKeys) checkFileKey(key)
  return { names: namesBelow(found, key), isFile: !found.hasKeys, info: found.info }
}

async function checkEmpty(source: AsyncIterable<Uint8Array>): Promise<void> {
  for await (const { byteLength } of source) {
    if (byteLength > 0)
      throw new DpsError('INVALID_ARGUMENT', 'an object that represents a folder must be empty')
  }
}

/**
 * Returns the path against which an access key's permissions are checked: `/bucket/key`, or
 * `/bucket` if no key is given.
 */
export function pathOfObject(bucket: string, key = ''): string {
  // Replace empty path components, because they would be dropped and the key `/a` would get the
  // permissions of `a`.
  const names = key.replace(/(?<=^|\/)(?=\/)/g, '\0')
  return key === '' ? `/${bucket}` : `/${bucket}/${names}`
}

function bucketNamed(view: View, name: string): Bucket | undefined {
  const found = bucketIn(view, name)
  return found && { name, createdMs: millisecondsOf(found.info.attributes.mtimeNs) }
}
