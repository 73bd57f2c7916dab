// @module-tag slow
import { readdirSync, readFileSync, rmSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { formatCid } from '../../src/content/index.js'
import type { NodeControl, NodeStatus } from '../../src/gateway/index.js'
import { cidOfBytes } from '../gateway/fakes.js'
import { problemsOf } from '../support/problems.js'
import { cli as bare, fakeNode, jsonLines } from './support.js'

const PEER = '12D3KooWGC6TvWhfapngX6wvJHZtMYhFKRKGNhA7tSBKJrjVHFcH'
const ADDR = `/ip4/127.0.0.1/tcp/4101/p2p/${PEER}`
const CID = formatCid(cidOfBytes(Buffer.from('x')))

const STATUS: NodeStatus = {
  peerId: PEER,
  name: 'alpha',
  version: '0.5.0',
  mode: 'hybrid',
  cluster: { id: 'c1', role: 'voter' },
  peers: 1,
  disks: [
    {
      id: 'd1',
      path: '/d',
      usedBytes: 1024,
      leftBytes: 1536,
      freeBytes: 2048,
      capacityBytes: 4096,
      state: 'ok',
    },
  ],
  content: { files: 1, chunks: 2, bytes: 3 },
  health: {
    ok: true,
    failuresTolerated: 1,
    summary: 'The drive can tolerate the loss of 1 machine',
    problems: [],
  },
  addrs: [ADDR],
  uptimeMs: 61_000,
  providing: { roots: 4, waiting: 5, nextAt: '' },
  online: true,
  instanceId: 'i1',
}

const ID = {
  peerId: PEER,
  name: 'alpha',
  addrs: [ADDR],
  version: '0.5.0',
  protocols: ['/dps/chunk/1.0.0'],
  instanceId: 'i1',
  nodeVersion: 'v20.20.2',
}

const run = async (node: Partial<NodeControl>, ...argv: string[]) =>
  (await fakeNode({ node })).cli(argv)

describe('status and id', () => {
  test('status --json: the shape that scripts rely on; the leader is null while there is none', async () => {
    const { stdout, code } = await run({ status: async () => STATUS }, 'status', '--json')
    expect(code).toBe(0)
    expect(JSON.parse(stdout)).toEqual({
      ...STATUS,
      disks: STATUS.disks.map(({ leftBytes: _, ...disk }) => disk),
      cluster: { id: 'c1', leader: null, role: 'voter' },
      providing: { roots: 4, waiting: 5, nextAt: null },
      past: null,
      space: null,
    })
  })

  test('status: fits on one screen', async () => {
    const plain = (await run({ status: async () => STATUS }, 'status')).stdout
    expect(plain).toContain('Version    dps-node 0.5.0, up 1m 01s\nPeers')
    expect(plain).not.toMatch(/Announcing|hybrid|Cluster|chunk/)
    const { stdout } = await run({ status: async () => STATUS }, 'status', '--verbose')
    expect(stdout.split('\n')).toEqual([
      'The drive can tolerate the loss of 1 machine',
      `Peer       ${PEER} (alpha)`,
      'Version    dps-node 0.5.0, up 1m 01s',
      'Mode       hybrid',
      'Cluster    c1 (voter), leader none',
      `Address    ${ADDR}`,
      'Peers      1 connected',
      'Disk       /d  1.0 KiB used, 1.5 KiB free of 4.0 KiB',
      'Content    3 B in 2 chunks',
      'Announcing 4 roots, 5 waiting',
      'Health     ok',
      '',
    ])
  })

  test('status: explains disk usage on this node', async () => {
    const output = async (garbageBytes: number, ...flags: string[]) => {
      const space = { filesBytes: 2048, versionsBytes: 1024, garbageBytes }
      const status = async () => ({ ...STATUS, space, spaceAgeMs: 61_000 }) as never
      return (await run({ status }, 'status', ...flags)).stdout
    }
    expect(await output(512, '--verbose')).toContain(
      'Space      3.5 KiB on this node: files 2.0 KiB, versions and trash 1.0 KiB, reclaimable 512 B (measured 1m 01s ago)\n',
    )
    expect(await output(512)).not.toContain('reclaimable')
    expect(await output(2 ** 20)).toContain('reclaimable 1.0 MiB')
  })

  test.each([
    ['local_only', 'none, because networking is turned off'],
    ['cluster_only', "1 connected; only this drive's machines can fetch its files"],
  ] as const)('status: explains the mode %s in plain words', async (mode, text) => {
    const { stdout } = await run({ status: async () => ({ ...STATUS, mode }) }, 'status')
    expect(stdout).toContain(`Peers      ${text}\n`)
  })

  test('status: reports the size of the trash and its retention period', async () => {
    const past = {
      removed: 1,
      replaced: 2000,
      sizeBytes: 2048,
      isPartial: false,
      totalEntries: 25_000,
      totalBytes: 8192,
      historyOnlyBytes: 4096,
      windowMs: 86_400_000,
      historyBytes: 2048,
      historyUntilMs: Date.UTC(2027, 0, 21, 12),
    }
    const { stdout } = await run({ status: async () => ({ ...STATUS, past }) }, 'status')
    expect(stdout).toContain(
      'Trash      2.0 KiB: 1 removed, 2,000 replaced, kept for 1d; the history needs 2.0 KiB of it, until 2027-01-21 at the latest\n',
    )
    const many = { ...past, removed: 0, replaced: 0, isPartial: true }
    expect(
      (await run({ status: async () => ({ ...STATUS, past: many }) }, 'status')).stdout,
    ).toContain(
      'Trash      up to 8.0 KiB in about 25,000 entries, kept for 1d; up to 4.0 KiB of it is kept only for the history\n',
    )
  })

  test("status: a cluster of one, and a node that isn't running", async () => {
    const status = {
      ...STATUS,
      cluster: { id: '', leader: PEER, role: 'voter' as const },
      online: false,
    }
    const { stdout } = await run({ status: async () => status }, 'status', '--verbose')
    expect(stdout).toContain('not running\nMode       hybrid\nCluster    single node\n')
    expect(stdout).not.toContain('Peers')
  })

  test('status: lists problems with their hints', async () => {
    const problems = problemsOf([
      { code: 'disk-full', cause: { message: 'disk d1 is full', hint: 'add a disk' } },
    ])
    const status = { ...STATUS, health: { ok: false, peerId: 'nas', problems } }
    const { stdout } = await run({ status: async () => status }, 'status')
    expect(stdout).toContain('Health     problems\n  store  disk d1 is full; add a disk\n')
    const healthy = await run({ status: async () => status }, 'diag', 'healthy')
    expect(healthy.code).toBe(1)
    expect(healthy.stderr).toContain('store: disk d1 is full; add a disk')
    const fine = await run({ status: async () => STATUS }, 'diag', 'healthy', '--json')
    expect(fine).toMatchObject({ code: 0, stdout: '{"ok":true,"problems":[]}\n' })
  })

  test('id: prints human- and machine-readable output', async () => {
    const plain = await run({ id: async () => ID }, 'id')
    expect(plain.stdout).toBe(
      `Peer ID    ${PEER}\nName       alpha\nAddress    ${ADDR}\n` +
        'Version    dps-node 0.5.0 (Node.js 20.20.2)\nProtocol   /dps/chunk/1.0.0\n',
    )
    const json = await run({ id: async () => ID }, 'id', '--json')
    expect(JSON.parse(json.stdout)).toEqual(ID)
  })

  test('diag: the report contains the settings that differ from the defaults', async () => {
    const { dataDir, cli } = await fakeNode({ node: { diagnose: async () => ({ parts: ['x'] }) } })
    await writeFile(join(dataDir, 'config.toml'), '[node]\nzone = "z"\n')
    const { stdout } = await cli(['diag'])
    const { token } = JSON.parse(readFileSync(join(dataDir, 'api.json'), 'utf8'))
    expect(stdout).not.toContain(token)
    expect(JSON.parse(stdout)).toMatchObject({
      running: true,
      settings: { 'node.zone': { value: 'z', source: 'file' } },
      node: { parts: ['x'] },
    })
  })

  test('diag workers: prints one line per worker, with its last error', async () => {
    const totals = { steps: 1200, failures: 2, busyMs: 65_000 }
    const lastError = { code: 'UNAVAILABLE' as const, message: 'no\nleader', ageMs: 3_000 }
    const node: Partial<NodeControl> = {
      workers: async () => [
        { name: 'purge', state: 'failing', ...totals, nextInMs: 7_000, lastError },
        { name: 'scrub', state: 'working', ...totals, stepMs: 0 },
      ],
    }
    expect((await run(node, 'diag', 'workers')).stdout.split('\n')).toEqual([
      'WORKER  STATE                         STEPS  FAILED    BUSY  LAST ERROR',
      'purge   failing, next in 7s           1,200       2  1m 05s  3s ago: no\\nleader',
      'scrub   working, step started 0s ago  1,200       2  1m 05s',
      '',
    ])
    const lines = (await run(node, 'diag', 'workers', '--json')).stdout.trim().split('\n')
    expect(lines.map((line) => JSON.parse(line))).toEqual([
      { name: 'purge', state: 'failing', ...totals, stepMs: null, nextInMs: 7_000, lastError },
      { name: 'scrub', state: 'working', ...totals, stepMs: 0, nextInMs: null, lastError: null },
    ])
  })

  test('an outdated token gives exit code 12', async () => {
    const { dataDir, cli } = await fakeNode({ node: { id: async () => ID } })
    const path = join(dataDir, 'api.json')
    const api = JSON.parse(readFileSync(path, 'utf8'))
    await writeFile(path, JSON.stringify({ ...api, token: 'wrong' }))
    const { code, stderr } = await cli(['id'])
    expect(code).toBe(12)
    expect(stderr).toContain('the token is not valid on this node')
  })
})

describe('stop and start', () => {
  test('stop: returns when the node no longer uses the directory', async () => {
    let stoppedAtMs = 0
    const { dataDir, cli } = await fakeNode({
      node: {
        stop: () => {
          setTimeout(() => rmSync(join(dataDir, 'api.json')), 100)
          setTimeout(() => {
            stoppedAtMs = performance.now()
            rmSync(join(dataDir, 'lock'))
          }, 300)
        },
      },
    })
    await writeFile(join(dataDir, 'lock'), '')
    expect(await cli(['stop'])).toMatchObject({ code: 0, stdout: 'stopped\n' })
    expect(stoppedAtMs).toBeGreaterThan(0)
    expect(performance.now()).toBeGreaterThanOrEqual(stoppedAtMs)
  })

  test('start, init: a data directory that is in use gives exit code 11', async () => {
    const { cli } = await fakeNode({})
    for (const argv of [[], ['start'], ['init']]) {
      const { code, stdout, stderr } = await cli(argv)
      expect({ code, stdout }).toEqual({ code: 11, stdout: '' })
      expect(stderr).toMatch(/^error: a node is (already )?running on .*\n/)
    }
  })

  test('a stopping node is reported as such, not as an interrupt', async () => {
    const node: Partial<NodeControl> = {
      id: async () => {
        throw new DpsError('CANCELLED', 'cancelled')
      },
    }
    const { code, stderr } = await run(node, 'id')
    expect(code).toBe(1)
    expect(stderr).toContain('error: the node is stopping\n')
  })
})

describe('swarm, routing, ping', () => {
  test('swarm: peers and known addresses', async () => {
    const peer = {
      peerId: PEER,
      addr: ADDR,
      direction: 'outbound' as const,
      agent: 'dps',
      connectedMs: 5000,
    }
    const node: Partial<NodeControl> = {
      swarmPeers: async () => [peer, { ...peer, latencyMs: 1.25 }],
      swarmAddrs: async () => [{ peerId: PEER, addrs: [ADDR] }],
    }
    expect((await run(node, 'swarm', 'peers')).stdout).toBe(
      `${PEER}  ${ADDR}  outbound  -       5s  dps\n${PEER}  ${ADDR}  outbound  1.3 ms  5s  dps\n`,
    )
    expect(jsonLines((await run(node, 'swarm', 'peers', '--json')).stdout)).toEqual([
      { ...peer, latencyMs: null, bytesPerSecond: null, reliability: null },
      { ...peer, latencyMs: 1.25, bytesPerSecond: null, reliability: null },
    ])
    expect((await run(node, 'swarm', 'addrs')).stdout).toBe(`${PEER} (1)\n  ${ADDR}\n`)
    const none = await run({ swarmPeers: async () => [] }, 'swarm', 'peers')
    expect(none).toMatchObject({ code: 0, stdout: '', stderr: 'no peers are connected\n' })
  })

  test('swarm peers: on a terminal, ids are shortened so that rows fit', async () => {
    const peer = {
      peerId: PEER,
      addr: `/ip4/192.168.100.100/tcp/41010/p2p/${PEER}`,
      direction: 'outbound' as const,
      latencyMs: 14.91,
      agent: 'dps-node/0.5.0 node/20.20.2 name/nas',
      connectedMs: 5000,
    }
    const { cli } = await fakeNode({ node: { swarmPeers: async () => [peer] } })
    const { stdout } = await cli(['swarm', 'peers'], { tty: true, columns: 80 })
    const row = `${PEER.slice(0, 12)}  /ip4/192.168.100.100/tcp/41010  outbound  14.9 ms  5s  dps-node/0…\n`
    expect(stdout).toBe(row)
    expect((await cli(['swarm', 'peers'])).stdout).toContain(`${peer.addr}  outbound`)
  })

  test('swarm: connect and disconnect', async () => {
    const asked: string[] = []
    const node: Partial<NodeControl> = {
      swarmConnect: async (addr) => {
        asked.push(addr)
        return PEER
      },
      swarmDisconnect: async (peer) => {
        asked.push(peer)
        return PEER
      },
    }
    expect((await run(node, 'swarm', 'connect', ADDR)).stdout).toBe(`connected ${PEER}\n`)
    expect((await run(node, 'swarm', 'disconnect', '12D3KooWGC')).stdout).toBe(
      `disconnected ${PEER}\n`,
    )
    expect(asked).toEqual([ADDR, '12D3KooWGC'])
  })

  test('routing: prints providers as they are found, and exits with code 4 if there are none', async () => {
    const limits: unknown[] = []
    const node: Partial<NodeControl> = {
      async *findProviders(_cid, options) {
        limits.push(options?.limit)
        yield { peerId: PEER, addrs: [ADDR] }
      },
      provide: async () => ({ peers: 2 }),
    }
    expect((await run(node, 'routing', 'findprovs', CID)).stdout).toBe(`${PEER}\n`)
    const json = await run(node, 'routing', 'findprovs', CID, '-n', '3', '--json')
    expect(jsonLines(json.stdout)).toEqual([{ peerId: PEER, addrs: [ADDR] }])
    expect(limits).toEqual([20, 3])
    const none = await run({ async *findProviders() {} }, 'routing', 'findprovs', CID)
    expect(none.code).toBe(4)
    expect((await run(node, 'routing', 'provide', CID)).stdout).toBe(
      `announced ${CID} to 2 peers\n`,
    )
  })

  test('ping: prints round-trip times, and the exit code reflects failures', async () => {
    const pinging = (...errors: string[]): Partial<NodeControl> => ({
      async *ping() {
        for (const [seq, error] of errors.entries())
          yield { peerId: PEER, seq, rttMs: seq + 1, error }
      },
    })
    expect(await run(pinging('', ''), 'ping', PEER, '-n', '2')).toMatchObject({
      code: 0,
      stdout:
        `${PEER}: seq=0 time=1.00 ms\n${PEER}: seq=1 time=2.00 ms\n` +
        '2 sent, 2 received; min 1.00, average 1.50, max 2.00 ms\n',
    })
    expect(await run(pinging('', 'timed out'), 'ping', PEER)).toMatchObject({
      code: 3,
      stderr: `${PEER}: seq=1 timed out\n`,
    })
    const none = await run(pinging('timed out'), 'ping', PEER, '--json')
    expect(none.code).toBe(1)
    expect(jsonLines(none.stdout)).toEqual([{ peerId: PEER, seq: 0, error: 'timed out' }])
  })
})

test('bench: each measurement has a number and a unit, and leaves no files', async () => {
  const { dataDir, cli } = await fakeNode({ node: { id: async () => ID } })
  const { stdout, code } = await cli(['bench', '--json', '--size', '2MiB'])
  expect(code).toBe(0)
  const measures = jsonLines(stdout)
  expect(measures.map(({ measure }) => measure)).toEqual([
    'hash',
    'disk write',
    'disk read',
    'commit',
    'network',
    'node',
  ])
  for (const { value } of measures) expect(value).toBeGreaterThan(0)
  expect(readdirSync(dataDir).filter((name) => name.startsWith('bench-'))).toEqual([])
})

test('interrupt: the exit code is 130 even if nothing was done yet', async () => {
  const { dataDir } = await fakeNode({
    node: { id: () => new Promise(() => {}) },
  })
  const result = await bare(['id', '--data-dir', dataDir], {
    onStart: (signal) => setTimeout(() => signal('SIGTERM'), 50),
  })
  expect(result).toMatchObject({ code: 130, stderr: 'error: interrupted\n' })
})
