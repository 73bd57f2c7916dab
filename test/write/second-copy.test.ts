// @module-tag slow
/** A write that a lack of space or a drain would leave without redundancy is refused. */
import { describe, expect, test } from 'vitest'
import { DpsError, type ErrorReason } from '../../src/base/index.js'
import type { NodeRecord } from '../../src/metadata/index.js'
import { drainedNodesOf } from '../../src/node/namespace.js'
import type { ClusterNode } from '../../src/write/index.js'
import { MIB, randomBytes } from '../support/data.js'
import { collect, pieces } from '../support/files.js'
import { NamespaceWorld } from '../support/namespace.js'

/** This machine and others, which reject all data if they are listed as full. */
async function cluster(
  others: readonly (Partial<ClusterNode> & { isFull?: boolean })[],
  reason: ErrorReason = 'DISK_FULL',
) {
  const it = await NamespaceWorld.create()
  it.addHolders(others.length)
  it.others = it.others.map((each, at) => ({ ...each, ...others[at] }))
  const { onStore } = it
  it.onStore = async (...call) => {
    if (others[Number(call[0].slice(1))]!.isFull)
      throw new DpsError('RESOURCE_EXHAUSTED', 'the disk is full', { reason })
    return onStore(...call)
  }
  const { namespace } = await it.start()
  const put = async (sizeBytes: number, policy: string) => {
    const bytes = pieces(randomBytes(sizeBytes, 1), MIB)
    return (await collect(namespace.putStream(bytes, '/a', { policy }))).at(-1)
  }
  return { it, namespace, put }
}

const FULL = { isFull: true, freeBytes: 0 }
const OFFLINE = { isOnline: false }

describe.for([
  [3000, 'default'],
  [5 * MIB, 'default'],
  [5 * MIB, '2+1'],
] as const)('a file of %d bytes with the policy %s', ([sizeBytes, policy]) => {
  test.for([
    ['have reported that they are full', FULL],
    ['turn out to be full', { isFull: true }],
  ] as const)('is refused if the other machines %s', async ([, other]) => {
    const { namespace, put } = await cluster([other, other])
    await expect(put(sizeBytes, policy)).rejects.toMatchObject({ reason: 'DISK_FULL' })
    await expect(namespace.stat('/a')).rejects.toMatchObject({ code: 'NOT_FOUND' })
  })

  test('is refused if the other machine is drained', async () => {
    const { it, put } = await cluster([])
    it.drained = ['nas']
    await expect(put(sizeBytes, policy)).rejects.toThrow('no redundancy while nas is drained')
  })

  test('is stored if two machines are left', async () => {
    const { it, put } = await cluster([FULL, {}])
    it.drained = ['nas']
    expect(await put(sizeBytes, policy)).toMatchObject({ copies: 2 })
  })

  test('is stored through a full spare', async () => {
    const { it, put } = await cluster([{}])
    it.self = { ...it.self, isCounted: false, freeBytes: 0 }
    it.store.put = () => Promise.reject(new DpsError('RESOURCE_EXHAUSTED', 'the disk is full'))
    expect(await put(sizeBytes, policy)).toMatchObject({ copies: 1 })
  })

  test('is stored if the other machines are offline', async () => {
    const { put } = await cluster([OFFLINE, { ...FULL, ...OFFLINE }])
    expect(await put(sizeBytes, policy)).toMatchObject({ copies: 1 })
  })
})

test('a file is refused if the overflow vault does not free the other machine', async () => {
  const { put } = await cluster([{ isFull: true }], 'OVERFLOW_AWAY')
  await expect(put(3000, 'default')).rejects.toMatchObject({ reason: 'OVERFLOW_AWAY' })
})

test.for([
  ['full', [FULL], [], 'm0 is full'],
  ['drained', [], ['nas'], 'nas is drained'],
] as const)(
  'a file that would share an only copy is refused if the other machine is %s',
  async ([, others, drained, message]) => {
    const { it, namespace, put } = await cluster(others)
    it.drained = [...drained]
    await put(3000, '1-copies')
    const { cid } = await namespace.stat('/a')
    await expect(namespace.putContent(cid!, '/b', {})).rejects.toThrow(message)
  },
)

test('a file is refused if its other holder fails, and the last machine is full', async () => {
  const { it, put } = await cluster([{}, FULL])
  const { onStore } = it
  it.onStore = async (...call) => {
    if (call[0] === 'm0') throw new DpsError('UNAVAILABLE', 'the connection was lost')
    return onStore(...call)
  }
  await expect(put(3000, 'default')).rejects.toMatchObject({ reason: 'DISK_FULL' })
})

test('a file is refused if its other holder fails, and the last machine is drained', async () => {
  const { it, put } = await cluster([{}])
  it.drained = ['nas']
  it.onStore = () => Promise.reject(new DpsError('UNAVAILABLE', 'the connection was lost'))
  await expect(put(3000, 'default')).rejects.toThrow('nas is drained')
})

test('full and drained machines prevent neither a single copy nor a deletion', async () => {
  const { it, namespace, put } = await cluster([FULL])
  it.drained = ['nas']
  expect(await put(3000, '1-copies')).toMatchObject({ copies: 1 })
  await namespace.remove('/a')
  await expect(namespace.stat('/a')).rejects.toMatchObject({ code: 'NOT_FOUND' })
})

test('only a drained member that could hold a copy causes a refusal', () => {
  const drained = (peerId: string, changes: Partial<NodeRecord> = {}) =>
    ({
      peerId,
      name: peerId,
      kind: 'full-time',
      state: 'online',
      draining: true,
      ...changes,
    }) as never
  expect(
    drainedNodesOf([
      drained('nas'),
      drained('off', { state: 'offline' }),
      drained('spare', { kind: 'part-time' }),
      drained('converting'),
      drained('disk', { machine: 'converting', draining: false }),
    ]),
  ).toEqual(['nas'])
})
