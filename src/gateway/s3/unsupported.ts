/**
 * Decides which unsupported parts of a request are rejected. Unknown headers, and unknown
 * parameters of reads, are ignored, because any SDK release may add new ones: for example, the AWS
 * SDK for C++ (pyarrow 27) sends `x-amz-api-version` with every request. Something is only rejected
 * if ignoring it would break a guarantee that the client relies on, or change the wrong thing.
 * Source of the names: the Amazon S3 API Reference.
 */
import type { HttpCall } from '../http/http.js'
import { invalidArgument, S3Error } from './errors.js'
import type { S3Operation } from './request.js'

/**
 * Query parameters that select a sub-resource, and therefore a different operation than the default
 * one.
 */
export const SUBRESOURCES = new Set(
  `abac accelerate acl analytics attributes cors delete encryption intelligent-tiering inventory legal-hold lifecycle location
  logging metadataConfiguration metadataInventoryTable metadataJournalTable metadataTable metrics notification object-lock
  ownershipControls policy policyStatus publicAccessBlock renameObject replication requestPayment restore retention select
  session tagging torrent uploadId uploads versioning versions website`.split(/\s+/),
)
/**
 * Matches the parameters that any request may have. SDKs add `x-id`, and the others are the headers
 * or signature of a presigned URL.
 */
const COMMON_PARAMETERS = /^(x-id|x-amz-.*|content-(type|md5)|AWSAccessKeyId|Signature|Expires)$/i
/**
 * Matches other headers that SDKs put into presigned upload URLs (Bun adds a `response-` prefix).
 * They don't select an operation.
 */
const PRESIGNED_HEADERS =
  /^(response-)?(cache-control|content-(type|disposition|encoding|language)|expires)$/i

interface Demand {
  /** Matches the headers that request this feature. */
  headers: RegExp
  /** The operations that support this feature. */
  operations?: readonly string[]
  /**
   * Header values that every operation accepts, because they don't depend on an unsupported
   * feature.
   */
  values?: readonly string[]
  hint: string
}

const CREATING = ['PutObject', 'CopyObject', 'CreateMultipartUpload']
const COPYING = ['CopyObject', 'UploadPart']
const NO_GRANTS = 'Permissions are controlled by access keys and the bucket policy.'
const NO_ENCRYPTION =
  'This node does not encrypt objects. Turn off server-side encryption in the client (OpenTofu and Terraform: encrypt = false; AWS CLI: no --sse; rclone: no server_side_encryption). Instead, encrypt in the client (restic, rclone crypt, the state encryption of OpenTofu), or encrypt the disks of the nodes.'
const CANNED_ACLS =
  /^(private|public-read(-write)?|(authenticated|aws-exec|bucket-owner)-read|bucket-owner-full-control|log-delivery-write)$/
const NO_CONDITION = 'The condition would not be checked.'

/**
 * Features that a client relies on when it sends certain headers, and which therefore must not be
 * silently ignored.
 */
const DEMANDS: readonly Demand[] = [
  {
    headers: /^x-amz-(copy-source-)?server-side-encryption/,
    hint: NO_ENCRYPTION,
  },
  { headers: /^x-amz-grant-/, hint: NO_GRANTS },
  {
    headers: /^x-amz-acl$/,
    values: ['private', 'public-read', 'bucket-owner-read', 'bucket-owner-full-control'],
    hint: NO_GRANTS,
  },
  {
    headers: /^x-amz-object-ownership$/,
    values: ['BucketOwnerEnforced', 'BucketOwnerPreferred', 'ObjectWriter'],
    hint: NO_GRANTS,
  },
  { headers: /^x-amz-object-lock-/, operations: CREATING, hint: 'Nothing would be locked.' },
  {
    headers: /^x-amz-bucket-object-lock-enabled$/,
    values: ['false', 'true'],
    hint: 'Nothing would be locked.',
  },
  { headers: /^x-amz-mfa$/, hint: 'MFA Delete is not supported.' },
  {
    headers: /^x-amz-write-offset-bytes$/,
    hint: 'Appending is not supported, so the request would replace the object.',
  },
  {
    headers: /^x-amz-meta-snowball-auto-extract$/,
    hint: 'Unlike MinIO, this node does not unpack archives. Upload its files individually.',
  },
  { headers: /^x-amz-rename-source/, hint: 'Copy the object, then delete it.' },
  { headers: /^x-amz-copy-source$/, operations: COPYING, hint: 'Nothing would be copied.' },
  { headers: /^x-amz-copy-source-if-/, operations: COPYING, hint: NO_CONDITION },
  {
    headers: /^x-amz-copy-source-range$/,
    operations: ['UploadPart'],
    hint: 'Only whole objects can be copied.',
  },
  {
    headers: /^x-amz-if-(?!match-(size|last-modified-time|initiated-time)$)/,
    hint: NO_CONDITION,
  },
  {
    headers: /^x-amz-if-match-(size|last-modified-time)$/,
    operations: ['DeleteObject'],
    hint: NO_CONDITION,
  },
  {
    headers: /^x-amz-if-match-initiated-time$/,
    operations: ['AbortMultipartUpload'],
    hint: NO_CONDITION,
  },
]

/**
 * Matches the headers of all entries in `DEMANDS`. Used as a fast path, since most requests have
 * none of them.
 */
const DEMANDING = new RegExp(DEMANDS.map(({ headers }) => headers.source).join('|'))

/**
 * Rejects a request that has a parameter or header that the operation can neither honour nor safely
 * ignore.
 * @throws S3Error `NotImplemented`
 */
export function refuseUnsupported(
  { name: operation, method, selector, parameters = [] }: S3Operation,
  query: URLSearchParams,
  headers: HttpCall['request']['headers'],
): void {
  const isRead = method === 'GET' || method === 'HEAD'
  for (const name of query.keys()) {
    if (name === selector || parameters.includes(name) || COMMON_PARAMETERS.test(name)) continue
    if (PRESIGNED_HEADERS.test(name)) continue
    // A write with an unknown parameter may be meant as a different operation, and would overwrite
    // or delete the object.
    if (isRead && !SUBRESOURCES.has(name)) continue
    const hint = name === 'encryption' ? ` ${NO_ENCRYPTION}` : ''
    throw new S3Error('NotImplemented', `The parameter ${name} is not supported.${hint}`)
  }
  if (Object.keys(headers).some((name) => DEMANDING.test(name))) {
    rejectUnsupportedHeaders(operation, Object.entries(headers))
  }
}

/**
 * Rejects headers that ask for a feature that the operation doesn't support.
 * @param headers the headers, with lower-case names
 * @throws S3Error if a feature is unsupported or an ACL is unknown
 */
export function rejectUnsupportedHeaders(
  operation: string,
  headers: Iterable<[string, unknown]>,
): void {
  for (const [name, value] of headers) {
    if (name === 'x-amz-acl' && !CANNED_ACLS.test(`${value}`)) {
      throw invalidArgument(name, `${value}`, 'Unknown ACL. Use private or public-read.')
    }
    const demand = DEMANDS.find((each) => each.headers.test(name))
    if (demand === undefined) continue
    const { operations, values, hint } = demand
    if (operations?.includes(operation) || values?.includes(`${value}`)) continue
    const what =
      values === undefined
        ? `${operation} doesn't support the header ${name}.`
        : `${name} can only be ${values.join(' or ')}.`
    throw new S3Error('NotImplemented', `${what} ${hint}`)
  }
}
