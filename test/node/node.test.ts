import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { loadSettings } from '../../src/config/config.js'
import { cidOf, formatCid } from '../../src/content/index.js'
import type { Buckets, Namespace } from '../../src/drive/index.js'
import { ProblemSources } from '../../src/health/index.js'
import type { Discovery } from '../../src/network/index.js'
import { Control } from '../../src/node/control.js'
import { createNode } from '../../src/node/index.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { cleanUp, tempDir } from '../support/temp.js'

/** Without a network, because this tests the order in which the parts start and stop. */
async function settings(dataDir = tempDir()) {
  const flags = { 'node.mode': 'local_only', 'api.listen': '127.0.0.1:0', 'log.level': 'error' }
  return loadSettings({ dataDir, flags, env: {} })
}

async function newNode(dataDir?: string) {
  const node = await createNode(await settings(dataDir))
  cleanUp(() => node.stop())
  return node
}

describe('node: start and stop', () => {
  test('stopping during startup leaves nothing running', async () => {
    const dataDir = tempDir()
    const node = await newNode(dataDir)
    const starting = node.start()
    await node.stop()
    await starting
    expect(existsSync(join(dataDir, 'lock'))).toBe(false)
    expect(existsSync(join(dataDir, 'api.json'))).toBe(false)
    const next = await newNode(dataDir)
    await next.start()
    expect(existsSync(join(dataDir, 'api.json'))).toBe(true)
  })

  test('a node can be started only once', async () => {
    const node = await newNode()
    await node.start()
    await expect(node.start()).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
    await node.stop()
    await node.stop()
    await node.stopped
    await expect(node.start()).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
  })

  test('a failed start releases the data directory', async () => {
    const first = await newNode()
    await first.start()
    const dataDir = tempDir()
    const taken = { 'node.mode': 'local_only', 'api.listen': new URL(first.api.url).host }
    const node = await createNode(await loadSettings({ dataDir, flags: taken, env: {} }))
    await expect(node.start()).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
    await node.stop()
    await (await newNode(dataDir)).start()
  })
})

test('node: namespace changes reach a client, which can resume after them', async () => {
  const node = await newNode()
  await node.start()
  const client = new ApiClient(node.api)
  cleanUp(async () => client.close())
  const first = client.namespace.followChanges({})[Symbol.asyncIterator]()
  expect((await first.next()).value).toMatchObject({ isReset: true, changes: [] })
  await client.namespace.mkdir({ path: '/a' })
  const { position, changes } = (await first.next()).value!
  expect(changes).toMatchObject([{ kind: 'added', path: '/a' }])
  await first.return?.()
  await client.namespace.move({ from: '/a', to: '/b' })
  for await (const page of client.namespace.followChanges({ since: position! })) {
    expect(page.changes).toMatchObject([{ kind: 'moved', from: '/a', path: '/b' }])
    break
  }
})

test('node: /metrics includes the store', async () => {
  const node = await newNode()
  await node.start()
  const text = await (await fetch(`${node.api.url}/metrics`)).text()
  for (const name of ['dps_store_chunks', 'dps_store_used_bytes', 'process_open_fds']) {
    expect(text).toMatch(new RegExp(`^${name} \\d`, 'm'))
  }
})

test('node: only stored content is announced', async () => {
  const store = new MemoryChunkStore()
  const digest = new Uint8Array(32).fill(7)
  const announced: string[] = []
  const discovery: Partial<Discovery> = {
    provide: async (cids) => {
      for (const cid of cids) announced.push(formatCid(cid))
      return { peers: 1 }
    },
  }
  const control = new Control(
    {
      host: undefined,
      relays: { list: () => [] },
      webAddress: { status: () => undefined },
      reputation: undefined,
      swarm: undefined,
      resolver: undefined,
      names: { orderOf: () => undefined, servedOf: async () => undefined },
      privacy: { check: async () => {} },
      contribution: { totals: () => ({ storedBytes: 0, servedBytes: 0, provenRanges: 0 }) },
      discovery: discovery as Discovery,
      protectedDisks: { list: async () => [], isRestoring: false },
      spares: { list: () => [], count: async () => {}, suggestion: () => '' },
      disks: { areReadable: true, isHanging: false },
      store,
      problems: { local: new ProblemSources(), current: () => [], refresh: async () => {} },
      policies: { freeSpace: async () => undefined },
      corruptChunks: { refresh: async () => {} },
      references: {
        countKeptRoots: async () => 0,
        pinOf: async () => undefined,
        placements: async () => [undefined],
        share: async () => {},
      },
      cluster: {
        open: async () => {},
        brief: () => ({ id: 'c1', leader: 'p', role: 'voter' }),
        failure: undefined,
        isSuperseded: false,
      },
      automaticJoin: undefined,
      paths: { namespace: {} as Namespace, buckets: {} as Buckets },
      space: { meter: { ageMs: 0, current: async () => undefined } },
      watch: { cluster: () => expect.unreachable() },
      workers: { list: () => [] },
      askToStop: () => {},
    },
    { settings: await settings(), instanceId: 'i', peerId: 'p' },
  )
  const cid = cidOf('chunk', digest)
  await expect(control.provide(cid)).rejects.toMatchObject({ code: 'NOT_FOUND' })
  expect(announced).toEqual([])
  await store.put([{ digest, kind: 'chunk', bytes: new Uint8Array(1) }])
  await expect(control.provide(cid)).resolves.toEqual({ peers: 1 })
  expect(announced).toEqual([formatCid(cid)])
})
