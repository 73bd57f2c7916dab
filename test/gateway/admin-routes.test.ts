/** The state of the cluster as JSON for scripts. */

import { expect, test } from 'vitest'
import type { ClusterMonitor } from '../../src/gateway/index.js'
import { problemsOf } from '../support/problems.js'
import { startApi, TOKEN } from './fakes.js'

const node = { peerId: 'p1', name: 'nas', zone: 'attic', capacityBytes: 10, freeBytes: 4 }

const monitor = {
  nodes: () => [
    { ...node, state: 'online' },
    { peerId: 'p2', name: '', zone: '', state: 'offline' },
  ],
  contacts: () => [
    {
      peerId: 'p1',
      addrs: ['/ip4/127.0.0.1/tcp/4101', '/ip4/192.168.1.5/tcp/4101'],
      macs: ['aa:bb:cc:dd:ee:ff'],
      seenMs: 0.5e12,
      apiPort: 4180,
    },
  ],
  moves: () => [
    { peerId: 'p1', startedAtMs: 1000, endedAtMs: undefined, totalBytes: 9, leftBytes: 3 },
    { peerId: 'p2', startedAtMs: 1000, endedAtMs: 2000, totalBytes: 9, leftBytes: 0 },
  ],
  cluster: () => ({
    leader: 'p1',
    problems: problemsOf([{ code: 'repair-stuck' }]),
    files: {
      sizeBytes: 100,
      underReplicated: 2,
      failuresTolerated: 1,
      summary: 'The drive can tolerate the loss of 1 machine',
    },
  }),
  files: async () => 7,
} as unknown as ClusterMonitor

test('admin: nodes, rebalances and a summary for scripts', async () => {
  const { url } = await startApi({ monitor })
  const headers = { authorization: `Bearer ${TOKEN}` }
  const read = async (name: string) => (await fetch(`${url}/admin/${name}`, { headers })).json()
  const unknown = { host: null, grpc_port: null, last_seen: null, mac: null }
  expect(await read('nodes')).toEqual([
    {
      node_id: 'p1',
      name: 'nas',
      zone: 'attic',
      host: '192.168.1.5',
      grpc_port: 4180,
      capacity_bytes: 10,
      free_bytes: 4,
      health: 'online',
      last_seen: '1985-11-05T00:53:20.000Z',
      mac: 'aa:bb:cc:dd:ee:ff',
    },
    {
      node_id: 'p2',
      name: '',
      zone: '',
      health: 'offline',
      ...unknown,
      capacity_bytes: null,
      free_bytes: null,
    },
  ])
  const started = '1970-01-01T00:00:01.000Z'
  const ended = '1970-01-01T00:00:02.000Z'
  expect(await read('rebalances')).toEqual([
    { node_id: 'p1', state: 'running', started, ended: null, total_bytes: 9, left_bytes: 3 },
    { node_id: 'p2', state: 'finished', started, ended, total_bytes: 9, left_bytes: 0 },
  ])
  expect(await read('summary')).toEqual({
    nodes: { online: 1, offline: 1 },
    leader: 'p1',
    files: 7,
    bytes: 100,
    under_replicated: 2,
    failures_tolerated: 1,
    summary: 'The drive can tolerate the loss of 1 machine',
    alerts: [{ level: 'warning', message: expect.stringContaining('no progress') }],
  })
  expect((await fetch(`${url}/admin/nodes`)).status, 'without the token').toBe(401)
})
