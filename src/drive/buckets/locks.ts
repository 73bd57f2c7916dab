/**
 * S3 Object Lock, which protects the objects in a bucket from deletion. The locks are enforced by
 * the state machine.
 */
import { DpsError } from '../../base/index.js'
import {
  type EntryInfo,
  ROOT_DIRECTORY,
  S3_LOCK_ATTRIBUTE,
  type StateClient,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import { encodeDetails, type ObjectDetails } from './codec.js'
import { type BucketReadOptions, bucketIn, namesIn } from './entries.js'
import type { ObjectVersion } from './version-list.js'

/** The default lock that a bucket applies to new objects unless the client specifies one. */
export interface BucketLock {
  /**
   * The retention mode, `GOVERNANCE` or `COMPLIANCE`. If undefined, new objects are not locked by
   * default.
   */
  mode?: string
  days?: number
  /** The retention period in years, if the client specified it that way. Used only for display. */
  years?: number
}

/**
 * Reads and updates the Object Lock configuration of buckets and the locks of individual object
 * versions.
 */
export class ObjectLocks {
  readonly #metadata: StateClient

  constructor({ metadata }: { metadata: StateClient }) {
    this.#metadata = metadata
  }

  /**
   * Returns a bucket's Object Lock configuration, or undefined if Object Lock is not enabled for
   * the bucket.
   */
  async ofBucket(bucket: string, options: BucketReadOptions = {}): Promise<BucketLock | undefined> {
    const found = bucketIn(await this.#metadata.read(options), bucket)
    return found && bucketLockIn(found.info)
  }

  /**
   * Returns the default lock for a new object whose client did not specify one. Reads the local
   * replica, so the caller must have just made a linearizable read.
   */
  async ofNew(bucket: string, options: CallOptions = {}): Promise<ObjectDetails['lock']> {
    const found = bucketIn(await this.#metadata.read({ ...options, stale: true }), bucket)
    return found && defaultLockIn(found.info)
  }

  /**
   * Permanently enables Object Lock on a bucket and sets the default lock for new objects. The
   * bucket must have versioning enabled.
   *
   * @throws NOT_FOUND if the bucket does not exist
   */
  async setForBucket(bucket: string, lock: BucketLock, options: CallOptions = {}): Promise<void> {
    const found = bucketIn(await this.#metadata.read(options), bucket)
    if (found === undefined) throw new DpsError('NOT_FOUND', `bucket ${bucket} does not exist`)
    const value = Buffer.from(JSON.stringify(lock))
    const place = { directoryId: ROOT_DIRECTORY, names: found.names }
    const name = S3_LOCK_ATTRIBUTE
    await this.#metadata.execute({ type: 'setUserAttribute', place, name, value }, options)
  }

  /**
   * Replaces the details of one version of an object, such as its tags or its lock.
   *
   * @param options.mayShorten allows a lock in `GOVERNANCE` mode to be shortened or removed
   * @throws PERMISSION_DENIED if the change would shorten the version's retention, ABORTED if the
   *   version has changed
   */
  async setDetails(
    bucket: string,
    { key, object, past }: Pick<ObjectVersion, 'key' | 'object' | 'past'>,
    details: ObjectDetails,
    { mayShorten = false, ...options }: CallOptions & { mayShorten?: boolean } = {},
  ): Promise<void> {
    const view = await this.#metadata.read({ ...options, stale: true })
    const place = { directoryId: ROOT_DIRECTORY, names: namesIn(view, bucket, key) }
    await this.#metadata.execute(
      {
        type: 'describeObject',
        place,
        details: encodeDetails(details),
        ...(object !== undefined && { expected: object.version }),
        ...(past !== undefined && { past }),
        ...(mayShorten && { mayShorten }),
      },
      options,
    )
  }
}

/**
 * Returns the default lock for a new object whose client did not specify one.
 *
 * @param bucket the namespace entry of the object's bucket
 */
export function defaultLockIn(bucket: EntryInfo): ObjectDetails['lock'] {
  const { mode, days } = bucketLockIn(bucket) ?? {}
  return mode === undefined || days === undefined ? undefined : { mode, days }
}

function bucketLockIn({ attributes }: EntryInfo): BucketLock | undefined {
  const bytes = attributes.user?.get(S3_LOCK_ATTRIBUTE)
  try {
    return bytes && JSON.parse(Buffer.from(bytes).toString())
  } catch {
    return {}
  }
}
