/**
 * Stores objects that browsers upload with an HTML form (PostObject). Unless the bucket allows
 * anonymous uploads, the form must include a policy, signed with an access key, that restricts its
 * contents.
 */

import { pathOfObject } from '../../drive/index.js'
import { requestBody } from '../http/body.js'
import type { HttpCall } from '../http/http.js'
import { aclOfObject } from './acl.js'
import { headerValueOf } from './amz-headers.js'
import { bucketOf } from './bucket-operations.js'
import { parseCredential } from './claim.js'
import { errorWith, invalidArgument, type S3Error } from './errors.js'
import { type FormStart, readFormStart } from './form-body.js'
import { lockOfNew } from './lock-operations.js'
import { ObjectBody } from './object-body.js'
import { objectMetadataIn } from './object-headers.js'
import { checkKey, PUT_BYTES_MAX, sumsOf } from './object-operations.js'
import { checkPolicy } from './post-policy.js'
import { locationOf, type S3Request, sendEmpty, sendXml, xmlOf } from './request.js'
import { ALGORITHM, type Claim, constantTimeEqual, hmac, TIME, UNSIGNED } from './signature.js'
import { signatureV2 } from './signature-v2.js'
import { tagsOfTagging } from './tags.js'
import { rejectUnsupportedHeaders } from './unsupported.js'
import { setCreatedVersionHeader } from './version-operations.js'

/** Matches the form fields that are equivalent to PutObject headers. */
const HEADERS =
  /^(content-(type|disposition|encoding|language|md5)|cache-control|expires|x-amz-(acl|meta-.+|tagging|storage-class|object-lock-.+|checksum-.+|website-redirect-location))$/

const SIGNING = ['x-amz-algorithm', 'x-amz-credential', 'x-amz-date', 'policy', 'x-amz-signature']
const SIGNING_V2 = ['awsaccesskeyid', 'signature', 'policy']

export interface PostForm extends FormStart {
  /** Stops reading the request body, which releases the connection. */
  end(): Promise<void>
}

/**
 * Checks whether the request is a form upload: a `multipart/form-data` POST to a path with at most
 * one segment.
 */
export function isPostForm({ request, path }: HttpCall): boolean {
  const { 'content-type': type = '' } = request.headers
  return (
    request.method === 'POST' && /^\/[^/]*\/?$/.test(path) && /^multipart\/form-data/i.test(type)
  )
}

/** Reads a form's fields up to the start of its file. The caller must call `end` on the result. */
export async function readForm({ request }: HttpCall): Promise<PostForm> {
  const source = requestBody(request)
  try {
    const form = await readFormStart(source, `${request.headers['content-type']}`)
    return { ...form, end: async () => void (await source.return()) }
  } catch (error) {
    await source.return()
    throw error
  }
}

/** Checks whether the form uses Signature Version 2. */
export function isFormV2({ fields }: PostForm): boolean {
  return !fields.has('x-amz-algorithm') && (fields.has('awsaccesskeyid') || fields.has('signature'))
}

/** Checks whether the form has any signature or policy field. A form without them is anonymous. */
export function isSignedForm({ fields }: PostForm): boolean {
  return [...SIGNING, ...SIGNING_V2].some((name) => fields.has(name))
}

/**
 * Returns the access key ID and scope that the form claims to be signed with. The scope is empty
 * for Signature Version 2.
 * @throws S3Error if a signature field is missing or malformed
 */
export function claimOfForm(form: PostForm): Pick<Claim, 'accessKeyId' | 'scope'> {
  const { fields } = form
  const needed = isFormV2(form) ? SIGNING_V2 : SIGNING
  const missing = needed.find((name) => !fields.has(name))
  if (missing !== undefined) throw missingField(missing)
  if (isFormV2(form)) return { accessKeyId: fields.get('awsaccesskeyid')!, scope: '' }
  const [algorithm = '', credential = '', date = ''] = SIGNING.map((name) => fields.get(name))
  if (algorithm !== ALGORITHM) {
    throw invalidArgument('X-Amz-Algorithm', algorithm, `Only ${ALGORITHM} is supported`)
  }
  if (!TIME.test(date)) {
    throw invalidArgument('X-Amz-Date', date, 'X-Amz-Date must be formated via ISO8601 Long format')
  }
  return parseCredential(credential, (why) => invalidArgument('x-amz-credential', credential, why))
}

function missingField(name: string): S3Error {
  const why = `Bucket POST must contain a field named '${name}'.  If it is specified, please check the order of the fields.`
  return invalidArgument(name, '', why)
}

/**
 * Verifies the signature of a form's policy.
 * @throws S3Error SignatureDoesNotMatch if the policy was not signed with this key
 */
export function verifyForm(
  form: PostForm,
  { id: accessKeyId, secret }: { id: string; secret: string },
  signingKey: Uint8Array,
): void {
  const policy = form.fields.get('policy')!
  const [signature, expected] = isFormV2(form)
    ? [form.fields.get('signature')!, signatureV2(secret, policy)]
    : [form.fields.get('x-amz-signature')!, hmac(signingKey, policy).toString('hex')]
  if (constantTimeEqual(expected, signature)) return
  throw errorWith('SignatureDoesNotMatch', {
    AWSAccessKeyId: accessKeyId,
    StringToSign: policy,
    SignatureProvided: signature,
    StringToSignBytes: Buffer.from(policy)
      .toString('hex')
      .replace(/..(?!$)/g, '$& '),
  })
}

/**
 * Implements PostObject. It checks the form against its policy, stores the file, and responds with
 * the redirect or status that the form asks for.
 */
export async function postObject(request: S3Request, form: PostForm): Promise<void> {
  const { buckets, bucket, call, http, publicCalls } = request
  const { fileName, file } = form
  const fields = new Map([...form.fields, ['bucket', bucket]])
  const key = (fields.get('key') ?? '').replace(/\$\{filename\}/g, () => fileName)
  // As on AWS, the policy applies to the final key, after `${filename}` has been substituted.
  if (fields.has('key')) fields.set('key', key)
  const size = isSignedForm(form)
    ? checkPolicy(fields.get('policy')!, fields, request.clock.now())
    : { bytesMin: 0, bytesMax: PUT_BYTES_MAX }
  if (key === '') throw missingField('key')
  checkKey(key)
  const { headers } = http.request
  const sent = { ...headers }
  useFields(headers, fields)
  const tagging = fields.get('tagging')
  const action = tagging === undefined ? 'PutObject' : undefined
  await publicCalls.authorise(request, { action, keys: [key], paths: [pathOfObject(bucket, key)] })
  await bucketOf(request)
  const tags = tagging !== undefined && { tags: tagsOfTagging(await xmlOf(tagging, 'Tagging')) }
  const described = { ...objectMetadataIn(request), ...tags, ...(await lockOfNew(request)) }
  const signing = { ...request.signing, claim: { ...request.signing.claim, payload: UNSIGNED } }
  const body = new ObjectBody(
    limited(file, size),
    { ...headers, 'transfer-encoding': 'x' },
    { signing, hashes: request.hashes },
  )
  const acl = await aclOfObject({ ...request, key })
  let etag = ''
  const details = () => {
    const sums = sumsOf(body)
    etag = sums.etag
    return { ...described, ...acl, ...sums }
  }
  const version = await buckets.put(bucket, key, publicCalls.limitUpload(call, body), {
    ...call.options,
    details,
  })
  Object.assign(headers, sent)
  await setCreatedVersionHeader(request, version)
  answer(request, fields, { key, etag })
}

/**
 * Replaces the request headers with the equivalent form fields, because the original headers
 * describe the form rather than the object.
 * @throws S3Error if a field is invalid or asks for an unsupported feature
 */
function useFields(
  headers: HttpCall['request']['headers'],
  fields: ReadonlyMap<string, string>,
): void {
  for (const name of Object.keys(headers)) {
    if (HEADERS.test(name) || name === 'content-length') delete headers[name]
  }
  const named = [...fields].map(([name, value]): [string, string] => [
    name === 'acl' ? 'x-amz-acl' : name,
    value,
  ])
  rejectUnsupportedHeaders('PutObject', named)
  for (const [name, value] of named) {
    if (HEADERS.test(name)) headers[name] = headerValueOf(name, value)
  }
}

async function* limited(
  file: AsyncIterable<Uint8Array>,
  { bytesMin, bytesMax }: { bytesMin: number; bytesMax: number },
): AsyncGenerator<Uint8Array> {
  const MaxSizeAllowed = Math.min(bytesMax, PUT_BYTES_MAX)
  let bytes = 0
  for await (const piece of file) {
    bytes += piece.byteLength
    if (bytes > MaxSizeAllowed)
      throw errorWith('EntityTooLarge', { ProposedSize: bytes, MaxSizeAllowed })
    yield piece
  }
  if (bytes < bytesMin)
    throw errorWith('EntityTooSmall', { ProposedSize: bytes, MinSizeAllowed: bytesMin })
}

function answer(
  request: S3Request,
  fields: ReadonlyMap<string, string>,
  { key, etag }: { key: string; etag: string },
): void {
  const { bucket, http } = request
  const { response } = http
  const location = locationOf(request, key)
  response.setHeader('etag', `"${etag}"`)
  const redirect = fields.get('success_action_redirect') ?? fields.get('redirect') ?? ''
  if (/^https?:\/\//i.test(redirect) && URL.canParse(redirect)) {
    const target = new URL(redirect)
    for (const [name, value] of Object.entries({ bucket, key, etag: `"${etag}"` })) {
      target.searchParams.set(name, value)
    }
    response.setHeader('location', target.href)
    sendEmpty(request, 303)
    return
  }
  response.setHeader('location', location)
  const status = fields.get('success_action_status')
  if (status === '201') {
    const result = { Location: location, Bucket: bucket, Key: key, ETag: `"${etag}"` }
    sendXml(request, 'PostResponse', result, 201)
  } else sendEmpty(request, status === '200' ? 200 : 204)
}
