/** `node ls` and `repair status`. */
import { expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import type { CopiesControl, DrainControl } from '../../src/gateway/index.js'
import { fakeNode } from './support.js'

const HEALTH = {
  failuresTolerated: 1,
  failuresToleratedAfterRepair: 2,
  summary: 'The drive can tolerate the loss of 1 machine. Copying will finish in about 12 min',
  anonymousSummary: '',
  extents: 1200,
  underReplicated: 100,
  leftBytes: 72e9,
  rateBytesPerSecond: 100e6,
  secondsLeft: 720,
  canHeal: true,
}

const run = async (copies: Partial<CopiesControl>, ...argv: string[]) =>
  (await fakeNode({ copies })).cli(argv)

test('repair status: starts like status, then reports the remaining work', async () => {
  const { stdout } = await run({ health: () => HEALTH }, 'repair', 'status')
  expect(stdout.split('\n')).toEqual([
    'The drive can tolerate the loss of 1 machine. Copying will finish in about 12 min',
    'Extents    1,200, 100 with too few copies',
    'To copy    67.1 GiB, at 95.4 MiB/s',
    'Time left  about 12m 00s',
    '',
  ])
  const json = await run({ health: () => HEALTH }, 'repair', 'status', '--json')
  expect(JSON.parse(json.stdout)).toEqual({ ...HEALTH, anonymousSummary: undefined })
  const done = { ...HEALTH, secondsLeft: undefined }
  const healed = await run({ health: () => done }, 'repair', 'status', '--json')
  expect(JSON.parse(healed.stdout)).toMatchObject({ secondsLeft: null })
})

const BALANCE = {
  movingBytes: 2 ** 28,
  leftBytes: 3 * 2 ** 28,
  rateBytesPerSecond: 2 ** 26,
  secondsLeft: 16,
  nodes: [{ peerId: 'p1', load: 0.25 }],
}

test('rebalance: shows pending moves and how full the nodes are', async () => {
  const space = { capacityBytes: 4096, usedBytes: 2048, freeBytes: 1024 }
  const node = { peerId: 'p1', name: 'nas', zone: '', state: 'online', role: 'voter' } as const
  const more = { servedBytes: 0, provenRanges: 0, placedBytes: 1024, kind: 'full-time' as const }
  const { cli } = await fakeNode({
    copies: {
      nodes: () => [{ ...node, ...space, ...more }],
      health: () => ({ ...HEALTH, underReplicated: 0, secondsLeft: undefined }),
    },
    balancer: {
      status: async () => BALANCE,
      run: async function* () {
        yield BALANCE
        yield { ...BALANCE, movingBytes: 0, leftBytes: 0 }
      },
    },
  })
  expect((await cli(['rebalance', 'status'])).stdout).toBe(
    '1.0 GiB left to move to other nodes, at 64.0 MiB/s, about 16s left\n' +
      'p1  nas  1.0 KiB of files, 25 % of its space\n',
  )
  expect(JSON.parse((await cli(['rebalance', 'status', '--json'])).stdout)).toEqual(BALANCE)
  expect((await cli(['repair', 'status'])).stdout).toContain(
    'Moving     1.0 GiB to nodes with more free space',
  )
  expect((await cli(['rebalance', 'run'])).stdout).toBe(
    'the files are spread as evenly as their policies allow\n',
  )
})

test('node ls: lists nodes with their capacity, if they have reported it', async () => {
  const node = {
    name: 'nas',
    zone: 'attic',
    state: 'online' as const,
    role: 'voter' as const,
    placedBytes: 1024,
  }
  const [fullTime, witness] = ['full-time' as const, 'witness' as const]
  const done = { servedBytes: 2048, provenRanges: 64 }
  const space = { capacityBytes: 4096, usedBytes: 2048, freeBytes: 1024, ...done }
  const unreported = { servedBytes: undefined, provenRanges: undefined }
  const noSpace = { capacityBytes: undefined, usedBytes: undefined, freeBytes: undefined }
  const unknown = { ...noSpace, ...unreported }
  const nodes = () => [
    { peerId: 'p1', ...node, ...space, kind: fullTime },
    { peerId: 'p2', ...node, ...unknown, zone: '', kind: fullTime },
    { peerId: 'p3', ...node, ...space, kind: witness },
  ]
  expect((await run({ nodes }, 'node', 'ls')).stdout).not.toMatch(/voter|learner/)
  const { stdout } = await run({ nodes }, 'node', 'ls', '--verbose')
  const [first, second, third] = stdout.split('\n')
  expect(first).toMatch(
    /p1 +nas +online +full-time voter +1.0 KiB of files +1.0 KiB free of 4.0 KiB +2.0 KiB sent +zone attic$/,
  )
  expect(second).toMatch(/p2 .* not reported yet$/)
  expect(third).toMatch(/p3 +nas +online +witness .* stores no files/)
  const json = await run({ nodes }, 'node', 'ls', '--json')
  expect(JSON.parse(json.stdout.split('\n')[0]!)).toEqual({
    peerId: 'p1',
    ...node,
    ...space,
    partTime: false,
    witness: false,
  })
})

const NO_CREDENTIALS = { revoked: [], kept: [], wasLost: false, hasHistoryKey: false }

/** A drain that ends after two looks. */
async function* drained() {
  yield { peerId: 'p2', leftBytes: 100, isEmpty: false }
  yield { peerId: 'p2', leftBytes: 0, isEmpty: true }
}

test('node drain and remove: wait until the drive has no files on the node, and mention its pins', async () => {
  const drains: Partial<DrainControl> = { drain: drained, undrain: async () => ({ peerId: 'p2' }) }
  const removed: string[] = []
  const cluster = {
    remove: async (peerId: string, { dryRun = false } = {}) => {
      if (!dryRun) removed.push(peerId)
      return { peerId, role: '' as const, onlyCopies: 0, names: [], ...NO_CREDENTIALS }
    },
  }
  const id = { peerId: '12D3KooWself', name: 'desk', addrs: [], protocols: [] }
  const node = { id: async () => ({ ...id, version: '1', instanceId: 'i', nodeVersion: 'v20' }) }
  const { cli } = await fakeNode({ drains, cluster, node })
  expect(await cli(['node', 'drain', 'nas'])).toMatchObject({
    stdout: 'no file of the drive is left on nas\n',
    stderr: expect.stringContaining('that nas pinned or published without a policy stay there'),
  })
  expect((await cli(['node', 'undrain', 'nas'])).stdout).toBe('nas will receive files again\n')
  expect(removed).toEqual([])
  const json = await cli(['node', 'remove', 'nas', '--json'])
  expect(json.stdout).toBe(
    '{"event":"drained","peerId":"p2"}\n{"event":"removed","peerId":"p2","role":"","onlyCopies":0}\n',
  )
  expect(removed).toEqual(['p2'])
  const self = await cli(['node', 'remove', 'desk'])
  expect(self).toMatchObject({ code: 1, stdout: '' })
  expect(self.stderr).toContain('hint: to leave the cluster, run: dps-node cluster leave')
})

test('node remove: lists files that cannot be moved and have no other copy, and asks for confirmation', async () => {
  const stuck = new DpsError('RESOURCE_EXHAUSTED', 'nobody can send them')
  let names: string[] = []
  const forced: boolean[] = []
  const cluster = {
    remove: async (peerId: string, { dryRun = false, force = false } = {}) => {
      if (!dryRun) forced.push(force)
      return { peerId, role: '' as const, onlyCopies: names.length, names, ...NO_CREDENTIALS }
    },
  }
  const drains: Partial<DrainControl> = {
    async *drain() {
      yield { peerId: 'p2', leftBytes: 1, isEmpty: false }
      throw stuck
    },
    undrain: async () => ({ peerId: 'p2' }),
  }
  const id = { peerId: '12D3KooWself', name: 'desk', addrs: [], protocols: [] }
  const node = { id: async () => ({ ...id, version: '1', instanceId: 'i', nodeVersion: 'v20' }) }
  const { cli } = await fakeNode({ drains, cluster, node })
  expect((await cli(['node', 'remove', 'nas', '--force'])).stderr).toContain(
    'error: nobody can send',
  )
  names = ['/film']
  const refused = await cli(['node', 'remove', 'nas'])
  expect(refused).toMatchObject({ code: 1, stdout: 'unreadable without nas: /film\n' })
  expect(forced).toEqual([])
  await cli(['node', 'remove', 'nas'], { stdinTty: true, stdin: [Buffer.from('y\n')] })
  expect(forced).toEqual([true])
})

test('node remove --lost: moves no files, asks for confirmation, and reports what was revoked and what remains to do', async () => {
  const done: unknown[] = []
  const revoked = [{ kind: 's3-key' as const, id: 'KEY', description: 'writer, /' }]
  const { cli } = await fakeNode({
    cluster: {
      remove: async (_, { dryRun, revocation } = {}) => {
        if (!dryRun) done.push(revocation)
        return { peerId: 'p2', role: '', onlyCopies: 0, names: [], ...NO_CREDENTIALS, revoked }
      },
      status: async () =>
        ({
          members: [{ name: 'attic', state: 'offline', addrs: [] }],
          facts: [{ code: 'features-blocked', member: 'p3', name: 'attic', isResponding: false }],
        }) as never,
    },
    authorities: {
      names: async () => ({
        current: { name: 'new', fingerprint: 'bb' },
        former: [{ name: 'old', fingerprint: 'aa' }],
      }),
    },
  })
  const argv = ['node', 'remove', '--lost', 'laptop']
  expect(await cli(argv, { stdinTty: true, stdin: [Buffer.from('n\n')] })).toMatchObject({
    code: 1,
  })
  expect(await cli([...argv, '--keep-access'])).toMatchObject({ code: 2 })
  expect(done).toEqual([])
  const { stdout } = await cli(argv)
  expect(done).toEqual(['everything'])
  expect(stdout).toMatch(/^revoke S3 key KEY \(writer, \/\)\nremoved p2\n/)
  expect(stdout).toContain(
    'current authority "new", SHA-256 bb\nformer authority "old", SHA-256 aa\n',
  )
  expect(stdout).toMatch(/a thief can still read.*start attic soon.*dps-node s3 key create/s)
  expect(stdout).toContain("until then, the lost machine can still use the drive's relays")
  expect(stdout).toMatch(/What to do now.*dps-node vault set NAME --login/s)
})
