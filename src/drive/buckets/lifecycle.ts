/** Runs on the leader: removes objects, earlier versions and unfinished uploads when the rules of their bucket say so. */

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
  /** Keeps the progress in large buckets over restarts. */
  table?: Pick<Table, 'get' | 'put'>
}

const INTERVAL_MS = 3_600_000
/** A node that has just started has more urgent work. */
const FIRST_MS = 60_000
const PAGE = 256
/** Pause between two pages of a listing. A million objects take a quarter of an hour. */
const PAUSE_MS = 200
/** The time until a bucket's next pass, for each page that a pass has listed. It reaches a day at 370,000 objects. */
const REST_MS_PER_PAGE = 60_000
/** After so many pages of one bucket, the others have their turn. Only the progress in such buckets is saved. */
const PAGES_AT_ONCE = 60
const KEY = 's3-lifecycle'

/** The last item of a listing that was handled. */
interface Cursor {
  key: string
  id: string
}

const START: Cursor = { key: '', id: '' }

/** One pass through a bucket, which runs each task for each rule. */
interface Pass {
  /** The rules as JSON. Other rules begin another pass at once. */
  rules: string
  /** The date at which it begins or continues. */
  dueMs: number
  /** The number of tasks that have ended. */
  task: number
  after: Cursor
  /** The full pages that it has listed. Before it begins, those of the pass before. */
  pages: number
}

interface Work {
  components: LifecycleComponents
  bucket: string
  rule: LifecycleRule
  nowMs: number
  after: Cursor
}

/** Each handles one page, and returns where to continue, or undefined at the end. */
const TASKS = [expireObjects, expireVersions, expireMarkers, expireUploads]

/**
 * Returns the worker that applies the lifecycle rules of each bucket once an hour, or of a large one up to once a day.
 * The buckets take turns, and a restart continues in the large ones. It acts only on the leader.
 */
export function bucketLifecycle(components: LifecycleComponents): PacedWorker {
  const { buckets, clock, timers, table } = components
  let passes = new Map<string, Pass>()
  /** What the table has. Undefined until it was read. */
  let saved: string | undefined
  return leaderWorker(components, (signal) => step({ signal }), {
    name: 's3-lifecycle',
    task: 'expire objects',
    everyMs: INTERVAL_MS,
    delayMs: FIRST_MS,
    retryMinMs: FIRST_MS,
  })

  /** @throws the last error of a bucket. It doesn't hold up the other buckets */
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
    // More than a day is left only if the clock was ahead.
    const isDue = !before || before.dueMs <= nowMs || before.dueMs > nowMs + DAY_MS
    // For the case that it fails.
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

  /** With only small buckets it writes nothing, so the disks can sleep. */
  async function save(): Promise<void> {
    const text = JSON.stringify([...passes].filter(([, { pages }]) => pages >= PAGES_AT_ONCE))
    if (text === saved) return
    saved = text
    // A full disk must not keep objects from expiring.
    await table?.put(KEY, Buffer.from(text)).catch(() => {})
  }
}

/** After damage, the passes only begin again. */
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
    // An object that was replaced meanwhile stays.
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
  // Locked versions stay. Any key can set these rules, so they must not shorten the history.
  const drop = { type: 'dropVersions' as const, versions, expiredOnly: false, keepsHistory: true }
  if (versions.length > 0) await work.components.metadata.execute(drop, options)
  return next
}

/** Removes the delete markers of keys that have no versions. As at AWS, a rule with `days` does that too. */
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
