/**
 * The leader removes old objects of S3, as the rules of their buckets say, and unfinished uploads
 * count against quotas.
 */

import { expect, test, vi } from 'vitest'
import { HOUR_MS } from '../../src/base/index.js'
import {
  Buckets,
  bucketLifecycle,
  type LifecycleRule,
  type MultipartUpload,
  type ObjectDetails,
  type ObjectVersion,
} from '../../src/drive/index.js'
import { contentOf, ROOT_DIRECTORY } from '../../src/metadata/index.js'
import { RETAINED, RETAINED_KEY } from '../../src/metadata/seals/retention.js'
import { bytesOfKey } from '../../src/metadata/state-machine/keys.js'
import { silentLog } from '../../src/observability/index.js'
import { randomBytes } from '../support/data.js'
import { pieces } from '../support/files.js'
import { ManualTime } from '../support/manual-time.js'
import { NamespaceWorld, SELF } from '../support/namespace.js'
import { eventually } from '../support/temp.js'

const DAY_MS = 24 * 3_600_000
const none = new Map<string, string>()
const DETAILS: ObjectDetails = { etag: 'x', headers: none, metadata: none, tags: none }

async function start() {
  const world = await NamespaceWorld.create()
  const { state } = world.metadata
  // Uploads begin by the clock of their node.
  state.timeMs = Date.now()
  const node = await world.start()
  const metadata = Object.assign(world.metadata, { status: () => ({ leading: true }) }) as never
  const buckets = new Buckets({
    metadata,
    namespace: node.namespace,
    files: node.files,
    peerId: SELF,
  })
  await buckets.create('logs')
  const due: (() => void)[] = []
  const worker = bucketLifecycle({
    metadata,
    buckets,
    clock: { now: () => state.timeMs, monotonicMs: () => 0 },
    timers: {
      after: (_, run) => {
        due.push(run)
        return () => {}
      },
    },
    log: { debug: () => {} } as never,
  })
  await worker.start()
  /** Runs the worker once, to its end. */
  const look = async () => {
    for (const run of due.splice(0)) run()
    await eventually('the worker waits again', () => due.length > 0)
  }
  const put = (key: string, lock?: ObjectDetails['lock']) => {
    const body = pieces(Buffer.from(`${key} ${state.appliedIndex}`), 100)
    return buckets.put('logs', key, body, { details: () => ({ ...DETAILS, lock }) })
  }
  const rules = (...all: Partial<LifecycleRule>[]) => {
    const lifecycle = all.map((rule) => ({ id: 'a', isEnabled: true, prefix: '', ...rule }))
    return buckets.set('logs', { lifecycle })
  }
  const keys = async () => {
    const list = { prefix: '', delimiter: '', after: '', limit: 1000 }
    return (await buckets.keys('logs', list)).items.map(({ key }) => key)
  }
  return { state, buckets, worker, look, put, rules, keys }
}

test('objects expire once they are old enough, if a rule for their keys is enabled', async () => {
  const { state, look, put, rules, keys, worker } = await start()
  for (const key of ['a/old', 'b/old']) await put(key)
  state.timeMs += 5 * DAY_MS
  await put('a/new')
  await rules({ prefix: 'a/', days: 6 }, { prefix: 'b/', days: 1, isEnabled: false })
  await look()
  expect(await keys()).toEqual(['a/new', 'a/old', 'b/old'])
  state.timeMs += 1.5 * DAY_MS
  await look()
  expect(await keys()).toEqual(['a/new', 'b/old'])
  await rules({ dateMs: state.timeMs + DAY_MS })
  await look()
  expect(await keys()).toEqual(['a/new', 'b/old'])
  state.timeMs += DAY_MS
  await look()
  expect(await keys()).toEqual([])
  await worker.stop()
})

test('noncurrent versions expire days after they are superseded, unless they are locked', async () => {
  const { state, buckets, look, put, rules, worker } = await start()
  await buckets.versions.setStatus('logs', 'Enabled')
  const locked = await put('a', { mode: 'COMPLIANCE', days: 100 })
  await put('a')
  state.timeMs += 5 * DAY_MS
  const [recent, now] = [await put('a'), await put('a')]
  await rules({ earlierDays: 3 })
  const ids = async () => (await buckets.versions.of('logs', 'a')).map(({ id }) => Number(id))
  expect(await ids()).toHaveLength(4)
  state.timeMs += DAY_MS
  await look()
  // The second version was replaced one day ago.
  expect(await ids()).toHaveLength(4)
  state.timeMs += 3 * DAY_MS
  await look()
  expect(await ids()).toEqual([now, locked])
  expect(recent).toBeDefined()
  await worker.stop()
})

test("a large or failing bucket doesn't delay others, and its scan resumes after a restart", async () => {
  const time = new ManualTime()
  const listed: string[] = []
  const buckets = {
    list: async () => ['failing', 'large', 'small'].map((name) => ({ name })),
    settings: async () => ({ lifecycle: [{ id: 'a', isEnabled: true, prefix: '', days: 1 }] }),
    keys: async (bucket: string, { after }: { after: string }) => {
      if (bucket === 'failing') throw new Error('it fails')
      const page = Number(after) + 1
      listed.push(`${bucket} ${page}`)
      return { items: [{ key: `${page}` }], isTruncated: bucket === 'large' && page < 200 }
    },
    versions: { status: async () => undefined },
  }
  let saved: Uint8Array | undefined
  const table = {
    get: async () => saved,
    put: async (_: string, value: Uint8Array) => {
      saved = value
    },
  }
  /** Runs a new process until the condition holds. */
  const runUntil = async (isDone: () => boolean) => {
    const worker = bucketLifecycle({
      metadata: { status: () => ({ leading: true }) },
      buckets,
      table,
      clock: { ...time.clock, now: () => 1e12 + time.nowMs },
      timers: time.timers,
      log: silentLog,
    } as never)
    worker.start()
    while (!isDone()) {
      if (time.pending > 0) time.goTo(time.nextMs)
      await new Promise(setImmediate)
    }
    const stopped = worker.stop()
    time.goTo(time.nowMs + 1_000)
    await stopped
    return listed.splice(0)
  }
  const pages = (from: number, to: number) =>
    Array.from({ length: to - from + 1 }, (_, i) => `large ${from + i}`)
  expect(await runUntil(() => listed.includes('large 70'))).toEqual([
    ...pages(1, 60),
    'small 1',
    ...pages(61, 70),
  ])
  expect(await runUntil(() => time.nowMs > 2.5 * HOUR_MS)).toEqual([
    ...pages(61, 120),
    'small 1',
    ...pages(121, 200),
    'small 1',
    'small 1',
  ])
  expect(await runUntil(() => time.nowMs > 3 * HOUR_MS)).toEqual(['small 1'])
  expect(await runUntil(() => time.nowMs > 3.5 * HOUR_MS)).toContain('large 1')
})

test('buckets without rules are only listed', async () => {
  const { buckets, look, rules } = await start()
  for (const name of ['one', 'two']) await buckets.create(name)
  await rules({ days: 1 })
  const settings = vi.spyOn(buckets, 'settings')
  await look()
  expect(new Set(settings.mock.calls.map(([name]) => name))).toEqual(new Set(['logs']))
})

test('incomplete uploads are aborted after a number of days', async () => {
  const { state, buckets, look, rules, worker } = await start()
  const begin = (key: string) => buckets.multipart.create({ bucket: 'logs', key, details: DETAILS })
  await begin('a')
  await begin('b')
  await rules({ prefix: 'a', uploadDays: 2 })
  const left = async () => (await buckets.multipart.list('logs')).map(({ key }) => key)
  await look()
  expect(await left()).toEqual(['a', 'b'])
  state.timeMs += 3 * DAY_MS
  await look()
  expect(await left()).toEqual(['b'])
  await worker.stop()
})

test("the parts of all incomplete uploads count against their bucket's quota", async () => {
  const { state, buckets, worker } = await start()
  const place = { directoryId: ROOT_DIRECTORY, names: ['s3://logs'] }
  state.run({ type: 'setQuota', place, limitBytes: 1000 })
  const begin = async (key: string) => {
    const upload = { bucket: 'logs', key }
    const id = await buckets.multipart.create({ ...upload, details: DETAILS })
    return (await buckets.multipart.find(id, upload))!
  }
  const [one, two] = [await begin('a'), await begin('b')]
  const put = (upload: MultipartUpload, number: number, sizeBytes: number) =>
    buckets.multipart.putPart(upload, number, pieces(new Uint8Array(sizeBytes), 100), {
      details: () => DETAILS,
    })
  await put(one, 1, 600)
  await expect(put(two, 1, 500)).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
  // A new part with the same number replaces the one before.
  await put(one, 1, 700)
  await put(two, 1, 300)
  await buckets.multipart.abort(one)
  await put(two, 2, 700)
  await worker.stop()
})

test('a version that becomes current during the version scan is not missed', async () => {
  const { state, buckets, put, worker } = await start()
  await buckets.versions.setStatus('logs', 'Enabled')
  const [first, second] = [await put('a'), await put('a')]
  const range = state.range.bind(state)
  vi.spyOn(state, 'range').mockImplementationOnce(async function* (...args) {
    await buckets.versions.remove('logs', { key: 'a', id: String(second) })
    yield* range(...args)
  })
  expect((await buckets.versions.of('logs', 'a')).map(({ id }) => Number(id))).toEqual([first])
  await worker.stop()
})

test('a version without an id can be removed, even if it hides others', async () => {
  const { buckets, put, worker } = await start()
  const { versions } = buckets
  const idsOf = async (key: string) => (await versions.of('logs', key)).map(({ id }) => id)
  await put('hides-object')
  await versions.setStatus('logs', 'Enabled')
  const [kept, between] = [await put('hides-marker'), await put('hides-object')]
  await versions.setStatus('logs', 'Suspended')
  await buckets.delete('logs', 'hides-marker')
  for (const key of ['hides-marker', 'hides-object']) await put(key)
  await versions.remove('logs', { key: 'hides-object', id: String(between) })
  for (const key of ['hides-marker', 'hides-object'])
    await versions.remove('logs', { key, id: 'null' })
  expect(await idsOf('hides-marker')).toEqual([String(kept)])
  expect(await idsOf('hides-object')).toEqual([])
  await worker.stop()
})

test('the object before a delete marker reappears if the marker and the later object are removed together', async () => {
  const { buckets, put, keys, worker } = await start()
  await buckets.versions.setStatus('logs', 'Enabled')
  const ids = [await put('a'), await buckets.delete('logs', 'a'), await put('a')].map(String)
  const remove = (id: string) => buckets.versions.remove('logs', { key: 'a', id })
  await Promise.all([remove(ids[2]!), remove(ids[1]!)])
  expect((await buckets.versions.of('logs', 'a')).map(({ id }) => id)).toEqual([ids[0]])
  expect(await keys()).toEqual(['a'])
  await worker.stop()
})

test('after any changes, removing a version keeps the other objects with ids, and all can be removed', {
  tags: 'slow',
}, async () => {
  const { buckets, put, keys, worker } = await start()
  const { versions } = buckets
  const withIds = (all: readonly ObjectVersion[]) =>
    all.filter(({ id, object }) => id !== 'null' && object !== undefined).map(({ id }) => id)
  const remove = async (key: string, at: number) => {
    const before = await versions.of('logs', key)
    const id = before[at % before.length]?.id
    if (id === undefined) return false
    await versions.remove('logs', { key, id })
    const after = await versions.of('logs', key)
    expect(
      after.map((each) => each.id),
      key,
    ).not.toContain(id)
    expect(withIds(after), key).toEqual(withIds(before).filter((each) => each !== id))
    expect((await keys()).includes(key), key).toBe(after[0]?.object !== undefined)
    return true
  }
  for (let seed = 1; seed <= 40; seed++) {
    const key = `seed-${seed}`
    const choices = randomBytes(16, seed)
    for (const choice of choices) {
      const step = choice % 8
      if (step < 3) await put(key)
      else if (step < 5) await buckets.delete('logs', key)
      else if (step < 6) await remove(key, choice >> 3)
      else await versions.setStatus('logs', step === 6 ? 'Enabled' : 'Suspended')
    }
    for (const choice of choices) await remove(key, choice)
    expect(await versions.of('logs', key), key).toEqual([])
  }
  await worker.stop()
})

test('a rule removes noncurrent versions from the bucket, but not from sealed states', async () => {
  const { state, buckets, look, put, rules, worker } = await start()
  await buckets.versions.setStatus('logs', 'Enabled')
  await put('a')
  const [sealed] = await buckets.versions.of('logs', 'a')
  const block = { height: 1, index: state.appliedIndex, timeMs: state.timeMs, ranMs: 0 }
  const retained = RETAINED.encode([block])
  state.rows.set(RETAINED_KEY, [bytesOfKey(RETAINED_KEY), retained])
  await put('a')
  await rules({ earlierDays: 1 })
  state.timeMs += 2 * DAY_MS
  await look()
  expect(await buckets.versions.of('logs', 'a')).toHaveLength(1)
  expect(contentOf(state, sealed!.object!.fileId)).toBeDefined()
  await worker.stop()
})

test('a rule removes the delete markers that hide nothing', async () => {
  const { buckets, look, put, rules, worker } = await start()
  await buckets.versions.setStatus('logs', 'Enabled')
  await put('removed')
  await buckets.delete('logs', 'removed')
  await buckets.versions.addMarker('logs', 'never')
  const count = async (key: string) => (await buckets.versions.of('logs', key)).length
  expect(await count('never')).toBe(1)
  await rules({ dropsMarkers: true })
  await look()
  expect([await count('removed'), await count('never')]).toEqual([2, 0])
  await worker.stop()
})
