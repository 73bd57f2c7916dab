/** What a vault needs from the place that keeps its objects. It needs no conditional writes, and no order of listings. */
import { type AbortOptions, type BandwidthLimit, DpsError } from '../../base/index.js'
import type { StoreTraffic } from '../../metadata/index.js'
import type { Patience } from './patience.js'

export interface VaultAddress {
  /** `s3://bucket/prefix`, or the absolute path of a folder. */
  location: string
  /** The URL of the S3 server. Empty for AWS. */
  endpoint: string
  region: string
  /** Certificates in PEM that are trusted for the endpoint, in place of the usual ones. */
  ca: string
}

/** The store has no room for an object. */
export class StoreFullError extends DpsError {
  /** The hint for those who can't prune. */
  readonly remedy: string

  constructor(message: string, { cause, remedy }: { cause: unknown; remedy: string }) {
    const hint = `${remedy}, or free some: dps-node vault prune`
    super('RESOURCE_EXHAUSTED', message, { cause, hint })
    this.remedy = remedy
  }
}

/** Gets each request to an S3 store when it has ended. */
export type CountTraffic = (traffic: Partial<StoreTraffic>) => void

/** The credentials of an S3 store. Must not be logged. */
export interface VaultLogin {
  accessKeyId: string
  secretAccessKey: string
  sessionToken?: string
}

export interface StoredVersion {
  /** The path below the location. */
  name: string
  /** Undefined if the store keeps no versions. */
  versionId?: string | undefined
  sizeBytes: number
  /** By the clock of the store. */
  storedAtMs: number
}

/** Without a version, it means the latest one. */
export type ObjectRef = Pick<StoredVersion, 'name' | 'versionId'>

export interface NewObject {
  name: string
  pieces: readonly Uint8Array[]
  sizeBytes: number
  /** In hexadecimal digits. */
  sha256: string
}

export interface ObjectPutOptions extends AbortOptions {
  limit?: BandwidthLimit
  /** Locks the object in COMPLIANCE mode. */
  lockUntilMs?: number | undefined
}

/**
 * All methods throw UNAVAILABLE if the store is away or silent, PERMISSION_DENIED if it refuses the login, and
 * RESOURCE_EXHAUSTED if it is full.
 */
export interface ObjectStore {
  /** Decides how long failed requests are repeated. */
  readonly patience: Patience
  /** True if the login may not list versions. Then listings have only the latest ones. */
  readonly hidesVersions?: boolean
  /** Creates the bucket or folder if it is missing. */
  create(options: StoreCreateOptions): Promise<void>
  /** All versions whose names begin with `folder`, also those behind delete markers. Of each name, the oldest is first. */
  list(folder: string, options: AbortOptions): Promise<StoredVersion[]>
  /** Asks for one object by its name. Undefined if the store lacks it. @throws READ_REFUSED */
  find(name: string, options: AbortOptions): Promise<StoredVersion | undefined>
  /**
   * The bytes from `start` up to `end` (exclusive).
   *
   * @throws DATA_LOSS only if the store says that the object is gone or shorter; READ_REFUSED for any other answer
   */
  read(object: ObjectRef, start: number, end: number, options: AbortOptions): Promise<Buffer>
  /** Resolves when the object is durable. */
  put(object: NewObject, options: ObjectPutOptions): Promise<StoredVersion>
  /** Locks a version in COMPLIANCE mode at least until then. @throws FAILED_PRECONDITION without Object Lock */
  lock(object: StoredVersion, untilMs: number, options: AbortOptions): Promise<void>
  /** The time by the clock of the store. A wrong clock of this machine must not lock anything for years. */
  now(): number
  close(): void
}

/** A store with its method for deletion. Every store is one, but only the executor sees it as such. */
export interface DeletingStore extends ObjectStore {
  /** Deletes one version. @returns undefined if the version is gone now, or else the end of the lock that keeps it */
  remove(object: StoredVersion, options: AbortOptions): Promise<number | undefined>
}

/** Returns the same store with its method for deletion. Only `tasks/executor.ts` may call this. */
export function withDeletion(store: ObjectStore): DeletingStore {
  return store as DeletingStore
}

/** The error for a store that answers, but withholds something: UNAVAILABLE, with the reason READ_REFUSED. */
export function refusal(message: string, options: { hint: string; cause?: unknown }): DpsError {
  return new DpsError('UNAVAILABLE', message, { ...options, reason: 'READ_REFUSED' })
}

export function isRefusal(error: unknown): error is DpsError {
  return error instanceof DpsError && error.reason === 'READ_REFUSED'
}

export function bytesOfVersions(versions: readonly StoredVersion[]): number {
  return versions.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
}

export interface StoreCreateOptions extends AbortOptions {
  isLocked: boolean
  /** Throws NOT_FOUND instead of creating a bucket. */
  needsBucket?: boolean | undefined
  /** Throws FAILED_PRECONDITION if the folder has anything that a vault doesn't have. */
  needsEmptyFolder?: boolean | undefined
}
