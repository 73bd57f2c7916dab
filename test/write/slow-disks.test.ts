// @module-tag slow
/** A write waits for protected disks that are merely slow, instead of settling for one copy. */
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { DpsError, type ErrorCode } from '../../src/base/index.js'
import { copiesCount } from '../../src/metadata/index.js'
import type { ClusterNode } from '../../src/write/index.js'
import { MIB, randomBytes } from '../support/data.js'
import { collect, pieces } from '../support/files.js'
import { NamespaceWorld, SELF } from '../support/namespace.js'
import { placedBlocks } from '../support/placed-blocks.js'

/** A host with the protected disks `m0`, `m1` and so on. With several, it stores only metadata. */
async function server(disks = 3) {
  const it = await NamespaceWorld.create()
  it.addHolders(disks)
  it.others = it.others.map((each) => ({ ...each, name: `disk ${each.peerId}`, isAwaited: true }))
  if (disks > 1) it.self = { ...it.self, isCounted: false, isWitness: true }
  const { namespace } = await it.start()
  const policy = disks === 3 ? '2+1' : '2-copies'

  const change = (peerIds: readonly string[], changes: Partial<ClusterNode>) => {
    it.others = it.others.map((each) =>
      peerIds.includes(each.peerId) ? { ...each, ...changes } : each,
    )
  }
  /** Fails the calls that store on these disks, for as long as `fails` returns true. */
  const failCalls = (peerIds: readonly string[], code: ErrorCode, fails: () => boolean) => {
    const { onStore } = it
    it.onStore = async (...call) => {
      if (peerIds.includes(call[0]) && fails()) throw new DpsError(code, 'it did not respond')
      return onStore(...call)
    }
  }
  const start = (bytes: Uint8Array, controller?: AbortController) =>
    collect(namespace.putStream(pieces(bytes, MIB), '/a', { policy }, controller))
  /** Puts a file, and returns its number of copies. */
  const put = async (sizeBytes: number) => {
    const bytes = randomBytes(sizeBytes, 1)
    const summary = (await start(bytes)).at(-1)
    const cid = (await namespace.stat('/a')).cid!
    const copies = copiesCount(it.metadata.state, cid.bytes)
    expect(summary).toMatchObject({ copies })
    const placed = await placedBlocks(it)
    for (const lost of copies > 1 ? [SELF, ...it.others.map(({ peerId }) => peerId)] : [])
      await placed.expectFile(cid, bytes, [lost])
    return copies
  }
  return { it, namespace, change, failCalls, start, put }
}

/** Returns a function that returns true for its first calls. */
function times(count: number): () => boolean {
  let left = count
  return () => left-- > 0
}

describe.for([3000, 2 * MIB, 9 * MIB, 17 * MIB])('a file of %d bytes', (sizeBytes) => {
  test.for([
    { disks: 3, silent: ['m1', 'm2'], code: 'DEADLINE_EXCEEDED' },
    { disks: 3, silent: ['m0', 'm1', 'm2'], code: 'UNIMPLEMENTED' },
    { disks: 1, silent: ['m0'], code: 'UNAVAILABLE' },
  ] as const)('waits for $silent of $disks disks ($code)', async ({ disks, silent, code }) => {
    const { it, change, failCalls, put } = await server(disks)
    change(silent, { isOnline: false })
    failCalls(silent, code, times(4))
    expect(await put(sizeBytes)).toBe(2)
    if (disks > 1) expect((await it.store.stats()).chunks, 'on the system disk').toBe(0)
  })

  test('does not wait for a silent disk that it can do without', async () => {
    const { change, failCalls, put } = await server()
    const isCalled = vi.fn(() => true)
    change(['m2'], { isOnline: false })
    failCalls(['m2'], 'DEADLINE_EXCEEDED', isCalled)
    expect(await put(sizeBytes)).toBe(2)
    expect(isCalled).not.toHaveBeenCalled()
  })

  test('gets one copy once the disks that it waits for have failed', async () => {
    const { change, failCalls, put } = await server()
    const isSlow = times(2)
    change(['m1', 'm2'], { isOnline: false })
    failCalls(['m1', 'm2'], 'DEADLINE_EXCEEDED', () => {
      if (!isSlow()) change(['m1', 'm2'], { isAwaited: false })
      return true
    })
    expect(await put(sizeBytes)).toBe(1)
  })
})

test.for(['store', 'sync'])(
  'a large file keeps its third slice if a %s times out',
  async (call) => {
    const { it, failCalls, put } = await server()
    const fails = times(1)
    if (call === 'store') failCalls(['m1'], 'DEADLINE_EXCEEDED', fails)
    else
      it.onSync = async () => {
        if (fails()) throw new DpsError('DEADLINE_EXCEEDED', 'it did not respond')
      }
    expect(await put(17 * MIB)).toBe(2)
  },
)

test('a silent disk replaces one that fails during the write', async () => {
  const { change, failCalls, put } = await server()
  change(['m2'], { isOnline: false })
  failCalls(['m1'], 'DATA_LOSS', () => true)
  failCalls(['m2'], 'DEADLINE_EXCEEDED', times(1))
  expect(await put(3000)).toBe(2)
})

test.for([
  { disks: 1, sizeBytes: 3000 },
  { disks: 3, sizeBytes: 17 * MIB },
])(
  'a write fails if one of $disks disks neither stores nor fails',
  async ({ disks, sizeBytes }) => {
    const { namespace, failCalls, start } = await server(disks)
    const now = performance.now.bind(performance)
    let laterMs = 0
    const clock = vi.spyOn(performance, 'now').mockImplementation(() => now() + laterMs)
    onTestFinished(() => clock.mockRestore())
    failCalls(['m0'], 'DEADLINE_EXCEEDED', () => {
      laterMs += 30_000
      return true
    })
    await expect(start(randomBytes(sizeBytes, 1))).rejects.toMatchObject({
      code: 'UNAVAILABLE',
      message: expect.stringContaining('too slow (disk m0: it did not respond)'),
    })
    await expect(namespace.stat('/a')).rejects.toMatchObject({ code: 'NOT_FOUND' })
  },
)

test('a cancelled write stops waiting', async () => {
  const { failCalls, start } = await server(1)
  const controller = new AbortController()
  const isFirst = times(1)
  failCalls(['m0'], 'DEADLINE_EXCEEDED', () => {
    if (!isFirst()) controller.abort(new DpsError('CANCELLED', 'the client is gone'))
    return true
  })
  await expect(start(randomBytes(3000, 1), controller)).rejects.toMatchObject({ code: 'CANCELLED' })
})
