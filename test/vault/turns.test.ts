// @module-tag full
/** The tasks of a vault take turns. */
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { DpsError, delay } from '../../src/base/index.js'
import { type Contender, Turns } from '../../src/vault/member/turns.js'
import { BlobIndex } from '../../src/vault/repository/blob-index.js'
import { Packer } from '../../src/vault/repository/packer.js'
import { Repository } from '../../src/vault/repository/repository.js'
import type { VaultTask } from '../../src/vault/tasks/report.js'
import { VaultTurn } from '../../src/vault/tasks/turn.js'
import { MIB, randomBytes, sha256 } from '../support/data.js'
import { startPeer, startPeers } from '../support/nodes.js'
import { eventually } from '../support/temp.js'
import { bucketAt, Home } from './home.js'

describe('the order of turns', () => {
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

  test('long tasks alternate, and a cooling that makes room is next after a few seconds', () => {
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

  test('a prune waits for tasks that need objects, and a task for the end of its like', () => {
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
 * At the first point of a task at which it may pause and `when` is true, it does so until `meanwhile` has ended.
 *
 * @returns whether that has happened
 */
function interrupt(task: VaultTask, when: () => boolean, meanwhile: () => Promise<unknown>) {
  const { pass } = VaultTurn.prototype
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
    vi.spyOn(VaultTurn.prototype, 'pass').mockImplementation(async function (
      this: VaultTurn,
      options,
    ) {
      if (state !== 'before' || turns.holder?.task !== task || !when())
        return pass.call(this, options)
      state = 'pausing'
      const others = meanwhile().finally(() => {
        state = 'after'
      })
      others.catch(() => {})
      for (; state === 'pausing'; await delay(20)) await pass.call(this, options)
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

test('a backup lets a cooling pass, and goes on where it was', async () => {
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

describe.each([
  { point: 'its survey', isRewriting: false },
  { point: 'the rewriting of their pack', isRewriting: true },
])('a prune that pauses during $point keeps unneeded bytes', ({ isRewriting }) => {
  async function pruneAround(meanwhile: (home: Home) => Promise<unknown>) {
    const home = new Home(await startPeer('home'))
    await home.ok('policy set cold --replicas 1')
    await home.ok('mkdir /files')
    await home.ok('policy apply /files cold')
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

test('a check takes packs that a prune has deleted in between for no damage', async () => {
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

test('a paused task ends if the vault gets other settings', async () => {
  const home = await Home.with({ stays: STAYS })
  interrupt(
    'check',
    () => true,
    () => home.ok('vault set v --limit 1GB'),
  )
  expect((await home.run('vault check')).stderr).toMatch(/other settings|have changed/)
})

test('a paused prune ends if others have worked with an index that was opened anew', async () => {
  const home = await Home.with({ stays: STAYS })
  const failure = vi.spyOn(BlobIndex.prototype, 'failure', 'get')
  onTestFinished(() => failure.mockRestore())
  const backUp = () => {
    failure.mockReturnValueOnce(new DpsError('RESOURCE_EXHAUSTED', 'the disk is full'))
    return home.ok('vault run')
  }
  interrupt('prune', () => true, backUp)
  expect((await home.run('vault prune')).stderr).toContain('opened anew')
})

test('while the disks fill, the leader replaces a silent writer before that counts as offline', async () => {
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
    (await home.ok('vault status')).includes('only there'),
  )
  expect((await home.run('node ls')).stdout).toContain('suspect')
})
