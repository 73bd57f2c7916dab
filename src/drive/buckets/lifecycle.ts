/**
 * Applies bucket lifecycle rules, which expire objects, earlier versions and unfinished uploads.
 * Runs only on the leader.
 */

import {
  type AbortOptions,
  confirmedNow,
  DAY_MS,
  type PacedWorker,
  type Table,
  toDpsError,
} from '../../base/index.js'
import { type LeaderWorkerComponents, leaderWorker } from '../../metadata/index.js'
import type { Buckets } from './buckets.js'
import { objectOf } from './entries.js'
import type { LifecycleRule } from './settings.js'

export interface LifecycleComponents extends LeaderWorkerComponents {
  buckets: Buckets
  /** Persists the scan progress of large buckets across restarts. */
  table?: Pick<Table, 'get' | 'put'>
}

const INTERVAL_MS = 3_600_000
/**
 * Delay between startup and the first lifecycle scan, because a node that has just started has more
 * urgent work. Also used as the retry delay.
 */
const FIRST_MS = 60_000
const PAGE = 256
/**
 * Pause between two pages of a listing. At this rate, scanning a million objects takes about 15
 * minutes.
 */
const PAUSE_MS = 200
/**
 * Interval between two scans of a bucket, per page that the previous scan listed. The total
 * interval is capped at one day, which is reached at 370,000 objects.
 */
const REST_MS_PER_PAGE = 60_000
/**
 * Number of pages to process in one bucket before yielding to the other buckets. Progress is
 * persisted only for buckets with at least this many pages.
 */
const PAGES_AT_ONCE = 60
const KEY = 's3-lifecycle'

/** Position in a listing, identified by the last item that was processed. */
interface Cursor {
  key: string
  id: string
}

const START: Cursor = { key: '', id: '' }

/**
 * Progress of one lifecycle pass over a bucket. A pass runs each of the {@link TASKS} for every
 * enabled rule.
 */
interface Pass {
  /** The enabled rules, serialized as JSON. If the rules change, a new pass starts immediately. */
  rules: string
  /**
   * Time at which the lifecycle pass is due to start or resume, in milliseconds since the epoch.
   */
  dueMs: number
  /** Number of tasks that have been completed. */
  task: number
  after: Cursor
  /**
   * Number of full listing pages processed so far. Between two lifecycle passes, it holds the total
   * of the previous one.
   */
  pages: number
}

interface Work {
  components: LifecycleComponents
  bucket: string
  rule: LifecycleRule
  nowMs: number
  after: Cursor
}

/**
 * The tasks to run for each rule. Each call processes one page and returns the cursor to resume
 * from, or undefined when the task is done.
 */
const TASKS = [expireObjects, expireVersions, expireMarkers, expireUploads]

/**
 * Returns the worker that applies each bucket's lifecycle rules. It scans a bucket once an hour, or
 * as rarely as once a day if the bucket is large. Buckets are processed round-robin, and the scan
 * of a large bucket resumes after a restart. The worker is active only on the leader.
 */
export function bucketLifecycle(components: LifecycleComponents): PacedWorker {
  const { buckets, clock, timers, table } = components
  let passes = new Map<string, Pass>()
  /** The progress as last stored in the table, or undefined if the table has not been read yet. */
  let saved: string | undefined
  return leaderWorker(components, (signal) => step({ signal }), {
    name: 's3-lifecycle',
    task: 'expire objects',
    everyMs: INTERVAL_MS,
    delayMs: FIRST_MS,
    retryMinMs: FIRST_MS,
  })

  /**
   * Continues the lifecycle pass of every bucket that is due, and returns the delay in milliseconds
   * until it should be called again. A failing bucket does not block the others.
   *
   * @throws the most recent error from any bucket
   */
  async function step(options: { signal: AbortSignal }): Promise<number> {
    if (saved === undefined) {
      saved = Buffer.from((await table?.get(KEY)) ?? '[]').toString()
      passes = passesOf(saved)
    }
    const nowMs = clock.now()
    const ruled = await buckets.list({ ...options, having: 'lifecycle' })
    const names = new Set(ruled.map(({ name }) => name))
    for (const name of passes.keys()) if (!names.has(name)) passes.delete(name)
    let failure: unknown
    for (const name of names) {
      try {
        await advance(name, nowMs, options)
      } catch (error) {
        options.signal.throwIfAborted()
        failure = error
      }
      if ((passes.get(name)?.pages ?? 0) >= PAGES_AT_ONCE) await save()
    }
    await save()
    const dueMs = Math.min(nowMs + INTERVAL_MS, ...[...passes.values()].map(({ dueMs }) => dueMs))
    if (failure !== undefined && dueMs > nowMs) throw failure
    return Math.min(INTERVAL_MS, Math.max(0, dueMs - clock.now()))
  }

  async function advance(bucket: string, nowMs: number, options: AbortOptions): Promise<void> {
    const before = passes.get(bucket)
    // The due time can be more than a day away only if the clock was ahead when it was set.
    const isDue = !before || before.dueMs <= nowMs || before.dueMs > nowMs + DAY_MS
    // Schedule a retry now, in case this attempt fails.
    if (before && isDue) before.dueMs = nowMs + FIRST_MS
    const { lifecycle = [] } = await buckets.settings(bucket, options)
    const enabled = lifecycle.filter(({ isEnabled }) => isEnabled)
    const rules = JSON.stringify(enabled)
    if (before?.rules === rules && !isDue) return
    const isBegun = before?.rules === rules && (before.task > 0 || before.after.key !== '')
    const pass = isBegun
      ? before
      : { rules, dueMs: nowMs + FIRST_MS, task: 0, after: START, pages: 0 }
    passes.set(bucket, pass)
    while (pass.task < enabled.length * TASKS.length) {
      const rule = enabled[Math.floor(pass.task / TASKS.length)]!
      const work = { components, bucket, rule, nowMs: confirmedNow(clock), after: pass.after }
      const next = await TASKS[pass.task % TASKS.length]!(work, options)
      pass.after = next ?? START
      if (next === undefined) pass.task++
      else {
        await new Promise<void>((resolve) => timers.after(PAUSE_MS, resolve))
        options.signal?.throwIfAborted()
        if (++pass.pages % PAGES_AT_ONCE !== 0) continue
        pass.dueMs = nowMs
        return
      }
    }
    pass.task = 0
    pass.dueMs = nowMs + Math.min(DAY_MS, Math.max(INTERVAL_MS, pass.pages * REST_MS_PER_PAGE))
  }

  /**
   * Persists the progress of large buckets. Writes nothing if all buckets are small, so that the
   * disks can spin down.
   */
  async function save(): Promise<void> {
    const text = JSON.stringify([...passes].filter(([, { pages }]) => pages >= PAGES_AT_ONCE))
    if (text === saved) return
    saved = text
    // Ignore write errors, because a full disk must not prevent objects from expiring.
    await table?.put(KEY, Buffer.from(text)).catch(() => {})
  }
}

/**
 * Parses the saved lifecycle progress. Corrupt records are discarded, which is harmless: the
 * affected buckets are scanned again from the start.
 */
function passesOf(text: string): Map<string, Pass> {
  const isWhole = ([, { dueMs, task, pages, after }]: [string, Pass]) =>
    Number.isFinite(dueMs) &&
    [task, pages].every((each) => Number.isSafeInteger(each) && each >= 0) &&
    [after.key, after.id].every((each) => typeof each === 'string')
  try {
    return new Map((JSON.parse(text) as [string, Pass][]).filter(isWhole))
  } catch {
    return new Map()
  }
}

async function expireObjects(
  { components: { buckets }, bucket, rule, nowMs, after }: Work,
  options: AbortOptions,
): Promise<Cursor | undefined> {
  const { prefix, days, dateMs = Number.POSITIVE_INFINITY } = rule
  if (days === undefined && dateMs > nowMs) return undefined
  const oldestMs = dateMs <= nowMs ? Number.POSITIVE_INFINITY : nowMs - days! * DAY_MS
  const list = { prefix, delimiter: '', limit: PAGE, after: after.key }
  const { items, isTruncated } = await buckets.keys(bucket, list, options)
  for (const { key, info } of items) {
    if (info === undefined || objectOf(key, info).modifiedMs > oldestMs) continue
    // The version check keeps an object that was replaced after the listing.
    await buckets.delete(bucket, key, { version: info.version, ...options }).catch(ifChanged)
  }
  const last = items.at(-1)
  return isTruncated && last !== undefined ? { key: last.key, id: '' } : undefined
}

function ifChanged(error: unknown): void {
  if (toDpsError(error).code !== 'ABORTED') throw error
}

async function listVersions({ components, bucket, rule, after }: Work, options: AbortOptions) {
  const list = { prefix: rule.prefix, delimiter: '', limit: PAGE, after }
  const { items, isTruncated } = await components.buckets.versions.list(bucket, list, options)
  const listed = items.filter((item) => 'id' in item)
  const last = isTruncated ? listed.at(-1) : undefined
  return { listed, next: last && { key: last.key, id: last.id } }
}

async function expireVersions(work: Work, options: AbortOptions): Promise<Cursor | undefined> {
  const { earlierDays } = work.rule
  if (earlierDays === undefined) return undefined
  const oldestMs = work.nowMs - earlierDays * DAY_MS
  const { listed, next } = await listVersions(work, options)
  const versions = listed.flatMap(({ past, endedMs }) =>
    past !== undefined && endedMs! <= oldestMs ? past : [],
  )
  // Locked versions are kept. Any access key can set lifecycle rules, so the rules must not be able
  // to shorten the version history.
  const drop = { type: 'dropVersions' as const, versions, expiredOnly: false, keepsHistory: true }
  if (versions.length > 0) await work.components.metadata.execute(drop, options)
  return next
}

/**
 * Removes the delete markers of keys that have no remaining versions. As on AWS, a rule with `days`
 * also triggers this.
 */
async function expireMarkers(work: Work, options: AbortOptions): Promise<Cursor | undefined> {
  const { bucket, rule } = work
  const { versions } = work.components.buckets
  if (!rule.dropsMarkers && rule.days === undefined) return undefined
  if ((await versions.status(bucket, options)) === undefined) return undefined
  const { listed, next } = await listVersions(work, options)
  for (const marker of listed.filter(({ isOnlyMarker }) => isOnlyMarker)) {
    await versions.remove(bucket, marker, options)
  }
  return next
}

async function expireUploads(
  { components: { buckets }, bucket, rule: { prefix, uploadDays }, nowMs }: Work,
  options: AbortOptions,
): Promise<undefined> {
  if (uploadDays === undefined) return
  for (const upload of await buckets.multipart.list(bucket, options)) {
    const isOld = upload.startedMs <= nowMs - uploadDays * DAY_MS
    if (isOld && upload.key.startsWith(prefix)) await buckets.multipart.abort(upload, options)
  }
}
