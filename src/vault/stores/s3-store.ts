/** A vault in a bucket of any S3 store, through the AWS SDK. */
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
import { Patience } from './patience.js'
import { type Moved, SILENCE_MS, watchSilence } from './silence.js'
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
  /** Empty, or ends with a slash. */
  prefix: string
}

/** Quick retries, for every request. Those of a long job then go on: see {@link Patience}. */
const RETRIES_MS = [100, 500, 2_000]
const DEFAULT_REGION = 'us-east-1'
/** Hashing this many pieces of an object takes about two milliseconds. */
const TURN_PIECES = 16
/** The codes of MinIO, Ceph and others for a full store or bucket, and the reasons of dps-node. */
const FULL = /Quota|StorageFull|InsufficientStorage|InsufficientCapacity|QUOTA_EXCEEDED|DISK_FULL/
/** Garage answers AccessDenied, as for a wrong login. Only its message differs. */
const FULL_MESSAGE = /quota is reached/

/** Sends one request. It tells `moved` the sizes of the pieces of its body, or of that of the answer. */
type Attempt<T> = (options: { abortSignal: AbortSignal }, moved: Moved) => Promise<T>

interface SendOptions extends AbortOptions {
  /** See `LongJob.checkMayWrite`. */
  isWrite?: boolean
  /** Whether it counts as a write request. @default `isWrite` */
  isChange?: boolean
}

export class S3Store implements DeletingStore {
  readonly patience = new Patience()
  hidesVersions = false
  readonly #init: S3StoreInit
  readonly #client: S3Client
  #region: string
  #clockAheadMs = 0
  /** versitygw 1.8 without versioning lists the version `null`, and refuses it in other requests. */
  #refusesNullVersion = false
  /** AWS demands Content-MD5 in buckets with Object Lock, which always keep versions. Elsewhere it only costs time. */
  #mayKeepVersions = true

  constructor(init: S3StoreInit) {
    const { endpoint, region, ca, login } = init
    this.#init = init
    this.#region = region || DEFAULT_REGION
    // The warning is about later versions of the SDK. Users can't update a bundled one.
    process.env.AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED = 'true'
    this.#client = new S3Client({
      ...(endpoint !== '' && { endpoint, forcePathStyle: true }),
      // All members must reach the same store, whatever their environment says.
      ignoreConfiguredEndpointUrls: true,
      useFipsEndpoint: false,
      useDualstackEndpoint: false,
      defaultsMode: 'legacy',
      region: async () => this.#region,
      credentials: { ...login },
      // The SDK can't repeat a stream, so `#send` does all retries.
      maxAttempts: 1,
      logger: { debug() {}, info() {}, warn() {}, error() {} },
      // Not all stores know these checksums. The signature covers the SHA-256 of each upload.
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

  async create({ isLocked, needsBucket, ...options }: StoreCreateOptions): Promise<void> {
    const { bucket: Bucket, prefix: Prefix, endpoint } = this.#init
    const look = new ListObjectsV2Command({ Bucket, Prefix, MaxKeys: 1 })
    try {
      await this.#send((call) => this.#client.send(look, call), options)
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

  async list(folder: string, options: AbortOptions): Promise<StoredVersion[]> {
    const { bucket, prefix } = this.#init
    const where = { Bucket: bucket, Prefix: prefix + folder }
    const listed = await this.#versions(where, options).catch((error) => {
      // Garage keeps no versions, and an access key may lack the right to list them.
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
    // Stores list the newest version first, which decides among those of the same second.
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
    throw new DpsError('UNAVAILABLE', `the listing of ${this.#init.location} does not advance`)
  }

  async find(name: string, options: AbortOptions): Promise<StoredVersion | undefined> {
    // Not HEAD, whose errors have no text.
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
      // The object may be empty, archived, or behind a delete marker.
      const listed = (await this.list(name, options)).find((each) => each.name === name)
      if (listed !== undefined || isGone(cause)) return listed
      if (isDenied(cause) && (await this.#deniesMissing(options))) return undefined
      throw this.#readError(name, cause)
    }
  }

  /** AWS denies a missing key to a login that may not list the whole bucket. */
  #deniesMissing(options: AbortOptions): Promise<boolean> {
    const command = new GetObjectCommand({ ...this.#named({ name: 'none' }), Range: 'bytes=0-0' })
    return this.#send((call) => this.#client.send(command, call), options).then(
      () => false,
      isDenied,
    )
  }

  async read(
    object: ObjectRef,
    start: number,
    end: number,
    options: AbortOptions,
  ): Promise<Buffer> {
    const bytes = Buffer.allocUnsafe(end - start)
    /** A request that follows a cut asks only for the rest. */
    let filled = 0
    const attempt: Attempt<void> = async (call, moved) => {
      const from = filled
      const Range = `bytes=${start + from}-${end - 1}`
      const command = new GetObjectCommand({ ...this.#named(object), Range })
      const answer = await this.#client.send(command, call)
      const body = answer.Body as Readable
      // The beginning of another body, such as the page of a proxy, would later pass for damage.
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
      throw refusal(`${this.#init.location} doesn't send the wanted range of ${object.name}`, {
        hint: 'check whether a proxy answers in place of the store',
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
      `${this.#init.location} refuses a download: ${wordsOf(answer)} (${answer.name})`,
      {
        cause,
        hint: `check the download limit, the rights of the access key, and the storage class of ${name}`,
      },
    )
  }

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
      // The stream fails only with an abort, which ends the request too.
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
      // The bucket may have got Object Lock meanwhile.
      this.#mayKeepVersions = true
      throw error
    })
    this.#mayKeepVersions = versionId !== undefined
    return { name, versionId, sizeBytes, storedAtMs: this.now() }
  }

  async remove(object: StoredVersion, options: AbortOptions): Promise<number | undefined> {
    const attempt: Attempt<unknown> = (call) =>
      this.#client.send(new DeleteObjectCommand(this.#named(object)), call)
    try {
      await this.#sendFor(object, attempt, { ...options, isWrite: true })
      return undefined
    } catch (error) {
      if (isGone(error)) return undefined
      const untilMs = (await this.#retention(object, options))?.RetainUntilDate?.getTime()
      if (untilMs === undefined || untilMs < this.now() - SILENCE_MS) throw error
      return untilMs
    }
  }

  async lock(object: StoredVersion, untilMs: number, options: AbortOptions): Promise<void> {
    const Retention = { Mode: 'COMPLIANCE' as const, RetainUntilDate: wholeSecond(untilMs) }
    const command = new PutObjectRetentionCommand({ ...this.#named(object), Retention })
    // The SDK sends a CRC-32 in its place, which older stores don't accept here.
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
      // A longer lock can't be shortened.
      const { Mode, RetainUntilDate } = (await this.#retention(object, options)) ?? {}
      if (Mode === 'COMPLIANCE' && Number(RetainUntilDate) >= untilMs) return
      const { code, message } = toDpsError(cause)
      if (code === 'UNAVAILABLE') throw cause
      throw new DpsError('FAILED_PRECONDITION', `objects can't be locked: ${message}`, {
        cause,
        hint: 'use a bucket that was created with Object Lock, and a key that may set retentions',
      })
    }
  }

  /** Undefined if the object has no lock, or the store doesn't tell. */
  async #retention(object: StoredVersion, options: AbortOptions) {
    const command = new GetObjectRetentionCommand(this.#named(object))
    const answer = await this.#send((call) => this.#client.send(command, call), options).catch(
      () => undefined,
    )
    options.signal?.throwIfAborted()
    return answer?.Retention
  }

  now(): number {
    return Date.now() + this.#clockAheadMs
  }

  close(): void {
    this.patience.end()
    this.#client.destroy()
  }

  #named({ name, versionId }: ObjectRef) {
    const VersionId = versionId === 'null' && this.#refusesNullVersion ? undefined : versionId
    return { Bucket: this.#init.bucket, Key: this.#init.prefix + name, VersionId }
  }

  /** Like `#send`, for a request that names a listed version. */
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

  /** @throws a `DpsError` whose cause is the error of the SDK */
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
      const silence = watchSilence(() => request.abort(this.#away('it does not answer')))
      let bytes = 0
      const moved: Moved = (pieceBytes = 0) => {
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

  /** @returns true if the refusal has told the right region, or the SDK has corrected the time in its signatures */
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
          ? 'use a name that is in its certificate'
          : 'name the certificate authority of the server: --endpoint-ca FILE'
      return new DpsError(
        'FAILED_PRECONDITION',
        `the server of ${location} is not trusted: ${said}`,
        { cause, hint },
      )
    }
    if (cause.code === 'EPROTO') return this.#away("this port doesn't speak TLS", cause)
    if (status === 507 || FULL.test(`${cause.name} ${cause.Reason}`) || FULL_MESSAGE.test(said)) {
      const remedy = 'give the bucket more room'
      return new StoreFullError(`${location} is full: ${said}`, { cause, remedy })
    }
    const isPassing =
      status === undefined || status === 408 || status === 429 || (status >= 500 && status !== 501)
    // The body of a listing may be cut after its status.
    if (isPassing || cause.name === 'RequestTimeout' || cause.code === 'ECONNRESET')
      return this.#away(said, cause)
    if (status === 401 || status === 403) {
      const hint = 'check the access key, its rights, and the quota of the bucket'
      return new DpsError('PERMISSION_DENIED', `${location} refuses: ${said}`, { cause, hint })
    }
    const hint = 'check the endpoint, the region and the name of the bucket'
    return new DpsError('FAILED_PRECONDITION', `${location} answers ${status}: ${said}`, {
      cause,
      hint,
    })
  }

  #away(why: string, cause?: unknown): DpsError {
    const { location, endpoint } = this.#init
    return new DpsError(
      'UNAVAILABLE',
      `${location} at ${endpoint || 'AWS'} can't be reached: ${why}`,
      {
        cause,
        hint: 'check the network and the endpoint',
      },
    )
  }
}

/** The SDK collects the body of a listing itself, which may take minutes on a slow line. */
function watched<Command extends ListObjectsV2Command | ListObjectVersionsCommand>(
  command: Command,
  moved: Moved,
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

/** A server that answers, or that cuts connections, is at least there. */
function outageOf(error: DpsError): 'busy' | 'away' | undefined {
  if (error.code !== 'UNAVAILABLE' || isRefusal(error)) return undefined
  const { $metadata, code } = answerOf(error) as S3ServiceException & { code?: string }
  return $metadata?.httpStatusCode !== undefined || code === 'ECONNRESET' ? 'busy' : 'away'
}

function headersOf(message: unknown): Record<string, string | undefined> {
  return (message as { headers: Record<string, string> }).headers
}

/** The error of the SDK behind one of `#send`. */
function answerOf(error: unknown): Partial<S3ServiceException> {
  return (error as Error).cause ?? {}
}

/** What the provider has said. */
function wordsOf({ message, code, name = '' }: Partial<Error> & { code?: string }): string {
  return (message || code || name).split('\n')[0]!.slice(0, 300)
}

/** The size of the whole object, if the answer to a range tells it. */
function objectBytesOf({
  ContentRange,
}: {
  ContentRange?: string | undefined
}): number | undefined {
  return Number(ContentRange?.split('/')[1]) || undefined
}

function tooShort(name: string): DpsError {
  return new DpsError('DATA_LOSS', `${name} is damaged: it is too short`)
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
