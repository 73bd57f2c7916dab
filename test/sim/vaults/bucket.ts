/**
 * A bucket at a bad provider. It refuses, delays and lies, but it keeps each object that it has
 * stored until somebody deletes it.
 */
import { Readable } from 'node:stream'
import type { VaultAddress } from '../../../src/vault/stores/store.js'
import type { Rng } from '../random.js'
import type { SimCluster } from './cluster.js'
import type { Journal } from './journal.js'

/** The store says that it fails, or says nothing. */
export const REFUSALS = [
  'download cap',
  'archived',
  'refused delete',
  'throttled',
  'silence',
  'slow',
  'late put',
  'late delete',
  'full',
  'lost answer',
] as const
/** The store reports success. */
export const LIES = ['dropped put', 'truncated listing', 'listing with gaps'] as const
export type StoreFault = (typeof REFUSALS | typeof LIES)[number]

/** The fields of the SDK's commands. Each action has only some. */
export interface S3Input {
  Bucket: string
  Key: string
  VersionId?: string
  Range?: string
  Body: AsyncIterable<Uint8Array>
  Prefix: string
  KeyMarker?: string
  ContinuationToken?: string
  ObjectLockRetainUntilDate?: Date
  Retention: { RetainUntilDate: Date }
}

export interface S3Request {
  action: 'get' | 'put' | 'delete' | 'list' | 'list versions' | 'get lock' | 'put lock' | 'other'
  input: S3Input
}

/** The process that sends a request. */
export interface Sender {
  name: string
  /** Undefined for a machine that restores without a cluster. */
  cluster?: SimCluster
}

/** The fields of responses that the checks read. */
export interface S3Response {
  ContentRange?: string
  Versions?: { Key: string }[]
}

/** Lets the checks follow the requests to a bucket. */
export interface BucketObserver {
  /** Called when a request is sent. It may arrive much later, or never. */
  onRequest?(sender: Sender, request: S3Request): void
  /**
   * Called after each upload and deletion. `bytes` is undefined if no version of the object is
   * left.
   */
  onChange?(sender: Sender, name: string, bytes: Buffer | undefined): void
  /** Called when a successful response reaches the sender. */
  onResponse?(sender: Sender, request: S3Request, response: S3Response): void
  /** Called when an upload is refused for lack of space. */
  onFull?(sender: Sender): void
  /** Called when a listing leaves out an object that the bucket has. */
  onLeftOut?(sender: Sender, name: string): void
}

interface Version {
  VersionId: string
  LastModified: Date
  /** Undefined for a delete marker. */
  bytes: Buffer | undefined
  /** In [0, 1). The version is archived while this is below the share of that fault. */
  rank: number
  /** The end of its retention in COMPLIANCE mode. 0 if it has never had one. */
  lockedUntilMs: number
}

/** How AWS and MinIO refuse to delete a locked version, or to shorten its lock. */
const LOCK_REFUSALS = [
  [403, 'AccessDenied'],
  [400, 'InvalidRequest'],
] as const
const PAGE_KEYS = 16
const TRIP_MS = 10
const SLOW_TRIP_MS = 2_000
const LATE_MS_MAX = 20_000

export class Bucket {
  /** The name of both the bucket and the vault in it. */
  readonly name: string
  readonly address: VaultAddress
  /** The current faults, each with the share of the requests that it strikes. */
  readonly faults = new Map<StoreFault, number>()
  readonly observers: BucketObserver[] = []
  /** The newest version is first. */
  readonly #objects = new Map<string, Version[]>()
  readonly #journal: Journal
  readonly #random: Rng
  readonly #versioning: 'on' | 'off' | 'unknown'
  /** Undefined if the bucket has no Object Lock. */
  readonly #lockRefusal: (typeof LOCK_REFUSALS)[number] | undefined
  #versions = 0

  constructor(journal: Journal, name: string, { hasObjectLock }: { hasObjectLock: boolean }) {
    this.name = name
    this.address = { location: `s3://${name}`, endpoint: '', region: '', ca: '' }
    this.#journal = journal
    this.#random = journal.world.stream(`bucket ${name}`)
    this.#versioning = hasObjectLock ? 'on' : this.#random.pick(['on', 'off', 'unknown'] as const)
    this.#lockRefusal = hasObjectLock ? this.#random.pick(LOCK_REFUSALS) : undefined
    journal.note(`versioning ${this.#versioning}`, name)
  }

  /** The name of each stored version. */
  names(): string[] {
    return [...this.#objects.keys()].flatMap((name) => this.#stored(name).map(() => name))
  }

  has(name: string): boolean {
    return this.#stored(name).length > 0
  }

  /** The time until which nobody can delete the last version of an object. */
  lockedUntilMs(name: string): number {
    return Math.max(0, ...this.#stored(name).map((version) => version.lockedUntilMs))
  }

  /** Resolves and rejects as `S3Client.send` does. */
  async send(sender: Sender, request: S3Request): Promise<object> {
    const { action, input } = request
    for (const each of this.observers) each.onRequest?.(sender, request)
    const what = `${sender.name} ${action} ${this.name}/${input.Key ?? input.Prefix}`
    const body: Uint8Array[] = []
    if (action === 'put') for await (const piece of input.Body) body.push(piece)
    await this.#trip(what)
    if ((action === 'put' || action === 'delete') && this.#strikes(`late ${action}`, what))
      await this.#journal.world.sleep(this.#random.below(LATE_MS_MAX) * 1_000)
    if (this.#strikes('silence', what)) await new Promise(() => {})
    if (this.#strikes('throttled', what)) throw refusal(503, 'SlowDown')
    if (action === 'put' && this.#strikes('full', what)) {
      for (const each of this.observers) each.onFull?.(sender)
      throw refusal(507, 'XMinioStorageFull')
    }
    const answer = this.#answer(sender, request, body, what)
    if (action === 'put' || action === 'delete')
      for (const each of this.observers)
        each.onChange?.(sender, input.Key, this.#stored(input.Key)[0]?.bytes)
    await this.#trip(what)
    if (this.#strikes('lost answer', what)) throw new Error('socket hang up')
    for (const each of this.observers) each.onResponse?.(sender, request, answer)
    return answer
  }

  #trip(what: string): Promise<void> {
    const meanMs = this.#strikes('slow', what) ? SLOW_TRIP_MS : TRIP_MS
    return this.#journal.world.sleep(this.#random.exponential(meanMs * 1_000))
  }

  #strikes(fault: StoreFault, what: string, dice?: number): boolean {
    const share = this.faults.get(fault)
    if (share === undefined || (dice ?? this.#random.next()) >= share) return false
    this.#journal.note(fault, what)
    return true
  }

  #answer(sender: Sender, { action, input }: S3Request, body: Uint8Array[], what: string): object {
    if (action === 'get') return this.#get(input, what)
    if (action === 'put') return this.#put(input, Buffer.concat(body), what)
    if (action === 'delete') return this.#delete(input, what)
    if (action === 'list' || (action === 'list versions' && this.#versioning !== 'unknown'))
      return this.#list(sender, { action, input }, what)
    if (action === 'get lock' && this.#lockRefusal) return this.#getLock(input)
    if (action === 'put lock' && this.#lockRefusal) return this.#putLock(input)
    throw refusal(501, 'NotImplemented')
  }

  #find({ Key, VersionId }: S3Input): Version & { bytes: Buffer } {
    const version = this.#objects
      .get(Key)
      ?.find((each) => !VersionId || each.VersionId === VersionId)
    if (version?.bytes === undefined) throw refusal(404, VersionId ? 'NoSuchVersion' : 'NoSuchKey')
    return version as Version & { bytes: Buffer }
  }

  #get(input: S3Input, what: string): object {
    if (this.#strikes('download cap', what)) throw refusal(403, 'AccessDenied')
    const version = this.#find(input)
    if (this.#strikes('archived', what, version.rank)) throw refusal(403, 'InvalidObjectState')
    const { bytes, LastModified } = version
    const [, first, last] = /^bytes=(\d+)-(\d*)$/.exec(input.Range ?? 'bytes=0-')!
    const start = Number(first)
    if (start >= bytes.length) throw refusal(416, 'InvalidRange')
    const part = bytes.subarray(start, last ? Number(last) + 1 : undefined)
    return {
      ...this.#idOf(version),
      LastModified,
      Body: Readable.from([part]),
      ContentLength: part.length,
      ContentRange: `bytes ${start}-${start + part.length - 1}/${bytes.length}`,
    }
  }

  /**
   * Unlike real providers, it accepts a lock that has already ended. Real locks last for days, so
   * no request is delayed beyond their end.
   */
  #put({ Key, ObjectLockRetainUntilDate }: S3Input, bytes: Buffer, what: string): object {
    const version = this.#newVersion(bytes)
    version.lockedUntilMs = ObjectLockRetainUntilDate?.getTime() ?? 0
    if (!this.#strikes('dropped put', what)) {
      this.#journal.note('stored', what)
      this.#set(Key, [version, ...this.#without(Key, version.VersionId)])
    }
    return this.#idOf(version)
  }

  #delete({ Key, VersionId }: S3Input, what: string): object {
    if (this.#strikes('refused delete', what)) throw refusal(403, 'AccessDenied')
    const version = this.#stored(Key).find((each) => each.VersionId === VersionId)
    if (version !== undefined && version.lockedUntilMs > Date.now())
      throw this.#refuseLocked('locked delete', what)
    this.#journal.note('deleted', what)
    if (version?.lockedUntilMs) this.#journal.note('expired lock')
    const markers = this.#versioning === 'on' && !VersionId ? [this.#newVersion(undefined)] : []
    this.#set(Key, [...markers, ...this.#without(Key, VersionId ?? 'null')])
    return {}
  }

  #getLock(input: S3Input): object {
    const { lockedUntilMs } = this.#find(input)
    if (lockedUntilMs === 0) throw refusal(404, 'NoSuchObjectLockConfiguration')
    return { Retention: { Mode: 'COMPLIANCE', RetainUntilDate: new Date(lockedUntilMs) } }
  }

  #putLock(input: S3Input): object {
    const version = this.#find(input)
    const untilMs = input.Retention.RetainUntilDate.getTime()
    if (untilMs < version.lockedUntilMs) throw this.#refuseLocked('shorter lock', input.Key)
    version.lockedUntilMs = untilMs
    return {}
  }

  #refuseLocked(reason: string, what: string): Error {
    const [status, name] = this.#lockRefusal!
    this.#journal.note(reason, what)
    return refusal(status, name)
  }

  #list(sender: Sender, { action, input }: S3Request, what: string): object {
    const after = input.KeyMarker ?? input.ContinuationToken ?? ''
    const all = [...this.#objects.keys()]
      .filter((key) => key.startsWith(input.Prefix) && key > after)
      .sort()
    let keys = all
    if (this.#strikes('truncated listing', what))
      keys = all.slice(0, this.#random.below(all.length))
    if (this.#strikes('listing with gaps', what)) keys = keys.filter(() => this.#random.chance(0.6))
    for (const key of keys === all ? [] : all.filter((each) => !keys.includes(each)))
      for (const each of this.observers) each.onLeftOut?.(sender, key)
    const page = keys.slice(0, PAGE_KEYS)
    const IsTruncated = page.length < keys.length
    const Versions = page.flatMap((Key) =>
      this.#stored(Key).map((version) => {
        const { VersionId, LastModified, bytes } = version
        const IsLatest = version === this.#objects.get(Key)![0]
        return { Key, VersionId, LastModified, IsLatest, Size: bytes!.length }
      }),
    )
    if (action === 'list versions') return { Versions, IsTruncated, NextKeyMarker: page.at(-1) }
    const Contents = Versions.flatMap(({ VersionId: _, IsLatest, ...rest }) =>
      IsLatest ? rest : [],
    )
    return { Contents, IsTruncated, NextContinuationToken: page.at(-1) }
  }

  #newVersion(bytes: Buffer | undefined): Version {
    const VersionId = this.#versioning === 'on' ? `v${this.#versions++}` : 'null'
    const LastModified = new Date(Date.now() - (Date.now() % 1_000))
    return { VersionId, LastModified, bytes, rank: this.#random.next(), lockedUntilMs: 0 }
  }

  #idOf({ VersionId }: Version): object {
    return this.#versioning === 'on' ? { VersionId } : {}
  }

  #stored(name: string): Version[] {
    return this.#objects.get(name)?.filter(({ bytes }) => bytes !== undefined) ?? []
  }

  #without(name: string, versionId: string): Version[] {
    return this.#objects.get(name)?.filter(({ VersionId }) => VersionId !== versionId) ?? []
  }

  #set(name: string, versions: Version[]): void {
    if (versions.length === 0) this.#objects.delete(name)
    else this.#objects.set(name, versions)
  }
}

function refusal(httpStatusCode: number, name: string): Error {
  return Object.assign(new Error(name), { name, $metadata: { httpStatusCode } })
}
