/**
 * Handles requests for bucket settings that are not supported here, by telling clients that they
 * are not set.
 */
import { bucketOf } from './bucket-operations.js'
import { S3Error, type S3ErrorCode } from './errors.js'
import type { S3Operation, S3Request } from './request.js'

/**
 * For each setting: the operation, its query parameter, and the error with which S3 reports that it
 * is not set.
 */
const UNSET: readonly [name: string, selector: string, error: S3ErrorCode][] = [
  ['GetBucketEncryption', 'encryption', 'ServerSideEncryptionConfigurationNotFoundError'],
  ['GetPublicAccessBlock', 'publicAccessBlock', 'NoSuchPublicAccessBlockConfiguration'],
]

export const UNSET_OPERATIONS = UNSET.map(([name, selector, error]): S3Operation => {
  const run = async (request: S3Request) => {
    await bucketOf(request)
    throw new S3Error(error)
  }
  return { name, method: 'GET', on: 'bucket', selector, verb: 'read', run }
})
