/**
 * Stores a vault in a bucket of any S3-compatible service, using the AWS SDK.
 *
 * The most important job of this file is to classify errors, because the vault's safety depends on
 * it. A read fails with DATA_LOSS only if the store says that the object is gone or too short. Any
 * other rejection of a read, such as an exceeded download limit or an archived object, is
 * READ_REFUSED. Network errors, timeouts and most 5xx responses are UNAVAILABLE. Listings include
 * all object versions where the store allows it, so an object that an attacker has overwritten or
 * hidden behind a delete marker can still be read.
 *
 * The SDK's own retries are disabled, because it can't resend a stream. Every request goes through
 * `#send`, which retries quickly a few times, and then leaves longer outages to `RetryPolicy`.
 * Requests have an idle timeout instead of a deadline, because a pack can take minutes on a slow
 * connection. An interrupted download resumes where it stopped. Every attempt is counted, because
 * providers charge for requests and bytes.
 *
 * S3 implementations differ, so the store adapts to their responses. It learns the bucket's region,
 * whether versions are kept and can be listed, and the offset of the server's clock. Lock times are
 * based on that clock, so that a wrong local clock can't lock objects for years.
 */
import { createHash } from 'node:crypto'
import { Readable } from 'node:stream'
import { finished } from 'node:stream/promises'
import {
  type BucketLocationConstraint,
  CreateBucketCommand,
  DeleteObjectCommand,
  GetObjectCommand,
  GetObjectRetentionCommand,
  ListObjectsV2Command,
  ListObjectVersionsCommand,
  type ObjectVersion,
  PutObjectCommand,
  PutObjectRetentionCommand,
  S3Client,
  type S3ServiceException,
} from '@aws-sdk/client-s3'
import {
  type AbortOptions,
  BandwidthLimit,
  childController,
  DpsError,
  delay,
  raceSignal,
  toDpsError,
  yieldEvery,
} from '../../base/index.js'
import { IDLE_TIMEOUT_MS, idleTimeout, type OnProgress } from './idle-timeout.js'
import { RetryPolicy } from './retry-policy.js'
import {
  type CountTraffic,
  type DeletingStore,
  isRefusal,
  type NewObject,
  type ObjectPutOptions,
  type ObjectRef,
  refusal,
  type StoreCreateOptions,
  type StoredVersion,
  StoreFullError,
  type VaultAddress,
  type VaultLogin,
} from './store.js'

export interface S3StoreInit extends VaultAddress {
  login: VaultLogin
  count?: CountTraffic | undefined
  bucket: string
  /** The prefix of all object keys. It is either empty or ends with a slash. */
  prefix: string
}

/**
 * The delays before the quick retries that every request gets. Requests of a long-running job are
 * then retried further by {@link RetryPolicy}.
 */
const RETRIES_MS = [100, 500, 2_000]
const DEFAULT_REGION = 'us-east-1'
/**
 * Number of pieces of an object to hash before yielding to the event loop. This takes about two
 * milliseconds.
 */
const TURN_PIECES = 16
/**
 * Matches the error codes with which MinIO, Ceph, dps-node and others report a full store or
 * bucket.
 */
const FULL = /Quota|StorageFull|InsufficientStorage|InsufficientCapacity|QUOTA_EXCEEDED|DISK_FULL/
/**
 * Matches Garage's message for a full bucket. Its error code is AccessDenied, the same as for wrong
 * credentials.
 */
const FULL_MESSAGE = /quota is reached/

/**
 * Sends one request. It reports progress by calling `moved` with the size of each piece of the
 * request or response body.
 */
type Attempt<T> = (options: { abortSignal: AbortSignal }, moved: OnProgress) => Promise<T>

interface SendOptions extends AbortOptions {
  /** True if the request needs the right to write to the vault. See `LongJob.checkMayWrite`. */
  isWrite?: boolean
  /**
   * Whether the traffic statistics count this as a write request.
   *
   * @default `isWrite`
   */
  isChange?: boolean
}

/**
 * An object store that keeps a vault under a key prefix in an S3 bucket, with support for versions
 * and Object Lock.
 */
export class S3Store implements DeletingStore {
  readonly patience = new RetryPolicy()
  hidesVersions = false
  readonly #init: S3StoreInit
  readonly #client: S3Client
  #region: string
  #clockAheadMs = 0
  /**
   * True once the store has rejected the version id `null`. Without versioning, versitygw 1.8 lists
   * that id but rejects it in other requests.
   */
  #refusesNullVersion = false
  /**
   * Whether the bucket may be versioned. Once an upload shows that it is not, later uploads skip
   * the costly Content-MD5 header. AWS requires that header only with Object Lock, which implies
   * versioning.
   */
  #mayKeepVersions = true

  constructor(init: S3StoreInit) {
    const { endpoint, region, ca, login } = init
    this.#init = init
    this.#region = region || DEFAULT_REGION
    // Suppress a warning about future SDK versions, because users can't update the bundled SDK.
    process.env.AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED = 'true'
    this.#client = new S3Client({
      ...(endpoint !== '' && { endpoint, forcePathStyle: true }),
      // Ignore the environment's AWS settings, so that all members reach the same store.
      ignoreConfiguredEndpointUrls: true,
      useFipsEndpoint: false,
      useDualstackEndpoint: false,
      defaultsMode: 'legacy',
      region: async () => this.#region,
      credentials: { ...login },
      // The SDK can't resend a stream, so `#send` handles all retries.
      maxAttempts: 1,
      logger: { debug() {}, info() {}, warn() {}, error() {} },
      // Not all stores support these checksums. The signature already covers the SHA-256 of each
      // upload.
      requestChecksumCalculation: 'WHEN_REQUIRED',
      responseChecksumValidation: 'WHEN_REQUIRED',
      requestHandler: { ...(ca !== '' && { httpsAgent: { ca, keepAlive: true } }) },
    })
    this.#client.middlewareStack.add(
      (next) => async (args) => {
        const result = await next(args)
        const dateMs = Date.parse(headersOf(result.response).date ?? '')
        if (dateMs > 0) this.#clockAheadMs = dateMs - Date.now()
        return result
      },
      { step: 'deserialize' },
    )
  }

  /**
   * Creates the bucket if it doesn't exist, with Object Lock enabled if `isLocked` is set.
   *
   * @throws NOT_FOUND if the bucket doesn't exist and `needsBucket` is set
   */
  async create({ isLocked, needsBucket, ...options }: StoreCreateOptions): Promise<void> {
    const { bucket: Bucket, prefix: Prefix, endpoint } = this.#init
    const probe = new ListObjectsV2Command({ Bucket, Prefix, MaxKeys: 1 })
    try {
      await this.#send((call) => this.#client.send(probe, call), options)
    } catch (error) {
      if (answerOf(error).name !== 'NoSuchBucket') throw error
      if (needsBucket) {
        throw new DpsError('NOT_FOUND', `there is no bucket '${Bucket}' at ${endpoint || 'AWS'}`, {
          cause: error,
          hint: 'check its name, or create it',
        })
      }
      const LocationConstraint = this.#region as BucketLocationConstraint
      const isElsewhere = endpoint === '' && this.#region !== DEFAULT_REGION
      const create = new CreateBucketCommand({
        Bucket,
        ...(isLocked && { ObjectLockEnabledForBucket: true }),
        ...(isElsewhere && { CreateBucketConfiguration: { LocationConstraint } }),
      })
      await this.#send((call) => this.#client.send(create, call), options)
    }
  }

  /**
   * Lists all object versions under a prefix, oldest first. If the store can't list versions, it
   * lists only the current objects.
   */
  async list(folder: string, options: AbortOptions): Promise<StoredVersion[]> {
    const { bucket, prefix } = this.#init
    const where = { Bucket: bucket, Prefix: prefix + folder }
    const listed = await this.#versions(where, options).catch((error) => {
      // Garage doesn't support versions, and an access key may not have permission to list them.
      const status = answerOf(error).$metadata?.httpStatusCode ?? 0
      if (![400, 403, 405, 501].includes(status)) throw error
      this.hidesVersions = status === 403
      return this.#objects(where, options)
    })
    const versions = listed.map(({ Key = '', VersionId, Size = 0, LastModified }) => ({
      name: Key.slice(prefix.length),
      versionId: VersionId || undefined,
      sizeBytes: Size,
      storedAtMs: LastModified?.getTime() ?? 0,
    }))
    // Stores list the newest version first, so reversing the list breaks ties within the same
    // second.
    return versions.reverse().sort((a, b) => a.storedAtMs - b.storedAtMs)
  }

  async #versions(where: { Bucket: string; Prefix: string }, options: AbortOptions) {
    const found: ObjectVersion[] = []
    for (let next = {}; ; ) {
      const command = () => new ListObjectVersionsCommand({ ...where, ...next })
      const page = await this.#send(
        (call, moved) => this.#client.send(watched(command(), moved), call),
        options,
      )
      this.hidesVersions = false
      found.push(...(page.Versions ?? []))
      if (!page.IsTruncated) return found
      next = this.#advanced(next, {
        KeyMarker: page.NextKeyMarker,
        VersionIdMarker: page.NextVersionIdMarker || undefined,
      })
    }
  }

  async #objects(where: { Bucket: string; Prefix: string }, options: AbortOptions) {
    const found: ObjectVersion[] = []
    for (let next = {}; ; ) {
      const command = () => new ListObjectsV2Command({ ...where, ...next })
      const page = await this.#send(
        (call, moved) => this.#client.send(watched(command(), moved), call),
        options,
      )
      found.push(...(page.Contents ?? []).map(({ StorageClass: _, ...object }) => object))
      if (!page.IsTruncated) return found
      next = this.#advanced(next, { ContinuationToken: page.NextContinuationToken })
    }
  }

  #advanced(before: object, next: object): object {
    if (JSON.stringify(before) !== JSON.stringify(next)) return next
    throw new DpsError(
      'UNAVAILABLE',
      `the listing of ${this.#init.location} keeps returning the same page`,
    )
  }

  /** Looks up one object by requesting its first byte. Returns undefined if it doesn't exist. */
  async find(name: string, options: AbortOptions): Promise<StoredVersion | undefined> {
    // Use GET instead of HEAD, because HEAD errors have no message.
    const command = new GetObjectCommand({ ...this.#named({ name }), Range: 'bytes=0-0' })
    const attempt: Attempt<StoredVersion> = async (call) => {
      const answer = await this.#client.send(command, call)
      for await (const piece of answer.Body as AsyncIterable<Buffer>) if (piece.length > 1) break
      return {
        name,
        versionId: answer.VersionId,
        sizeBytes: objectBytesOf(answer) ?? answer.ContentLength ?? 0,
        storedAtMs: answer.LastModified?.getTime() ?? 0,
      }
    }
    try {
      return await this.#send(attempt, options)
    } catch (cause) {
      if (toDpsError(cause).code === 'UNAVAILABLE') throw cause
      // The object may still exist if it is empty, archived, or hidden by a delete marker.
      const listed = (await this.list(name, options)).find((each) => each.name === name)
      if (listed !== undefined || isGone(cause)) return listed
      if (isDenied(cause) && (await this.#deniesMissing(options))) return undefined
      throw this.#readError(name, cause)
    }
  }

  /**
   * Checks whether the store responds with AccessDenied for keys that don't exist. AWS does that if
   * the credentials can't list the whole bucket.
   */
  #deniesMissing(options: AbortOptions): Promise<boolean> {
    const command = new GetObjectCommand({ ...this.#named({ name: 'none' }), Range: 'bytes=0-0' })
    return this.#send((call) => this.#client.send(command, call), options).then(
      () => false,
      isDenied,
    )
  }

  /**
   * Downloads a byte range of an object, and resumes the download if the connection drops.
   *
   * @throws DATA_LOSS if the object is missing or too short, or READ_REFUSED if the store withholds
   *   it
   */
  async read(
    object: ObjectRef,
    start: number,
    end: number,
    options: AbortOptions,
  ): Promise<Buffer> {
    const bytes = Buffer.allocUnsafe(end - start)
    /**
     * The number of bytes received so far. After a dropped connection, the next request asks only
     * for the rest.
     */
    let filled = 0
    const attempt: Attempt<void> = async (call, moved) => {
      const from = filled
      const Range = `bytes=${start + from}-${end - 1}`
      const command = new GetObjectCommand({ ...this.#named(object), Range })
      const answer = await this.#client.send(command, call)
      const body = answer.Body as Readable
      // Keep a partial response only if its length matches. Part of a different body, such as a
      // proxy's error page, would later be mistaken for corruption.
      const isRange = answer.ContentLength === bytes.length - from
      let at = from
      body.on('data', (piece: Buffer) => {
        if (call.abortSignal.aborted || at > bytes.length) return
        piece.copy(bytes, at)
        at += piece.length
        if (isRange) filled = at
        if (at > bytes.length) body.destroy()
        moved(piece.length)
      })
      const cut = await finished(body).catch((error: Error) => error)
      if (!cut && at === bytes.length) filled = at
      if (filled > from) return
      if (cut && at <= bytes.length) throw cut
      if ((objectBytesOf(answer) ?? end) < end) throw tooShort(object.name)
      throw refusal(`${this.#init.location} didn't return the requested range of ${object.name}`, {
        hint: 'check whether a proxy is responding instead of the store',
      })
    }
    while (filled < bytes.length) {
      await this.#sendFor(object, attempt, options).catch((cause) => {
        throw this.#readError(object.name, cause)
      })
      this.patience.noteRead()
    }
    return bytes
  }

  #readError(name: string, cause: unknown): unknown {
    const answer = answerOf(cause)
    if (isGone(cause)) return new DpsError('DATA_LOSS', `${name} is missing`, { cause })
    if (answer.name === 'InvalidRange') return tooShort(name)
    if (answer.$metadata === undefined || toDpsError(cause).code === 'UNAVAILABLE') return cause
    return refusal(
      `${this.#init.location} refused a download: ${wordsOf(answer)} (${answer.name})`,
      {
        cause,
        hint: `check the download limit, the permissions of the access key, and the storage class of ${name}`,
      },
    )
  }

  /**
   * Uploads an object within the bandwidth limit, and locks it in COMPLIANCE mode if `lockUntilMs`
   * is set.
   */
  async put(
    { name, pieces, sizeBytes, sha256 }: NewObject,
    { limit = new BandwidthLimit(0), lockUntilMs, signal }: ObjectPutOptions,
  ): Promise<StoredVersion> {
    const input = {
      ...this.#named({ name }),
      ContentLength: sizeBytes,
      ...((this.#mayKeepVersions || lockUntilMs) && { ContentMD5: await md5Of(pieces) }),
      ...(lockUntilMs && {
        ObjectLockMode: 'COMPLIANCE' as const,
        ObjectLockRetainUntilDate: wholeSecond(lockUntilMs),
      }),
    }
    const attempt: Attempt<string | undefined> = async (call, moved) => {
      async function* paced() {
        for (const piece of pieces) {
          for await (const slice of limit.slices(piece, { signal: call.abortSignal })) {
            moved(slice.length)
            yield slice
          }
        }
      }
      // The stream fails only on an abort, which also cancels the request.
      const Body = Readable.from(paced(), { objectMode: false }).on('error', () => {})
      const command = new PutObjectCommand({ ...input, Body })
      command.middlewareStack.add(
        (next) => (args) => {
          headersOf(args.request)['x-amz-content-sha256'] = sha256
          return next(args)
        },
        { step: 'build' },
      )
      return (await this.#client.send(command, call)).VersionId
    }
    const versionId = await this.#send(attempt, { signal, isWrite: true }).catch((error) => {
      // Object Lock may have been enabled on the bucket in the meantime.
      this.#mayKeepVersions = true
      throw error
    })
    this.#mayKeepVersions = versionId !== undefined
    return { name, versionId, sizeBytes, storedAtMs: this.now() }
  }

  /**
   * Deletes one version of an object. Returns undefined if it is gone, or the expiry time of the
   * lock that prevented the deletion.
   */
  async remove(object: StoredVersion, options: AbortOptions): Promise<number | undefined> {
    const attempt: Attempt<unknown> = (call) =>
      this.#client.send(new DeleteObjectCommand(this.#named(object)), call)
    try {
      await this.#sendFor(object, attempt, { ...options, isWrite: true })
      return undefined
    } catch (error) {
      if (isGone(error)) return undefined
      const untilMs = (await this.#retention(object, options))?.RetainUntilDate?.getTime()
      if (untilMs === undefined || untilMs < this.now() - IDLE_TIMEOUT_MS) throw error
      return untilMs
    }
  }

  /**
   * Locks an object version in COMPLIANCE mode until at least `untilMs`.
   *
   * @throws FAILED_PRECONDITION if the store rejects the lock
   */
  async lock(object: StoredVersion, untilMs: number, options: AbortOptions): Promise<void> {
    const Retention = { Mode: 'COMPLIANCE' as const, RetainUntilDate: wholeSecond(untilMs) }
    const command = new PutObjectRetentionCommand({ ...this.#named(object), Retention })
    // Add Content-MD5, because the SDK sends only a CRC-32, which older stores don't accept for
    // this request.
    command.middlewareStack.add(
      (next) => async (args) => {
        const { body } = args.request as { body: string }
        headersOf(args.request)['content-md5'] = await md5Of([Buffer.from(body)])
        return next(args)
      },
      { step: 'build' },
    )
    try {
      await this.#send((call) => this.#client.send(command, call), { ...options, isChange: true })
    } catch (cause) {
      // The request fails if the object already has a longer lock, which is fine.
      const { Mode, RetainUntilDate } = (await this.#retention(object, options)) ?? {}
      if (Mode === 'COMPLIANCE' && Number(RetainUntilDate) >= untilMs) return
      const { code, message } = toDpsError(cause)
      if (code === 'UNAVAILABLE') throw cause
      throw new DpsError('FAILED_PRECONDITION', `objects can't be locked: ${message}`, {
        cause,
        hint: 'use a bucket that was created with Object Lock, and an access key that is allowed to set object retention',
      })
    }
  }

  /**
   * Returns an object's retention settings, or undefined if it has no lock or the store doesn't
   * report it.
   */
  async #retention(object: StoredVersion, options: AbortOptions) {
    const command = new GetObjectRetentionCommand(this.#named(object))
    const answer = await this.#send((call) => this.#client.send(command, call), options).catch(
      () => undefined,
    )
    options.signal?.throwIfAborted()
    return answer?.Retention
  }

  /**
   * Returns the current time by the store's clock, estimated from the Date header of its last
   * response.
   */
  now(): number {
    return Date.now() + this.#clockAheadMs
  }

  /** Stops retrying failed requests, and closes the connections. */
  close(): void {
    this.patience.end()
    this.#client.destroy()
  }

  #named({ name, versionId }: ObjectRef) {
    const VersionId = versionId === 'null' && this.#refusesNullVersion ? undefined : versionId
    return { Bucket: this.#init.bucket, Key: this.#init.prefix + name, VersionId }
  }

  /**
   * Sends a request for a specific object version. If the store rejects the version id `null`, the
   * request is repeated without it.
   */
  async #sendFor<T>(object: ObjectRef, attempt: Attempt<T>, options: SendOptions): Promise<T> {
    const namesNull = this.#named(object).VersionId === 'null'
    try {
      return await this.#send(attempt, options)
    } catch (error) {
      const status = answerOf(error).$metadata?.httpStatusCode ?? 0
      if (!namesNull || ![400, 501].includes(status)) throw error
      this.#refusesNullVersion = true
      return await this.#send(attempt, options)
    }
  }

  /**
   * Sends a request with retries and an idle timeout.
   *
   * @throws a `DpsError` whose cause is the SDK's error
   */
  #send<T>(attempt: Attempt<T>, options: SendOptions): Promise<T> {
    const { signal, isWrite = false, isChange = isWrite } = options
    const send = () => this.#sendNow(attempt, isChange, signal)
    return this.patience.run(send, { signal, isWrite, outageOf })
  }

  async #sendNow<T>(
    attempt: Attempt<T>,
    isChange: boolean,
    signal: AbortSignal | undefined,
  ): Promise<T> {
    for (let failures = 0; ; failures++) {
      const request = childController(signal)
      const silence = idleTimeout(() => request.abort(this.#away('it is not responding')))
      let bytes = 0
      const moved: OnProgress = (pieceBytes = 0) => {
        bytes += pieceBytes
        silence.moved(isChange ? pieceBytes : 0)
      }
      try {
        return await raceSignal(attempt({ abortSignal: request.signal }, moved), request.signal)
      } catch (thrown) {
        request.signal.throwIfAborted()
        request.abort()
        if (thrown instanceof DpsError) throw thrown
        const answer = thrown as S3ServiceException
        const error = this.#explain(answer)
        const mayPass = this.#learnFrom(answer) || error.code === 'UNAVAILABLE'
        if (!mayPass || failures === RETRIES_MS.length) throw error
      } finally {
        silence.stop()
        request.dispose()
        this.#init.count?.(
          isChange
            ? { writeRequests: 1, uploadedBytes: bytes }
            : { readRequests: 1, downloadedBytes: bytes },
        )
      }
      await delay(RETRIES_MS[failures]!, { signal })
    }
  }

  /**
   * Updates the bucket's region from an error response.
   *
   * @returns true if a retry may succeed, because the region has changed or the SDK has corrected
   *   its clock skew
   */
  #learnFrom(answer: S3ServiceException & { Region?: string }): boolean {
    const region = answer.$response?.headers['x-amz-bucket-region'] || answer.Region || this.#region
    const isOtherRegion = region !== this.#region
    this.#region = region
    return isOtherRegion || 'clockSkewCorrected' in (answer.$metadata ?? {})
  }

  #explain(cause: S3ServiceException & { code?: string; Reason?: string }): DpsError {
    const { location } = this.#init
    const status = cause.$metadata?.httpStatusCode
    const said = wordsOf(cause)
    if (/CERT|UNABLE_TO_VERIFY/.test(cause.code ?? '')) {
      const hint =
        cause.code === 'ERR_TLS_CERT_ALTNAME_INVALID'
          ? 'use a host name that its certificate is valid for'
          : 'specify the certificate authority of the server: --endpoint-ca FILE'
      return new DpsError(
        'FAILED_PRECONDITION',
        `the server for ${location} is not trusted: ${said}`,
        { cause, hint },
      )
    }
    if (cause.code === 'EPROTO') return this.#away("this port doesn't support TLS", cause)
    if (status === 507 || FULL.test(`${cause.name} ${cause.Reason}`) || FULL_MESSAGE.test(said)) {
      const remedy = 'give the bucket more space'
      return new StoreFullError(`${location} is full: ${said}`, { cause, remedy })
    }
    const isPassing =
      status === undefined || status === 408 || status === 429 || (status >= 500 && status !== 501)
    // The connection may be reset in the body of a listing, after a successful status.
    if (isPassing || cause.name === 'RequestTimeout' || cause.code === 'ECONNRESET')
      return this.#away(said, cause)
    if (status === 401 || status === 403) {
      const hint = 'check the access key, its permissions, and the quota of the bucket'
      return new DpsError('PERMISSION_DENIED', `${location} denied access: ${said}`, {
        cause,
        hint,
      })
    }
    const hint = 'check the endpoint, the region and the name of the bucket'
    return new DpsError(
      'FAILED_PRECONDITION',
      `${location} responded with HTTP ${status}: ${said}`,
      {
        cause,
        hint,
      },
    )
  }

  #away(why: string, cause?: unknown): DpsError {
    const { location, endpoint } = this.#init
    return new DpsError(
      'UNAVAILABLE',
      `${location} at ${endpoint || 'AWS'} is unreachable: ${why}`,
      {
        cause,
        hint: 'check the network and the endpoint',
      },
    )
  }
}

/**
 * Makes a list command report the progress of its response body. The SDK reads that body itself,
 * which can take minutes on a slow connection and would otherwise trigger the idle timeout.
 */
function watched<Command extends ListObjectsV2Command | ListObjectVersionsCommand>(
  command: Command,
  moved: OnProgress,
): Command {
  async function* pieces(body: Readable) {
    for await (const piece of body) {
      moved(piece.length)
      yield piece
    }
  }
  const { middlewareStack } = command as ListObjectsV2Command
  middlewareStack.add(
    (next) => async (args) => {
      const result = await next(args)
      const response = result.response as { body: Readable }
      response.body = Readable.from(pieces(response.body), { objectMode: false })
      return result
    },
    { step: 'deserialize', priority: 'low' },
  )
  return command
}

/**
 * Classifies an error for the retry policy. A server that responds or resets the connection is at
 * least reachable, so it counts as busy.
 */
function outageOf(error: DpsError): 'busy' | 'away' | undefined {
  if (error.code !== 'UNAVAILABLE' || isRefusal(error)) return undefined
  const { $metadata, code } = answerOf(error) as S3ServiceException & { code?: string }
  return $metadata?.httpStatusCode !== undefined || code === 'ECONNRESET' ? 'busy' : 'away'
}

function headersOf(message: unknown): Record<string, string | undefined> {
  return (message as { headers: Record<string, string> }).headers
}

/** Returns the SDK error that caused an error from `#send`. */
function answerOf(error: unknown): Partial<S3ServiceException> {
  return (error as Error).cause ?? {}
}

/** Returns the first line of the provider's error message, truncated to 300 characters. */
function wordsOf({ message, code, name = '' }: Partial<Error> & { code?: string }): string {
  return (message || code || name).split('\n')[0]!.slice(0, 300)
}

/**
 * Returns the size of the whole object from a response's Content-Range header, or undefined if the
 * header is missing.
 */
function objectBytesOf({
  ContentRange,
}: {
  ContentRange?: string | undefined
}): number | undefined {
  return Number(ContentRange?.split('/')[1]) || undefined
}

function tooShort(name: string): DpsError {
  return new DpsError('DATA_LOSS', `${name} is damaged: it is truncated`)
}

function isDenied(error: unknown): boolean {
  return answerOf(error).name === 'AccessDenied'
}

function isGone(error: unknown): boolean {
  return ['NoSuchKey', 'NoSuchVersion'].includes(answerOf(error).name ?? '')
}

function wholeSecond(timeMs: number): Date {
  return new Date(Math.ceil(timeMs / 1000) * 1000)
}

async function md5Of(pieces: readonly Uint8Array[]): Promise<string> {
  const hash = createHash('md5')
  const turn = yieldEvery(TURN_PIECES)
  for (const piece of pieces) {
    hash.update(piece)
    await turn()
  }
  return hash.digest('base64')
}
