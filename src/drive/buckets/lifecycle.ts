/** Runs on the leader: removes objects, earlier versions and unfinished uploads when the rules of their bucket say so. */

import {
  type AbortOptions,
  confirmedNow,
  DAY_MS,
  delay,
  type PacedWorker,
  toDpsError,
} from '../../base/index.js'
import { type LeaderWorkerComponents, leaderWorker } from '../../metadata/index.js'
import type { Buckets } from './buckets.js'
import { objectOf } from './entries.js'
import type { LifecycleRule } from './settings.js'
import type { VersionPage } from './versions.js'

export interface LifecycleComponents extends LeaderWorkerComponents {
  buckets: Buckets
}

const INTERVAL_MS = 3_600_000
/** A node that has just started has more urgent work. */
const FIRST_MS = 60_000
const PAGE = 256
/** Pause between two pages of a listing. A million objects take a quarter of an hour. */
const PAUSE_MS = 200
/** The time until the next look for each page that a look has listed. It reaches a day at 370,000 objects. */
const REST_MS_PER_PAGE = 60_000

/** Returns the worker that applies the lifecycle rules of all buckets once an hour, or for large buckets up to once a day. It acts only on the leader. */
export function bucketLifecycle(components: LifecycleComponents): PacedWorker {
  return leaderWorker(components, (signal) => look({ signal }), {
    name: 's3-lifecycle',
    task: 'expire objects',
    everyMs: INTERVAL_MS,
    delayMs: FIRST_MS,
    retryMinMs: FIRST_MS,
  })

  async function look(options: { signal: AbortSignal }): Promise<number> {
    const { buckets } = components
    let pages = 0
    const pause = async () => {
      pages++
      await delay(PAUSE_MS, options)
    }
    for (const { name } of await buckets.list(options)) {
      const { lifecycle = [] } = await buckets.settings(name, options)
      for (const rule of lifecycle)
        if (rule.isEnabled) await apply(name, rule, { ...options, pause })
    }
    return Math.min(DAY_MS, Math.max(INTERVAL_MS, pages * REST_MS_PER_PAGE))
  }

  async function apply(bucket: string, rule: LifecycleRule, options: Paced): Promise<void> {
    const nowMs = confirmedNow(components.clock)
    await expireObjects(components.buckets, bucket, rule, { nowMs, ...options })
    await expireVersions(components, bucket, rule, { nowMs, ...options })
    await expireMarkers(components.buckets, bucket, rule, options)
    await expireUploads(components.buckets, bucket, rule, { nowMs, ...options })
  }
}

/** `pause` is called between two pages. */
type Paced = AbortOptions & { pause(): Promise<void> }

type At = Paced & { nowMs: number }

async function expireObjects(
  buckets: Buckets,
  bucket: string,
  { prefix, days, dateMs = Number.POSITIVE_INFINITY }: LifecycleRule,
  { nowMs, pause, ...options }: At,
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
    if (after !== undefined) await pause()
  }
}

function ifChanged(error: unknown): void {
  if (toDpsError(error).code !== 'ABORTED') throw error
}

async function expireVersions(
  { metadata, buckets }: Pick<LifecycleComponents, 'metadata' | 'buckets'>,
  bucket: string,
  { prefix, earlierDays }: LifecycleRule,
  { nowMs, pause, ...options }: At,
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
    if (after !== undefined) await pause()
  }
}

/** Removes the delete markers of keys that have no versions. As at AWS, a rule with `days` does that too. */
async function expireMarkers(
  { versions }: Buckets,
  bucket: string,
  { prefix, dropsMarkers, days }: LifecycleRule,
  { pause, ...options }: Paced,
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
    if (after !== undefined) await pause()
  }
}

async function expireUploads(
  buckets: Buckets,
  bucket: string,
  { prefix, uploadDays }: LifecycleRule,
  { nowMs, pause: _, ...options }: At,
): Promise<void> {
  if (uploadDays === undefined) return
  for (const upload of await buckets.multipart.list(bucket, options)) {
    const isOld = upload.startedMs <= nowMs - uploadDays * DAY_MS
    if (isOld && upload.key.startsWith(prefix)) await buckets.multipart.abort(upload, options)
  }
}
