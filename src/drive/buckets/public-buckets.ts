/** What anybody may do in buckets, by their policies and ACLs. */
import { createHash } from 'node:crypto'
import { DpsError, humanBytes, shellWord } from '../../base/index.js'
import {
  isGranted,
  leastRoom,
  listPublicAccess,
  type Metadata,
  NO_PUBLIC_ACCESS,
  nameOfS3Bucket,
  namesInPath,
  nearestFolder,
  type PublicAccess,
  type PublicAction,
  pathOfNames,
  patternsOf,
  publicAccessOf,
  ROOT_DIRECTORY,
  retentionOf,
  type SetPublicAccessCommand,
  s3BucketName,
  touchesPublicAccess,
  uploadUseOf,
  type View,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import type { Room } from '../namespace/quotas.js'
import {
  BUCKET_NAME,
  type BucketReadOptions,
  bucketIn,
  lookUp,
  namesIn,
  objectOf,
  type StoredObject,
} from './entries.js'
import type { MultipartUploads } from './multipart.js'

/** For people. The lists have keys, or the beginnings of keys with a `*`. */
export interface PublicBucket {
  /** `s3://photos`, or `/photos` for a folder. */
  path: string
  read: string[]
  list: string[]
  upload: string[]
  remove: string[]
  /** Whether single objects have been given the ACL `public-read`. */
  hasPublicObjects: boolean
}

/** A quota allows public uploads one file, folder or version for so many of its bytes, and at least {@link ENTRIES_MIN}. */
const BYTES_PER_ENTRY = 4096
const ENTRIES_MIN = 1000
/** Each public upload reads all unfinished uploads of its bucket. */
const UNFINISHED_MAX = 256

/** The public rights of one bucket at one moment. */
export class PublicRights {
  readonly access: PublicAccess
  readonly #isFolder: boolean

  constructor(access: PublicAccess, isFolder: boolean) {
    this.access = access
    this.#isFolder = isFolder
  }

  /** Whether the policy or the ACL of the bucket grants anything. */
  get isPublic(): boolean {
    return this.access.policy.grants.length > 0 || this.access.hasPublicAcl
  }

  /** @param key of the object, or the prefix of a listing */
  allows(action: PublicAction, key: string): boolean {
    // As a path, such a key could name a file that the pattern doesn't match.
    if (this.#isFolder && /(^|\/)(\/|\.\.?(\/|$))/.test(key)) return false
    // The folder may be the one that has the quota.
    if (this.#isFolder && action === 'DeleteObject' && key.endsWith('/')) return false
    const { policy, hasPublicAcl } = this.access
    return (hasPublicAcl && action === 'ListBucket') || isGranted(policy.grants, action, key)
  }

  /** Whether the object has the ACL `public-read`. */
  hasPublicAcl({ key, details }: Pick<StoredObject, 'key' | 'details'>): boolean {
    const { objectAclsSince: since } = this.access
    return since > 0 && details.publicMark === markOf(since, key)
  }

  mayRead(object: Pick<StoredObject, 'key' | 'details'>): boolean {
    return this.allows('GetObject', object.key) || this.hasPublicAcl(object)
  }
}

export interface PublicBucketsComponents {
  metadata: Pick<Metadata, 'execute' | 'read' | 'onApplied'>
  multipart: Pick<MultipartUploads, 'list' | 'parts'>
}

export class PublicBuckets {
  readonly #components: PublicBucketsComponents

  constructor(components: PublicBucketsComponents) {
    this.#components = components
  }

  /** A bucket that doesn't exist grants nothing. */
  async rights(bucket: string, options: BucketReadOptions = {}): Promise<PublicRights> {
    return rightsIn(await this.#components.metadata.read(options), bucket)
  }

  /** The listener runs after rights may have changed. @returns removes the listener */
  onChange(listener: () => void): () => void {
    return this.#components.metadata.onApplied((keys) => {
      if (keys === 'all' || touchesPublicAccess(keys)) listener()
    })
  }

  /** The buckets in which anybody may do something. */
  async list(options: BucketReadOptions = {}): Promise<PublicBucket[]> {
    const all = await listPublicAccess(await this.#components.metadata.read(options), options)
    return [...all].flatMap(([name, { policy, hasPublicAcl, objectAclsSince }]) => {
      if (policy.grants.length === 0 && !hasPublicAcl && objectAclsSince === 0) return []
      return {
        path: pathOfNames([name]),
        read: patternsOf(policy.grants, 'GetObject'),
        list: hasPublicAcl ? ['*'] : patternsOf(policy.grants, 'ListBucket'),
        upload: patternsOf(policy.grants, 'PutObject'),
        remove: patternsOf(policy.grants, 'DeleteObject'),
        hasPublicObjects: objectAclsSince > 0,
      }
    })
  }

  /** Whether anybody may read the file at this path of the namespace. */
  async isReadable(path: string, options: CallOptions = {}): Promise<boolean> {
    const view = await this.#components.metadata.read(options)
    const names = namesInPath(path)
    const [top = '', ...below] = names
    const info = lookUp(view, names)
    if (info?.kind !== 'file') return false
    const rights = new PublicRights(publicAccessOf(view, top), nameOfS3Bucket(top) === undefined)
    return rights.mayRead(objectOf(below.join('/'), info))
  }

  /** @throws NOT_FOUND, FAILED_PRECONDITION if the policy allows uploads where no quota applies */
  async set(
    bucket: string,
    changes: Pick<SetPublicAccessCommand, 'policy' | 'hasPublicAcl'>,
    options: CallOptions = {},
  ): Promise<void> {
    const { metadata } = this.#components
    const view = await metadata.read(options)
    const directoryId = directoryOf(view, bucket)
    for (const pattern of patternsOf(changes.policy?.grants ?? [], 'PutObject')) {
      quotaAt(view, bucket, pattern)
    }
    await metadata.execute({ type: 'setPublicAccess', directoryId, ...changes }, options)
  }

  /**
   * Returns the `publicMark` that gives an object the ACL `public-read`. The mark is valid only for this key, and only until
   * {@link withdraw}. So a copy that a writer makes in the drive is private.
   */
  async markFor(bucket: string, key: string, options: CallOptions = {}): Promise<string> {
    const { metadata } = this.#components
    const view = await metadata.read(options)
    const known = rightsIn(view, bucket).access.objectAclsSince
    if (known > 0) return markOf(known, key)
    const change = { directoryId: directoryOf(view, bucket), hasObjectAcls: true }
    const { since } = await metadata.execute({ type: 'setPublicAccess', ...change }, options)
    return markOf(since, key)
  }

  /** Ends the policy and all public ACLs of a bucket, and of a folder with its name. @throws NOT_FOUND if there are none */
  async withdraw(bucket: string, options: CallOptions = {}): Promise<void> {
    const { metadata } = this.#components
    const view = await metadata.read(options)
    const names = [s3BucketName(bucket), bucket].filter(
      (name) => publicAccessOf(view, name) !== NO_PUBLIC_ACCESS,
    )
    if (names.length === 0) {
      throw new DpsError('NOT_FOUND', `there is no public bucket ${bucket}`, {
        hint: 'list them: dps-node s3 public ls',
      })
    }
    const none = { policy: NO_PUBLIC_ACCESS.policy, hasPublicAcl: false, hasObjectAcls: false }
    for (const directoryId of names.map((name) => lookUp(view, [name])!.directoryId!)) {
      await metadata.execute({ type: 'setPublicAccess', directoryId, ...none }, options)
    }
  }

  /**
   * How many bytes anybody may still send for a key. Unlike for other writers, the quota also counts what was replaced or
   * removed and is still kept. Reads this node's replica.
   *
   * @param options.beginsUpload the caller wants to begin an upload in parts
   * @throws FAILED_PRECONDITION without a quota, RESOURCE_EXHAUSTED
   */
  async room(
    bucket: string,
    key: string,
    { beginsUpload, ...call }: CallOptions & { beginsUpload: boolean },
  ): Promise<Room> {
    const { metadata, multipart } = this.#components
    const options = { ...call, stale: true }
    // Before the files are counted: a completed upload must not be missing from both.
    const uploads = await multipart.list(bucket, options)
    const parts = await Promise.all(uploads.map((upload) => multipart.parts(upload, {}, options)))
    const partBytes = parts.flat().reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
    const view = await metadata.read(options)
    const { limitBytes, usedBytes } = quotaAt(view, bucket, key)
    const { pastBytes = 0, entries = 0 } = uploadUseOf(view, bucketIn(view, bucket)!.names[0]) ?? {}
    const problem = new DpsError(
      'RESOURCE_EXHAUSTED',
      `no room for public uploads in ${bucket}: its quota of ${humanBytes(limitBytes)} also counts the trash, earlier versions and unfinished uploads`,
    )
    const entriesMax = Math.max(ENTRIES_MIN, limitBytes / BYTES_PER_ENTRY)
    const isFull = entries + uploads.length + parts.flat().length >= entriesMax
    if (isFull || (beginsUpload && uploads.length >= UNFINISHED_MAX)) throw problem
    if (beginsUpload && retentionOf(view).lockMs > 0) {
      const why = 'a locked history would keep the parts of aborted uploads'
      throw new DpsError('FAILED_PRECONDITION', `uploads in parts need an access key: ${why}`)
    }
    return { bytes: Math.max(0, limitBytes - usedBytes - pastBytes - partBytes), problem }
  }
}

function rightsIn(view: View, bucket: string): PublicRights {
  const found = BUCKET_NAME.test(bucket) ? bucketIn(view, bucket) : undefined
  const access = found === undefined ? NO_PUBLIC_ACCESS : publicAccessOf(view, found.names[0])
  return new PublicRights(access, found?.hasKeys === false)
}

function directoryOf(view: View, bucket: string): number {
  const directoryId = bucketIn(view, bucket)?.info.directoryId
  if (directoryId !== undefined) return directoryId
  throw new DpsError('NOT_FOUND', `there is no bucket ${bucket}`)
}

/** The quota with the least room for a key. @throws FAILED_PRECONDITION if there is none */
function quotaAt(view: View, bucket: string, key: string) {
  const names = namesIn(view, bucket, key).slice(0, -1)
  const { directoryId } = nearestFolder(view, { directoryId: ROOT_DIRECTORY, names })
  const quota = leastRoom(view, directoryId ?? directoryOf(view, bucket))
  if (quota !== undefined) return quota
  const what = `uploads without an access key need a quota, and ${bucket} has none`
  throw new DpsError('FAILED_PRECONDITION', what, {
    hint: `set one: dps-node quota set ${shellWord(pathOfNames(names.slice(0, 1)))} 10GB`,
  })
}

function markOf(since: number, key: string): string {
  return createHash('sha256').update(`${since}/${key}`).digest('base64url').slice(0, 22)
}
