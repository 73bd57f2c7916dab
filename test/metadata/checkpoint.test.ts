// @module-tag slow
/**
 * A replica without other members, whose log has been compacted, and the second copy of its state.
 */
import { cpSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { DiskFullError } from '../../src/base/index.js'
import { MetadataMachine, PREFIX } from '../../src/metadata/index.js'
import { readChain } from '../../src/metadata/replica/checkpoint-files.js'
import { rangeOf } from '../../src/metadata/state-machine/index.js'
import { eventually, PATIENCE_MS, tempDir } from '../support/temp.js'
import { LocalCluster, type Member } from './local-cluster.js'
import { putLinks } from './machine-support.js'

const KEEP_LOG_BYTES = 20_000

/** One replica. Each call of `add` acknowledges ten more names. */
async function single() {
  const cluster = new LocalCluster(1, { keepLogBytes: KEEP_LOG_BYTES })
  await cluster.startAll()
  const { id, path } = await cluster.leader()
  const member = (): Member => cluster.member(id)
  let names = 0
  const it = {
    path,
    member,
    stop: () => cluster.stop(id),
    start: () => cluster.start(id),
    files: (folder: string, name: RegExp) =>
      readdirSync(join(path, folder))
        .filter((each) => name.test(each))
        .map((each) => join(path, folder, each)),
    async add() {
      const command = putLinks(names, 10, 'x'.repeat(500))
      await member().metadata.execute(command, { timeoutMs: PATIENCE_MS })
      names += 10
    },
    /**
     * Adds names until the checkpoint has a snapshot and a segment, and is not about to replace
     * them. The sizes of the segments would not show that, because the log may still hold any
     * number of entries that will move there.
     */
    async age() {
      while (names < 1000) await it.add()
      await eventually('a recent snapshot and a segment', async () => {
        await it.add()
        const { snapshot, segments } = await readChain(join(path, 'checkpoint'))
        return segments.length > 0 && names / 10 < 1.25 * (snapshot?.index ?? 0)
      })
    },
    async expectAll() {
      let found = 0
      const view = await member().metadata.read({ timeoutMs: PATIENCE_MS })
      for await (const rows of view.range(rangeOf(PREFIX.entries))) found += rows.length
      expect(found).toBe(names)
    },
  }
  return it
}

function flip(path: string): void {
  const file = readFileSync(path)
  file[file.length >> 1]! ^= 1
  writeFileSync(path, file)
}

const remove = (path: string) => rmSync(path, { recursive: true })

test.for([
  ['a flipped bit in a table', 'state-0', /\.ldb$/, flip],
  ['a missing table', 'state-0', /\.ldb$/, remove],
  ['an empty CURRENT', 'state-0', /^CURRENT$/, truncateSync],
  ['no folder', '', /^state-0$/, remove],
] as const)('checkpoint: a state with %s is rebuilt', async ([, folder, name, corrupt]) => {
  const node = await single()
  await node.add()
  await node.stop()
  await node.start()
  await node.age()
  await node.stop()
  corrupt(node.files(folder, name)[0]!)
  await node.start()
  await node.add()
  await node.expectAll()
})

test.for([
  ['a segment is missing', /^log-/, remove],
  ['a segment is corrupt', /^log-/, flip],
  ['the snapshot is corrupt', /^snapshot-/, flip],
] as const)('checkpoint: if %s, no older state is restored', async ([, name, corrupt]) => {
  const node = await single()
  await node.age()
  await node.stop()
  for (const file of node.files('checkpoint', name)) corrupt(file)
  const [state] = node.files('', /^state-0$/) as [string]
  const saved = tempDir()
  cpSync(state, saved, { recursive: true })
  remove(join(state, 'CURRENT'))
  const failure = await node.start().then(node.expectAll, (error) => error)
  if (failure === undefined) return expect(corrupt, 'only if the log has its entries').toBe(remove)
  expect(failure.message).toContain('no other member has a copy')

  // With its state, it replaces the checkpoint, and then survives the same fault.
  cpSync(saved, state, { recursive: true })
  await (await node.start()).replica.scrub()
  await eventually('it is complete', () => node.member().replica.canRebuildState)
  await node.stop()
  remove(state)
  await node.start()
  await node.expectAll()
})

test('checkpoint: is created at startup for data that has none', async () => {
  const node = await single()
  await node.age()
  await node.stop()
  remove(join(node.path, 'checkpoint'))
  await node.start()
  await eventually('it is complete', () => node.member().replica.canRebuildState)
  await node.stop()
  remove(join(node.path, 'state-0'))
  await node.start()
  await node.expectAll()
})

test('checkpoint: a write failure is reported, and the replica continues', async () => {
  const node = await single()
  await node.age()
  await node.stop()
  remove(join(node.path, 'checkpoint'))
  const scrub = vi.spyOn(MetadataMachine.prototype, 'scrub')
  onTestFinished(() => scrub.mockRestore())
  scrub.mockRejectedValue(new DiskFullError('the disk is full'))
  const { replica } = await node.start()
  expect((await eventually('a problem', () => replica.checkpointProblem)).message).toContain('full')
  await node.add()
})

test('checkpoint: keeps no entries from before its snapshot, even if the log is compacted concurrently', async () => {
  const node = await single()
  await node.age()
  await node.stop()
  writeFileSync(join(node.path, 'checkpoint', 'outdated'), '')
  const scrub = vi.spyOn(MetadataMachine.prototype, 'scrub')
  onTestFinished(() => scrub.mockRestore())
  let finish = () => {}
  scrub.mockReturnValueOnce(new Promise((resolve) => (finish = resolve)))
  await node.start()
  await eventually('the snapshot is written', () => scrub.mock.calls.length > 0)
  for (let n = 0; n < 10; n++) await node.add()
  finish()
  await eventually('it is adopted', () => node.files('checkpoint', /^outdated$/).length === 0)
  await node.stop()
  const { snapshot, segments } = await readChain(join(node.path, 'checkpoint'))
  expect(segments[0]!.first).toBe(snapshot!.index + 1)
})

test('checkpoint: on a full disk, the corrupt state is deleted to free space for the rebuilt one', async () => {
  const node = await single()
  await node.age()
  await node.stop()
  truncateSync(join(node.path, 'state-0', 'CURRENT'))
  const install = vi.spyOn(MetadataMachine.prototype, 'install')
  onTestFinished(() => install.mockRestore())
  install.mockRejectedValueOnce(new DiskFullError('the disk is full'))
  await node.start()
  await node.expectAll()
  expect(node.files('', /^state\./)).toEqual([])
})

test('checkpoint: the bytes written scale with the changes, not with the size of the state', async () => {
  const node = await single()
  const snapshot = vi.spyOn(MetadataMachine.prototype, 'snapshot')
  onTestFinished(() => snapshot.mockRestore())
  await node.age()
  snapshot.mockClear()
  for (let n = 0; n < 8; n++) await node.add()
  await node.stop()
  await node.start()
  await node.add()
  expect(snapshot).not.toHaveBeenCalled()
})
