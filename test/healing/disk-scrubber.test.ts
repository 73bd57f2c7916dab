/** Corruption starts a scrub of its disk, and is counted. The clock is simulated. */
import { expect, test } from 'vitest'
import { DAY_MS } from '../../src/base/index.js'
import { type Digest, digestHex } from '../../src/content/index.js'
import { DiskScrubber } from '../../src/healing/index.js'
import { silentLog } from '../../src/observability/index.js'
import { type CheckedDisk, DiskErrors } from '../../src/store/index.js'
import { memoryTable } from '../gateway/fakes.js'
import { newChunk } from '../support/chunk-store-suite.js'
import { MIB, randomBytes } from '../support/data.js'
import { ManualTime } from '../support/manual-time.js'
import { listedBy } from '../support/problems.js'

const CHUNKS = Array.from({ length: 40 }, (_, seed) => newChunk(randomBytes(100, seed))).sort(
  (a, b) => Buffer.compare(a.digest, b.digest),
)

/** Starts a node with the disks /a and /b. Each chunk takes a second to read, and four are a batch. */
async function world() {
  const time = new ManualTime()
  let readMs = 0
  const clock = { now: () => time.nowMs + readMs, monotonicMs: () => time.nowMs + readMs }
  const table = memoryTable()
  let places = 0
  const diskOf = (id: string) => {
    const [reads, bad] = [[] as number[], new Set<number>()]
    const indexOf = (digest: Digest) => CHUNKS.findIndex((each) => each.digest === digest)
    const store: CheckedDisk['store'] = {
      async *list({ after } = {}) {
        for (const { digest, kind } of CHUNKS)
          if (!after || Buffer.compare(digest, after) > 0)
            yield { digest, kind, sizeBytes: 16 * MIB, sequence: 0 }
      },
      async get(digest) {
        reads.push(indexOf(digest))
        readMs += 1_000
        if (bad.delete(indexOf(digest))) disk.fail(indexOf(digest))
        return CHUNKS[indexOf(digest)]
      },
      quarantine: async () => {},
    }
    const disk = {
      ...({ id, path: `/${id}`, store, dataDir: undefined } as CheckedDisk),
      ...{ reads, bad },
      /** Lets some reader find that a chunk is corrupt. */
      fail: (at: number, place = `${places++}`): void =>
        node.errors.note(disk, { place, digest: digestHex(CHUNKS[at]!.digest) }),
    }
    return disk
  }
  const disks = [diskOf('a'), diskOf('b')]
  const state = { isPaused: false, repairs: 0 }
  const start = async () => {
    const errors = new DiskErrors({ table, clock, log: silentLog })
    await errors.load()
    const scrubber = new DiskScrubber({
      ...{ errors, clock, timers: time.timers, log: silentLog },
      disks: () => disks,
      corruptChunks: { refresh: async () => {} },
      verifier: {
        repairCorrupt: async () => ({ checked: state.repairs++, damaged: 0, repaired: 0 }),
      },
      checkMetadata: async () => {},
      isPaused: () => state.isPaused,
    })
    await scrubber.start()
    return { errors, scrubber }
  }
  const node = await start()
  const restart = async () => {
    await node.scrubber.stop()
    await node.errors.save()
    Object.assign(node, await start())
  }
  const problems = () => listedBy(node.scrubber)
  const codes = () => problems().map(({ code }) => code)
  /** Lets a second pass at a time until the condition holds, and returns whether it did. */
  const until = async (isDone: () => boolean) => {
    for (let seconds = 0; seconds < 600 && !isDone(); seconds++) {
      time.goTo(time.nowMs + 1_000)
      await new Promise(setImmediate)
    }
    return isDone()
  }
  const scrubbed = () => until(() => node.scrubber.progress().length === 0)
  const [a, b] = [disks[0]!, disks[1]!]
  return { a, b, node, state, time, restart, problems, codes, until, scrubbed }
}

test('an error starts a scrub of only that disk, which is reported until it ends, even after a restart', async () => {
  const { a, b, state, restart, problems, until, scrubbed } = await world()
  a.bad.add(30)
  a.fail(3)
  expect(problems()).toMatchObject([{ id: 'chunks-corrupt/nas', code: 'disk-scrubbing' }])
  await until(() => a.reads.length >= 20)
  await restart()
  expect(problems()[0]!.message).toMatch(/^1 error was found on the disk holding \/a.*\([3-6]\d %/)
  const { repairs } = state
  expect(await scrubbed()).toBe(true)
  expect([a.reads, b.reads, problems()]).toEqual([[...CHUNKS.keys()], [], []])
  expect(state.repairs - repairs, 'after the restart, and after the second error').toBe(2)
})

test('errors behind the scrub never restart it, and cause one more after a rest', async () => {
  const { a, node, until, scrubbed } = await world()
  a.fail(3)
  for (const at of [8, 16, 24]) {
    await until(() => a.reads.length > at)
    a.fail(1)
  }
  await until(() => a.reads.length === CHUNKS.length)
  expect(node.errors.dueInMs(a)).toBeGreaterThan(100_000)
  expect(await scrubbed()).toBe(true)
  expect(a.reads).toEqual([...CHUNKS.keys(), ...CHUNKS.keys()])
})

test('a paused scrub and a missing disk keep the warning', async () => {
  const { a, b, node, state, problems, codes, until, scrubbed } = await world()
  const { store } = b
  state.isPaused = true
  a.fail(3)
  b.fail(3)
  b.store = undefined
  expect(await until(() => a.reads.length > 0)).toBe(false)
  expect(problems()).toMatchObject([
    { hint: 'resume it: dps-node scrub resume', message: expect.stringContaining('/a and /b') },
  ])
  state.isPaused = false
  node.scrubber.wake()
  expect(await scrubbed()).toBe(false)
  expect([a.reads.length, codes()]).toEqual([CHUNKS.length, ['disk-scrubbing']])
  b.store = store
  expect(await scrubbed()).toBe(true)
})

test('a disk with a corrupt volume is read once now, and again after that volume is repaired', async () => {
  const { a, scrubbed } = await world()
  a.hasCorruptVolume = true
  a.fail(3)
  expect([await scrubbed(), a.reads.length]).toEqual([false, CHUNKS.length])
  a.hasCorruptVolume = false
  expect([await scrubbed(), a.reads.length]).toEqual([true, 2 * CHUNKS.length])
})

test('a full verification stands in for the scrub, unless it is cancelled or skips the disk', async () => {
  const { a, b, node, until } = await world()
  async function* verification() {
    a.fail(3)
    b.fail(3)
    b.store = undefined
    expect(await until(() => a.reads.length > 0)).toBe(false)
    yield* [{ type: 'progress' }, { type: 'summary' }]
  }
  for await (const _ of node.scrubber.during(verification())) break
  expect(node.scrubber.progress()).toHaveLength(2)
  for await (const _ of node.scrubber.during(verification()));
  expect(node.scrubber.progress()).toMatchObject([{ path: '/b' }])
})

test('repeated errors suggest replacing the disk, wherever it is mounted, until they are a month old', async () => {
  const { a, b, time, restart, problems, codes, scrubbed } = await world()
  for (const place of ['x', 'y', 'x']) a.fail(3, place)
  await scrubbed()
  expect(codes()).toEqual([])
  await restart()
  a.fail(3)
  await scrubbed()
  ;[a.path, b.path] = [b.path, a.path]
  expect(problems()).toMatchObject([
    { code: 'disk-unreliable', count: 3, hint: expect.stringContaining('disk retire /b') },
  ])
  time.goTo(time.nowMs + 31 * DAY_MS)
  expect(codes()).toEqual([])
  a.fail(3)
  expect(codes()).toContain('disk-unreliable')
  await scrubbed()
  time.goTo(time.nowMs + 366 * DAY_MS)
  a.fail(3)
  expect(codes()).toEqual(['disk-scrubbing'])
})

test("a disk that was copied to another drive is checked, but doesn't inherit the count", async () => {
  const { a, codes } = await world()
  a.serial = 'old'
  for (let at = 0; at < 10; at++) a.fail(at)
  expect(codes()).toEqual(['disk-scrubbing', 'disk-unreliable'])
  a.serial = 'new'
  expect(codes()).toEqual(['disk-scrubbing'])
})
