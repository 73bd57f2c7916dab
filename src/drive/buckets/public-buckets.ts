/** Anonymous access to buckets, as granted by bucket policies and ACLs. */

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
import type { QuotaAllowance } from '../namespace/quotas.js'
import {
  BUCKET_NAME,
  type BucketReadOptions,
  bucketIn,
  lookUp,
  namesIn,
  objectOf,
  type StoredObject,
} from './entries.js'

/**
 * Summary of the anonymous access that a bucket allows, for display. Each list contains keys, or
 * key prefixes that end with `*`.
 */
export interface PublicBucket {
  /** The bucket's display path: `s3://photos`, or `/photos` if the bucket is a folder. */
  path: string
  read: string[]
  list: string[]
  upload: string[]
  remove: string[]
  /** Whether any individual objects have been given the `public-read` ACL. */
  hasPublicObjects: boolean
}

/** A snapshot of one bucket's anonymous access permissions. */
export class PublicRights {
  readonly access: PublicAccess
  readonly #isFolder: boolean

  constructor(access: PublicAccess, isFolder: boolean) {
    this.access = access
    this.#isFolder = isFolder
  }

  /** Whether the bucket's policy or ACL grants any anonymous access. */
  get isPublic(): boolean {
    return this.access.policy.grants.length > 0 || this.access.hasPublicAcl
  }

  /**
   * Checks whether the bucket's policy or ACL allows an action without an access key.
   *
   * @param key the object key, or the prefix for a listing
   */
  allows(action: PublicAction, key: string): boolean {
    // Reject keys with empty, `.` or `..` components, because as paths they could resolve to a file
    // that the pattern does not match.
    if (this.#isFolder && /(^|\/)(\/|\.\.?(\/|$))/.test(key)) return false
    // Anonymous clients must not delete folders, because the folder may be the one that carries the
    // quota.
    if (this.#isFolder && action === 'DeleteObject' && key.endsWith('/')) return false
    const { policy, hasPublicAcl } = this.access
    return (hasPublicAcl && action === 'ListBucket') || isGranted(policy.grants, action, key)
  }

  /** Checks whether an object has a valid `public-read` ACL. */
  hasPublicAcl({ key, details }: Pick<StoredObject, 'key' | 'details'>): boolean {
    const { objectAclsSince: since } = this.access
    return since > 0 && details.publicMark === markOf(since, key)
  }

  /**
   * Checks whether an object can be read anonymously, either through the bucket's policy or through
   * the object's own ACL.
   */
  mayRead(object: Pick<StoredObject, 'key' | 'details'>): boolean {
    return this.allows('GetObject', object.key) || this.hasPublicAcl(object)
  }
}

export interface PublicBucketsComponents {
  metadata: Pick<Metadata, 'execute' | 'read' | 'onApplied'>
}

/**
 * Reads and changes the anonymous access permissions of buckets, and enforces the quota for
 * anonymous uploads.
 */
export class PublicBuckets {
  readonly #components: PublicBucketsComponents

  constructor(components: PublicBucketsComponents) {
    this.#components = components
  }

  /**
   * Returns a bucket's anonymous access permissions. A bucket that does not exist grants nothing.
   */
  async rights(bucket: string, options: BucketReadOptions = {}): Promise<PublicRights> {
    return rightsIn(await this.#components.metadata.read(options), bucket)
  }

  /**
   * Registers a listener that is called whenever the anonymous access permissions may have changed.
   *
   * @returns a function that removes the listener
   */
  onChange(listener: () => void): () => void {
    return this.#components.metadata.onApplied(listener, [PREFIX.publicAccess])
  }

  /**
   * Lists the buckets that allow any anonymous access. If a scope is given, only the permissions
   * that overlap it are included.
   */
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

  /** Checks whether the file at a namespace path can be read anonymously. */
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
   * Updates a bucket's policy or ACL.
   *
   * @throws NOT_FOUND if the bucket does not exist, FAILED_PRECONDITION if the policy allows
   *   uploads to a location that has no quota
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
   * Returns the `publicMark` that gives an object the `public-read` ACL. The marker is valid only
   * for this key, so that a copy of the object made in the drive is private. {@link withdraw}
   * invalidates it.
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

  /**
   * Revokes the policy and all public ACLs of a bucket, and of any folder with the same name.
   *
   * @throws NOT_FOUND if neither has any public access
   */
  async withdraw(bucket: string, options: CallOptions = {}): Promise<void> {
    const { metadata } = this.#components
    const view = await metadata.read(options)
    const names = [s3BucketName(bucket), bucket].filter(
      (name) => publicAccessOf(view, name) !== NO_PUBLIC_ACCESS,
    )
    if (names.length === 0) {
      throw new DpsError('NOT_FOUND', `there is no public bucket named ${bucket}`, {
        hint: 'list the public buckets: dps-node s3 public ls',
      })
    }
    for (const directoryId of names.map((name) => lookUp(view, [name])!.directoryId!)) {
      await metadata.execute(withdrawalOf(directoryId), options)
    }
  }

  /**
   * Returns how many more bytes can be uploaded anonymously to a key. The limit is stricter than
   * for authenticated clients: files, unfinished uploads and all earlier versions must together fit
   * within the quota. Reads the local replica.
   *
   * @param options.beginsUpload true if the caller is about to start a multipart upload
   * @throws FAILED_PRECONDITION if no quota applies, or if a multipart upload is started while the
   *   version history is locked
   */
  async uploadAllowance(
    bucket: string,
    key: string,
    { beginsUpload, ...call }: CallOptions & { beginsUpload: boolean },
  ): Promise<QuotaAllowance> {
    const view = await this.#components.metadata.read({ ...call, stale: true })
    const rooms = quotasAt(view, bucket, key).map(
      ({ limitBytes, usage: { files, uploads, past, history } }) => ({
        bytes: Math.max(0, limitBytes - files.bytes - uploads.bytes - past.bytes - history.bytes),
        problem: new DpsError(
          'RESOURCE_EXHAUSTED',
          `not enough free space for public uploads in ${bucket}: its quota of ${humanBytes(limitBytes)} also counts the trash, earlier versions and unfinished uploads`,
        ),
      }),
    )
    if (beginsUpload && retentionOf(view).lockMs > 0) {
      const why =
        'the version history is locked, so the parts of aborted uploads could not be deleted'
      throw new DpsError('FAILED_PRECONDITION', `multipart uploads require an access key: ${why}`)
    }
    return rooms.sort((a, b) => a.bytes - b.bytes)[0]!
  }
}

/**
 * Checks whether a pattern (a key, or a key prefix followed by `*`) can match anything within the
 * scope.
 */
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
  throw new DpsError('NOT_FOUND', `bucket ${bucket} does not exist`)
}

/**
 * Returns the quotas that apply to a key.
 *
 * @throws FAILED_PRECONDITION if no quota applies
 */
function quotasAt(view: View, bucket: string, key: string) {
  const names = namesIn(view, bucket, key).slice(0, -1)
  const { directoryId } = nearestFolder(view, { directoryId: ROOT_DIRECTORY, names })
  const quotas = quotasAbove(view, directoryId ?? directoryOf(view, bucket))
  if (quotas.length > 0) return quotas
  const what = `uploads without an access key require a quota, but ${bucket} has none`
  throw new DpsError('FAILED_PRECONDITION', what, {
    hint: `set a quota: dps-node quota set ${shellWord(pathOfNames(names.slice(0, 1)))} 10GB`,
  })
}

function markOf(since: number, key: string): string {
  return createHash('sha256').update(`${since}/${key}`).digest('base64url').slice(0, 22)
}
