/**
 * Decides which parts of a request are refused. Unknown headers, and unknown parameters of reads, are ignored, because
 * each release of an SDK may send new ones: the AWS SDK for C++ (pyarrow 27) sends `x-amz-api-version` with every request.
 * Refused is only what would break a promise, or change the wrong thing, if it were ignored.
 * Source of the names: the Amazon S3 API Reference.
 */
import type { HttpCall } from '../http/http.js'
import { invalidArgument, S3Error } from './errors.js'
import type { S3Operation } from './request.js'

/** Parameters that select another operation than the plain one. */
export const SUBRESOURCES = new Set(
  `abac accelerate acl analytics attributes cors delete encryption intelligent-tiering inventory legal-hold lifecycle location
  logging metadataConfiguration metadataInventoryTable metadataJournalTable metadataTable metrics notification object-lock
  ownershipControls policy policyStatus publicAccessBlock renameObject replication requestPayment restore retention select
  session tagging torrent uploadId uploads versioning versions website`.split(/\s+/),
)
/** Parameters that any request may have: SDKs add `x-id`, and the others are headers or a signature of a presigned address. */
const COMMON_PARAMETERS = /^(x-id|x-amz-.*|content-(type|md5)|AWSAccessKeyId|Signature|Expires)$/i
/** SDKs also put these headers into presigned addresses of uploads (Bun: with `response-`). They select no operation. */
const PRESIGNED_HEADERS =
  /^(response-)?(cache-control|content-(type|disposition|encoding|language)|expires)$/i

interface Demand {
  /** The headers that ask for it. */
  headers: RegExp
  /** The operations that fulfil it. */
  operations?: readonly string[]
  /** Values that only ask for what happens anyway. */
  values?: readonly string[]
  hint: string
}

const CREATING = ['PutObject', 'CopyObject', 'CreateMultipartUpload']
const COPYING = ['CopyObject', 'UploadPart']
const NO_GRANTS = 'Access keys and the bucket policy decide who may do what.'
const NO_ENCRYPTION =
  'This node does not encrypt objects. Switch server-side encryption off in the client (OpenTofu and Terraform: encrypt = false; AWS CLI: no --sse; rclone: no server_side_encryption). Instead, encrypt in the client (restic, rclone crypt, the state encryption of OpenTofu), or encrypt the disks of the nodes.'
const CANNED_ACLS =
  /^(private|public-read(-write)?|(authenticated|aws-exec|bucket-owner)-read|bucket-owner-full-control|log-delivery-write)$/
const NO_CONDITION = 'It would not check this condition.'

/** What a client relies on when it sends one of these headers. */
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
  { headers: /^x-amz-object-lock-/, operations: CREATING, hint: 'It would lock nothing.' },
  {
    headers: /^x-amz-bucket-object-lock-enabled$/,
    values: ['false', 'true'],
    hint: 'It would lock nothing.',
  },
  { headers: /^x-amz-mfa$/, hint: 'MFA Delete does not exist here.' },
  { headers: /^x-amz-write-offset-bytes$/, hint: 'It would replace the object, not append to it.' },
  {
    headers: /^x-amz-meta-snowball-auto-extract$/,
    hint: 'MinIO unpacks such an archive, but this node would only store it. Upload its files one by one.',
  },
  { headers: /^x-amz-rename-source/, hint: 'Copy the object, then delete it.' },
  { headers: /^x-amz-copy-source$/, operations: COPYING, hint: 'It would copy nothing.' },
  { headers: /^x-amz-copy-source-if-/, operations: COPYING, hint: NO_CONDITION },
  {
    headers: /^x-amz-copy-source-range$/,
    operations: ['UploadPart'],
    hint: 'It copies whole objects.',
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

/** Matches the headers of all demands. Most requests have none of them. */
const DEMANDING = new RegExp(DEMANDS.map(({ headers }) => headers.source).join('|'))

/** @throws S3Error `NotImplemented` */
export function refuseUnsupported(
  { name: operation, method, selector, parameters = [] }: S3Operation,
  query: URLSearchParams,
  headers: HttpCall['request']['headers'],
): void {
  const isRead = method === 'GET' || method === 'HEAD'
  for (const name of query.keys()) {
    if (name === selector || parameters.includes(name) || COMMON_PARAMETERS.test(name)) continue
    if (PRESIGNED_HEADERS.test(name)) continue
    // A change with an unknown parameter may mean another operation, and would overwrite or delete the object.
    if (isRead && !SUBRESOURCES.has(name)) continue
    const hint = name === 'encryption' ? ` ${NO_ENCRYPTION}` : ''
    throw new S3Error('NotImplemented', `The parameter ${name} is not implemented here.${hint}`)
  }
  if (Object.keys(headers).some((name) => DEMANDING.test(name))) {
    refuseDemands(operation, Object.entries(headers))
  }
}

/** @param headers with their names in lower case @throws S3Error */
export function refuseDemands(operation: string, headers: Iterable<[string, unknown]>): void {
  for (const [name, value] of headers) {
    if (name === 'x-amz-acl' && !CANNED_ACLS.test(`${value}`)) {
      throw invalidArgument(name, `${value}`, 'There is no such ACL. Use private or public-read.')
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
