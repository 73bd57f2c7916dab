/** Waiting for a drained node to be empty. */
import { expect, test } from 'vitest'
import { Drains, type DrainsComponents } from '../../src/healing/copies/drains.js'
import { builtInPolicy } from '../../src/metadata/index.js'

test('drain: gives up if other nodes keep failing to fetch a file', async () => {
  const node = { state: 'online', leaving: false, draining: false, kind: 'full-time' }
  const holders = [
    { peerId: 'a', state: 'leaving' },
    { peerId: 'b', state: 'pending' },
  ]
  let nowMs = 0
  const drains = new Drains({
    copyMembers: () => new Map(),
    metadata: { read: async () => new Map(), execute: async () => {} },
    members: {
      resolve: () => ({ peerId: 'a', incarnation: 1 }),
      withDisks: (peerId: string) => [peerId],
      records: ['a', 'b'].map((peerId) => ({ ...node, peerId })),
    },
    overview: {
      index: {
        policies: { of: builtInPolicy },
        groups: () => [
          { holders, sizeBytes: 1e6, needed: 0, policies: [] },
          { holders, sizeBytes: 16e6, needed: 4, policies: [] },
        ],
      },
    },
    clock: { monotonicMs: () => (nowMs += 11 * 60_000) },
  } as unknown as DrainsComponents)
  let looks = 0
  const waiting = async () => {
    for await (const { isEmpty } of drains.drain('a')) {
      expect(isEmpty).toBe(false)
      if (++looks > 9) throw new Error('it waits for ever')
    }
  }
  await expect(waiting()).rejects.toMatchObject({
    code: 'RESOURCE_EXHAUSTED',
    message: expect.stringContaining('5.0 MB could not be moved off a'),
  })
  expect(looks).toBeGreaterThan(2)
})
