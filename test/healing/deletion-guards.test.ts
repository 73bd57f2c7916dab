/**
 * Garbage collection and `disk retire` assert their invariants before they delete, and log what
 * they delete.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { buildSegment, cidOf, formatCid } from '../../src/content/index.js'
import { Collector } from '../../src/healing/index.js'
import { type Log, silentLog } from '../../src/observability/index.js'
import { type NewChunk, openMeta, References } from '../../src/store/index.js'
import { JoinedChunkStore } from '../../src/store/multi-disk/joined-chunk-store.js'
import { ReferenceCounts } from '../../src/store/references/reference-counts.js'
import { cli } from '../cli/support.js'
import { OWNER, openDisks } from '../store/disks-support.js'
import { openStore } from '../store/level-support.js'
import { all, randomChunk } from '../support/chunk-store-suite.js'
import { startPeer } from '../support/nodes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

const digestsOf = (chunks: readonly NewChunk[]) => chunks.map(({ digest }) => digest)

/** Returns a log, and a function that lists the fields of its lines with a given message. */
function recordingLog() {
  const write = vi.fn()
  const log: Log = { ...silentLog, info: write, warn: write, error: write, child: () => log }
  const linesOf = (message: string) =>
    write.mock.calls.filter(([, text]) => text === message).map(([fields]) => fields)
  return { log, linesOf }
}

async function collectorWorld() {
  const store = await openStore(tempDir())
  cleanUp(() => store.stop())
  const meta = await openMeta(tempDir())
  cleanUp(() => meta.close())
  const { log, linesOf } = recordingLog()
  const start = async () => {
    const references = new References({ meta, store })
    await references.start()
    const collector = new Collector({ store, references, log })
    return {
      references,
      collector,
      gc: async (options = {}) => (await all(collector.collect(options))).at(-1),
    }
  }
  return { store, linesOf, start, ...(await start()) }
}

/** Simulates a bug: new roots are no longer counted. Returns a function that ends it. */
function forgetCounts(): () => void {
  const spy = vi.spyOn(ReferenceCounts.prototype, 'requestCount').mockImplementation(() => {})
  onTestFinished(() => spy.mockRestore())
  return () => spy.mockRestore()
}

test('garbage collection logs one line for each batch, with its reason', async () => {
  const { store, gc, linesOf } = await collectorWorld()
  const [corrupt, purged] = [randomChunk(30), randomChunk(40)]
  await store.put([corrupt, ...Array.from({ length: 5 }, () => randomChunk(20))])
  await store.quarantine(corrupt.digest, 'a test')
  await gc()
  await store.put([purged])
  await gc({ erases: true })
  expect(linesOf('deleted chunks')).toMatchObject([
    { chunks: 5, bytes: 100, reason: expect.stringContaining('no pin'), examples: { length: 3 } },
    {
      chunks: 1,
      reason: expect.stringContaining('corrupt'),
      examples: [formatCid(cidOf('chunk', corrupt.digest))],
    },
    { chunks: 1, bytes: 40, examples: [] },
  ])
})

test('a root missed by the reference counts halts garbage collection until a restart recounts', async () => {
  const { store, references, collector, gc, start } = await collectorWorld()
  const parts = [randomChunk(20), randomChunk(20)]
  const file = await buildSegment(parts.map(({ digest }) => ({ digest, sizeBytes: 20 })))
  const kept = [...parts, ...file.blocks]
  await store.put([...kept, randomChunk(20)])
  const endBug = forgetCounts()
  await references.place([file.cid])
  endBug()
  const halted = { code: 'INTERNAL', message: expect.stringContaining(formatCid(file.cid)) }
  await expect(gc()).rejects.toMatchObject(halted)
  expect(collector.facts()).toMatchObject([{ code: 'gc-halted', cause: halted }])
  references.overlookedRoots = async () => []
  await expect(gc(), 'it stays halted').rejects.toMatchObject(halted)

  expect(await (await start()).gc()).toMatchObject({ chunks: 1 })
  expect(await store.has(digestsOf(kept))).not.toContain(false)
})

test('a root whose count is merely pending does not fail an assertion', async () => {
  const { store, references } = await collectorWorld()
  const chunk = randomChunk(20)
  await store.put([chunk])
  await references.pin(cidOf('chunk', chunk.digest))
  expect(await references.overlookedRoots([chunk.digest])).toEqual([])
})

test.each([
  ['a lease', /no lease covers/],
  ['an incomplete list of roots', /knows what it must keep/],
])('a sweep that overlooks %s deletes nothing', async (what, message) => {
  const { store, references, gc } = await collectorWorld()
  const chunk = randomChunk(20)
  await store.put([chunk])
  const sweep = references.sweep.bind(references)
  references.sweep = () => ({ ...sweep(), mayFree: () => true })
  // The chunk has been nominated by then.
  references.checkIntact = async () => {
    if (what !== 'a lease') return void references.keepEverything()
    const lease = await references.openLease({ ttlMs: 60_000, purpose: 'put' })
    lease.protect([chunk.digest])
  }
  await expect(gc()).rejects.toThrow(message)
  expect(await store.has([chunk.digest])).toEqual([true])
})

test('a node whose garbage collection has halted keeps running, with a health warning', async () => {
  const { client, dataDir } = await startPeer('home', { 'log.level': 'silent' })
  const run = (...args: string[]) => cli(args, { env: { DPS_PATH: dataDir } })
  const file = join(tempDir(), 'note')
  writeFileSync(file, 'text')
  forgetCounts()
  await run('put', file, '/note')
  await eventually('the assertion has failed', async () =>
    (await run('gc')).stderr.includes('garbage collection has stopped'),
  )
  const { health } = await client.node.status({})
  expect(health?.problems.map(({ message }) => message)).toContainEqual(
    expect.stringContaining('garbage collection has stopped'),
  )
  expect((await run('cat', '/note')).stdout).toBe('text')
})

async function twoDisks() {
  const { log, linesOf } = recordingLog()
  const root = tempDir()
  const disks = await openDisks(root, undefined, undefined, log)
  const chunk = randomChunk(20_000)
  await disks.chunks.put([chunk])
  await disks.add(tempDir(), OWNER)
  return { disks, chunk, own: join(root, 'disk'), linesOf }
}

test('a disk is not erased if the copy skipped a chunk', async () => {
  const { disks, chunk, own, linesOf } = await twoDisks()
  const copy = vi
    .spyOn(JoinedChunkStore.prototype, 'copyFrom')
    .mockImplementation(async function* () {})
  onTestFinished(() => copy.mockRestore())
  await expect(all(disks.retire(own))).rejects.toMatchObject({
    code: 'INTERNAL',
    message: expect.stringMatching(/was not erased .*every chunk is on another disk/),
  })
  expect(await disks.chunks.get(chunk.digest)).toBeDefined()
  expect(linesOf('erasing a retired disk')).toEqual([])

  copy.mockRestore()
  await all(disks.retire(own))
  expect(await disks.chunks.get(chunk.digest)).toBeDefined()
  expect(linesOf('erasing a retired disk')).toEqual([
    { disk: own, reason: expect.stringContaining('another disk') },
  ])
})
