/**
 * Parses the Signature Version 4 fields of a request, without verifying them. The error messages
 * match those of AWS. All functions are pure.
 */
import { splitOnce } from '../http/split-once.js'
import { invalidArgument, S3Error } from './errors.js'
import { ALGORITHM, type Claim, type SignedRequest, TIME, UNSIGNED } from './signature.js'

const EXPIRES_SECONDS_MAX = 7 * 24 * 3600
const QUERY_FIELDS = ['Algorithm', 'Credential', 'Signature', 'Date', 'SignedHeaders', 'Expires']

/**
 * Extracts the signature fields from the `Authorization` header or, if there is none, from the
 * query string.
 * @throws S3Error if the request isn't signed, or its signature is malformed
 */
export function claimOf(request: SignedRequest): Claim {
  const { authorization } = request.headers
  if (typeof authorization === 'string') return headerClaim(request, authorization)
  return queryClaim(new URLSearchParams(request.search))
}

function headerClaim({ headers }: SignedRequest, authorization: string): Claim {
  const fields = fieldsOf(authorization)
  const field = (name: string) => {
    const value = fields.get(name)
    if (value) return value
    throw malformedHeader(`missing ${name}.`)
  }
  const signedHeaders = namesOf(field('SignedHeaders'))
  const signature = field('Signature')
  const { accessKeyId, scope } = parseCredential(field('Credential'), malformedHeader)
  const payload = headers['x-amz-content-sha256']
  if (typeof payload !== 'string') {
    throw new S3Error(
      'InvalidRequest',
      'Missing required header for this request: x-amz-content-sha256',
    )
  }
  const time = timeOf(`${headers['x-amz-date'] ?? headers.date ?? ''}`)
  if (!scope.startsWith(time.slice(0, 8))) {
    throw malformedHeader('Invalid credential date. Date is not the same as X-Amz-Date.')
  }
  return { accessKeyId, scope, signedHeaders, signature, time, payload }
}

function fieldsOf(authorization: string): Map<string, string> {
  const [algorithm, rest] = splitOnce(authorization, ' ')
  if (rest === undefined) {
    const why = "Authorization header is invalid -- one and only one ' ' (space) required."
    throw invalidArgument('Authorization', authorization, why)
  }
  if (algorithm !== ALGORITHM) {
    throw invalidArgument('Authorization', algorithm, 'Unsupported Authorization Type')
  }
  const components = rest.split(',')
  if (components.length !== 3) {
    throw malformedHeader(
      'the authorization header requires three components: Credential, SignedHeaders, and Signature.',
    )
  }
  const fields = new Map<string, string>()
  for (const component of components) {
    const [name, value] = splitOnce(component.trim(), '=')
    if (value === undefined) {
      throw malformedHeader(`the authorization component "${name}" is malformed.`)
    }
    fields.set(name, value)
  }
  return fields
}

function queryClaim(query: URLSearchParams): Claim {
  const values = QUERY_FIELDS.map((name) => query.get(`X-Amz-${name}`) ?? '')
  if (values.every((value) => value === '')) throw new S3Error('AccessDenied')
  if (values.includes('')) {
    throw malformedQuery(
      'Query-string authentication version 4 requires the X-Amz-Algorithm, X-Amz-Credential, X-Amz-Signature, X-Amz-Date, X-Amz-SignedHeaders, and X-Amz-Expires parameters.',
    )
  }
  const [algorithm, credential = '', signature = '', time = '', names = '', seconds = ''] = values
  if (algorithm !== ALGORITHM) throw malformedQuery(`X-Amz-Algorithm only supports "${ALGORITHM}"`)
  if (query.has('X-Amz-Security-Token')) throw new S3Error('InvalidToken')
  const { accessKeyId, scope } = parseCredential(credential, (why) =>
    malformedQuery(`Error parsing the X-Amz-Credential parameter; ${why}`),
  )
  if (!TIME.test(time)) {
    throw malformedQuery(`X-Amz-Date must be in the ISO8601 Long Format "yyyyMMdd'T'HHmmss'Z'"`)
  }
  const day = scope.slice(0, 8)
  const today = time.slice(0, 8)
  if (day !== today) {
    throw malformedQuery(
      `Invalid credential date "${day}". This date is not the same as X-Amz-Date: "${today}".`,
    )
  }
  const payload = query.get('X-Amz-Content-Sha256') ?? UNSIGNED
  const signedHeaders = namesOf(names)
  const expiresMs = expiresMsOf(seconds)
  return { accessKeyId, scope, signedHeaders, signature, time, payload, expiresMs }
}

function expiresMsOf(seconds: string): number {
  if (!/^-?\d+$/.test(seconds)) throw malformedQuery('X-Amz-Expires should be a number')
  if (Number(seconds) < 0) throw malformedQuery('X-Amz-Expires must be non-negative')
  if (Number(seconds) <= EXPIRES_SECONDS_MAX) return Number(seconds) * 1000
  throw malformedQuery(
    `X-Amz-Expires must be less than a week (in seconds); that is, the given X-Amz-Expires must be less than ${EXPIRES_SECONDS_MAX} seconds`,
  )
}

/**
 * Splits a credential into the access key ID and the scope. Any region is accepted, even an empty
 * one, because a cluster has no region and clients have different defaults.
 */
export function parseCredential(
  credential: string,
  malformed: (why: string) => S3Error,
): Pick<Claim, 'accessKeyId' | 'scope'> {
  const parts = credential.split('/')
  const [accessKeyId = '', day = '', , service, terminal] = parts
  if (parts.length !== 5 || [accessKeyId, day, service, terminal].includes('')) {
    throw malformed(
      'the Credential is mal-formed; expecting "<YOUR-AKID>/YYYYMMDD/REGION/SERVICE/aws4_request".',
    )
  }
  if (service !== 's3') {
    throw malformed(`incorrect service "${service}". This endpoint belongs to "s3".`)
  }
  if (terminal !== 'aws4_request') {
    throw malformed(`incorrect terminal "${terminal}". This endpoint uses "aws4_request".`)
  }
  if (!/^\d{8}$/.test(day)) {
    throw malformed(
      `incorrect date format "${day}". This date in the credential must be in the format "yyyyMMdd".`,
    )
  }
  return { accessKeyId, scope: credential.slice(accessKeyId.length + 1) }
}

function namesOf(signedHeaders: string): string[] {
  return signedHeaders.toLowerCase().split(';')
}

/**
 * Converts a request time to the AWS format, `yyyyMMddTHHmmssZ`. Accepts that format and the format
 * of the `Date` header.
 */
export function timeOf(text: string): string {
  if (TIME.test(text)) return text
  const parsed = Date.parse(text)
  const time = Number.isNaN(parsed) ? '' : new Date(parsed).toISOString().replace(/[-:]|\.\d+/g, '')
  if (TIME.test(time)) return time
  throw new S3Error(
    'AccessDenied',
    'AWS authentication requires a valid Date or x-amz-date header.',
  )
}

function malformedHeader(why: string): S3Error {
  return new S3Error(
    'AuthorizationHeaderMalformed',
    `The authorization header is malformed; ${why}`,
  )
}

function malformedQuery(why: string): S3Error {
  return new S3Error('AuthorizationQueryParametersError', why)
}
