/** Buckets and objects as entries of the namespace. */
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
  /** The CID of its content, in binary form. */
  fileId: Uint8Array
  sizeBytes: number
  /** When this version was stored, in milliseconds since the epoch. */
  modifiedMs: number
  /** Changes with every change of the object. A mutation can require a certain version. */
  version: number
  details: ObjectDetails
}

/** An object of a list, without its metadata and tags. */
export interface ListedObject extends Omit<StoredObject, 'key' | 'details'> {
  details: ObjectSummary
}

/** `stale`: the caller has just read the cluster's state, so the copy of this node is new enough. */
export type BucketReadOptions = CallOptions & { stale?: boolean }

/** A valid name of a bucket: 3 to 63 characters, after "Bucket naming rules" in the Amazon S3 User Guide. */
export const BUCKET_NAME = /^(?!xn--|.*\.\.|\d+\.\d+\.\d+\.\d+$)[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/

interface BucketEntry {
  names: [string]
  info: EntryInfo
  /** False for a folder of the drive. */
  hasKeys: boolean
}

/** The entry of a bucket. A bucket with S3's own keys hides a folder with the same name. */
export function bucketIn(view: View, name: string): BucketEntry | undefined {
  const own = s3BucketName(name)
  const found = entryIn(view, ROOT_DIRECTORY, own)
  if (found !== undefined) return { names: [own], info: found, hasKeys: true }
  // The root also has the entries of other buckets, and unfinished uploads.
  const info = BUCKET_NAME.test(name) ? entryIn(view, ROOT_DIRECTORY, name) : undefined
  return info?.kind === 'directory' ? { names: [name], info, hasKeys: false } : undefined
}

/** The names of an object's place. @throws NOT_FOUND if there is no such bucket */
export function namesIn(view: View, bucket: string, key: string): string[] {
  return namesBelow(existingBucket(view, bucket), key)
}

/** Like {@link bucketIn}. @throws NOT_FOUND if there is no such bucket */
export function existingBucket(view: View, name: string): BucketEntry {
  const found = bucketIn(view, name)
  if (found === undefined) throw new DpsError('NOT_FOUND', `there is no bucket ${name}`)
  return found
}

/** The names of an object's place in a bucket that was found already. */
export function namesBelow({ names: [name], hasKeys }: BucketEntry, key: string): string[] {
  return hasKeys ? [name, key] : [name, ...key.replace(/\/$/, '').split('/')]
}

/** @throws INVALID_ARGUMENT if the key can't be the path of a file */
export function checkFileKey(key: string): void {
  const names = key.replace(/\/$/, '').split('/')
  if (!names.some((name) => ['', '.', '..'].includes(name))) return
  throw new DpsError('INVALID_ARGUMENT', `${JSON.stringify(key)} can't be the path of a file`)
}

export function lookUp(view: View, names: readonly string[]): EntryInfo | undefined {
  try {
    return statEntry(view, { directoryId: ROOT_DIRECTORY, names })
  } catch (error) {
    // Below a file there is nothing, and some keys can't be paths.
    const missing = ['NOT_FOUND', 'FAILED_PRECONDITION', 'INVALID_ARGUMENT']
    if (error instanceof DpsError && missing.includes(error.code)) return undefined
    throw error
  }
}

/**
 * Describes a file as an object. A file that no S3 client has stored gets an entity tag made from its CID.
 *
 * @param info must be the entry of a file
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

/** Like {@link objectOf}, but faster, because it decodes only the details that listings show. */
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
 * Describes a file that no S3 program has stored. Its entity tag contains a `-`, because programs take others for the
 * MD5 of the file.
 */
function detailsOf(fileId: Uint8Array): ObjectDetails {
  const digest = Buffer.from(cidOfBytes(fileId).multihash.digest).toString('hex', 0, 16)
  const none = new Map<string, string>()
  return { etag: `${digest}-1`, headers: none, metadata: none, tags: none }
}

export function millisecondsOf(ns: bigint): number {
  return Number(ns / 1_000_000n)
}
