/** Handles requests for unsupported bucket settings by reporting that they are not configured. */
import { bucketOf } from './bucket-operations.js'
import { S3Error, type S3ErrorCode } from './errors.js'
import type { S3Operation, S3Request } from './request.js'

/**
 * The unsupported bucket settings. Each entry has the operation, its query parameter, and the error
 * that S3 returns if the setting is not configured.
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
