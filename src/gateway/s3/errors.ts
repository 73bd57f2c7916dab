/** S3 error codes and error responses. */

import { REQUEST_ID_HEADER } from '../../api-protocol/index.js'
import { DpsError, ERROR_CODES, type ErrorCode } from '../../base/index.js'
import { type HttpCall, httpStatusOf, sendBytes } from '../http/http.js'
import { element, XML_HEAD, type XmlFields } from '../http/xml.js'

/**
 * S3 errors that are more specific than our general error codes, each with its general code, HTTP
 * status and default message. Clients compare the codes, and some also compare the messages.
 */
const ERRORS = {
  /** The versitygw test suite expects the HTTP status as the code of this error. */
  '400': ['INVALID_ARGUMENT', 400, 'Bad Request'],
  AccessDenied: ['PERMISSION_DENIED', 403, 'Access Denied.'],
  AccessForbidden: ['PERMISSION_DENIED', 403, 'CORSResponse: CORS is not enabled for this bucket.'],
  AuthorizationHeaderMalformed: ['INVALID_ARGUMENT', 400, 'The authorization header is malformed.'],
  AuthorizationQueryParametersError: ['INVALID_ARGUMENT', 400, 'The signed query is malformed.'],
  BadDigest: [
    'INVALID_ARGUMENT',
    400,
    'The Content-MD5 you specified did not match what we received.',
  ],
  BadRequest: ['INVALID_ARGUMENT', 400, 'Bad Request'],
  BucketAlreadyExists: ['ALREADY_EXISTS', 409, 'The requested bucket name is not available.'],
  BucketAlreadyOwnedByYou: [
    'ALREADY_EXISTS',
    409,
    'Your previous request to create the named bucket succeeded and you already own it.',
  ],
  BucketNotEmpty: ['FAILED_PRECONDITION', 409, 'The bucket you tried to delete is not empty.'],
  EntityTooLarge: [
    'INVALID_ARGUMENT',
    400,
    'Your proposed upload exceeds the maximum allowed object size.',
  ],
  EntityTooSmall: [
    'INVALID_ARGUMENT',
    400,
    'Your proposed upload is smaller than the minimum allowed size',
  ],
  IncompleteBody: [
    'INVALID_ARGUMENT',
    400,
    'You did not provide the number of bytes specified by the Content-Length HTTP header',
  ],
  InvalidAccessKeyId: [
    'PERMISSION_DENIED',
    403,
    'The AWS Access Key Id you provided does not exist in our records.',
  ],
  InvalidArgument: ['INVALID_ARGUMENT', 400, 'Invalid Argument.'],
  InvalidBucketState: [
    'FAILED_PRECONDITION',
    409,
    'The request is not valid for the current state of the bucket.',
  ],
  InvalidBucketName: ['INVALID_ARGUMENT', 400, 'The specified bucket is not valid.'],
  InvalidChunkSizeError: [
    'INVALID_ARGUMENT',
    400,
    'Only the last chunk is allowed to have a size less than 8192 bytes',
  ],
  InvalidDigest: ['INVALID_ARGUMENT', 400, 'The Content-Md5 you specified is not valid.'],
  InvalidPart: [
    'INVALID_ARGUMENT',
    400,
    "One or more of the specified parts could not be found.  The part may not have been uploaded, or the specified entity tag may not match the part's entity tag.",
  ],
  InvalidPartNumber: ['INVALID_ARGUMENT', 416, 'The requested partnumber is not satisfiable.'],
  InvalidPartOrder: [
    'INVALID_ARGUMENT',
    400,
    'The list of parts was not in ascending order. Parts must be ordered by part number.',
  ],
  InvalidPolicyDocument: [
    'INVALID_ARGUMENT',
    400,
    'The content of the form does not meet the conditions specified in the policy document.',
  ],
  InvalidRange: ['INVALID_ARGUMENT', 416, 'The requested range is not satisfiable'],
  InvalidRedirectLocation: [
    'INVALID_ARGUMENT',
    400,
    "The website redirect location must have a prefix of 'http://' or 'https://' or '/'.",
  ],
  InvalidRequest: ['INVALID_ARGUMENT', 400, 'Invalid Request.'],
  InvalidStorageClass: ['INVALID_ARGUMENT', 400, 'The storage class you specified is not valid.'],
  InvalidTag: ['INVALID_ARGUMENT', 400, 'The tag provided was not a valid tag.'],
  InvalidToken: ['INVALID_ARGUMENT', 400, 'The provided token is malformed or otherwise invalid.'],
  InvalidURI: ['INVALID_ARGUMENT', 400, "The specified URI couldn't be parsed."],
  KeyTooLongError: ['INVALID_ARGUMENT', 400, 'Your key is too long.'],
  MalformedACLError: ['INVALID_ARGUMENT', 400, 'The ACL you provided was not well-formed.'],
  MalformedPolicy: ['INVALID_ARGUMENT', 400, 'The policy is not valid.'],
  MalformedPOSTRequest: [
    'INVALID_ARGUMENT',
    400,
    'The body of your POST request is not well-formed multipart/form-data.',
  ],
  MalformedTrailerError: [
    'INVALID_ARGUMENT',
    400,
    'The request contained trailing data that was not well-formed or did not conform to our published schema.',
  ],
  MalformedXML: [
    'INVALID_ARGUMENT',
    400,
    'The XML you provided was not well-formed or did not validate against our published schema.',
  ],
  MetadataTooLarge: [
    'INVALID_ARGUMENT',
    400,
    'Your metadata headers exceed the maximum allowed metadata size',
  ],
  MethodNotAllowed: [
    'UNIMPLEMENTED',
    405,
    'The specified method is not allowed against this resource.',
  ],
  MissingContentLength: [
    'INVALID_ARGUMENT',
    411,
    'You must provide the Content-Length HTTP header.',
  ],
  MissingRequestBodyError: ['INVALID_ARGUMENT', 400, 'Request Body is empty'],
  NoSuchBucket: ['NOT_FOUND', 404, 'The specified bucket does not exist.'],
  NoSuchBucketPolicy: ['NOT_FOUND', 404, 'The bucket policy does not exist.'],
  NoSuchCORSConfiguration: ['NOT_FOUND', 404, 'The CORS configuration does not exist'],
  NoSuchKey: ['NOT_FOUND', 404, 'The specified key does not exist.'],
  NoSuchLifecycleConfiguration: ['NOT_FOUND', 404, 'The lifecycle configuration does not exist'],
  NoSuchObjectLockConfiguration: [
    'NOT_FOUND',
    400,
    'The specified object does not have a ObjectLock configuration.',
  ],
  NoSuchPublicAccessBlockConfiguration: [
    'NOT_FOUND',
    404,
    'The public access block configuration was not found',
  ],
  NoSuchTagSet: ['NOT_FOUND', 404, 'The TagSet does not exist.'],
  NoSuchUpload: [
    'NOT_FOUND',
    404,
    'The specified multipart upload does not exist. The upload ID may be invalid, or the upload may have been aborted or completed.',
  ],
  NoSuchVersion: ['NOT_FOUND', 404, 'The specified version does not exist.'],
  NotImplemented: [
    'UNIMPLEMENTED',
    501,
    'A header you provided implies functionality that is not implemented.',
  ],
  ObjectLockConfigurationNotFoundError: [
    'NOT_FOUND',
    404,
    'Object Lock configuration does not exist for this bucket.',
  ],
  PreconditionFailed: [
    'FAILED_PRECONDITION',
    412,
    'At least one of the pre-conditions you specified did not hold.',
  ],
  RequestHeaderSectionTooLarge: [
    'INVALID_ARGUMENT',
    400,
    'Your request header section exceeds the maximum allowed size.',
  ],
  RequestTimeTooSkewed: [
    'PERMISSION_DENIED',
    403,
    'The difference between the request time and the current time is too large.',
  ],
  ServerSideEncryptionConfigurationNotFoundError: [
    'NOT_FOUND',
    404,
    'The server side encryption configuration was not found',
  ],
  SignatureDoesNotMatch: [
    'PERMISSION_DENIED',
    403,
    'The request signature we calculated does not match the signature you provided. Check your key and signing method.',
  ],
  XAmzContentSHA256Mismatch: [
    'INVALID_ARGUMENT',
    400,
    "The provided 'x-amz-content-sha256' header does not match what was computed.",
  ],
} as const satisfies Record<string, readonly [ErrorCode, number, string]>

export type S3ErrorCode = keyof typeof ERRORS

/** An error with a specific S3 error code and HTTP status. */
export class S3Error extends DpsError {
  readonly s3Code: S3ErrorCode
  readonly status: number
  /** Additional XML elements for the error response, such as the rejected value. */
  readonly fields: XmlFields

  /** Creates an error with the given S3 code. `message` defaults to the text that AWS uses. */
  constructor(
    s3Code: S3ErrorCode,
    message: string = ERRORS[s3Code][2],
    { cause, fields = {} }: { cause?: unknown; fields?: XmlFields } = {},
  ) {
    super(ERRORS[s3Code][0], message, { cause })
    this.s3Code = s3Code
    this.fields = fields
    this.status = ERRORS[s3Code][1]
  }
}

/** Creates an error with AWS's default message and additional XML elements. */
export function errorWith(code: S3ErrorCode, fields: XmlFields): S3Error {
  return new S3Error(code, undefined, { fields })
}

/**
 * Creates an InvalidArgument error that reports the rejected value.
 * @param name the name of the header, parameter or form field
 */
export function invalidArgument(name: string, value: string, message: string): S3Error {
  const fields = { ArgumentName: name, ArgumentValue: value }
  return new S3Error('InvalidArgument', message, { fields })
}

/** Creates the InvalidRequest error for a header with an invalid value. */
export function invalidHeader(name: string): S3Error {
  return new S3Error('InvalidRequest', `Value for ${name} header is invalid.`)
}

/** Returns the S3 error code for any error. A full disk is reported as `InsufficientStorage`. */
export function s3CodeOf(error: DpsError): string {
  if (error instanceof S3Error) return error.s3Code
  return error.reason === 'DISK_FULL' ? 'InsufficientStorage' : ERROR_CODES[error.code].s3
}

/**
 * Matches headers that describe an object. A read can fail after they have been set, and SDKs would
 * then use them to verify or decode the error body.
 */
const OBJECT_HEADERS = /^(x-amz-(checksum|meta)-|content-(encoding|language)$|expires$)/

/** Sends an error as an S3 XML error response. */
export function sendS3Error(http: HttpCall, error: DpsError): void {
  const { request, response, path } = http
  const code = s3CodeOf(error)
  // S3 never uses status 401.
  const general = error.code === 'UNAUTHENTICATED' ? 'PERMISSION_DENIED' : error.code
  const status = error instanceof S3Error ? error.status : httpStatusOf({ ...error, code: general })
  for (const name of response.getHeaderNames()) {
    if (OBJECT_HEADERS.test(name)) response.removeHeader(name)
  }
  // The response to a HEAD request has no body.
  if (request.method !== 'HEAD') response.setHeader('x-amz-error-code', code)
  const RequestId = `${response.getHeader(REQUEST_ID_HEADER) ?? ''}`
  // Clients display this ID with the error, so that the request can be found in the log.
  response.setHeader('x-amz-request-id', RequestId)
  const text = element('Error', {
    Code: code,
    Message: error.hint === undefined ? error.message : `${error.message}: ${error.hint}`,
    ...(error instanceof S3Error && error.fields),
    // This element is our own extension, because S3 has no error code for full storage.
    ...(error.reason && { Reason: error.reason }),
    Resource: decodeLeniently(path),
    RequestId,
  })
  sendBytes(http, status, 'application/xml', Buffer.from(XML_HEAD + text))
}

function decodeLeniently(path: string): string {
  try {
    return decodeURIComponent(path)
  } catch {
    return path
  }
}
