/** The list of all operations of S3 that exist here, and which request means which. */
import type { HttpCall } from '../http/http.js'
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
import { errorWith, invalidArgument, S3Error } from './errors.js'
import { LIFECYCLE_OPERATIONS } from './lifecycle-operations.js'
import { listObjects, listObjectsV2 } from './list-operations.js'
import { LOCK_OPERATIONS } from './lock-table.js'
import {
  deleteObjects,
  deleteObjectTagging,
  getObjectAttributes,
  getObjectTagging,
  putObjectTagging,
} from './more-operations.js'
import { listMultipartUploads, listParts } from './multipart-listing.js'
import {
  abortMultipartUpload,
  createMultipartUpload,
  uploadPart,
  uploadPartCopy,
} from './multipart-operations.js'
import { checkVersionId } from './named-version.js'
import { copyObject, deleteObject, getObject, headObject, putObject } from './object-operations.js'
import type { ObjectAddress, S3Operation } from './request.js'
import { UNSET_OPERATIONS } from './unset-operations.js'
import {
  getBucketVersioning,
  listObjectVersions,
  putBucketVersioning,
} from './version-operations.js'

const LISTING = ['prefix', 'delimiter', 'max-keys', 'encoding-type']
const RESPONSE = [
  'response-content-type',
  'response-cache-control',
  'response-content-disposition',
  'response-content-encoding',
  'response-content-language',
  'response-expires',
]
const CHECKSUM = ['x-amz-checksum-*', 'x-amz-sdk-checksum-algorithm', 'x-amz-trailer']
const NEW_OBJECT = [
  'x-amz-meta-*',
  'x-amz-tagging',
  'x-amz-storage-class',
  'x-amz-acl',
  'x-amz-object-lock-*',
  'x-amz-website-redirect-location',
]
const COPY = [
  'x-amz-copy-source',
  'x-amz-copy-source-if-*',
  'x-amz-source-expected-bucket-owner',
  'x-amz-metadata-directive',
  'x-amz-tagging-directive',
]

const OPERATIONS: readonly S3Operation[] = [
  ...UNSET_OPERATIONS,
  ...LOCK_OPERATIONS,
  ...LIFECYCLE_OPERATIONS,
  ...BUCKET_TAG_OPERATIONS,
  {
    name: 'ListBuckets',
    method: 'GET',
    on: 'service',
    verb: 'read',
    parameters: ['prefix', 'max-buckets', 'continuation-token', 'bucket-region'],
    run: listBuckets,
  },
  {
    name: 'ListObjectsV2',
    method: 'GET',
    on: 'bucket',
    selector: 'list-type',
    verb: 'read',
    parameters: [...LISTING, 'continuation-token', 'start-after', 'fetch-owner'],
    run: listObjectsV2,
  },
  {
    name: 'ListObjectVersions',
    method: 'GET',
    on: 'bucket',
    selector: 'versions',
    verb: 'read',
    parameters: [...LISTING, 'key-marker', 'version-id-marker'],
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
    run: getBucketLocation,
  },
  {
    name: 'ListObjects',
    method: 'GET',
    on: 'bucket',
    verb: 'read',
    parameters: [...LISTING, 'marker'],
    run: listObjects,
  },
  {
    name: 'ListMultipartUploads',
    method: 'GET',
    on: 'bucket',
    selector: 'uploads',
    verb: 'read',
    parameters: [...LISTING, 'max-uploads', 'key-marker', 'upload-id-marker'],
    run: listMultipartUploads,
  },
  { name: 'HeadBucket', method: 'HEAD', on: 'bucket', verb: 'read', run: headBucket },
  {
    name: 'CreateBucket',
    method: 'PUT',
    on: 'bucket',
    verb: 'write',
    headers: ['x-amz-acl', 'x-amz-object-ownership', 'x-amz-bucket-object-lock-enabled'],
    run: createBucket,
  },
  { name: 'DeleteBucket', method: 'DELETE', on: 'bucket', verb: 'write', run: deleteBucket },
  {
    name: 'GetObject',
    method: 'GET',
    on: 'object',
    verb: 'read',
    parameters: [...RESPONSE, 'partNumber', 'versionId'],
    headers: ['x-amz-checksum-mode'],
    run: getObject,
  },
  {
    name: 'HeadObject',
    method: 'HEAD',
    on: 'object',
    verb: 'read',
    parameters: [...RESPONSE, 'partNumber', 'versionId'],
    headers: ['x-amz-checksum-mode'],
    run: headObject,
  },
  {
    name: 'DeleteObjects',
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
    parameters: ['versionId'],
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
    parameters: ['versionId'],
    headers: ['x-amz-object-attributes'],
    run: getObjectAttributes,
  },
  {
    name: 'CreateMultipartUpload',
    method: 'POST',
    on: 'object',
    selector: 'uploads',
    verb: 'write',
    headers: [...NEW_OBJECT, 'x-amz-checksum-algorithm', 'x-amz-checksum-type'],
    run: createMultipartUpload,
  },
  {
    name: 'CompleteMultipartUpload',
    method: 'POST',
    on: 'object',
    selector: 'uploadId',
    verb: 'write',
    headers: ['x-amz-mp-object-size'],
    run: completeMultipartUpload,
  },
  {
    name: 'AbortMultipartUpload',
    method: 'DELETE',
    on: 'object',
    selector: 'uploadId',
    verb: 'write',
    headers: ['x-amz-if-match-initiated-time'],
    run: abortMultipartUpload,
  },
  {
    name: 'ListParts',
    method: 'GET',
    on: 'object',
    selector: 'uploadId',
    verb: 'read',
    parameters: ['max-parts', 'part-number-marker', 'encoding-type'],
    run: listParts,
  },
  {
    name: 'UploadPart',
    method: 'PUT',
    on: 'object',
    selector: 'uploadId',
    verb: 'write',
    parameters: ['partNumber'],
    headers: [...COPY, 'x-amz-copy-source-range'],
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
    headers: [...NEW_OBJECT, ...COPY],
    run: copyObject,
  },
  {
    name: 'PutObject',
    method: 'PUT',
    on: 'object',
    verb: 'write',
    headers: NEW_OBJECT,
    run: putObject,
  },
  {
    name: 'DeleteObject',
    method: 'DELETE',
    on: 'object',
    verb: 'write',
    parameters: ['versionId'],
    headers: ['x-amz-if-match-size', 'x-amz-if-match-last-modified-time'],
    run: deleteObject,
  },
]

const HEADER_BYTES_MAX = 8192
/** Parameters that any request may have: SDKs add `x-id`, and the others count as headers. */
const COMMON_PARAMETERS = /^(x-id|x-amz-.*)$/i
const COMMON_HEADERS = [
  'x-amz-date',
  'x-amz-content-sha256',
  'x-amz-decoded-content-length',
  'x-amz-user-agent',
  'x-amz-request-payer',
  'x-amz-expected-bucket-owner',
  'x-amz-bypass-governance-retention',
  ...CHECKSUM,
]

/** Browsers send it without a signature, with the parameters of the request that follows. */
const PREFLIGHT: S3Operation = {
  name: 'Preflight',
  method: 'OPTIONS',
  on: 'service',
  verb: 'probe',
  run: preflight,
}

/** @throws S3Error if there is no such operation, or it has parameters that don't exist here */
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
  const here = OPERATIONS.filter((one) => one.method === method && one.on === on)
  if (here.length === 0)
    throw errorWith('MethodNotAllowed', { Method: method, ResourceType: 'SERVICE' })
  const found =
    here.find(({ selector = '' }) => query.has(selector) || headers[selector] !== undefined) ??
    here.find(({ selector }) => selector === undefined)
  if (found === undefined) throw new S3Error('NotImplemented')
  const { selector, parameters = [] } = found
  for (const name of query.keys()) {
    if (name === selector || parameters.includes(name) || COMMON_PARAMETERS.test(name)) continue
    throw new S3Error('NotImplemented', `The parameter ${name} is not implemented here.`)
  }
  checkVersionId(query.get('versionId') ?? '')
  checkHeaders(headers, [...COMMON_HEADERS, ...(found.headers ?? [])], found.name)
  return found
}

/** @throws S3Error for requests that mean nothing in S3. `NotImplemented` would be the wrong answer to them */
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

/** Headers that may only say what happens anyway. */
const FIXED: Record<string, readonly string[]> = {
  'x-amz-storage-class': ['STANDARD'],
  'x-amz-acl': ['private', 'bucket-owner-full-control'],
  'x-amz-object-ownership': ['BucketOwnerEnforced'],
  'x-amz-bucket-object-lock-enabled': ['false', 'true'],
}

function checkHeaders(
  headers: HttpCall['request']['headers'],
  known: readonly string[],
  operation: string,
): void {
  for (const [name, value] of Object.entries(headers)) {
    if (!name.startsWith('x-amz-')) continue
    const isKnown = known.some((one) =>
      one.endsWith('*') ? name.startsWith(one.slice(0, -1)) : name === one,
    )
    if (!isKnown)
      throw new S3Error('NotImplemented', `${operation} doesn't know the header ${name}.`)
    const fixed = FIXED[name]
    if (fixed === undefined || fixed.includes(`${value}`)) continue
    throw new S3Error('NotImplemented', `${name} can only be ${fixed.join(' or ')}.`)
  }
}
