/**
 * Names and paths of native S3 buckets. Pure.
 *
 * These buckets follow S3's rules: a slash is an ordinary character in a key, so `a`, `a/b` and
 * `a//b` are three separate objects. Each bucket is stored as a directory in the root, with a name
 * like `s3://photos`. No ordinary entry can have a slash in its name, so listings of the root omit
 * buckets.
 */

import { DpsError, UPLOADS_FOLDER } from '../../base/index.js'
import { stateError } from '../state-machine/index.js'

const PREFIX = 's3://'
/** Regular expression source that matches a valid S3 bucket name. */
const NAME = '(?!xn--|[^/]*\\.\\.|\\d+\\.\\d+\\.\\d+\\.\\d+(?:/|$))[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]'

export const BUCKET = new RegExp(`^${PREFIX}${NAME}$`)
export const BUCKET_PATH = new RegExp(`^(${PREFIX}${NAME})(?:/(.*))?$`, 's')
export const KEY_BYTES_MAX = 1024

/** Checks whether an entry name denotes a native S3 bucket, such as `s3://photos`. */
export function isBucketName(name: string | undefined): boolean {
  return name?.startsWith(PREFIX) === true
}

/**
 * Joins path components into a user-facing path: `/photos/cat.jpg`, or `s3://photos/cat.jpg` for an
 * object in a bucket.
 */
export function pathOfNames(names: readonly string[]): string {
  return isBucketName(names[0]) ? names.join('/') : `/${names.join('/')}`
}

/** Splits a path returned by {@link pathOfNames} back into its components. */
export function namesInPath(path: string): string[] {
  const [, bucket, key] = BUCKET_PATH.exec(path) ?? []
  if (bucket !== undefined) return key ? [bucket, key] : [bucket]
  return path.slice(1).split('/')
}

/** Returns the name of a bucket's directory, for example `s3://photos` for the bucket `photos`. */
export function s3BucketName(bucket: string): string {
  return PREFIX + bucket
}

/**
 * Returns the bucket name for a directory name (`photos` for `s3://photos`), or undefined for an
 * ordinary folder.
 */
export function nameOfS3Bucket(name: string): string | undefined {
  return isBucketName(name) ? name.slice(PREFIX.length) : undefined
}

/**
 * Returns the error for using a path such as `/photos` as a folder when only the bucket
 * `s3://photos` exists.
 */
export function bucketIsNotFolder(
  code: 'NOT_FOUND' | 'FAILED_PRECONDITION',
  name: string,
): DpsError {
  const error = stateError('bucketIsNotFolder', name)
  return code === error.code ? error : new DpsError(code, error.message, error)
}

/**
 * Suffix that marks a folder in {@link UPLOADS_FOLDER} as a partial upload by sync or `put`. These
 * folders are safe to delete, because the sender can upload the data again.
 */
export const DRAFT_SUFFIX = '.draft'

/**
 * Checks whether a path should be hidden from directory listings for everyone except S3 clients.
 * This applies to buckets and unfinished uploads.
 */
export function isForS3Only(path: string): boolean {
  return /^\/?s3:\/\//.test(path) || isUploadPath(path)
}

/** Checks whether a path is the folder of unfinished uploads or lies inside it. */
export function isUploadPath(path: string): boolean {
  return `${path}/`.startsWith(`/${UPLOADS_FOLDER}/`)
}

/**
 * Name of the bucket attribute that records when versioning was enabled and suspended.
 * `versioning.ts` parses it.
 */
export const S3_VERSIONS_ATTRIBUTE = 'user.s3-versions'

/**
 * Name prefix of the attributes that hold a bucket's other S3 settings. Each value is a JSON
 * object. Attributes whose names sort later take precedence, and `null` removes a setting.
 */
export const S3_SETTINGS_ATTRIBUTE = 'user.s3-settings'

/**
 * Name of the attribute that enables Object Lock for a bucket. Its value is the default lock for
 * new objects. The attribute cannot be removed.
 */
export const S3_LOCK_ATTRIBUTE = 'user.s3-lock'

/** Common name prefix of all attributes that hold bucket settings. */
export const S3_ATTRIBUTE_PREFIX = 'user.s3-'

/** Converts `/s3://name`, which is how the change feed reports a bucket itself, to `s3://name`. */
export function withBucket(path: string): string {
  return isBucketName(path.slice(1)) ? path.slice(1) : path
}
