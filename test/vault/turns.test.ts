// @module-tag full
/** The tasks of a vault take turns. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { DpsError, delay, raceSignal } from '../../src/base/index.js'
import { type Contender, Turns } from '../../src/vault/member/turns.js'
import { VaultWriter } from '../../src/vault/member/writer.js'
import { BlobIndex } from '../../src/vault/repository/blob-index.js'
import { PackReader } from '../../src/vault/repository/pack-reader.js'
import { Packer } from '../../src/vault/repository/packer.js'
import { Repository } from '../../src/vault/repository/repository.js'
import { FolderStore } from '../../src/vault/stores/folder-store.js'
import type { VaultTask } from '../../src/vault/tasks/report.js'
import { VaultTurn } from '../../src/vault/tasks/turn.js'
import { MIB, randomBytes, sha256 } from '../support/data.js'
import { startPeer, startPeers } from '../support/nodes.js'
import { eventually } from '../support/temp.js'
import { bucketAt, Home } from './home.js'
import { Traffic } from './traffic.js'

describe('task scheduling', () => {
  function queue() {
    const clock = { ms: 0, monotonicMs: () => clock.ms }
    const turns = new Turns<Contender>(clock)
    const add = (task: VaultTask, traits: Partial<Contender> = {}) => {
      const contender = { task, isAsked: false, makesRoom: false, needsObjects: true, ...traits }
      void turns.take(contender, {})
      return contender
    }
    const pause = () => {
      void turns.take(turns.holder!, {})
      return turns.holder?.task
    }
    return { clock, turns, add, pause }
  }

  test('long tasks alternate, and offloading to free space runs next after a few seconds', () => {
    const { clock, turns, add, pause } = queue()
    add('backup')
    clock.ms += 60_000
    expect(turns.isUp('pause'), 'nobody waits').toBe(false)
    add('check')
    add('recall')
    expect([turns.isUp('pause'), pause(), turns.isUp('pause')]).toEqual([true, 'check', false])
    clock.ms += 5_000
    expect(turns.isUp('pause')).toBe(false)
    const cool = add('cool', { makesRoom: true })
    expect([turns.isUp('pause'), pause()]).toEqual([true, 'cool'])
    turns.leave(cool)
    expect([turns.holder?.task, pause(), pause()]).toEqual(['recall', 'backup', 'check'])
  })

  test('a prune waits for tasks that need objects, and tasks of the same kind run one at a time', () => {
    const { clock, turns, add, pause } = queue()
    const backup = add('backup')
    add('prune')
    add('backup', { isAsked: true })
    clock.ms += 60_000
    expect([turns.isUp('pause'), turns.isUp('end')]).toEqual([false, true])
    const check = add('check', { needsObjects: false })
    expect([pause(), pause()]).toEqual(['check', 'backup'])
    turns.leave(backup)
    expect([turns.holder?.task, pause()]).toEqual(['prune', 'backup'])
    turns.leave(check)
    expect(pause(), 'the second backup has begun').toBe('backup')
  })
})

/**
 * At the first point of a task at which it may pause and `when` is true, it does so until
 * `meanwhile` has ended.
 *
 * @returns whether that has happened
 */
function interrupt(task: VaultTask, when: () => boolean, meanwhile: () => Promise<unknown>) {
  const { yield: original } = VaultTurn.prototype
  const { take } = Turns.prototype
  let turns: Turns<Contender>
  let state: 'before' | 'pausing' | 'after' = 'before'
  const spies = [
    vi.spyOn(Turns.prototype, 'take').mockImplementation(function (this: typeof turns, ...call) {
      turns = this
      return take.apply(this, call)
    }),
    vi
      .spyOn(Turns.prototype, 'isUp')
      .mockImplementation(() => state === 'pausing' && turns.holder?.task === task),
    vi.spyOn(VaultTurn.prototype, 'yield').mockImplementation(async function (
      this: VaultTurn,
      options,
    ) {
      if (state !== 'before' || turns.holder?.task !== task || !when())
        return original.call(this, options)
      state = 'pausing'
      const others = meanwhile().finally(() => {
        state = 'after'
      })
      others.catch(() => {})
      for (; state === 'pausing'; await delay(20)) await original.call(this, options)
      await others
    }),
  ]
  onTestFinished(() => {
    for (const spy of spies) spy.mockRestore()
  })
  return () => state === 'after'
}

function counted<T extends object>(prototype: T, method: string) {
  const spy = vi.spyOn(prototype as Record<string, () => unknown>, method)
  onTestFinished(() => spy.mockRestore())
  return spy.mock
}

const [STAYS, BACK] = [randomBytes(MIB, 1), randomBytes(3 * MIB, 2)]

test('a backup yields to offloading, and resumes where it left off', async () => {
  const home = await Home.with({ note: 'text' })
  await home.put({ a: STAYS, b: BACK }, '/more')
  const added = counted(Packer.prototype, 'add')
  const hasPaused = interrupt(
    'backup',
    () => added.calls.length > 2,
    () => home.cool(1),
  )
  const { complete, uploadedBytes } = await home.json('vault run')
  expect([hasPaused(), complete]).toEqual([true, true])
  expect(uploadedBytes).toBeLessThan(5 * MIB)
  expect((await home.restore()).tree['more/b']).toBe(sha256(BACK))
})

/**
 * Returns a function that counts the chunks which were requested one by one, as opposed to in
 * sorted runs.
 */
function countChunkReads(): () => number {
  const blobs = vi.spyOn(PackReader.prototype, 'blob')
  onTestFinished(() => blobs.mockRestore())
  return () => blobs.mock.calls.filter(([, { sizeBytes }]) => sizeBytes >= MIB / 32).length
}

/** Decides whether the scheduled recall, or the one that a command waits for, gets its turn first. */
function orderRecalls({ isAskedFirst }: { isAskedFirst: boolean }): void {
  const { take } = Turns.prototype
  const { run } = VaultWriter.prototype
  let hasBegun = false
  const taking = vi.spyOn(Turns.prototype, 'take')
  taking.mockImplementation(async function (this: Turns<Contender>, contender, options) {
    const isRecall = contender.task === 'recall'
    if (isRecall && contender.isAsked === isAskedFirst) hasBegun = true
    while (isRecall && !hasBegun) await delay(20, options)
    return take.call(this, contender, options)
  })
  // No recall is scheduled once the writer knows of the command's.
  const running = vi.spyOn(VaultWriter.prototype, 'run')
  running.mockImplementation(async function (this: VaultWriter, request, options) {
    while (!isAskedFirst && !hasBegun && request.task === 'recall') await delay(20, options)
    return run.call(this, request, options)
  })
  onTestFinished(() => {
    for (const spy of [taking, running]) spy.mockRestore()
  })
}

test.each([
  { first: 'the schedule', isAskedFirst: false },
  { first: 'the command', isAskedFirst: true },
])(
  'a rebuilt cluster takes a snapshot while a large download for $first is stuck, and then resumes the download',
  async (order) => {
    const home = await Home.with({ large: BACK })
    await home.peer.node.stop()
    orderRecalls(order)
    const { read } = FolderStore.prototype
    const stuck: (() => void)[] = []
    let isCongested = true
    const reads = vi.spyOn(FolderStore.prototype, 'read')
    const timeOut = () => {
      isCongested = false
      for (const fail of stuck) fail()
    }
    onTestFinished(() => {
      timeOut()
      reads.mockRestore()
    })
    reads.mockImplementation(async function (this: FolderStore, ...call) {
      const [, start, end, { signal }] = call
      if (!isCongested || end - start < MIB / 4) return read.apply(this, call)
      await raceSignal(new Promise<void>((resolve) => stuck.push(resolve)), signal)
      throw new DpsError('UNAVAILABLE', 'the request has timed out')
    })
    const next = new Home(await startPeer('next'), home)
    const rebuilding = next.run(`vault rebuild ${home.place.location}`)
    await eventually('the download has begun', async () => stuck.length > 0)
    const { length } = stuck
    await next.ok('vault take-over v')
    await eventually('the recall has restarted', async () => stuck.length > length)
    await next.put({ note: 'text' }, '/new')
    expect(await next.json('vault run')).toMatchObject({ complete: true })
    expect((await next.restore('/new')).tree).toEqual({ 'new/note': 'text' })

    const chunkReads = countChunkReads()
    timeOut()
    const { code, stderr } = await rebuilding
    expect(code, stderr).toBe(0)
    expect(chunkReads(), 'the download was repeated in runs').toBe(0)
  },
)

test('the first backup downloads only the beginning of a large file as its sample', async () => {
  const traffic = new Traffic()
  await Home.with({ large: randomBytes(12 * MIB, 3) })
  expect(traffic.readBytes).toBeGreaterThan(MIB)
  expect(traffic.readBytes).toBeLessThan(4 * MIB)
})

describe('a task yields inside a large file', () => {
  const LARGE = randomBytes(12 * MIB, 3)

  /**
   * Pauses the task for a recall once it has begun to read chunks. Returns a check that it read
   * more afterwards.
   */
  function interruptReads(home: Home, task: VaultTask): () => void {
    const chunkReads = countChunkReads()
    let readsAtPause = 0
    const hasPaused = interrupt(
      task,
      () => chunkReads() > 0,
      async () => {
        readsAtPause = chunkReads()
        for await (const _ of home.peer.client.vaults.runVaultTask({ name: 'v', task: 'recall' }));
      },
    )
    return () => {
      expect(hasPaused()).toBe(true)
      expect(readsAtPause).toBeLessThan(chunkReads())
    }
  }

  test('when a check restores it as a sample', async () => {
    const home = await Home.with({ large: LARGE })
    const expectPause = interruptReads(home, 'check')
    expect(await home.ok('vault check')).toContain('no damage found')
    expectPause()
  })

  test('when a backup reads back a cold file that was lost', async () => {
    const home = await Home.with({ large: LARGE })
    await home.cool(1)
    await home.ok('gc')
    const pack = home.objects()[0]!
    const bytes = readFileSync(pack)
    rmSync(pack)
    for (const command of ['vault check', 'vault run']) await home.run(command)
    expect((await home.run('repair ls')).stdout).toContain('/files/large')
    const expectPause = interruptReads(home, 'backup')
    writeFileSync(pack, bytes)
    await home.run('vault run')
    expectPause()
    expect(await home.ok('repair ls')).not.toContain('/files/large')
  })
})

describe.each([
  { point: 'its survey', isRewriting: false },
  { point: 'the rewriting of their pack', isRewriting: true },
])('a prune that pauses during $point keeps unneeded bytes', ({ isRewriting }) => {
  async function pruneAround(meanwhile: (home: Home) => Promise<unknown>) {
    const home = new Home(await startPeer('home'))
    await home.ok('policy set cold --replicas 1')
    await home.ok('mkdir /files')
    await home.ok('policy apply /files cold --yes')
    await home.put({ stays: STAYS, ...(isRewriting && { back: BACK }) })
    await home.add()
    await home.put({ back: BACK })
    await home.ok('vault run')
    await home.ok('rm /files/back')
    await home.keepOnlyNewest()
    await home.ok('vault run')
    const reached = counted(Repository.prototype, isRewriting ? 'readSorted' : 'snapshots')
    const hasPaused = interrupt(
      'prune',
      () => reached.calls.length > 0,
      async () => {
        const storedBytes = home.storedBytes()
        await home.put({ back: BACK })
        await meanwhile(home)
        expect(home.storedBytes() - storedBytes, 'it relies on them').toBeLessThan(BACK.length)
      },
    )
    await home.ok('vault prune')
    expect(hasPaused()).toBe(true)
    return home
  }

  test('that a backup needs again', async () => {
    const home = await pruneAround((each) => each.ok('vault run'))
    expect((await home.restore()).tree['files/back']).toBe(sha256(BACK))
  })

  test('that have become cold', async () => {
    const home = await pruneAround((each) => each.cool(2))
    await home.ok('gc')
    expect(sha256((await home.run('cat /files/back')).bytes)).toBe(sha256(BACK))
  })
})

test('a check does not report packs deleted by a concurrent prune as damage', async () => {
  const home = await Home.with({ stays: STAYS, goes: BACK })
  await home.ok('rm /files/goes')
  await home.keepOnlyNewest()
  await home.ok('vault run')
  const listed = counted(Repository.prototype, 'packNames')
  const hasPaused = interrupt(
    'check',
    () => listed.calls.length > 0,
    () => home.ok('vault prune'),
  )
  expect(await home.ok('vault check --all')).toContain('no damage found')
  expect(hasPaused()).toBe(true)
  expect(home.storedBytes()).toBeLessThan(BACK.length)
})

test("a paused task aborts if the vault's settings change", async () => {
  const home = await Home.with({ stays: STAYS })
  interrupt(
    'check',
    () => true,
    () => home.ok('vault set v --limit 1GB'),
  )
  expect((await home.run('vault check')).stderr).toMatch(
    /settings or its writer changed|have changed/,
  )
})

test('a paused prune aborts if other tasks have used a reopened index', async () => {
  const home = await Home.with({ stays: STAYS })
  const failure = vi.spyOn(BlobIndex.prototype, 'failure', 'get')
  onTestFinished(() => failure.mockRestore())
  const backUp = () => {
    failure.mockReturnValueOnce(new DpsError('RESOURCE_EXHAUSTED', 'the disk is full'))
    return home.ok('vault run')
  }
  interrupt('prune', () => true, backUp)
  expect((await home.run('vault prune')).stderr).toContain('had to be reopened')
})

test('while the disks fill, the leader replaces an unresponsive writer before it counts as offline', async () => {
  const peers = await startPeers(3, {
    'store.capacity': 16 * MIB,
    'cluster.offline_after': 3_600_000,
  })
  const writer = new Home(peers[2]!, { place: await bucketAt(await startPeer('friend')) })
  await writer.add('--overflow')
  const home = new Home(peers[0]!, writer)
  await writer.peer.node.stop()
  await home.put({ a: randomBytes(5 * MIB, 3), b: randomBytes(5 * MIB, 4) })
  await eventually('bytes have moved', async () =>
    (await home.ok('vault status')).includes('stored only in this vault'),
  )
  expect((await home.run('node ls')).stdout).toContain('suspect')
})
