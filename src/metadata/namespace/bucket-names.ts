/**
 * The names of buckets with S3's own rules: slashes are part of the keys, so `a`, `a/b` and `a//b` are three objects. Such
 * a bucket is a directory below the root, and its name is like `s3://photos`. No other entry can have a name with a
 * slash, so listings of the root leave buckets out. Pure.
 */

import { DpsError, UPLOADS_FOLDER } from '../../base/index.js'

const PREFIX = 's3://'
/** The names that buckets can have in S3. */
const NAME = '(?!xn--|[^/]*\\.\\.|\\d+\\.\\d+\\.\\d+\\.\\d+(?:/|$))[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]'

export const BUCKET = new RegExp(`^${PREFIX}${NAME}$`)
export const BUCKET_PATH = new RegExp(`^(${PREFIX}${NAME})(?:/(.*))?$`, 's')
export const KEY_BYTES_MAX = 1024

export function isBucketName(name: string | undefined): boolean {
  return name?.startsWith(PREFIX) === true
}

/** The path as users write it: `/photos/cat.jpg`, or `s3://photos/cat.jpg` for an object in a bucket. */
export function pathOfNames(names: readonly string[]): string {
  return isBucketName(names[0]) ? names.join('/') : `/${names.join('/')}`
}

/** The names in a path that {@link pathOfNames} has returned. */
export function namesInPath(path: string): string[] {
  const [, bucket, key] = BUCKET_PATH.exec(path) ?? []
  if (bucket !== undefined) return key ? [bucket, key] : [bucket]
  return path.slice(1).split('/')
}

/** The name of a bucket's directory: `s3://photos` for the bucket `photos`. */
export function s3BucketName(bucket: string): string {
  return PREFIX + bucket
}

/** The name of the bucket with this directory. Undefined if it is an ordinary folder. */
export function nameOfS3Bucket(name: string): string | undefined {
  return isBucketName(name) ? name.slice(PREFIX.length) : undefined
}

/** The error for a caller who wants the folder `/photos`, where there is only the bucket `s3://photos`. */
export function bucketIsNoFolder(
  code: 'NOT_FOUND' | 'FAILED_PRECONDITION',
  name: string,
): DpsError {
  const bucket = s3BucketName(name)
  return new DpsError(
    code,
    `/${name} can't be a folder: an S3 client has made the bucket ${bucket}`,
    {
      reason: 'IS_BUCKET',
      hint: `choose another name, or use an S3 client; to list its objects: dps-node ls ${bucket}`,
    },
  )
}

/** A folder in {@link UPLOADS_FOLDER} with this ending is a draft of sync or `put`. Its sender can do without it. */
export const DRAFT_SUFFIX = '.draft'

/** Whether only S3 clients should see this path in a listing of the folder above it. */
export function isForS3Only(path: string): boolean {
  return /^\/?s3:\/\//.test(path) || isUploadPath(path)
}

/** Whether this is the folder of unfinished uploads, or a path below it. */
export function isUploadPath(path: string): boolean {
  return `${path}/`.startsWith(`/${UPLOADS_FOLDER}/`)
}

/** The attribute of a bucket that keeps all versions of its objects. `versioning.ts` reads it. */
export const S3_VERSIONS_ATTRIBUTE = 'user.s3-versions'

/**
 * The prefix of the attributes with the other settings of a bucket. Each value is a JSON object. Later names win, and
 * `null` removes a setting.
 */
export const S3_SETTINGS_ATTRIBUTE = 'user.s3-settings'

/** The attribute of a bucket whose objects can be locked. It can't be removed. The value is the lock of new objects. */
export const S3_LOCK_ATTRIBUTE = 'user.s3-lock'

/** The names of all attributes that hold the settings of a bucket start with this. */
export const S3_ATTRIBUTE_PREFIX = 'user.s3-'
