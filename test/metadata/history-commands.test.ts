/** The rules by which the members agree on blocks. */
import { sign } from 'node:crypto'
import { beforeEach, describe, expect, test } from 'vitest'
import { PastVersions } from '../../src/drive/namespace/past-versions.js'
import type { Command } from '../../src/metadata/commands/table.js'
import { purgeOf } from '../../src/metadata/contents/purges.js'
import { purgeFiles } from '../../src/metadata/history/purge.js'
import { contentOf, pastVersions } from '../../src/metadata/index.js'
import { numberOfKey } from '../../src/metadata/namespace/keys.js'
import { blockAt, lastHeight, noteAt } from '../../src/metadata/seals/blocks.js'
import { retainedBlocks } from '../../src/metadata/seals/retention.js'
import { readSeal } from '../../src/metadata/seals/seal.js'
import { bytesOfKey } from '../../src/metadata/state-machine/keys.js'
import { nodeIdOf } from '../../src/raft/index.js'
import { ChainCheck, formatBlock } from '../../src/signed-history/index.js'
import { newSigner, SIGNERS, type Signer } from '../signed-history/support.js'
import {
  ATTRIBUTES,
  checkLedger,
  fileId,
  NamespaceState,
  place,
  putText,
} from './namespace-support.js'

const SECRET = Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8)
const ROOT = 'ab'.repeat(32)
const [a, b, c] = SIGNERS as [Signer, Signer, Signer]

describe('blocks', () => {
  let state: NamespaceState
  beforeEach(() => {
    state = new NamespaceState()
    state.voters = SIGNERS.map(({ peerId }) => nodeIdOf(peerId, 1))
    const self = { peerId: a.peerId, incarnation: 1, name: '', zone: '', addrs: [] }
    state.run({ type: 'foundCluster', clusterId: 'c1', mode: 'hybrid', ...self })
  })

  const metadata = () => ({
    read: async () => state,
    execute: async (command: Command) => state.run(command) as never,
  })
  const seal = () => state.run({ type: 'seal', secret: SECRET })
  const signed = ({ peerId, key }: Signer, root = ROOT) => {
    const { block } = readSeal(state)!
    const text = formatBlock({ ...block, root })
    const signature = new Uint8Array(sign(null, Buffer.from(text), key))
    return { type: 'signBlock', index: block.index, signer: peerId, root, signature } as const
  }

  test('a block exists when a majority has signed the same root', () => {
    expect(seal()).toEqual({ height: 1, index: state.appliedIndex })
    expect(state.run(signed(a))).toEqual({ isBlock: false })
    expect(state.run(signed(b, 'cd'.repeat(32)))).toEqual({ isBlock: false })
    expect(lastHeight(state)).toBe(0)
    expect(state.run(signed(c))).toEqual({ isBlock: true })
    expect(lastHeight(state)).toBe(1)
    expect(blockAt(state, 1)).toMatchObject({ root: ROOT, signers: [a.peerId, c.peerId] })
  })

  test("only a voter's first signature counts", () => {
    seal()
    state.run(signed(a, 'cd'.repeat(32)))
    state.run(signed(a))
    expect(state.run(signed(b))).toEqual({ isBlock: false })
  })

  test('unknown signers, invalid signatures and stale seals are rejected', () => {
    seal()
    const old = signed(a)
    expect(state.refusal(signed(newSigner(9)))).toBe('PERMISSION_DENIED')
    expect(state.refusal({ ...signed(a), root: 'cd'.repeat(32) })).toBe('INVALID_ARGUMENT')
    expect(state.refusal({ ...signed(a), signer: b.peerId })).toBe('INVALID_ARGUMENT')
    seal()
    expect(state.refusal(old)).toBe('ABORTED')
  })

  test('a seal without a majority leaves no gap in the chain', () => {
    for (const signers of [[a, b], [a], [b, c, a]]) {
      seal()
      for (const signer of signers) state.run(signed(signer))
    }
    expect(lastHeight(state)).toBe(2)
    expect(retainedBlocks(state).map(({ height }) => height)).toEqual([1, 2])
    expect(state.run({ type: 'releaseBlocks', heights: [1] })).toEqual({ left: 1 })
    expect(retainedBlocks(state).map(({ height }) => height)).toEqual([2])
    const chain = new ChainCheck()
    expect([1, 2].map((height) => chain.next(noteAt(state, height)))).toEqual([
      undefined,
      undefined,
    ])
    expect(blockAt(state, 2)!.signers).toHaveLength(3)
  })

  describe('a locked history', () => {
    const DAY_MS = 86_400_000
    const DAYS_30 = { allMs: 0, hourlyMs: 0, dailyMs: 30 * DAY_MS, weeklyMs: 0, monthlyMs: 0 }
    const block = () => {
      seal()
      state.run(signed(a))
      state.run(signed(b))
    }
    const lock = (lockMs: number, rule = DAYS_30) =>
      ({ type: 'setRetention', ...rule, lockMs }) as const

    test('nobody can weaken the rule, or delete states and files that it keeps', async () => {
      putText(state, '/a', 'first')
      block()
      state.run(lock(7 * DAY_MS))
      state.timeMs += DAY_MS
      state.run({ type: 'setUndoWindow', windowMs: 0 })
      putText(state, '/a', 'second')
      block()
      const versions: number[] = []
      for await (const page of pastVersions(state)) versions.push(...page.map((v) => v.number))
      const drop = { type: 'dropVersions', versions, expiredOnly: false } as const
      expect(versions).toHaveLength(1)
      expect(state.refusal(lock(6 * DAY_MS))).toBe('FAILED_PRECONDITION')
      // The list of so many states would be too long for the state.
      const tooMany = { ...DAYS_30, hourlyMs: 730 * DAY_MS }
      expect(state.refusal(lock(7 * DAY_MS, tooMany))).toBe('INVALID_ARGUMENT')
      const weaker = lock(7 * DAY_MS, { ...DAYS_30, dailyMs: DAY_MS })
      expect(state.refusal(weaker)).toBe('FAILED_PRECONDITION')
      // Beyond the lock, the rule can be changed.
      state.run(lock(7 * DAY_MS, { ...DAYS_30, dailyMs: 7 * DAY_MS }))
      const release = { type: 'releaseBlocks', heights: [1] } as const

      // Setting the clock forward doesn't help: only the time in which the cluster runs counts.
      state.timeMs += 400 * DAY_MS
      for (let n = 0; n < 1000; n++) state.run({ type: 'countRunning', ranMs: 3600_000 })
      expect([state.run(release), state.run(drop)]).toEqual([{ left: 2 }, { dropped: 0 }])

      for (let hour = 0; hour < 7 * 24; hour++) {
        state.timeMs += 3600_000
        state.run({ type: 'countRunning', ranMs: 3600_000 })
      }
      expect([state.run(release), state.run(drop)]).toEqual([{ left: 1 }, { dropped: 1 }])
    })

    test('emptying the trash terminates, even though locked files stay in it', async () => {
      for (const path of ['/a', '/b']) putText(state, path, path)
      block()
      state.run(lock(DAY_MS))
      putText(state, '/new', 'new')
      const paths = ['/a', '/b', '/new']
      for (const path of paths) {
        state.run({ type: 'remove', place: place(path), recursive: false, by: 'x' })
      }
      const { read, execute } = metadata()
      const commands: Command[] = []
      const counted = (command: Command) => {
        if (commands.push(command) > 10) throw new Error('it does not end')
        return execute(command)
      }
      const past = new PastVersions({
        files: {} as never,
        metadata: { read, execute: counted },
        peerId: 'x',
      })
      expect(await past.empty()).toBe(1)
      expect(
        ['/a', '/b', 'new'].map((text) => contentOf(state, fileId(text)) !== undefined),
      ).toEqual([true, true, false])
    })

    test('a state that is still being signed retains a deleted version', () => {
      putText(state, '/a', 'first')
      seal()
      putText(state, '/a', 'second')
      const versions = state.keys('v/').map((key) => numberOfKey(bytesOfKey(key)))
      state.run({ type: 'dropVersions', versions, expiredOnly: false, keepsHistory: true })
      expect(state.keys('p/')).toEqual([])
      expect(contentOf(state, fileId('first'))).toBeDefined()
      checkLedger(state)
    })

    test('a purge is refused while a locked block needs the content', async () => {
      putText(state, '/a', 'first')
      block()
      state.run(lock(DAY_MS))
      const entries = [{ directoryId: 0, name: 'a' }]
      const purge = {
        type: 'purge',
        by: 'x',
        fileId: fileId('first'),
        entries,
        versions: [],
      } as const
      expect(state.refusal(purge)).toBe('FAILED_PRECONDITION')
      expect(contentOf(state, fileId('first'))).toBeDefined()

      for (const text of ['second', 'third']) putText(state, '/a', text)
      const purged = purgeFiles(metadata(), { path: '/a', by: 'x', nowMs: 0 })
      await expect(purged).rejects.toThrow('this file is in a locked part of the version history')
      // Not even a version that no locked block contains is destroyed.
      expect(contentOf(state, fileId('second'))).toBeDefined()
    })
  })

  test('a purge removes an object from all paths, trashed folders and past versions', async () => {
    for (const path of ['/a', '/b/c/d', '/e/f', '/g']) putText(state, path, 'secret')
    putText(state, '/a', 'other')
    state.run({ type: 'remove', place: place('/b'), recursive: true, by: 'x' })
    const { items } = await purgeFiles(metadata(), { fileId: fileId('secret'), by: 'x', nowMs: 0 })
    expect(items.map(({ path }) => path)).toEqual(['/g', '/b/c/d', '/e/f', '/a'])
    expect(contentOf(state, fileId('secret'))).toBeUndefined()
    expect(contentOf(state, fileId('other'))).toBeDefined()
    expect(purgeOf(state, fileId('secret'))).toEqual({ timeMs: state.timeMs, by: 'x' })
    checkLedger(state)
  })
  test('a purge destroys all earlier versions of a file, however many there are', async () => {
    const texts = ['secret', ...Array.from({ length: 1100 }, (_, n) => `draft ${n % 2}`)]
    const { transactionId } = state.run({ type: 'openTransaction', holder: 'me', ttlMs: 1000 })
    const items = texts.map((text) => ({
      place: place('/diary'),
      content: { kind: 'file' as const, fileId: fileId(text), sizeBytes: 1, policy: 'default' },
      attributes: ATTRIBUTES,
    }))
    for (const some of [items.slice(0, 600), items.slice(600)]) {
      state.run({ type: 'put', transactionId, items: some, closes: false, by: 'x' })
    }
    const purged = await purgeFiles(metadata(), { path: '/diary', by: 'x', nowMs: 0 })
    expect(purged.items).toHaveLength(texts.length)
    expect(state.keys('c/')).toEqual([])
  })
})
