/** Runs on the leader: removes objects, earlier versions and unfinished uploads when the rules of their bucket say so. */
import {
  type AbortOptions,
  type Clock,
  confirmedNow,
  DAY_MS,
  PacedWorker,
  type Part,
  type Timers,
  toDpsError,
} from '../../base/index.js'
import { isLeading, type MetadataClient } from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import type { Buckets } from './buckets.js'
import { objectOf } from './entries.js'
import type { LifecycleRule } from './settings.js'
import type { VersionPage } from './versions.js'

export interface LifecycleComponents {
  metadata: Pick<MetadataClient, 'status' | 'execute'>
  buckets: Buckets
  /** The cluster's clock. */
  clock: Pick<Clock, 'now' | 'monotonicMs'>
  timers: Pick<Timers, 'after'>
  log: Log
}

const INTERVAL_MS = 3_600_000
/** A node that has just started has more urgent work. */
const FIRST_MS = 60_000
/** Half of the time stays free for other commands. */
const SHARE = 0.5
const PAGE = 256

export class BucketLifecycle implements Part {
  readonly serviceId = 'bucket-lifecycle'
  readonly #components: LifecycleComponents
  readonly #worker: PacedWorker

  constructor(components: LifecycleComponents) {
    this.#components = components
    // The next leader continues. Looking at the same objects twice is harmless.
    this.#worker = new PacedWorker(components, (signal) => this.#look({ signal }), {
      name: 's3-lifecycle',
      share: SHARE,
      retryMinMs: FIRST_MS,
      onError: (err) =>
        components.log.debug({ component: 's3', err }, 'could not expire objects; trying again'),
    })
  }

  async start(): Promise<void> {
    this.#worker.start(FIRST_MS)
  }

  async stop(): Promise<void> {
    await this.#worker.stop()
  }

  async #look(options: { signal: AbortSignal }): Promise<number> {
    const { metadata, buckets } = this.#components
    if (!isLeading(metadata)) return INTERVAL_MS
    for (const { name } of await buckets.list(options)) {
      const { lifecycle = [] } = await buckets.settings(name, options)
      for (const rule of lifecycle) if (rule.isEnabled) await this.#apply(name, rule, options)
    }
    return INTERVAL_MS
  }

  async #apply(bucket: string, rule: LifecycleRule, options: AbortOptions): Promise<void> {
    const nowMs = confirmedNow(this.#components.clock)
    await expireObjects(this.#components.buckets, bucket, rule, { nowMs, ...options })
    await expireVersions(this.#components, bucket, rule, { nowMs, ...options })
    await expireMarkers(this.#components.buckets, bucket, rule, options)
    await expireUploads(this.#components.buckets, bucket, rule, { nowMs, ...options })
  }
}

type At = AbortOptions & { nowMs: number }

async function expireObjects(
  buckets: Buckets,
  bucket: string,
  { prefix, days, dateMs = Number.POSITIVE_INFINITY }: LifecycleRule,
  { nowMs, ...options }: At,
): Promise<void> {
  if (days === undefined && dateMs > nowMs) return
  const oldestMs = dateMs <= nowMs ? Number.POSITIVE_INFINITY : nowMs - days! * DAY_MS
  const list = { prefix, delimiter: '', limit: PAGE }
  for (let after: string | undefined = ''; after !== undefined; ) {
    const { items, isTruncated } = await buckets.keys(bucket, { ...list, after }, options)
    for (const { key, info } of items) {
      if (info === undefined || objectOf(key, info).modifiedMs > oldestMs) continue
      // An object that was replaced meanwhile stays.
      await buckets.delete(bucket, key, { version: info.version, ...options }).catch(ifChanged)
    }
    after = isTruncated ? items.at(-1)?.key : undefined
  }
}

function ifChanged(error: unknown): void {
  if (toDpsError(error).code !== 'ABORTED') throw error
}

async function expireVersions(
  { metadata, buckets }: Pick<LifecycleComponents, 'metadata' | 'buckets'>,
  bucket: string,
  { prefix, earlierDays }: LifecycleRule,
  { nowMs, ...options }: At,
): Promise<void> {
  if (earlierDays === undefined) return
  const oldestMs = nowMs - earlierDays * DAY_MS
  const list = { prefix, delimiter: '', limit: PAGE }
  for (let after: { key: string; id: string } | undefined = { key: '', id: '' }; after; ) {
    const page: VersionPage = await buckets.versions.list(bucket, { ...list, after }, options)
    const versions = page.items.flatMap((item) =>
      'id' in item && item.past !== undefined && item.endedMs! <= oldestMs ? item.past : [],
    )
    // Locked versions stay. Any key can set these rules, so they must not shorten the history.
    const drop = { type: 'dropVersions' as const, versions, expiredOnly: false, keepsHistory: true }
    if (versions.length > 0) await metadata.execute(drop, options)
    const last = page.items.at(-1)
    after = page.isTruncated && last !== undefined && 'id' in last ? last : undefined
  }
}

/** Removes the delete markers of keys that have no versions. As at AWS, a rule with `days` does that too. */
async function expireMarkers(
  { versions }: Buckets,
  bucket: string,
  { prefix, dropsMarkers, days }: LifecycleRule,
  options: AbortOptions,
): Promise<void> {
  if (!dropsMarkers && days === undefined) return
  if ((await versions.status(bucket, options)) === undefined) return
  const list = { prefix, delimiter: '', limit: PAGE }
  for (let after: { key: string; id: string } | undefined = { key: '', id: '' }; after; ) {
    const page: VersionPage = await versions.list(bucket, { ...list, after }, options)
    const listed = page.items.filter((item) => 'id' in item)
    for (const marker of listed.filter(({ isOnlyMarker }) => isOnlyMarker)) {
      await versions.remove(bucket, marker, options)
    }
    after = page.isTruncated ? { key: listed.at(-1)!.key, id: listed.at(-1)!.id } : undefined
  }
}

async function expireUploads(
  buckets: Buckets,
  bucket: string,
  { prefix, uploadDays }: LifecycleRule,
  { nowMs, ...options }: At,
): Promise<void> {
  if (uploadDays === undefined) return
  for (const upload of await buckets.multipart.list(bucket, options)) {
    const isOld = upload.startedMs <= nowMs - uploadDays * DAY_MS
    if (isOld && upload.key.startsWith(prefix)) await buckets.multipart.abort(upload, options)
  }
}
