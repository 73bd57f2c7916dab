/**
 * The interface to the storage that holds a vault's objects. It requires neither conditional writes
 * nor ordered listings.
 */
import { type AbortOptions, type BandwidthLimit, DpsError } from '../../base/index.js'
import type { StoreTraffic } from '../../metadata/index.js'
import type { RetryPolicy } from './retry-policy.js'

export interface VaultAddress {
  /** `s3://bucket/prefix`, or the absolute path of a folder. */
  location: string
  /** The URL of the S3 server. Empty for AWS. */
  endpoint: string
  region: string
  /**
   * CA certificates in PEM format that are trusted for the endpoint instead of the default ones.
   */
  ca: string
}

/** Thrown if the store doesn't have enough free space for an object. */
export class StoreFullError extends DpsError {
  /** The hint without the suggestion to prune, for situations in which a prune doesn't help. */
  readonly remedy: string

  constructor(message: string, { cause, remedy }: { cause: unknown; remedy: string }) {
    const hint = `${remedy}, or remove unneeded data: dps-node vault prune`
    super('RESOURCE_EXHAUSTED', message, { cause, hint })
    this.remedy = remedy
  }
}

/** Called with the traffic of each request to an S3 store after the request has finished. */
export type CountTraffic = (traffic: Partial<StoreTraffic>) => void

/** The credentials for an S3 store. They must never be logged. */
export interface VaultLogin {
  accessKeyId: string
  secretAccessKey: string
  sessionToken?: string
}

export interface StoredVersion {
  /** The object's path, relative to the vault's location. */
  name: string
  /** The store's id for this version. Undefined if the store doesn't keep versions. */
  versionId?: string | undefined
  sizeBytes: number
  /** The upload time according to the store's clock. */
  storedAtMs: number
}

/**
 * A reference to one version of an object. Without a `versionId`, it refers to the latest version.
 */
export type ObjectRef = Pick<StoredVersion, 'name' | 'versionId'>

export interface NewObject {
  name: string
  pieces: readonly Uint8Array[]
  sizeBytes: number
  /** The SHA-256 hash of the object, in hex. */
  sha256: string
}

export interface ObjectPutOptions extends AbortOptions {
  limit?: BandwidthLimit
  /** If set, the object is locked in COMPLIANCE mode until this time. */
  lockUntilMs?: number | undefined
}

/**
 * A bucket or folder that stores a vault's objects. All methods throw UNAVAILABLE if the store is
 * unreachable or not responding, PERMISSION_DENIED if it rejects the credentials, and
 * RESOURCE_EXHAUSTED if it is full.
 */
export interface ObjectStore {
  /** The retry policy, which decides how long failed requests are retried. */
  readonly patience: RetryPolicy
  /**
   * True if the credentials don't allow listing versions. Listings then contain only the latest
   * version of each object.
   */
  readonly hidesVersions?: boolean
  /** Creates the bucket or folder if it doesn't exist. */
  create(options: StoreCreateOptions): Promise<void>
  /**
   * Lists all object versions whose names start with `folder`, including those hidden by delete
   * markers. The versions of each object are ordered oldest first.
   */
  list(folder: string, options: AbortOptions): Promise<StoredVersion[]>
  /**
   * Looks up one object by name. Returns undefined if the store doesn't have it.
   *
   * @throws UNAVAILABLE with the reason READ_REFUSED if the store refuses to say
   */
  find(name: string, options: AbortOptions): Promise<StoredVersion | undefined>
  /**
   * Reads the bytes from `start` up to but not including `end`.
   *
   * @throws DATA_LOSS only if the store reports that the object is gone or too short
   * @throws UNAVAILABLE with the reason READ_REFUSED for any other error response
   */
  read(object: ObjectRef, start: number, end: number, options: AbortOptions): Promise<Buffer>
  /** Uploads an object, and resolves once it is durable. */
  put(object: NewObject, options: ObjectPutOptions): Promise<StoredVersion>
  /**
   * Locks an object version in COMPLIANCE mode until at least `untilMs`.
   *
   * @throws FAILED_PRECONDITION if Object Lock is not available
   */
  lock(object: StoredVersion, untilMs: number, options: AbortOptions): Promise<void>
  /**
   * Returns the current time by the store's clock. Locks are based on it, so that a wrong local
   * clock can't lock objects for years.
   */
  now(): number
  close(): void
}

/**
 * An object store that also supports deletion. Every store implements this interface, but only the
 * executor may use it.
 */
export interface DeletingStore extends ObjectStore {
  /**
   * Deletes one version of an object.
   *
   * @returns undefined if the version is gone, or the expiry time of the lock that prevented the
   *   deletion
   */
  remove(object: StoredVersion, options: AbortOptions): Promise<number | undefined>
}

/** Casts a store to the type that allows deletion. Only `tasks/executor.ts` may call this. */
export function withDeletion(store: ObjectStore): DeletingStore {
  return store as DeletingStore
}

/**
 * Creates the error for a store that responds but withholds data: UNAVAILABLE with the reason
 * READ_REFUSED.
 */
export function refusal(message: string, options: { hint: string; cause?: unknown }): DpsError {
  return new DpsError('UNAVAILABLE', message, { ...options, reason: 'READ_REFUSED' })
}

/**
 * Checks whether an error means that the store responded, but withheld an object or part of a
 * listing.
 */
export function isRefusal(error: unknown): error is DpsError {
  return error instanceof DpsError && error.reason === 'READ_REFUSED'
}

/** Returns the total size of these object versions, in bytes. */
export function bytesOfVersions(versions: readonly StoredVersion[]): number {
  return versions.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
}

export interface StoreCreateOptions extends AbortOptions {
  isLocked: boolean
  /** If true, a missing bucket is not created, and NOT_FOUND is thrown instead. */
  needsBucket?: boolean | undefined
  /**
   * If true, FAILED_PRECONDITION is thrown if the folder contains anything that doesn't belong to a
   * vault.
   */
  needsEmptyFolder?: boolean | undefined
}
