/** Maps S3 buckets and objects to namespace entries. */
import { DpsError } from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import {
  type EntryInfo,
  entryIn,
  ROOT_DIRECTORY,
  s3BucketName,
  statEntry,
  type View,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import { decodeDetails, decodeSummary, type ObjectDetails, type ObjectSummary } from './codec.js'

export interface Bucket {
  name: string
  /** The modification time of the bucket's folder, in milliseconds since the epoch. */
  createdMs: number
}

/** One version of an object. */
export interface StoredObject {
  key: string
  /** The CID of the object's data, in binary form. */
  fileId: Uint8Array
  sizeBytes: number
  /** When this version was stored, in milliseconds since the epoch. */
  modifiedMs: number
  /**
   * Version number, which changes whenever the object is modified. A write can be made conditional
   * on it.
   */
  version: number
  details: ObjectDetails
}

/** An object as it appears in a listing, without its user metadata and tags. */
export interface ListedObject extends Omit<StoredObject, 'key' | 'details'> {
  details: ObjectSummary
}

/**
 * Options for reading a bucket. Set `stale` to read from the local replica. This is safe if the
 * caller has just made a linearizable read, because the replica is then recent enough.
 */
export type BucketReadOptions = CallOptions & { stale?: boolean }

/**
 * Matches a valid bucket name of 3 to 63 characters, following "Bucket naming rules" in the Amazon
 * S3 User Guide.
 */
export const BUCKET_NAME = /^(?!xn--|.*\.\.|\d+\.\d+\.\d+\.\d+$)[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/

interface BucketEntry {
  names: [string]
  info: EntryInfo
  /**
   * True for a bucket with a flat key space, false for a folder of the drive that acts as a bucket.
   */
  hasKeys: boolean
}

/**
 * Returns the namespace entry of a bucket, or undefined if it does not exist. A bucket created
 * through S3 takes precedence over a folder with the same name.
 */
export function bucketIn(view: View, name: string): BucketEntry | undefined {
  const own = s3BucketName(name)
  const found = entryIn(view, ROOT_DIRECTORY, own)
  if (found !== undefined) return { names: [own], info: found, hasKeys: true }
  // Validate the name, because the root also contains the internal entries for other buckets and
  // for unfinished uploads.
  const info = BUCKET_NAME.test(name) ? entryIn(view, ROOT_DIRECTORY, name) : undefined
  return info?.kind === 'directory' ? { names: [name], info, hasKeys: false } : undefined
}

/**
 * Returns the path components of an object's location in the namespace.
 *
 * @throws NOT_FOUND if the bucket does not exist
 */
export function namesIn(view: View, bucket: string, key: string): string[] {
  return namesBelow(existingBucket(view, bucket), key)
}

/**
 * Returns the namespace entry of a bucket that must exist. See {@link bucketIn}.
 *
 * @throws NOT_FOUND if the bucket does not exist
 */
export function existingBucket(view: View, name: string): BucketEntry {
  const found = bucketIn(view, name)
  if (found === undefined) throw new DpsError('NOT_FOUND', `bucket ${name} does not exist`)
  return found
}

/**
 * Returns the path components of an object's location, given a bucket that has already been looked
 * up.
 */
export function namesBelow({ names: [name], hasKeys }: BucketEntry, key: string): string[] {
  return hasKeys ? [name, key] : [name, ...key.replace(/\/$/, '').split('/')]
}

/**
 * Checks that a key can be used as a file path, which rules out empty, `.` and `..` components.
 *
 * @throws INVALID_ARGUMENT if the key is not a valid file path
 */
export function checkFileKey(key: string): void {
  const names = key.replace(/\/$/, '').split('/')
  if (!names.some((name) => ['', '.', '..'].includes(name))) return
  throw new DpsError('INVALID_ARGUMENT', `${JSON.stringify(key)} is not a valid file path`)
}

/**
 * Returns the entry at the given path components, or undefined if it does not exist or the path is
 * invalid.
 */
export function lookUp(view: View, names: readonly string[]): EntryInfo | undefined {
  try {
    return statEntry(view, { directoryId: ROOT_DIRECTORY, names })
  } catch (error) {
    // Also treat a path that passes through a file, and a key that is not a valid path, as missing.
    const missing = ['NOT_FOUND', 'FAILED_PRECONDITION', 'INVALID_ARGUMENT']
    if (error instanceof DpsError && missing.includes(error.code)) return undefined
    throw error
  }
}

/**
 * Converts a file entry to an S3 object. A file that was not written through S3 gets an entity tag
 * derived from its CID.
 *
 * @param info must be a file entry
 */
export function objectOf(key: string, info: EntryInfo): StoredObject {
  const { sizeBytes, version, details } = info
  const fileId = info.fileId!
  return {
    key,
    fileId,
    sizeBytes,
    modifiedMs: modifiedMsOf(info),
    version,
    details: details === undefined ? detailsOf(fileId) : decodeDetails(details),
  }
}

/**
 * Converts a file entry to a listing item. This is faster than {@link objectOf}, because it decodes
 * only the details that listings show.
 */
export function listedObject(info: EntryInfo): ListedObject {
  const { sizeBytes, version, details } = info
  const fileId = info.fileId!
  return {
    fileId,
    sizeBytes,
    modifiedMs: modifiedMsOf(info),
    version,
    details: details === undefined ? detailsOf(fileId) : decodeSummary(details),
  }
}

function modifiedMsOf({ origin, attributes }: EntryInfo): number {
  return origin?.timeMs ?? millisecondsOf(attributes.mtimeNs)
}

/**
 * Builds the object details for a file that was not written through S3. The entity tag contains a
 * `-`, because clients assume that a tag without one is the MD5 of the file.
 */
function detailsOf(fileId: Uint8Array): ObjectDetails {
  const digest = Buffer.from(cidOfBytes(fileId).multihash.digest).toString('hex', 0, 16)
  const none = new Map<string, string>()
  return { etag: `${digest}-1`, headers: none, metadata: none, tags: none }
}

/** Converts nanoseconds to whole milliseconds, discarding the remainder. */
export function millisecondsOf(ns: bigint): number {
  return Number(ns / 1_000_000n)
}
