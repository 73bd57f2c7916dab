/**
 * The table of all supported S3 operations, and the dispatch from a request to one of them.
 *
 * S3 has no URL per operation. An operation is identified by the HTTP method, by the target (the
 * service, a bucket or an object), and by a selector, which is a query parameter such as `uploads`
 * or a header such as `x-amz-copy-source`. The first operation in the table whose selector is
 * present wins, and the one without a selector is the fallback. The order therefore matters:
 * UploadPart comes before CopyObject, because copying a part uses both selectors.
 *
 * Only parts of the request that every signature covers may act as selectors. Otherwise someone
 * could turn a signed request into a different operation.
 *
 * Dispatch also rejects requests that ask for unsupported features, because such a request could
 * otherwise run as the fallback operation and do something that the client didn't intend. Requests
 * that are invalid in S3 itself get the error that AWS would send rather than NotImplemented.
 *
 * Each entry also declares the permission that it requires (`verb`) and, if a bucket policy can
 * make it public, the corresponding policy `action`.
 */
import type { HttpCall } from '../http/http.js'
import { ACL_OPERATIONS } from './acl-operations.js'
import {
  createBucket,
  deleteBucket,
  getBucketLocation,
  headBucket,
  listBuckets,
} from './bucket-operations.js'
import { BUCKET_TAG_OPERATIONS } from './bucket-tags.js'
import { completeMultipartUpload } from './complete-upload.js'
import { deleteBucketCors, getBucketCors, preflight, putBucketCors } from './cors.js'
import {
  deleteObjects,
  deleteObjectTagging,
  getObjectAttributes,
  getObjectTagging,
  putObjectTagging,
} from './delete-and-tag-operations.js'
import { errorWith, invalidArgument, S3Error } from './errors.js'
import { LIFECYCLE_OPERATIONS } from './lifecycle-operations.js'
import { listObjects, listObjectsV2 } from './list-operations.js'
import { LOCK_OPERATIONS } from './lock-table.js'
import { listMultipartUploads, listParts } from './multipart-listing.js'
import {
  abortMultipartUpload,
  createMultipartUpload,
  uploadPart,
  uploadPartCopy,
} from './multipart-operations.js'
import { checkVersionId } from './named-version.js'
import { copyObject, deleteObject, getObject, headObject, putObject } from './object-operations.js'
import { POLICY_OPERATIONS } from './policy-operations.js'
import type { ObjectAddress, S3Operation } from './request.js'
import { UNSET_OPERATIONS } from './unset-operations.js'
import { refuseUnsupported } from './unsupported.js'
import {
  getBucketVersioning,
  listObjectVersions,
  putBucketVersioning,
} from './version-operations.js'

export const OPERATIONS: readonly S3Operation[] = [
  ...UNSET_OPERATIONS,
  ...POLICY_OPERATIONS,
  ...ACL_OPERATIONS,
  ...LOCK_OPERATIONS,
  ...LIFECYCLE_OPERATIONS,
  ...BUCKET_TAG_OPERATIONS,
  {
    name: 'ListBuckets',
    method: 'GET',
    on: 'service',
    verb: 'read',
    run: listBuckets,
  },
  {
    name: 'ListObjectsV2',
    method: 'GET',
    on: 'bucket',
    selector: 'list-type',
    verb: 'read',
    action: 'ListBucket',
    run: listObjectsV2,
  },
  {
    name: 'ListObjectVersions',
    method: 'GET',
    on: 'bucket',
    selector: 'versions',
    verb: 'read',
    run: listObjectVersions,
  },
  {
    name: 'GetBucketVersioning',
    method: 'GET',
    on: 'bucket',
    selector: 'versioning',
    verb: 'read',
    run: getBucketVersioning,
  },
  {
    name: 'PutBucketVersioning',
    method: 'PUT',
    on: 'bucket',
    selector: 'versioning',
    verb: 'write',
    run: putBucketVersioning,
  },
  {
    name: 'GetBucketCors',
    method: 'GET',
    on: 'bucket',
    selector: 'cors',
    verb: 'read',
    run: getBucketCors,
  },
  {
    name: 'PutBucketCors',
    method: 'PUT',
    on: 'bucket',
    selector: 'cors',
    verb: 'write',
    run: putBucketCors,
  },
  {
    name: 'DeleteBucketCors',
    method: 'DELETE',
    on: 'bucket',
    selector: 'cors',
    verb: 'write',
    run: deleteBucketCors,
  },
  {
    name: 'GetBucketLocation',
    method: 'GET',
    on: 'bucket',
    selector: 'location',
    verb: 'read',
    action: 'GetBucketLocation',
    run: getBucketLocation,
  },
  {
    name: 'ListObjects',
    method: 'GET',
    on: 'bucket',
    verb: 'read',
    action: 'ListBucket',
    run: listObjects,
  },
  {
    name: 'ListMultipartUploads',
    method: 'GET',
    on: 'bucket',
    selector: 'uploads',
    verb: 'read',
    action: 'ListBucketMultipartUploads',
    run: listMultipartUploads,
  },
  {
    name: 'HeadBucket',
    method: 'HEAD',
    on: 'bucket',
    verb: 'read',
    action: 'ListBucket',
    run: headBucket,
  },
  {
    name: 'CreateBucket',
    method: 'PUT',
    on: 'bucket',
    verb: 'write',
    run: createBucket,
  },
  { name: 'DeleteBucket', method: 'DELETE', on: 'bucket', verb: 'write', run: deleteBucket },
  {
    name: 'GetObject',
    method: 'GET',
    on: 'object',
    verb: 'read',
    action: 'GetObject',
    run: getObject,
  },
  {
    name: 'HeadObject',
    method: 'HEAD',
    on: 'object',
    verb: 'read',
    action: 'GetObject',
    run: headObject,
  },
  {
    name: 'DeleteObjects',
    audit: 'stepwise',
    method: 'POST',
    on: 'bucket',
    selector: 'delete',
    verb: 'write',
    run: deleteObjects,
  },
  {
    name: 'GetObjectTagging',
    method: 'GET',
    on: 'object',
    selector: 'tagging',
    verb: 'read',
    run: getObjectTagging,
  },
  {
    name: 'PutObjectTagging',
    method: 'PUT',
    on: 'object',
    selector: 'tagging',
    verb: 'write',
    parameters: ['versionId'],
    run: putObjectTagging,
  },
  {
    name: 'DeleteObjectTagging',
    method: 'DELETE',
    on: 'object',
    selector: 'tagging',
    verb: 'write',
    parameters: ['versionId'],
    run: deleteObjectTagging,
  },
  {
    name: 'GetObjectAttributes',
    method: 'GET',
    on: 'object',
    selector: 'attributes',
    verb: 'read',
    run: getObjectAttributes,
  },
  {
    name: 'CreateMultipartUpload',
    method: 'POST',
    on: 'object',
    selector: 'uploads',
    verb: 'write',
    action: 'PutObject',
    run: createMultipartUpload,
  },
  {
    name: 'CompleteMultipartUpload',
    method: 'POST',
    on: 'object',
    selector: 'uploadId',
    verb: 'write',
    action: 'PutObject',
    run: completeMultipartUpload,
  },
  {
    name: 'AbortMultipartUpload',
    method: 'DELETE',
    on: 'object',
    selector: 'uploadId',
    verb: 'write',
    action: 'AbortMultipartUpload',
    run: abortMultipartUpload,
  },
  {
    name: 'ListParts',
    method: 'GET',
    on: 'object',
    selector: 'uploadId',
    verb: 'read',
    action: 'ListMultipartUploadParts',
    run: listParts,
  },
  {
    name: 'UploadPart',
    audit: 'continued',
    method: 'PUT',
    on: 'object',
    selector: 'uploadId',
    verb: 'write',
    action: 'PutObject',
    parameters: ['partNumber'],
    run: (request) =>
      request.http.request.headers['x-amz-copy-source'] === undefined
        ? uploadPart(request)
        : uploadPartCopy(request),
  },
  {
    name: 'CopyObject',
    method: 'PUT',
    on: 'object',
    selector: 'x-amz-copy-source',
    verb: 'write',
    run: copyObject,
  },
  {
    name: 'PutObject',
    method: 'PUT',
    on: 'object',
    verb: 'write',
    action: 'PutObject',
    run: putObject,
  },
  {
    name: 'DeleteObject',
    method: 'DELETE',
    on: 'object',
    verb: 'write',
    action: 'DeleteObject',
    parameters: ['versionId'],
    run: deleteObject,
  },
]

/** The operations, indexed by target and then by HTTP method. */
const OPERATIONS_ON = {
  service: byMethod('service'),
  bucket: byMethod('bucket'),
  object: byMethod('object'),
}

function byMethod(on: S3Operation['on']): Map<string, S3Operation[]> {
  const here = OPERATIONS.filter((one) => one.on === on)
  return new Map(here.map(({ method }) => [method, here.filter((one) => one.method === method)]))
}

const HEADER_BYTES_MAX = 8192

/**
 * The CORS preflight operation. Browsers send it unsigned, with the query parameters of the request
 * that will follow.
 */
const PREFLIGHT: S3Operation = {
  name: 'Preflight',
  method: 'OPTIONS',
  on: 'service',
  verb: 'probe',
  run: preflight,
}

/**
 * Returns the S3 operation that a request invokes.
 * @throws S3Error if there is no such operation, or the request uses an unsupported feature
 */
export function operationOf(
  { request, query }: HttpCall,
  { bucket, key }: ObjectAddress,
): S3Operation {
  const { method = '', headers } = request
  if (method === 'OPTIONS') return PREFLIGHT
  const on = bucket === '' ? 'service' : key === '' ? 'bucket' : 'object'
  if (request.rawHeaders.reduce((sum, text) => sum + text.length, 0) > HEADER_BYTES_MAX) {
    throw errorWith('RequestHeaderSectionTooLarge', { MaxSizeAllowed: HEADER_BYTES_MAX })
  }
  refuseNonsense(method, on, query, headers)
  const here = OPERATIONS_ON[on].get(method)
  if (here === undefined)
    throw errorWith('MethodNotAllowed', { Method: method, ResourceType: 'SERVICE' })
  const hasQuery = query.size > 0
  // Only something that every signature covers may select the operation: a sub-resource or an
  // `x-amz-` header.
  const isGiven = (selector: string) =>
    selector.startsWith('x-amz-')
      ? headers[selector] !== undefined
      : hasQuery && query.has(selector)
  const found =
    here.find(({ selector }) => selector !== undefined && isGiven(selector)) ??
    here.find(({ selector }) => selector === undefined)
  if (found === undefined) throw new S3Error('NotImplemented')
  checkVersionId(query.get('versionId') ?? '')
  refuseUnsupported(found, query, headers)
  return found
}

/**
 * Rejects requests that are invalid in S3 itself, for which `NotImplemented` would be the wrong
 * error.
 * @throws S3Error with the code that AWS uses for such a request
 */
function refuseNonsense(
  method: string,
  on: S3Operation['on'],
  query: URLSearchParams,
  headers: HttpCall['request']['headers'],
): void {
  const source = headers['x-amz-copy-source']
  if (source !== undefined && method !== 'PUT') {
    const why = 'You can only specify a copy source header for copy requests.'
    throw invalidArgument('x-amz-copy-source', `${source}`, why)
  }
  if (method === 'POST' && query.size === 0) {
    const Condition = 'Bucket POST must be of the enclosure-type multipart/form-data'
    if (on === 'bucket') throw errorWith('PreconditionFailed', { Condition })
    throw errorWith('MethodNotAllowed', { Method: method, ResourceType: 'SERVICE' })
  }
  if (on !== 'object') return
  if (method === 'GET' && query.has('uploads')) {
    throw new S3Error(
      'InvalidRequest',
      'Key is not expected for the GET method ?uploads subresource',
    )
  }
  if (method === 'GET' && query.has('versions')) {
    throw new S3Error(
      'InvalidRequest',
      'There is no such thing as the ?versions sub-resource for a key',
    )
  }
  if (method !== 'PUT' || query.has('uploadId') === query.has('partNumber')) return
  if (query.has('uploadId'))
    throw errorWith('MethodNotAllowed', { Method: method, ResourceType: 'UPLOAD' })
  const why = 'This operation does not accept partNumber without uploadId'
  throw invalidArgument('partNumber', 'partNumber', why)
}
