/** Object Lock: buckets whose objects can be protected from deletion. The state machine enforces the locks. */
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

/** The lock that new objects get, unless the client chooses one. */
export interface BucketLock {
  /** `GOVERNANCE` or `COMPLIANCE`. Undefined: new objects get no lock by default. */
  mode?: string
  days?: number
  /** Only shown: set if the client gave the time in years. */
  years?: number
}

export class ObjectLocks {
  readonly #metadata: StateClient

  constructor({ metadata }: { metadata: StateClient }) {
    this.#metadata = metadata
  }

  /** Undefined if objects of this bucket can't be locked. */
  async ofBucket(bucket: string, options: BucketReadOptions = {}): Promise<BucketLock | undefined> {
    const found = bucketIn(await this.#metadata.read(options), bucket)
    return found && bucketLockIn(found.info)
  }

  /** The lock of a new object whose client has chosen none. The caller must have just read the cluster's state. */
  async ofNew(bucket: string, options: CallOptions = {}): Promise<ObjectDetails['lock']> {
    const found = bucketIn(await this.#metadata.read({ ...options, stale: true }), bucket)
    return found && defaultLockIn(found.info)
  }

  /**
   * Enables Object Lock for good, and sets the default lock of new objects. The bucket must keep versions.
   *
   * @throws NOT_FOUND if there is no such bucket
   */
  async setForBucket(bucket: string, lock: BucketLock, options: CallOptions = {}): Promise<void> {
    const found = bucketIn(await this.#metadata.read(options), bucket)
    if (found === undefined) throw new DpsError('NOT_FOUND', `there is no bucket ${bucket}`)
    const value = Buffer.from(JSON.stringify(lock))
    const place = { directoryId: ROOT_DIRECTORY, names: found.names }
    const name = S3_LOCK_ATTRIBUTE
    await this.#metadata.execute({ type: 'setUserAttribute', place, name, value }, options)
  }

  /**
   * Replaces the details of one version of an object, for example its tags or its lock.
   *
   * @param options.mayShorten ends or shortens locks with the mode `GOVERNANCE`
   * @throws PERMISSION_DENIED if the version would be protected for a shorter time, ABORTED if it has changed
   */
  async describe(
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

/** The lock of a new object whose client has chosen none. @param bucket the entry of its bucket */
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
