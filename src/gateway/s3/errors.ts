/** The errors of S3, and how they are sent. */
import { DpsError, ERROR_CODES, type ErrorCode } from '../../base/index.js'
import { REQUEST_ID_HEADER } from '../../contract/index.js'
import { type HttpCall, httpStatusOf, sendBytes } from '../http/http.js'
import { element, XML_HEAD, type XmlFields } from '../http/xml.js'

/** Errors that S3 tells apart and the table of all errors doesn't. Programs compare the codes, some also the texts. */
const ERRORS = {
  /** The tests of versitygw expect the status as the code of this error. */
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

export class S3Error extends DpsError {
  readonly s3Code: S3ErrorCode
  readonly status: number
  /** Further elements of the answer, for example the value that was refused. */
  readonly fields: XmlFields

  /** @param message @default the text of AWS */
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

/** An error with the text of AWS, and with further elements. */
export function errorWith(code: S3ErrorCode, fields: XmlFields): S3Error {
  return new S3Error(code, undefined, { fields })
}

/** @param name of the header, parameter or field */
export function invalidArgument(name: string, value: string, message: string): S3Error {
  const fields = { ArgumentName: name, ArgumentValue: value }
  return new S3Error('InvalidArgument', message, { fields })
}

export function invalidHeader(name: string): S3Error {
  return new S3Error('InvalidRequest', `Value for ${name} header is invalid.`)
}

export function s3CodeOf(error: DpsError): string {
  if (error instanceof S3Error) return error.s3Code
  return error.reason === 'DISK_FULL' ? 'InsufficientStorage' : ERROR_CODES[error.code].s3
}

/** A read may fail after these were set for the object. SDKs would check or decode the error with them. */
const OBJECT_HEADERS = /^(x-amz-(checksum|meta)-|content-(encoding|language)$|expires$)/

export function sendS3Error(http: HttpCall, error: DpsError): void {
  const { request, response, path } = http
  const code = s3CodeOf(error)
  // S3 has no status 401.
  const general = error.code === 'UNAUTHENTICATED' ? 'PERMISSION_DENIED' : error.code
  const status = error instanceof S3Error ? error.status : httpStatusOf({ ...error, code: general })
  for (const name of response.getHeaderNames()) {
    if (OBJECT_HEADERS.test(name)) response.removeHeader(name)
  }
  // The body of an answer to HEAD is empty.
  if (request.method !== 'HEAD') response.setHeader('x-amz-error-code', code)
  const RequestId = `${response.getHeader(REQUEST_ID_HEADER) ?? ''}`
  // Programs show this one with the error, so it can be found in the log.
  response.setHeader('x-amz-request-id', RequestId)
  const text = element('Error', {
    Code: code,
    Message: error.hint === undefined ? error.message : `${error.message}: ${error.hint}`,
    ...(error instanceof S3Error && error.fields),
    // Not of S3, which has no code for a full store.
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
