/** Members whose data directories are restored from backups. All nodes run in one process. */
import { cpSync } from 'node:fs'
import { expect, test } from 'vitest'
import { statEntry } from '../../src/metadata/index.js'
import { listedBy, problemsOf } from '../support/problems.js'
import { eventually, tempDir } from '../support/temp.js'
import { type LocalNode, LocalNodes } from './local-nodes.js'
import { ATTRIBUTES, place } from './namespace-support.js'

const mkdir = ({ metadata }: LocalNode, path: string) =>
  metadata.execute({ type: 'mkdir', place: place(path), attributes: ATTRIBUTES, parents: false })

async function has({ metadata }: LocalNode, path: string, stale = false): Promise<boolean> {
  const view = await metadata.read({ stale })
  try {
    return statEntry(view, place(path)) !== undefined
  } catch {
    return false
  }
}

test('set back: a member left behind by a restored majority keeps its history, and can continue from it', {
  tags: 'slow',
}, async () => {
  const nodes = new LocalNodes({ keepLogBytes: 500 })
  const ids = ['nodeA', 'nodeB', 'nodeC']
  const first = await Promise.all(ids.map((id) => nodes.start(id)))
  for (const node of first.slice(1)) await nodes.join(node, first[0]!)
  for (const node of first) await node.metadata.read()
  const stopAll = async () => void (await Promise.all(ids.map((id) => nodes.stop(id))))
  await stopAll()
  const backups = first.map(({ root }) => {
    const backup = tempDir()
    cpSync(root, backup, { recursive: true })
    return backup
  })
  const second = await Promise.all(first.map(({ peerId, root }) => nodes.start(peerId, root)))
  await mkdir(second[2]!, '/lost')
  await second[2]!.metadata.read()
  await stopAll()

  const [a] = await Promise.all([
    nodes.start('nodeA', backups[0]),
    nodes.start('nodeB', backups[1]),
  ])
  await mkdir(a, '/new')
  let c = await nodes.start('nodeC', first[2]!.root)
  const isAside = () =>
    listedBy(c.cluster).some(({ message }) => /stopped participating/.test(message))
  await eventually('c fences itself', isAside)
  const warnings = problemsOf((await a.cluster.status()).facts)
  expect(warnings.map(({ message }) => message).join()).toContain('nodeC has stopped participating')

  // After these writes the leader could only send its whole state.
  await nodes.stop('nodeC')
  for (let at = 0; at < 40; at++) await mkdir(a, `/${at}`)
  c = await nodes.start('nodeC', c.root)
  expect(c.current.replica!.runner.status().diverged).toBe(true)
  expect([await has(c, '/lost', true), await has(c, '/new', true)]).toEqual([true, false])

  await c.cluster.recover({ force: true })
  await mkdir(c, '/later')
  expect(await has(c, '/lost')).toBe(true)
  expect(listedBy(c.cluster)).toEqual([])
})
