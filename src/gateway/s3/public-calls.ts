/**
 * Authorises requests that rely on a bucket's public access: unsigned requests, and requests whose
 * access key is restricted to other folders. Public access never extends to versions, tags, locks
 * or the source of a copy.
 */
import { LRUCache } from 'lru-cache'
import { DpsError } from '../../base/index.js'
import {
  type Buckets,
  checkQuota,
  type PublicRights,
  type QuotaAllowance,
} from '../../drive/index.js'
import type { PublicAction } from '../../metadata/index.js'
import { networkOf } from '../../parsing/index.js'
import { canSee, isAnonymous, mayUse, type PathUse } from '../access/principal.js'
import type { ApiCall } from '../api/api-call.js'
import type { HttpCall } from '../http/http.js'
import { S3Error } from './errors.js'

export interface PublicCallsComponents {
  buckets: Pick<Buckets, 'public' | 'object'>
  isPublicBucket(name: string): boolean
}

interface Asking {
  http: HttpCall
  call: ApiCall
  bucket: string
  key: string
}

/** The access that a request needs. */
export interface Wanted extends Omit<PathUse, 'isScoped'> {
  /**
   * The policy action that would allow the request, or undefined if the operation can never be
   * public.
   */
  action: PublicAction | undefined
  /** The keys of the objects, or the prefix of a listing. */
  keys: readonly string[]
  /**
   * The paths for which an access key needs permission. If empty, the key only has to be able to
   * see the bucket.
   */
  paths: readonly string[]
}

/** Maximum number of changes per minute that one network address may make through public access. */
const CHANGES_MAX = 1200
/**
 * Maximum number of path segments in the key of a public upload. If the bucket is a folder, each
 * segment creates an entry.
 */
const KEY_LEVELS_MAX = 32
const ADDRESSES_MAX = 10_000
const NEVER_PUBLIC = /^x-amz-(copy-source|tagging$|object-lock-|bypass-governance-retention$)/
/** Matches conditional headers whose outcome reveals information about the stored object. */
const CONDITIONS = /^(x-amz-)?if-match/

/** Byte counts of the public uploads to one bucket that are in progress on this node. */
interface Arrivals {
  calls: number
  receivedBytes: number
  /**
   * The portion of `receivedBytes` that belongs to finished calls. Any of it that was stored is
   * already counted in the replicated state.
   */
  endedBytes: number
}

interface PublicCall {
  request: Asking
  wanted: Wanted
  upload?: { room: QuotaAllowance; arrivals: Arrivals; endedBefore: number; ownBytes: number }
}

/**
 * Authorises S3 calls and tracks those that use public access. It enforces their rate limit and
 * upload quota, and cancels them if access is revoked.
 */
export class PublicCalls {
  readonly #buckets: Pick<Buckets, 'public' | 'object'>
  readonly #isPublicBucket: (name: string) => boolean
  readonly #running = new Map<ApiCall, PublicCall>()
  readonly #arrivals = new Map<string, Arrivals>()
  readonly #changes = new LRUCache<string, number>({
    max: ADDRESSES_MAX,
    ttl: 60_000,
    noUpdateTTL: true,
  })
  #unhook: (() => void) | undefined

  constructor({ buckets, isPublicBucket }: PublicCallsComponents) {
    this.#isPublicBucket = isPublicBucket
    this.#buckets = buckets
  }

  /**
   * Authorises a call for its paths, falling back on the bucket's public access if the caller's own
   * permissions are insufficient. The caller must call {@link leave} when the call ends.
   * @throws PERMISSION_DENIED if neither allows the request
   * @throws RESOURCE_EXHAUSTED if a limit on public changes is exceeded
   */
  async authorise(request: Asking, wanted: Wanted): Promise<void> {
    const { call, bucket } = request
    const { principal } = call
    const { action, paths, sources = [], isRecursive } = wanted
    const hasOwnRights =
      !isAnonymous(principal) &&
      canSee(principal, `/${bucket}`) &&
      [...sources, ...paths].every((path) => mayUse(principal, path))
    // For anonymous callers, do a quorum read, because another node may have just made the bucket
    // public.
    const mayBePublic =
      !hasOwnRights &&
      action !== undefined &&
      (isAnonymous(principal) || this.#isPublicBucket(bucket))
    if (!mayBePublic || !(await this.#enter(request, wanted))) {
      const named = isAnonymous(principal) && paths.length === 0 ? [`/${bucket}`] : paths
      call.usePaths(named, { sources, isRecursive })
      return
    }
    call.usePublicPaths(paths)
    if (call.verb === 'write') this.#countChanges(call.from, wanted.keys.length)
    if (action !== 'PutObject') return
    checkPublicKey(wanted.keys[0]!)
    await this.#beginUpload(this.#running.get(call)!)
  }

  /** Stops tracking a call that has ended. It does nothing if the call isn't tracked. */
  leave(call: ApiCall): void {
    const { request, upload } = this.#running.get(call) ?? {}
    if (request === undefined) return
    this.#running.delete(call)
    if (upload !== undefined) {
      upload.arrivals.endedBytes += upload.ownBytes
      if (--upload.arrivals.calls === 0) this.#arrivals.delete(request.bucket)
    }
    if (this.#running.size > 0) return
    this.#unhook?.()
    this.#unhook = undefined
  }

  /**
   * Wraps the data of a public upload so that reading it throws as soon as all concurrent public
   * uploads together exceed the available space. For other calls, returns `source` unchanged.
   */
  limitUpload(call: ApiCall, source: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
    const upload = this.#running.get(call)?.upload
    if (upload === undefined) return source
    return (async function* () {
      for await (const piece of source) {
        const { room, arrivals, endedBefore } = upload
        checkQuota(room, arrivals.receivedBytes + piece.byteLength - endedBefore)
        arrivals.receivedBytes += piece.byteLength
        upload.ownBytes += piece.byteLength
        yield piece
      }
    })()
  }

  /**
   * Starts tracking a call, and checks whether public access allows it. The read is linearizable,
   * so a revocation takes effect on all nodes as soon as it has been acknowledged.
   */
  async #enter(request: Asking, wanted: Wanted): Promise<boolean> {
    const { call, bucket } = request
    const { public: buckets } = this.#buckets
    this.#running.set(call, { request, wanted })
    this.#unhook ??= buckets.onChange(() => this.#endWithdrawn())
    return this.#isAllowed({ request, wanted }, await buckets.rights(bucket, call.options))
  }

  #endWithdrawn(): void {
    for (const [call, running] of this.#running) {
      if (!call.isPublic) continue
      this.#buckets.public
        .rights(running.request.bucket, { stale: true })
        .then((rights) => this.#isAllowed(running, rights))
        .catch(() => false)
        .then((isAllowed) => isAllowed || call.cancel(new S3Error('AccessDenied')))
    }
  }

  async #isAllowed({ request, wanted }: PublicCall, rights: PublicRights): Promise<boolean> {
    const { http, bucket, key, call } = request
    const { action, keys } = wanted
    const headers = Object.keys(http.request.headers)
    const allows = (action: PublicAction) =>
      keys.length > 0 && keys.every((each) => rights.allows(action, each))
    if (http.query.get('versionId') || headers.some((name) => NEVER_PUBLIC.test(name))) return false
    if (action !== 'GetObject') {
      const needsRead = call.verb === 'write' && headers.some((name) => CONDITIONS.test(name))
      return allows(action!) && (!needsRead || allows('GetObject'))
    }
    if (allows(action)) return true
    if (rights.access.objectAclsSince === 0 && !allows('ListBucket')) return false
    const options = { ...call.options, stale: true }
    const object = await this.#buckets.object(bucket, key, options)
    // A caller who may list the key may also learn that it doesn't exist.
    return object === undefined ? allows('ListBucket') : rights.hasPublicAcl(object)
  }

  #countChanges(address: string, changes: number): void {
    const network = networkOf(address)
    const count = (this.#changes.get(network) ?? 0) + changes
    this.#changes.set(network, count)
    if (count <= CHANGES_MAX) return
    const what = `more than ${CHANGES_MAX} anonymous changes per minute from your address`
    throw new DpsError('RESOURCE_EXHAUSTED', what, { hint: 'wait a minute' })
  }

  async #beginUpload(running: PublicCall): Promise<void> {
    const { bucket, call } = running.request
    // The parts have already been counted.
    if (call.name === 'S3/CompleteMultipartUpload') return
    const arrivals = this.#arrivals.get(bucket) ?? { calls: 0, receivedBytes: 0, endedBytes: 0 }
    this.#arrivals.set(bucket, arrivals)
    arrivals.calls++
    const none: QuotaAllowance = { bytes: 0, problem: new S3Error('AccessDenied') }
    running.upload = { room: none, arrivals, endedBefore: arrivals.endedBytes, ownBytes: 0 }
    const options = { ...call.options, beginsUpload: call.name === 'S3/CreateMultipartUpload' }
    running.upload.room = await this.#buckets.public.uploadAllowance(
      bucket,
      running.wanted.keys[0]!,
      options,
    )
  }
}

/**
 * Rejects keys of public uploads that are too deep or contain a `..` segment. A client that copies
 * the bucket to a disk would write a key with `..` outside the prefix that is open for uploads.
 */
function checkPublicKey(key: string): void {
  const names = key.split(/[/\\]/)
  if (!names.includes('..') && names.length <= KEY_LEVELS_MAX) return
  const rule = `can't contain a '..' segment or have more than ${KEY_LEVELS_MAX} levels`
  throw new S3Error('AccessDenied', `The key of a public upload ${rule}.`)
}
