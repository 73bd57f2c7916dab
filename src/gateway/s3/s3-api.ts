/**
 * The entry point of the S3 API. It recognises S3 requests, authenticates them, and builds the
 * `Route` through which the HTTP server runs each one, so S3 calls get the same admission control,
 * memory limits and audit log as all other calls.
 *
 * S3 can share a port with the node's API and the web app, and a bucket name can collide with their
 * paths. Requests are therefore recognised mainly by their signature, form encoding or host name.
 * Other unsigned requests are only considered if no other route matches. A request by the web app
 * for one of its own scripts is never treated as S3, because an object served in its place would
 * run with the user's session.
 *
 * A route is built per request, because it carries state: the signing key found during
 * authentication is needed later to verify a chunked body. Building a route never throws. An
 * invalid request gets a route that fails, so that the error is sent in S3's format.
 *
 * Signature Version 4 is always accepted, and Version 2 if it is enabled. A request without a
 * signature runs as an anonymous caller. Paths are authorised in the handler rather than by the
 * route, because the decision may depend on the bucket policy; see `PublicCalls`.
 *
 * Derived signing keys are cached, but permissions are not, so changes to a user take effect on the
 * next request. Short secrets could be guessed, so failed signatures for them are rate limited like
 * passwords.
 */

import { raceSignal, withDeadline } from '../../base/index.js'
import { BUCKET_NAME, pathOfObject } from '../../drive/index.js'
import {
  type AccessDirectory,
  rightsOfS3Key,
  type S3Keys,
  type S3KeyWithSecret,
} from '../../metadata/index.js'
import type { LoginLimits } from '../access/login-limits.js'
import {
  ANONYMOUS_READER,
  ANONYMOUS_WRITER,
  NOBODY,
  type Principal,
  principalOfKey,
} from '../access/principal.js'
import type { HttpCall } from '../http/http.js'
import { splitOnce } from '../http/split-once.js'
import { LISTING_BYTES, UPLOAD_BYTES, xmlBytes } from '../limits/budget.js'
import type { Route } from '../routes/routes.js'
import { addPresigned, joinRepeated } from './amz-headers.js'
import { checkOwner } from './bucket-operations.js'
import { claimOf } from './claim.js'
import { allowOrigin } from './cors.js'
import { errorWith, S3Error, sendS3Error } from './errors.js'
import type { BodySigning } from './object-body.js'
import { copySourceOf } from './object-operations.js'
import { operationOf } from './operations.js'
import {
  claimOfForm,
  isFormV2,
  isPostForm,
  isSignedForm,
  type PostForm,
  postObject,
  readForm,
  verifyForm,
} from './post-object.js'
import { PublicCalls, type Wanted } from './public-calls.js'
import {
  type ObjectAddress,
  type S3Components,
  type S3Operation,
  type S3Request,
  targetOf,
} from './request.js'
import {
  ALGORITHM,
  type Claim,
  isSigned,
  type SignedRequest,
  signingKeyOf,
  UNSIGNED,
  verify,
} from './signature.js'
import { claimOfV2, verifyV2 } from './signature-v2.js'
import { VirtualHosts, type VirtualHostsInit } from './virtual-hosts.js'

export interface S3ApiComponents extends S3Components {
  s3Keys: Pick<S3Keys, 'find'>
  people: Pick<AccessDirectory, 'user'>
  limits: LoginLimits
  isPublicBucket(name: string): boolean
}

export interface S3ApiInit extends VirtualHostsInit {
  allowsStaleReads: boolean
  allowsSignatureV2: boolean
}

/**
 * Minimum length, in characters, at which an S3 secret is considered unguessable. The access key in
 * the settings may have a shorter secret, which was probably chosen by hand.
 */
const UNGUESSABLE_CHARACTERS = 24

/** Timeout for receiving the fields of a form, which arrive before the sender is authenticated. */
const FORM_MS = 30_000

/**
 * The signing key most recently derived from an access key, with the scope that it is valid for.
 */
interface KnownKey {
  scope: string
  signingKey: Buffer
}

/** Recognises and authenticates S3 requests, and creates the route for each one. */
export class S3Api {
  readonly #components: S3ApiComponents
  readonly #allowsStaleReads: boolean
  readonly #allowsSignatureV2: boolean
  readonly #hosts: VirtualHosts
  readonly #publicCalls: PublicCalls
  readonly #known = new WeakMap<S3KeyWithSecret, KnownKey>()

  constructor(components: S3ApiComponents, init: S3ApiInit) {
    this.#allowsStaleReads = init.allowsStaleReads
    this.#allowsSignatureV2 = init.allowsSignatureV2
    this.#hosts = new VirtualHosts(init)
    this.#components = components
    this.#publicCalls = new PublicCalls(components)
  }

  /** Checks whether a request on the node's API port comes from an S3 client. */
  accepts(http: HttpCall): boolean {
    if (isScriptOfOwnPage(http)) return false
    return isSigned(signedPartOf(http)) || isPostForm(http) || this.#hosts.isBucketHost(http)
  }

  /**
   * Checks whether a request that matches no API route should be treated as an anonymous S3
   * request. This applies to public buckets, and also to API clients that request an object or
   * listing from any other bucket, so that they get S3 errors.
   */
  acceptsUnknown(http: HttpCall): boolean {
    const { path, query } = http
    const { headers } = http.request
    const [, bucket = '', key] = path.split('/')
    if (headers.authorization || !BUCKET_NAME.test(bucket)) return false
    if (isScriptOfOwnPage(http)) return false
    if (this.#components.isPublicBucket(bucket)) return true
    const mayBeForWebApp = headers.accept?.includes('text/html') || bucket === 'assets'
    return !mayBeForWebApp && (key !== undefined || query.size > 0)
  }

  /**
   * Returns the route for an S3 request. For an invalid request, it returns a route that responds
   * with an error.
   */
  routeOf(http: HttpCall): Route {
    joinRepeated(http.request)
    // This excludes the headers that `addPresigned` adds, because Signature Version 4 covers them
    // as query parameters.
    const signed = signedPartOf(http)
    if (http.query.size > 0) signed.headers = { ...signed.headers }
    const refusal = this.#hosts.refusalOf(http)
    if (refusal !== undefined) return this.#failing(signed, refusal, 'probe')
    try {
      addPresigned(http)
      const target = targetOf(this.#hosts.pathOf(http))
      const isForBucket = target.bucket !== '' && target.key === ''
      if (isForBucket && isPostForm(http)) return this.#formRoute(target)
      return this.#route(signed, target, operationOf(http, target))
    } catch (error) {
      // The error reveals nothing about the cluster, so an unsigned request may see it too.
      return this.#failing(signed, error, isSigned(signed) ? 'read' : 'probe')
    }
  }

  #failing(signed: SignedRequest, error: unknown, verb: S3Operation['verb']): Route {
    const run = () => Promise.reject(error)
    const unknown: S3Operation = { name: 'Unknown', method: '*', on: 'service', verb, run }
    return this.#route(signed, { bucket: '', key: '' }, unknown)
  }

  #route(signed: SignedRequest, target: ObjectAddress, operation: S3Operation): Route {
    const { name, verb, audit, run, method } = operation
    const { requestBytes, answerBytes } = memoryOf(name)
    let signing: BodySigning | undefined
    return {
      method,
      path: '*',
      name: `S3/${name}`,
      verb,
      audit,
      asksForBody: true,
      requestBytes,
      answerBytes,
      staleReads: this.#allowsStaleReads ? 'always' : 'never',
      authenticate: async (http) => {
        if (verb === 'probe') return NOBODY
        if (!signed.headers.authorization && !isSigned(signed)) {
          signing = unsigned('', http.request.headers['x-amz-content-sha256'])
          return verb === 'read' ? ANONYMOUS_READER : ANONYMOUS_WRITER
        }
        const { principal, claim, signingKey } = await this.#authenticate(http, signed)
        signing = { claim, signingKey }
        return principal
      },
      // Permissions may depend on the bucket policy, which the handler reads.
      paths: () => [],
      handler: async (http, call) => {
        const publicCalls = this.#publicCalls
        const request = this.#requestOf(http, call, target, signing!)
        if (verb === 'probe') return run(request)
        try {
          if (http.request.headers.origin !== undefined) {
            await allowOrigin(request, http.request.method ?? '')
          }
          if (this.#hosts.mayBeBucketHost(http)) await this.#hosts.checkBucket(request)
          // DeleteObjects authorises itself, because its keys are in the request body.
          if (name !== 'DeleteObjects') {
            await publicCalls.authorise(request, wantedBy(operation, target, http))
          }
          checkOwner(request)
          await run(request)
        } finally {
          publicCalls.leave(call)
        }
      },
      sendError: sendS3Error,
    }
  }

  #requestOf(
    http: HttpCall,
    call: S3Request['call'],
    { bucket, key }: ObjectAddress,
    signing: BodySigning,
  ): S3Request {
    const { clock, buckets, transfer, hashes } = this.#components
    const publicCalls = this.#publicCalls
    return { http, call, bucket, key, signing, publicCalls, clock, buckets, transfer, hashes }
  }

  /**
   * Returns the route for a form upload. The signature is in the form, so the fields are read
   * during authentication.
   */
  #formRoute(target: ObjectAddress): Route {
    let form: PostForm
    let accessKeyId = ''
    return {
      method: 'POST',
      path: '*',
      name: 'S3/PostObject',
      admission: 'twice',
      verb: 'write',
      authenticate: async (http) => {
        form = await withDeadline(FORM_MS, 'fields of a form', (signal) =>
          raceSignal(readForm(http), signal),
        )
        if (!isSignedForm(form)) return ANONYMOUS_WRITER
        if (isFormV2(form)) this.#checkV2Allowed()
        const claim = claimOfForm(form)
        const key = await this.#findKey(claim.accessKeyId)
        const signingKey = this.#signingKeyFor(key, claim)
        accessKeyId = claim.accessKeyId
        this.#limited(key, http, () => verifyForm(form, key, signingKey))
        return this.#principalOf(key)
      },
      // The object key is a form field, so the operation checks the permissions itself.
      paths: () => [],
      handler: async (http, call) => {
        const publicCalls = this.#publicCalls
        const request = this.#requestOf(http, call, target, unsigned(accessKeyId))
        try {
          if (http.request.headers.origin !== undefined) await allowOrigin(request, 'POST')
          await this.#hosts.checkBucket(request)
          await postObject(request, form)
        } finally {
          publicCalls.leave(call)
          await form.end()
        }
      },
      sendError: sendS3Error,
    }
  }

  /**
   * Verifies the request's signature, and returns the caller and the data needed to verify the
   * body.
   * @throws S3Error if the signature is invalid
   */
  async #authenticate(
    http: HttpCall,
    request: SignedRequest,
  ): Promise<BodySigning & { principal: Principal }> {
    const { clock } = this.#components
    const v2 = claimOfV2(request)
    if (v2 === undefined) {
      const claim = claimOf(request)
      const key = await this.#findKey(claim.accessKeyId)
      const signingKey = this.#signingKeyFor(key, claim)
      this.#limited(key, http, () => verify(request, claim, signingKey, clock.now()))
      return { principal: this.#principalOf(key), claim, signingKey }
    }
    this.#checkV2Allowed()
    const key = await this.#findKey(v2.accessKeyId)
    const { headers } = http.request
    const signed = { ...request, path: this.#hosts.pathOf(http), headers }
    this.#limited(key, http, () => verifyV2(signed, v2, key.secret, clock.now()))
    const payload = `${headers['x-amz-content-sha256'] ?? UNSIGNED}`
    const claim = { ...v2, time: '', scope: '', payload }
    const signingKey = this.#signingKeyFor(key, claim)
    return { principal: this.#principalOf(key), claim, signingKey }
  }

  /**
   * Runs a signature check. If the secret is short, failures are rate limited like password
   * attempts. An expired URL doesn't count as a guess.
   */
  #limited({ id, secret }: S3KeyWithSecret, { sender }: HttpCall, check: () => void): void {
    const isShort = secret.length < UNGUESSABLE_CHARACTERS
    const { limits } = this.#components
    const admitted = isShort ? limits.admit(`s3 key ${id}`, sender.address) : undefined
    try {
      check()
    } catch (error) {
      const isGuess = error instanceof S3Error && error.s3Code === 'SignatureDoesNotMatch'
      if (isShort && isGuess) limits.attempt(`s3 key ${id}`, sender.address)
      throw error
    }
    admitted?.succeeded()
  }

  /** Throws an S3Error if Signature Version 2 is disabled. */
  #checkV2Allowed(): void {
    if (this.#allowsSignatureV2) return
    throw new S3Error(
      'InvalidRequest',
      `The authorization mechanism you have provided is not supported. Please use ${ALGORITHM}.`,
      { fields: { Hint: 'The s3.signature_v2 setting is disabled on this node.' } },
    )
  }

  /**
   * Looks up an access key by its ID.
   * @throws S3Error InvalidAccessKeyId if it doesn't exist
   */
  async #findKey(id: string): Promise<S3KeyWithSecret> {
    const key = await this.#components.s3Keys.find(id)
    if (key === undefined) throw errorWith('InvalidAccessKeyId', { AWSAccessKeyId: id })
    return key
  }

  #signingKeyFor(key: S3KeyWithSecret, { scope }: Pick<Claim, 'scope'>): Buffer {
    const known = this.#known.get(key)
    if (known?.scope === scope) return known.signingKey
    const signingKey = signingKeyOf(key.secret, scope)
    this.#known.set(key, { scope, signingKey })
    return signingKey
  }

  /**
   * Returns the principal for an access key. The result is not cached, because the permissions of a
   * user's key follow those of the user.
   * @throws S3Error InvalidAccessKeyId if the key no longer grants any access
   */
  #principalOf(key: S3KeyWithSecret): Principal {
    const { id, user, createdAtMs } = key
    const rights = rightsOfS3Key(key, (name) => this.#components.people.user(name))
    if (rights === undefined) throw errorWith('InvalidAccessKeyId', { AWSAccessKeyId: id })
    // The key from the settings has no stored record.
    const credential = createdAtMs === 0 ? undefined : { kind: 's3Key' as const, id, version: 0 }
    const name = user === undefined ? `s3 key ${id}` : `${user} (s3 key ${id})`
    return principalOfKey({ name, user, credential }, rights)
  }
}

/**
 * Checks whether a same-origin page is loading a script or worker. The web app trusts scripts from
 * its own origin, so an object must never be served as one, even if it is public or presigned.
 */
function isScriptOfOwnPage({ request: { headers } }: HttpCall): boolean {
  const isOwn = headers['sec-fetch-site'] === 'same-origin'
  return isOwn && /script|work/.test(String(headers['sec-fetch-dest']))
}

function memoryOf(operation: string): Pick<Route, 'requestBytes' | 'answerBytes'> {
  if (operation === 'PutObject') return {}
  if (operation.startsWith('List')) return { answerBytes: LISTING_BYTES }
  // These operations may store data that is not part of their request body.
  if (operation === 'CopyObject') return { requestBytes: () => UPLOAD_BYTES }
  if (operation === 'UploadPart')
    return { requestBytes: (bytes) => Math.min(bytes || UPLOAD_BYTES, UPLOAD_BYTES) }
  if (operation === 'CompleteMultipartUpload')
    return { requestBytes: (bytes) => UPLOAD_BYTES + xmlBytes(bytes) }
  return { requestBytes: xmlBytes }
}

/** Returns placeholder signing data for a body that is not covered by a signature. */
function unsigned(accessKeyId: string, payload: unknown = UNSIGNED): BodySigning {
  const claim = { accessKeyId, time: '', scope: '', signature: '', payload: `${payload}` }
  return { claim, signingKey: new Uint8Array(0) }
}

function signedPartOf({ request, path }: HttpCall): SignedRequest {
  const [, search = ''] = splitOnce(request.url ?? '', '?')
  return { method: request.method ?? '', path, search, headers: request.headers }
}

function wantedBy(operation: S3Operation, target: ObjectAddress, http: HttpCall): Wanted {
  const { name, on, action } = operation
  const prefix = name.startsWith('List') ? (http.query.get('prefix') ?? '') : ''
  const keys = [on === 'object' ? target.key : prefix]
  const paths = pathsOf(operation, target, http)
  // A change of a bucket, such as a lifecycle rule, affects all of its objects.
  return { action, keys, paths, sources: sourcesOf(http), isRecursive: on === 'bucket' }
}

/**
 * Operations that only require the bucket to be visible. CreateBucket checks for additional
 * permissions if the bucket doesn't exist yet.
 */
const SEEING = ['HeadBucket', 'GetBucketLocation', 'CreateBucket']

/**
 * Returns the paths that a request reads or changes. The list is empty if the request only needs to
 * see the bucket.
 */
function pathsOf(
  { on, name }: S3Operation,
  { bucket, key }: ObjectAddress,
  http: HttpCall,
): string[] {
  if (on === 'service' || SEEING.includes(name)) return []
  const prefix = name.startsWith('ListObject') ? (http.query.get('prefix') ?? '') : ''
  return [pathOfObject(bucket, key || prefix.slice(0, prefix.lastIndexOf('/') + 1))]
}

/** Returns the path of the object that a request copies, if there is one. */
function sourcesOf(http: HttpCall): string[] {
  if (http.request.headers['x-amz-copy-source'] === undefined) return []
  try {
    const from = copySourceOf({ http })
    return [pathOfObject(from.bucket, from.key)]
  } catch {
    // The operation parses the source in the same way, and will reject it.
    return []
  }
}
