/** What anybody may do in buckets, by their policies and ACLs. */

import { createHash } from 'node:crypto'
import { DpsError, humanBytes, shellWord } from '../../base/index.js'
import {
  type CommandOf,
  isGranted,
  isInScope,
  leadsToScope,
  listPublicAccess,
  type Metadata,
  NO_PUBLIC_ACCESS,
  nameOfS3Bucket,
  namesInPath,
  nearestFolder,
  PREFIX,
  type PublicAccess,
  type PublicAction,
  pathOfNames,
  patternsOf,
  publicAccessOf,
  quotasAbove,
  ROOT_DIRECTORY,
  retentionOf,
  type Scope,
  type ScopeOptions,
  s3BucketName,
  type View,
  withdrawalOf,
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

/** What anybody may do in a bucket, for display. Each list has keys, or key prefixes that end with `*`. */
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

  /**
   * Whether the policy or the ACL of the bucket allows the action without an access key.
   *
   * @param key of the object, or the prefix of a listing
   */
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

  /** Whether anybody may read the object, by the policy of the bucket or by the object's own ACL. */
  mayRead(object: Pick<StoredObject, 'key' | 'details'>): boolean {
    return this.allows('GetObject', object.key) || this.hasPublicAcl(object)
  }
}

export interface PublicBucketsComponents {
  metadata: Pick<Metadata, 'execute' | 'read' | 'onApplied'>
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
    return this.#components.metadata.onApplied(listener, [PREFIX.publicAccess])
  }

  /** The buckets in which anybody may do something. With a scope, only the rights that reach into it. */
  async list({
    scope,
    ...options
  }: BucketReadOptions & ScopeOptions = {}): Promise<PublicBucket[]> {
    const all = await listPublicAccess(await this.#components.metadata.read(options), options)
    return [...all].flatMap(([name, { policy, hasPublicAcl, objectAclsSince }]) => {
      const path = pathOfNames([name])
      if (!leadsToScope(scope, path)) return []
      const granted = (action: PublicAction) =>
        patternsOf(policy.grants, action).filter((pattern) => reaches(scope, path, pattern))
      const patterns = {
        read: granted('GetObject'),
        list: hasPublicAcl ? ['*'] : granted('ListBucket'),
        upload: granted('PutObject'),
        remove: granted('DeleteObject'),
      }
      const isWhole = isInScope(scope, path)
      const hasPublicObjects = isWhole && objectAclsSince > 0
      const hasGrants = isWhole && policy.grants.length > 0
      const isPublic = hasPublicObjects || hasGrants || Object.values(patterns).flat().length > 0
      return isPublic ? { path, ...patterns, hasPublicObjects } : []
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

  /**
   * Changes the policy or the ACL of a bucket.
   *
   * @throws NOT_FOUND if there is no such bucket, FAILED_PRECONDITION if the policy allows uploads where no quota
   * applies
   */
  async set(
    bucket: string,
    changes: Pick<CommandOf<'setPublicAccess'>, 'policy' | 'hasPublicAcl'>,
    options: CallOptions = {},
  ): Promise<void> {
    const { metadata } = this.#components
    const view = await metadata.read(options)
    const directoryId = directoryOf(view, bucket)
    for (const pattern of patternsOf(changes.policy?.grants ?? [], 'PutObject')) {
      quotasAt(view, bucket, pattern)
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
    for (const directoryId of names.map((name) => lookUp(view, [name])!.directoryId!)) {
      await metadata.execute(withdrawalOf(directoryId), options)
    }
  }

  /**
   * How many bytes anybody may still send for a key. Unlike for other writers, files, uploads and all past versions must fit
   * into the quota together. Reads this node's replica.
   *
   * @param options.beginsUpload the caller wants to begin an upload in parts
   * @throws FAILED_PRECONDITION without a quota, RESOURCE_EXHAUSTED
   */
  async room(
    bucket: string,
    key: string,
    { beginsUpload, ...call }: CallOptions & { beginsUpload: boolean },
  ): Promise<Room> {
    const view = await this.#components.metadata.read({ ...call, stale: true })
    const rooms = quotasAt(view, bucket, key).map(
      ({ limitBytes, usage: { files, uploads, past, history } }) => ({
        bytes: Math.max(0, limitBytes - files.bytes - uploads.bytes - past.bytes - history.bytes),
        problem: new DpsError(
          'RESOURCE_EXHAUSTED',
          `no room for public uploads in ${bucket}: its quota of ${humanBytes(limitBytes)} also counts the trash, earlier versions and unfinished uploads`,
        ),
      }),
    )
    if (beginsUpload && retentionOf(view).lockMs > 0) {
      const why = 'a locked history would keep the parts of aborted uploads'
      throw new DpsError('FAILED_PRECONDITION', `uploads in parts need an access key: ${why}`)
    }
    return rooms.sort((a, b) => a.bytes - b.bytes)[0]!
  }
}

/** Whether a key, or the beginning of keys with a `*`, can name something in the scope. */
function reaches(scope: Scope | undefined, bucketPath: string, pattern: string): boolean {
  const start = `/${nameOfS3Bucket(bucketPath) ?? bucketPath.slice(1)}/${pattern.replace(/\*$/, '')}`
  if (isInScope(scope, start)) return true
  return pattern.endsWith('*') && scope!.some((own) => own.startsWith(start))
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

/** The quotas for a key. @throws FAILED_PRECONDITION if there is none */
function quotasAt(view: View, bucket: string, key: string) {
  const names = namesIn(view, bucket, key).slice(0, -1)
  const { directoryId } = nearestFolder(view, { directoryId: ROOT_DIRECTORY, names })
  const quotas = quotasAbove(view, directoryId ?? directoryOf(view, bucket))
  if (quotas.length > 0) return quotas
  const what = `uploads without an access key need a quota, and ${bucket} has none`
  throw new DpsError('FAILED_PRECONDITION', what, {
    hint: `set one: dps-node quota set ${shellWord(pathOfNames(names.slice(0, 1)))} 10GB`,
  })
}

function markOf(since: number, key: string): string {
  return createHash('sha256').update(`${since}/${key}`).digest('base64url').slice(0, 22)
}
