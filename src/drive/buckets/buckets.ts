/**
 * The buckets of S3 and their objects. A bucket that S3 has created has keys of its own, in which slashes mean nothing.
 * Each folder at the top of the namespace is a bucket too.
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

/** The current version of an object, with its bytes. */
export interface OpenObject {
  object: StoredObject
  content: ContentHandle
  /** Whether its bucket keeps versions, or has ever done so. */
  isVersioned: boolean
}

/** Which version the object must have for a change to be made; 0: there must be none. */
export interface ExpectedObject extends CallOptions {
  version?: number
}

/**
 * Buckets and objects, as S3 sees them. `bucket` and `name` are bare names like `photos`, and a `key` is the rest of
 * the object's address, like `2026/a.jpg`. Failures without a quorum are those of `Namespace`.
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
   * All buckets, sorted by name. Folders whose names S3 doesn't allow are left out.
   *
   * @param options.having only those for which this setting may be set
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

  /** Undefined if there is no such bucket. */
  async find(name: string, options: BucketReadOptions = {}): Promise<Bucket | undefined> {
    return bucketNamed(await this.#components.metadata.read(options), name)
  }

  /** @throws NOT_FOUND if there is no such bucket */
  async settings(name: string, options: CallOptions = {}): Promise<BucketSettings> {
    const found = bucketIn(await this.#components.metadata.read(options), name)
    if (found === undefined) throw new DpsError('NOT_FOUND', `there is no bucket ${name}`)
    return settingsIn(found.info)
  }

  /**
   * Changes some settings of a bucket. Undefined removes one.
   *
   * @throws NOT_FOUND if there is no such bucket, RESOURCE_EXHAUSTED if the settings are too long
   */
  set(name: string, changes: BucketSettings, options: CallOptions = {}): Promise<void> {
    return changeSettings(this.#components.metadata, name, changes, options)
  }

  /** @throws ALREADY_EXISTS if a bucket or a top-level folder has this name */
  async create(name: string, options: CallOptions = {}): Promise<void> {
    if ((await this.find(name, options)) !== undefined) {
      throw new DpsError('ALREADY_EXISTS', `the bucket ${name} exists`)
    }
    await this.#components.namespace.mkdir(pathOfNames([s3BucketName(name)]), {}, options)
  }

  /**
   * Removes an empty bucket, and aborts its unfinished uploads. Empty folders don't count.
   *
   * @throws FAILED_PRECONDITION if the bucket has objects or versions, NOT_FOUND if there is no such bucket
   */
  async remove(name: string, options: CallOptions = {}): Promise<void> {
    const { metadata, peerId: by } = this.#components
    const found = bucketIn(await metadata.read(options), name)
    const all = { prefix: '', delimiter: '', after: '', limit: 1 }
    const { items } = await this.keys(name, all, options)
    const any = { prefix: '', delimiter: '', after: { key: '', id: '' }, limit: 1 }
    // Versions that the caller can't see count too.
    const asNode = { ...options, caller: undefined }
    const versions = items.length > 0 ? items : (await this.versions.list(name, any, asNode)).items
    if (versions.length > 0) throw new DpsError('FAILED_PRECONDITION', `${name} is not empty`)
    const place = { directoryId: ROOT_DIRECTORY, names: found?.names ?? [name] }
    const recursive = found?.hasKeys === false
    const hasLock = found?.info.attributes.user?.has(S3_LOCK_ATTRIBUTE)
    const empty = hasLock ? { emptySinceNs: found!.info.ctimeNs } : {}
    // An object may have arrived since the listing, and a recursive removal would take it along.
    const expected = recursive ? found!.info.version : undefined
    await metadata.execute({ type: 'remove', place, recursive, expected, by, ...empty }, options)
    // Otherwise a new bucket with this name would have them.
    const uploads = await this.multipart.list(name, options)
    for (const upload of uploads) await this.multipart.abort(upload, options)
  }

  /** One page of keys, in the byte order of their UTF-8. @throws NOT_FOUND if there is no such bucket */
  async keys(bucket: string, list: ListKeysOptions, options: CallOptions = {}): Promise<KeyPage> {
    const view = await this.#components.metadata.read(options)
    const found = bucketIn(view, bucket)
    if (found?.info.directoryId === undefined) {
      throw new DpsError('NOT_FOUND', `there is no bucket ${bucket}`)
    }
    const { directoryId } = found.info
    if (!found.hasKeys) return pageOfFolder(view, directoryId, list, options)
    const from = list.after > list.prefix ? list.after : list.prefix
    const skip = { prefix: '' }
    return pageOf(objectKeys(view, directoryId, { ...options, from, skip }), list, skip)
  }

  /** The current version of an object. Undefined if the bucket or the key doesn't exist. */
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
   * Opens the current version of an object. The caller must close its content.
   *
   * @throws NOT_FOUND if the bucket or the key doesn't exist, FAILED_PRECONDITION if the key names no file
   */
  async open(bucket: string, key: string, options: ContentOpenOptions = {}): Promise<OpenObject> {
    const view = await this.#components.metadata.read(options)
    const found = existingBucket(view, bucket)
    if (key.endsWith('/') && !found.hasKeys) throw new DpsError('NOT_FOUND', `${key} is no file`)
    const names = namesBelow(found, key).filter((name) => name !== '')
    const object = objectOf(key, fileAt(view, { directoryId: ROOT_DIRECTORY, names }))
    const isVersioned = versioningOf(view, found.info.directoryId!) !== undefined
    return { object, content: await this.versions.open(object, options), isVersioned }
  }

  /**
   * Stores an object. Missing folders are created, as implicit ones. Without a lock in its details, it gets the default
   * retention of the bucket. The replica of this node may be behind.
   *
   * @returns the number of its version, unless it is a folder
   * @throws ABORTED or ALREADY_EXISTS if the object has another version; NOT_FOUND if there is no such bucket;
   * INVALID_ARGUMENT if the bucket is a folder and the key can't be a path; the errors of `Namespace.putFile`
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
    // The caller has just looked for the bucket, so this node knows it.
    const view = await this.#components.metadata.read({ ...options, stale: true })
    return placeOfNew(view, bucket, key)
  }

  /** Creates an object from the parts of an upload. @throws like {@link put} */
  async complete(
    upload: MultipartUpload,
    parts: readonly UploadedPart[],
    options: ExpectedObject & { details?: Partial<ObjectDetails> } = {},
  ): Promise<{ etag: string; version: number }> {
    const { names, isFile } = await this.#placeOfNew(upload.bucket, upload.key, options)
    return this.multipart.complete(upload, parts, { ...options, to: { names, parents: isFile } })
  }

  /**
   * Copies an object. No bytes are copied.
   *
   * @param options.details those of the copy. By default, those of the source
   * @returns the number of the new version
   * @throws ABORTED if the source no longer has `from.version`; otherwise like {@link put}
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

  /** Copies an earlier version of an object without its bytes. @returns the number of the new version */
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
   * Uses a whole object as a part of an upload.
   *
   * @param from must have the MD5 of its bytes as entity tag. Only PutObject creates such objects, so it has the
   * default chunking, as `concatenate` requires
   * @throws ABORTED if the object has changed, RESOURCE_EXHAUSTED if a quota has no room for the part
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
   * Removes an object. A missing key is no error. An implicit folder is removed with its last key.
   *
   * @returns the number of the removal, if something was there
   * @throws ABORTED if the object has another version, NOT_FOUND if there is no such bucket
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
    // In a folder, `a/` is never the file `a`, and `a` never the folder.
    if (!hasKeys && isFolder !== key.endsWith('/')) return undefined
    const remove = { type: 'remove' as const, place, recursive: false, by, parents: !hasKeys }
    try {
      const condition = expected === undefined ? {} : { expected }
      return (await metadata.execute({ ...remove, ...condition }, options)).change
    } catch (error) {
      const { code } = toDpsError(error)
      // A folder with files stays.
      if (code !== 'NOT_FOUND' && !(isFolder && code === 'FAILED_PRECONDITION')) throw error
      return undefined
    }
  }
}

/** @throws NOT_FOUND if there is no such bucket, INVALID_ARGUMENT if it is a folder and the key can't be a path */
function placeOfNew(view: View, bucket: string, key: string) {
  const found = existingBucket(view, bucket)
  if (!found.hasKeys) checkFileKey(key)
  return { names: namesBelow(found, key), isFile: !found.hasKeys, info: found.info }
}

async function checkEmpty(source: AsyncIterable<Uint8Array>): Promise<void> {
  for await (const { byteLength } of source) {
    if (byteLength > 0) throw new DpsError('INVALID_ARGUMENT', 'a folder has no bytes')
  }
}

/** The path by which the rights of an access key are checked: `/bucket/key`, or `/bucket` without a key. */
export function pathOfObject(bucket: string, key = ''): string {
  // An empty name would be left out: `/a` would have the rights of `a`.
  const names = key.replace(/(?<=^|\/)(?=\/)/g, '\0')
  return key === '' ? `/${bucket}` : `/${bucket}/${names}`
}

function bucketNamed(view: View, name: string): Bucket | undefined {
  const found = bucketIn(view, name)
  return found && { name, createdMs: millisecondsOf(found.info.attributes.mtimeNs) }
}
