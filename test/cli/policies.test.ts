/** The commands of `policy`, with the real service behind the API. */
import { expect, test } from 'vitest'
import type { CopyMember } from '../../src/healing/copies/members.js'
import { Policies } from '../../src/healing/index.js'
import { member } from '../healing/copies-support.js'
import { ATTRIBUTES, fileId, place } from '../metadata/namespace-support.js'
import { SoloMetadata } from '../support/namespace.js'
import { fakeNode } from './support.js'

/** A node in a cluster of these members. */
async function clusterOf(...members: CopyMember[]) {
  const metadata = new SoloMetadata()
  const byId = new Map(members.map((each) => [each.peerId, each]))
  const policies = new Policies({
    metadata: metadata as never,
    members: () => byId,
    reportOf: () => undefined,
    overview: { index: undefined },
  })
  const nodes = () => members.map(({ peerId }) => ({ peerId, name: `node-${peerId}` })) as never
  const { cli } = await fakeNode({
    copies: { nodes },
    policies: {
      list: (options) => policies.list(options),
      show: (name, options) => policies.show(name, options),
      set: (name, policy, options) => policies.set(name, policy, options),
      apply: (path, name, options) => policies.apply(path, name, options),
      heldBack: (path, options) => policies.heldBack(path, options),
      additionalBytes: (...args) => policies.additionalBytes(...args),
      remove: (name, options) => policies.remove(name, options),
    },
  })
  const put = (path: string, policy: string, bytes = path) => {
    metadata.state.run({ type: 'openTransaction', holder: 'a', ttlMs: 1000 })
    const content = { kind: 'file' as const, fileId: fileId(bytes), sizeBytes: 9, policy }
    const items = [{ place: place(path), content, attributes: ATTRIBUTES }]
    const { appliedIndex: transactionId } = metadata.state
    metadata.state.run({ type: 'put', transactionId, items, closes: true, by: 'a' })
  }
  /** Returns the columns of the output, or the code and the error. */
  const run = async (...argv: string[]) => {
    const { stdout, stderr, code } = await cli(['policy', ...argv])
    if (code > 0)
      return [
        code,
        ...stderr
          .replace(/ --data-dir \S+/, '')
          .trim()
          .split('\n'),
      ]
    return stdout
      .trim()
      .split('\n')
      .map((line) => line.replace(/ {2,}/g, ' | '))
  }
  return { metadata, put, run, cli }
}

const three = ['a', 'b', 'c'].map((peerId) => member(peerId, { freeBytes: 2 ** 30 }))

test('policy ls: explains each policy and the usable capacity under it', async () => {
  const { run } = await clusterOf(...three, member('d', { takes: false }))
  expect(await run('ls')).toEqual([
    'default | 3 copies | can lose 2 nodes | 3 times the size | 1.0 GiB available',
    'public | 3 copies, announced | can lose 2 nodes | 3 times the size | 1.0 GiB available',
    '2-copies | 2 copies | can lose 1 node | 2 times the size | 1.5 GiB available',
    '5-copies | 5 copies | can lose 4 nodes | 5 times the size | 2 more nodes needed',
    '2+1 | 2 data + 1 parity | can lose 1 node | 1.5 times the size | 2.0 GiB available',
    '4+2 | 4 data + 2 parity | can lose 2 nodes | 1.5 times the size | 3 more nodes needed',
    '8+3 | 8 data + 3 parity | can lose 3 nodes | 1.4 times the size | 8 more nodes needed',
  ])
})

test('policy set: creates and updates a policy, which then appears in show and ls', async () => {
  const { run, cli } = await clusterOf(...three)
  const photos = 'photos | 2 data + 1 parity | can lose 1 node | 1.5 times the size'
  expect(await run('set', 'photos', '--erasure', '2+1')).toEqual([`${photos} | 2.0 GiB available`])
  expect(await run('show', 'photos')).toEqual([`${photos} | 2.0 GiB available`])
  await run('set', 'photos', '--replicas', '2', '--min-copies', '2', '--announce')
  const { stdout } = await cli(['policy', 'show', 'photos', '--json'])
  expect(JSON.parse(stdout)).toEqual({
    name: 'photos',
    copies: 2,
    erasure: null,
    announced: true,
    minCopies: 2,
    zones: null,
    builtIn: false,
    files: 0,
    mayFail: 1,
    spacePerByte: 2,
    nodesNeeded: 2,
    nodesOnline: 3,
    enoughNodes: true,
    usableBytes: 1.5 * 2 ** 30,
  })
  expect((await run('ls')).at(-1)).toContain('photos | 2 copies, announced, put waits for 2')
})

test('policy set: rejects policies that are invalid or that the nodes cannot satisfy', async () => {
  const { run } = await clusterOf(...three)
  const refused = async (...argv: string[]) => (await run('set', ...argv)).slice(0, 2)
  expect(await run('set', 'a', '--erasure', '4+2')).toEqual([
    1,
    'error: 4+2 needs 6 nodes, but only 3 can store files right now',
    'hint: start more nodes, or choose fewer copies; see: dps-node node ls',
  ])
  expect(await refused('a', '--replicas', '4')).toEqual([
    1,
    'error: 4 copies need 4 nodes, but only 3 can store files right now',
  ])
  expect(await refused('a', '--replicas', '3', '--zones', '2')).toEqual([
    1,
    'error: the policy needs 2 zones, but the nodes are in only 1',
  ])
  const wrong = "error: a put can't wait for 3 copies: the policy stores only 2"
  expect(await refused('a', '--erasure', '2+1', '--min-copies', '3')).toEqual([2, wrong])
  const named = "error: the name '2-copies' is reserved for a built-in policy"
  expect(await refused('2-copies', '--replicas', '3')).toEqual([2, named])
  expect(await refused('a')).toEqual([2, 'error: specify exactly one of --replicas and --erasure'])
  expect(await refused('A/b', '--replicas', '1')).toContain(2)
})

test('policy rm: refuses to remove a policy that is in use, and lists the files that use it', async () => {
  const { run, put, metadata } = await clusterOf(...three)
  await run('set', 'photos', '--replicas', '2')
  for (const name of ['/a', '/b', '/c', '/d']) put(name, 'photos')
  const inUse = (by: string) => [
    ...[1, `error: the policy 'photos' is in use by ${by}`],
    `hint: switch it to another policy: dps-node policy apply ${by.slice(0, 2)} default`,
  ]
  expect(await run('rm', 'photos')).toEqual(inUse('/a, /b, /c and 1 more'))
  for (const name of ['/a', '/b', '/c']) {
    metadata.state.run({ type: 'remove', place: place(name), recursive: false, by: 'a' })
  }
  expect(await run('rm', 'photos')).toEqual(inUse('/d'))
  expect((await run('apply', '/d', 'default'))[0]).toContain('default | 3 copies')
  expect(await run('rm', 'photos')).toEqual(['removed the policy photos'])
  expect(await run('show', 'photos')).toContain("error: there is no policy 'photos'")
  expect(await run('rm', '4+2')).toContain(
    "error: the policy '4+2' is built in and can't be removed",
  )
})

test('policy set default: changes the number of copies of all files without another policy', async () => {
  const { run } = await clusterOf(...three)
  await run('set', 'default', '--replicas', '2')
  expect((await run('ls'))[0]).toContain('default | 2 copies')
  expect(await run('set', 'default', '--replicas', '2', '--announce')).toContain(
    "error: files with the policy 'default' are private",
  )
  await run('rm', 'default')
  expect((await run('ls'))[0]).toContain('default | 3 copies')
})

test('node what-if --add: reports how much capacity a disk or a node would add', async () => {
  const TIB = 2 ** 40
  const sizes = { a: TIB, b: 3 * TIB, c: 3 * TIB }
  const members = Object.entries(sizes).map(([id, freeBytes]) =>
    member(id, { freeBytes, capacityBytes: freeBytes }),
  )
  const { cli } = await clusterOf(...members)
  const answer = async (...args: string[]) => (await cli(['node', 'what-if', ...args])).stdout
  expect(await answer('node-a', '--add', '4TiB')).toBe(
    'With 4.0 TiB more in node-a, the cluster could store 2.0 TiB more\n',
  )
  expect(await answer('node-b', '--add', '4TiB')).toContain('would gain no capacity')
  expect(await answer('--add', '1TiB')).toMatch(
    /^With 1.0 TiB in a new node, the cluster could store (1.0 TiB|1024 GiB) more/,
  )
  expect((await cli(['node', 'what-if', 'nas', '--add', '1TiB'])).stderr).toContain(
    'no node is called nas',
  )
})

test('policy apply: reports files that are unchanged because identical content has a stricter policy', async () => {
  const { metadata, put, cli } = await clusterOf(...three)
  metadata.state.run({ type: 'mkdir', place: place('/f'), attributes: ATTRIBUTES, parents: true })
  const heldBack = async (path: string, policy: string) =>
    /note: (.*) stored as before/.exec(
      (await cli(['policy', 'apply', path, policy, '--yes'])).stderr,
    )?.[1]
  put('/f/alone', 'default')
  put('/f/twin1', 'default', 'twins')
  put('/f/twin2', 'default', 'twins')
  expect(await heldBack('/f', '1-copies')).toBeUndefined()

  put('/f/again', 'default', 'trashed')
  put('/trashed', 'default', 'trashed')
  metadata.state.run({ type: 'remove', place: place('/trashed'), recursive: false, by: 'a' })
  expect(await heldBack('/f', '2+1')).toBe('/f/again (9 B) is')
  put('/outside', 'default', 'twins')
  expect(await heldBack('/f', '1-copies')).toBe('3 files, for example /f/again, (27 B) are')
  expect(await heldBack('/f', '3-copies')).toBeUndefined()
  expect(await heldBack('/f/again', '2-copies')).toBe('/f/again (9 B) is')
})

async function withFiles(members = three) {
  const cluster = await clusterOf(...members)
  for (const path of ['/f', '/f/own', '/empty'])
    cluster.metadata.state.run({
      type: 'mkdir',
      place: place(path),
      attributes: ATTRIBUTES,
      parents: true,
    })
  await cluster.run('apply', '/f/own', 'public')
  cluster.put('/f/a', 'default')
  cluster.put('/f/b', '2-copies')
  cluster.put('/f/own/c', 'default')
  return cluster
}

test.for([
  [['set', 'default', '--replicas', '1'], 'would have no redundancy: /f/a'],
  [
    ['set', 'public', '--replicas', '2', '--announce'],
    'only 1 machine or disk instead of 2: /f/own/c',
  ],
  [['apply', '/', '2+1'], 'only 1 machine or disk instead of 2: /f/a'],
  [['apply', '/f', '1-copies'], 'would have no redundancy: /f/a'],
  [['apply', '/f/b', '1-copies'], 'would have no redundancy: /f/b'],
] as const)('policy %j: lists the files that lose redundancy, and asks', async ([argv, list]) => {
  const { run, cli, metadata } = await withFiles()
  const { length } = metadata.commands
  const [code, error, hint] = await run(...argv)
  expect([code, metadata.commands.length]).toEqual([1, length])
  expect(error).toMatch(new RegExp(`removes copies of 1 file .*${list}$`))
  expect(hint).toContain('--yes')
  const answering = (text: string) =>
    cli(['policy', ...argv], { stdinTty: true, stdin: [Buffer.from(text)] })
  expect([(await answering('n\n')).code, metadata.commands.length]).toEqual([1, length])
  expect([(await answering('y\n')).code, metadata.commands.length]).toEqual([0, length + 1])
})

test('policy rm and inheriting ask too, as does a change that affects only the trash', async () => {
  const { run, metadata } = await withFiles([...three, member('d')])
  await run('set', 'default', '--replicas', '4')
  expect((await run('rm', 'default'))[1]).toMatch(/instead of 3: \/f\/a$/)
  await run('apply', '/f/b', '4-copies')
  expect(await run('rm', 'default', '--yes')).toEqual(['removed the policy default'])
  expect((await run('apply', '/f/b', 'default'))[1]).toMatch(/instead of 3: \/f\/b$/)
  metadata.state.run({ type: 'remove', place: place('/f/a'), recursive: false, by: 'a' })
  expect((await run('set', 'default', '--replicas', '1'))[1]).toContain('/f/a (earlier version)')
})

test('policy set and apply do not ask if no file loses a copy', async () => {
  const { cli } = await withFiles(three.slice(0, 2))
  for (const argv of ['apply /empty 1-copies', 'set new --replicas 1', 'set default --replicas 2'])
    expect((await cli(['policy', ...argv.split(' ')])).code, argv).toBe(0)
})
