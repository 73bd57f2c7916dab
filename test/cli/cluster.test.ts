import { describe, expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import type { ClusterControl } from '../../src/gateway/index.js'
import { cli, fakeNode, jsonLines, tempDir } from './support.js'

type Status = Awaited<ReturnType<ClusterControl['status']>>

const member = (peerId: string, extra: Partial<Status['members'][number]> = {}) => ({
  peerId,
  nodeId: `${peerId}:1`,
  name: '',
  zone: '',
  addrs: [],
  role: 'voter' as const,
  state: 'online' as const,
  wantedRole: 'auto' as const,
  appliedIndex: 20,
  lastHeardMs: 40,
  ...extra,
})

const STATUS: Status = {
  clusterId: 'c1',
  mode: 'hybrid',
  peerId: 'peerB',
  nodeId: 'peerB:2',
  role: 'voter',
  leader: 'peerA',
  term: 3,
  commitIndex: 20,
  appliedIndex: 19,
  members: [
    member('peerA', { name: 'nas' }),
    member('peerB', { appliedIndex: 19, lastHeardMs: 0 }),
    member('peerC', {
      role: 'learner',
      state: 'offline',
      appliedIndex: undefined,
      lastHeardMs: undefined,
    }),
  ],
  facts: [{ code: 'no-leader', cause: { message: 'no leader', hint: 'start it' } }],
}

describe('cluster status', () => {
  test('cluster status: one screen with roles, lag and warnings', async () => {
    const node = await fakeNode({ cluster: { status: async () => STATUS } })
    const { code, stdout } = await node.cli(['cluster', 'status', '--verbose'])
    expect(code).toBe(0)
    const plain = (await node.cli(['cluster', 'status'])).stdout
    expect(plain).toContain('Members    3\n    peerA  nas  online   up to date')
    expect(plain).not.toMatch(/Term|Committed|as voter|learner/)
    expect(stdout).toBe(
      [
        'Cluster    c1',
        'Leader     peerA (nas)',
        'Term       3',
        'Committed  20',
        'Applied    19 on this node (voter)',
        'Members    3',
        '    peerA  nas  leader   online   up to date   last seen 0s ago',
        '  * peerB  -    voter    online   1 behind     last seen 0s ago',
        '    peerC  -    learner  offline  lag unknown',
        'Warning    no leader',
        '           start it',
        '',
      ].join('\n'),
    )
  })

  test('cluster status: on a terminal, ids are shortened so that rows fit', async () => {
    const ids = ['b1', 'b2', 'c3'].map((end) => `12D3KooWFAH9${end}`.padEnd(52, 'x'))
    const members = [
      member(ids[0]!, { name: 'a-name-that-is-far-too-long-for-a-row' }),
      member(ids[1]!, { name: 'nas', role: 'learner' }),
      member(ids[2]!, { name: 'laptop', state: 'offline', appliedIndex: undefined }),
    ]
    const status = async () => ({ ...STATUS, members, leader: ids[0], peerId: ids[1]! })
    const node = await fakeNode({ cluster: { status } })
    const { stdout } = await node.cli(['cluster', 'status', '--verbose'], {
      tty: true,
      columns: 80,
    })
    const lines = stdout.split('\n')
    expect(lines.filter((line) => line.length > 80)).toEqual([])
    expect(lines[1]).toBe('Leader     12D3KooWFAH9b1 (a-name-that-is-far-too-long-for-a-row)')
    expect(lines[6]).toMatch(/^ {4}12D3KooWFAH9b1 {2}a-name-.*… {2}leader .* last seen 0s ago$/)
    expect(lines[7]).toMatch(/^ {2}\* 12D3KooWFAH9b2 {2}nas .* last seen 0s ago$/)
    const piped = await node.cli(['cluster', 'status'])
    for (const id of ids) expect(piped.stdout).toContain(id)
    expect(piped.stdout).toContain('last seen 0s ago')
  })

  test('cluster status --json: keeps the field names that scripts rely on', async () => {
    const node = await fakeNode({
      cluster: { status: async () => ({ ...STATUS, leader: undefined }) },
    })
    const { stdout } = await node.cli(['cluster', 'status', '--json'])
    const [value] = jsonLines(stdout)
    expect(value).toMatchObject({
      clusterId: 'c1',
      leader: null,
      term: 3,
      commitIndex: 20,
      appliedIndex: 19,
      members: [
        { peerId: 'peerA', name: 'nas', role: 'voter', state: 'online', appliedIndex: 20 },
        { peerId: 'peerB', appliedIndex: 19 },
        { peerId: 'peerC', role: 'learner', state: 'offline', appliedIndex: null },
      ],
    })
  })

  test("cluster status: member names can't inject terminal control sequences", async () => {
    const members = [member('peerA', { name: '\x1b[2J' })]
    const node = await fakeNode({ cluster: { status: async () => ({ ...STATUS, members }) } })
    expect((await node.cli(['cluster', 'status'])).stdout).not.toContain('\x1b')
  })
})

test('cluster invite: stdout has only the token, stderr explains it', async () => {
  const asked: unknown[] = []
  const node = await fakeNode({
    cluster: {
      invite: async (options) => {
        asked.push(options)
        return { id: 'i1', token: 'dpsjoin1abc', expiresAtMs: Date.UTC(2027, 0, 1), uses: 2 }
      },
    },
  })
  const plain = await node.cli(['cluster', 'invite', '--ttl', '10m', '--uses', '2'])
  expect(plain).toMatchObject({ code: 0, stdout: 'dpsjoin1abc\n' })
  expect(plain.stderr).toContain('2 nodes join until 2027-01-01 00:00:00Z')
  expect(asked).toEqual([{ ttlMs: 600_000, uses: 2 }])
  const { stdout } = await node.cli(['cluster', 'invite', '--json'])
  expect(jsonLines(stdout)).toEqual([
    { id: 'i1', token: 'dpsjoin1abc', expires: '2027-01-01T00:00:00.000Z', uses: 2 },
  ])
})

test('cluster join: reports the cluster, the kept directory, and an unfinished catch-up', async () => {
  const node = await fakeNode({
    addedSpace: async () => 2 ** 30,
    cluster: {
      join: async (_token, { importUnder } = {}) => ({
        clusterId: 'c9',
        caughtUp: importUnder !== undefined,
        imported: importUnder === undefined ? 0 : 3,
        keptAside: '/data/raft.c1.1',
      }),
    },
  })
  const plain = await node.cli(['cluster', 'join', 'dpsjoin1x'])
  expect(plain).toMatchObject({ code: 0, stdout: 'joined c9\n' })
  expect(plain.stderr).not.toContain('/data/raft.c1.1')
  expect(plain.stderr).toContain('still catching up')
  const imported = await node.cli(['cluster', 'join', 'dpsjoin1x', '--import-under', '/home'])
  expect(imported.stderr).toContain('/data/raft.c1.1')
  expect(imported.stderr).toContain('3 files are at /home')
  const { stdout } = await node.cli(['cluster', 'join', 'dpsjoin1x', '--json'])
  expect(jsonLines(stdout)).toEqual([
    {
      event: 'joined',
      clusterId: 'c9',
      caughtUp: false,
      imported: 0,
      keptAside: '/data/raft.c1.1',
      usableBytes: 2 ** 30,
    },
  ])
  expect(plain.stderr).toContain('with this node, the cluster can store 1.0 GiB more')
})

test("cluster join -: reads the token from stdin, where other users can't see it", async () => {
  const tokens: string[] = []
  const node = await fakeNode({
    cluster: {
      join: async (token) => {
        tokens.push(token)
        return { clusterId: 'c9', caughtUp: true, imported: 0, keptAside: '' }
      },
    },
  })
  const stdin = [Buffer.from('dpsjo'), Buffer.from('in1x \nmore')]
  expect(await node.cli(['cluster', 'join', '-'], { stdin })).toMatchObject({ code: 0 })
  expect(tokens).toEqual(['dpsjoin1x'])
  const empty = await node.cli(['cluster', 'join', '-'], { stdin: [Buffer.from('\n')] })
  expect(empty).toMatchObject({ code: 2, stderr: expect.stringContaining('no token') })
  expect(tokens).toHaveLength(1)
})

test.each([
  ['promote', 'promoted', 'voter', 'promoted peerA\n'],
  ['demote', 'demoted', 'learner', 'demoted peerA\n'],
  ['remove', 'removed', '', 'removed peerA\n'],
  ['transfer', 'transferred', 'voter', 'peerA is now the leader\n'],
] as const)(
  'cluster %s: forwards the name and reports the result',
  async (verb, event, role, line) => {
    const change = async (peer: string) => {
      expect(peer).toBe('nas')
      return { peerId: 'peerA', role, onlyCopies: 0, names: [] }
    }
    const node = await fakeNode({ cluster: { [verb]: change } })
    expect(await node.cli(['cluster', verb, 'nas'])).toMatchObject({ code: 0, stdout: line })
    const { stdout } = await node.cli(['cluster', verb, 'nas', '--json'])
    const copies = event === 'removed' ? { onlyCopies: 0 } : {}
    expect(jsonLines(stdout)).toEqual([{ event, peerId: 'peerA', role, ...copies }])
  },
)

describe('cluster leave', () => {
  const left = { clusterId: 'c2', leftClusterId: 'c1', keptAside: '/data/raft.c1.1', onlyCopies: 7 }
  const examples = ['/a', '/b/c']

  test('cluster leave: reports the old and the new cluster', async () => {
    const leave = async () => ({ ...left, left: true, examples, revoked: [] })
    const node = await fakeNode({ cluster: { leave } })
    const { stdout, stderr } = await node.cli(['cluster', 'leave'])
    expect(stderr).toContain('the only copies of 7 files are on this node')
    expect(stderr).toContain('remain on disk')
    expect(stderr).toContain('free the space with: dps-node gc --former')
    expect(stdout).toBe('left c1; this node is now c2, a single-node cluster\n')
    expect(jsonLines((await node.cli(['cluster', 'leave', '--json'])).stdout)).toEqual([
      { event: 'left', ...left },
    ])
  })

  test('cluster leave: asks for confirmation if the node holds the only copies of files', async () => {
    const asked: boolean[] = []
    const leave = async ({ force }: { force: boolean }) => {
      asked.push(force)
      return { ...left, left: force, examples, revoked: [] }
    }
    const node = await fakeNode({ cluster: { leave } })
    const refused = await node.cli(['cluster', 'leave'])
    expect(refused).toMatchObject({ code: 1, stdout: '' })
    expect(refused.stderr).toContain(
      'the only copies of 7 files are on this node: /a, /b/c and 5 more',
    )
    expect(refused.stderr).toContain('dps-node cluster leave --force')
    const answer = (text: string) => ({ stdinTty: true, stdin: [Buffer.from(`${text}\n`)] })
    expect(await node.cli(['cluster', 'leave'], answer('n'))).toMatchObject({ code: 1 })
    expect(asked).toEqual([false, false])
    expect(await node.cli(['cluster', 'leave'], answer('y'))).toMatchObject({ code: 0 })
    expect(await node.cli(['cluster', 'leave', '--force'])).toMatchObject({ code: 0 })
    expect(asked).toEqual([false, false, false, true, true])
  })
})

describe('cluster recover', () => {
  const outcome = {
    clusterId: 'c2',
    formerClusterId: 'c1',
    keptAside: '/data/raft.c1.1',
    lost: ['peerA', 'peerC'],
    warnings: ['changes that only the others have are lost'],
  }

  test('cluster recover: without --force it warns, changes nothing and says so', async () => {
    const asked: boolean[] = []
    const recover: ClusterControl['recover'] = async ({ force }) => {
      asked.push(force)
      return { ...outcome, clusterId: 'c1', keptAside: '' }
    }
    const node = await fakeNode({ cluster: { recover } })
    const { code, stdout, stderr } = await node.cli(['cluster', 'recover'])
    expect({ code, stdout }).toEqual({ code: 1, stdout: '' })
    expect(stderr).toContain('warning: changes that only the others have are lost')
    expect(stderr).toContain('nothing was changed')
    expect(stderr).toContain('cluster recover --force')
    expect(asked).toEqual([false])
    const json = await node.cli(['cluster', 'recover', '--json'])
    expect({ code: json.code, stdout: json.stdout }).toEqual({ code: 1, stdout: '' })
    expect(jsonLines(json.stderr)).toMatchObject([
      { warning: 'changes that only the others have are lost' },
      { error: { code: 'FAILED_PRECONDITION', message: 'recover: nothing was changed' } },
    ])
  })

  test('cluster recover --force: reports the lost members, the kept directory and the next step', async () => {
    const node = await fakeNode({ cluster: { recover: async () => outcome } })
    const { code, stdout, stderr } = await node.cli(['cluster', 'recover', '--force'])
    expect(code).toBe(0)
    expect(stdout).toContain('recovered c1 as c2')
    expect(stdout).toContain('no longer a member: peerC')
    expect(stderr).toContain('/data/raft.c1.1')
    expect(stderr).toContain('cluster invite')
    const json = await node.cli(['cluster', 'recover', '--force', '--json'])
    expect(jsonLines(json.stdout)).toEqual([{ event: 'recovered', ...outcome }])
  })
})

test('cluster: a rejected call exits with code 12 and a hint', async () => {
  const node = await fakeNode({
    cluster: {
      join: async () => {
        throw new DpsError('PERMISSION_DENIED', 'this invitation has expired', {
          hint: 'ask again',
        })
      },
    },
  })
  const { code, stderr } = await node.cli(['cluster', 'join', 'dpsjoin1x'])
  expect(code).toBe(12)
  expect(stderr).toBe('error: this invitation has expired\nhint: ask again\n')
})

test('cluster: commands that need a running node say so', async () => {
  const dataDir = await tempDir()
  for (const args of [['invite'], ['join', 'x'], ['leave'], ['recover'], ['remove', 'nas']]) {
    const { code, stderr } = await cli(['cluster', ...args, '--data-dir', dataDir])
    expect(code).toBe(1)
    expect(stderr).toContain('no node is running on')
  }
})

test('cluster: a mistyped command suggests the nearest one', async () => {
  const { code, stderr } = await cli(['cluster', 'invit'])
  expect(code).toBe(2)
  expect(stderr).toContain('did you mean: dps-node cluster invite')
})
