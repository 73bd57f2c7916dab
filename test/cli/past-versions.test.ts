// @module-tag slow
/** The commands `undo`, `versions`, `restore` and `trash`, with a namespace behind the API. */
import { expect, test } from 'vitest'
import { DEFAULT_RETENTION } from '../../src/metadata/seals/retention.js'
import { place } from '../metadata/namespace-support.js'
import { bound, NamespaceWorld } from '../support/namespace.js'
import { fakeNode, jsonLines } from './support.js'

async function node() {
  const world = await NamespaceWorld.create()
  const { namespace, files } = await world.start()
  const { cli } = await fakeNode({
    namespace: { ...bound(namespace), past: namespace.past, sync: namespace.sync },
    files: bound(files),
  })
  const put = (path: string, text: string) =>
    cli(['put', '-', path], { stdin: [Buffer.from(text)] })
  const textAt = async (path: string) => (await cli(['cat', path])).stdout
  return { cli, put, textAt, state: world.metadata.state }
}

test('rm reports how long a file can be restored, and the suggested command works', async () => {
  const { cli, put, textAt } = await node()
  await put('/a b', 'one')
  const { stdout, stderr } = await cli(['rm', '/a b'])
  expect(stdout).toBe('removed /a b\n')
  expect(stderr).toMatch(
    /^kept in the trash until \d{4}-\d\d-\d\d; to restore it, run: dps-node restore '\/a b'/,
  )
  expect((await cli(['restore', '/a b'])).stdout).toBe('restored /a b\n')
  expect(await textAt('/a b')).toBe('one')
  await cli(['rm', '/a b'])
  const [removed] = jsonLines((await cli(['trash', 'ls', '--json'])).stdout)
  expect(removed).toMatchObject({ path: '/a b', kind: 'file', sizeBytes: 3, replaced: false })
  expect((await cli(['trash', 'ls'])).stdout).toMatch(
    /^\/a b {2}3 B {2}removed .* by me {2}kept until/,
  )
  expect((await cli(['trash', 'empty', '--force'])).stdout).toBe('deleted 1 item\n')
  expect(await cli(['restore', '/a b'])).toMatchObject({ code: 4 })
})

test('trash empty says that the locked history keeps files', async () => {
  const { cli } = await fakeNode({
    namespace: {
      past: {
        empty: async () => 0,
        planEmpty: async () => ({}),
        sealedInTrash: async () => ({ files: 0 }),
      } as never,
    },
    history: { retention: async () => ({ ...DEFAULT_RETENTION, lockMs: 1 }) },
  })
  const { stdout, stderr } = await cli(['trash', 'empty'])
  expect(stdout).toBe('nothing was deleted\n')
  expect(stderr).toContain('files in locked history snapshots are kept')
})

test('versions lists earlier versions, and restore accepts their numbers', async () => {
  const { cli, put, textAt } = await node()
  for (const text of ['1', '22', '333']) await put('/a', text)
  const { stdout, stderr } = await cli(['versions', '/a'])
  const rows = stdout.split('\n').map((line) => line.trim().split(/ {2,}/))
  expect(rows.map(([, , size]) => size)).toEqual(['SIZE', '3 B', '2 B', '1 B', undefined])
  expect(stderr).toContain(`restore /a ${rows[2]![0]}`)
  await cli(['restore', '/a', rows[3]![0]!])
  expect(await textAt('/a')).toBe('1')
  expect(await cli(['restore', '/a', 'x'])).toMatchObject({ code: 2 })
  expect(await cli(['restore', '/a', '999'])).toMatchObject({ code: 4 })
})

test('undo reports what it restored', async () => {
  const { cli, put, textAt } = await node()
  await put('/a', 'one')
  await put('/a', 'two')
  expect((await cli(['undo'])).stdout).toMatch(/^restored \/a, which was replaced at \d{4}-.*\n$/)
  expect(await textAt('/a')).toBe('one')
  expect((await cli(['undo'])).stdout).toMatch(/^removed \/a, which was added at \d{4}-.*\n$/)
  expect(await cli(['undo'])).toMatchObject({ code: 4 })
  await put('/a', 'one')
  await cli(['mv', '/a', '/c'])
  expect((await cli(['undo'])).stdout).toBe('moved /c back to /a\n')
  expect((await cli(['undo', '--since', '1h', '/b'])).stderr).toBe('there are no changes to undo\n')
  expect(await cli(['undo', '--since', 'yesterday'])).toMatchObject({ code: 2 })
  expect((await cli(['trash', 'keep', '30d'])).stdout).toContain('for 30d')
  expect(await cli(['trash', 'keep', 'long'])).toMatchObject({ code: 2 })
})

test.each([
  ['removed', { type: 'remove', place: place('/a'), recursive: false }],
  ['moved', { type: 'rename', from: place('/a'), to: place('/c'), into: false }],
  ['replaced', { type: 'copy', items: [{ from: place('/b'), to: place('/a') }] }],
] as const)('undo reports the change in which another node %s the file', async (_, later) => {
  const { cli, put, textAt, state } = await node()
  await put('/b', 'other')
  await put('/a', 'one')
  await put('/a', 'two')
  state.run({ ...later, by: 'attic' })
  const { code, stderr } = await cli(['undo'])
  expect([code, stderr]).toEqual([1, expect.stringContaining('/a was changed again through attic')])
  const [, hinted] = /first: dps-node (undo \/a --change \d+)/.exec(stderr)!
  expect(await cli(hinted!.split(' '))).toMatchObject({ code: 0 })
  expect(await textAt('/a')).toBe('two')
  expect(await cli(['undo'])).toMatchObject({ code: 0 })
  expect(await textAt('/a')).toBe('one')
  expect(await cli(['undo', '--change', 'x'])).toMatchObject({ code: 2 })
})

test("undo hints lead through another node's move and edit without looping", async () => {
  const { cli, put, textAt, state } = await node()
  await put('/b', 'other')
  await put('/a', 'one')
  await put('/a', 'two')
  state.run({ type: 'copy', items: [{ from: place('/b'), to: place('/a') }], by: 'attic' })
  state.run({ type: 'rename', from: place('/a'), to: place('/c'), into: false, by: 'attic' })
  for (let left = 2; left > 0; left--) {
    const { stderr } = await cli(['undo'])
    expect(stderr).toContain('was changed again through attic')
    await cli(/first: dps-node (undo .* --change \d+)/.exec(stderr)![1]!.split(' '))
  }
  expect(await textAt('/a')).toBe('two')
})
