/** Moving a file or folder, or putting it again, never removes its copies. */
import { expect, test } from 'vitest'
import { placeOf, policyAt } from '../../src/metadata/index.js'
import { randomBytes } from '../support/data.js'
import { NamespaceWorld, putBytes } from '../support/namespace.js'

async function drive(others: number) {
  const it = await NamespaceWorld.create()
  it.addHolders(others)
  const node = await it.start()
  for (const [path, policy] of [
    ['/films', '1-copies'],
    ['/safe', '3-copies'],
    ['/site', 'public'],
    ['/d', 'default'],
  ] as const) {
    await node.namespace.mkdir(path)
    await it.metadata.execute({ type: 'applyPolicy', place: placeOf(path), policy })
  }
  for (const [at, path] of ['/a', '/d/b', '/site/c', '/films/e'].entries())
    await putBytes(node, path, randomBytes(10, at))
  return {
    node,
    namespace: node.namespace,
    policyOf: (path: string) => policyAt(it.metadata.state, placeOf(path)),
  }
}

test('entries that are moved to a folder with a weaker policy keep their redundancy', async () => {
  const { namespace, policyOf } = await drive(2)
  await namespace.move('/a', '/films')
  await namespace.move('/d', '/films/renamed', { exactly: true })
  await namespace.move('/site/c', '/films/e')
  for (const path of ['/films/a', '/films/renamed', '/films/e'])
    expect(policyOf(path).policy, path).toBe('3-copies')
})

test('a file that is put again keeps its redundancy, but not its public access', async () => {
  const { node, namespace, policyOf } = await drive(2)
  await namespace.move('/a', '/films')
  await putBytes(node, '/films/a', randomBytes(10, 0))
  await putBytes(node, '/site/c', randomBytes(10, 2), { policy: '1-copies' })
  for (const path of ['/films/a', '/site/c']) expect(policyOf(path).policy, path).toBe('3-copies')
  await putBytes(node, '/d/b', randomBytes(10, 9), { policy: '1-copies' })
  expect(policyOf('/d/b').policy).toBe('1-copies')
})

test('new content keeps the redundancy that the replaced file had of its own', async () => {
  const { node, policyOf } = await drive(2)
  await putBytes(node, '/films/e', randomBytes(10, 5), { policy: '3-copies' })
  await putBytes(node, '/films/f', randomBytes(10, 6), { policy: 'public' })
  await putBytes(node, '/safe/g', randomBytes(10, 7), { policy: '1-copies' })
  for (const [at, path] of ['/films/e', '/films/f', '/safe/g'].entries()) {
    await putBytes(node, path, randomBytes(10, 10 + at))
    expect(policyOf(path).policy, path).toBe('3-copies')
  }
})

test('a move that fails, or that loses no copy, leaves the entry without a policy of its own', async () => {
  const { namespace, policyOf } = await drive(2)
  await expect(namespace.move('/a', '/films/missing/a')).rejects.toMatchObject({
    code: 'NOT_FOUND',
  })
  expect(policyOf('/a')).toEqual({ policy: 'default' })
  await namespace.move('/films/e', '/safe')
  expect(policyOf('/safe/e').from).toBe('/safe')
  const single = await drive(0)
  await single.namespace.move('/a', '/films')
  expect(single.policyOf('/films/a').policy).toBe('1-copies')
})
