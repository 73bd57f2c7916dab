// @module-tag full
/** A folder of the cluster that one node keeps whole, although it is no holder of its files. */
import { expect, test } from 'vitest'
import { jsonLines, type TestNode } from '../support/processes.js'
import { eventually } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

test('pin add PATH: a folder stays readable with all other nodes offline', async () => {
  const cluster = await TestCluster.start(3)
  const [laptop, ...others] = cluster.nodes as [TestNode, TestNode, TestNode]
  const first = others[0] as TestNode
  const write = (path: string, input: string) =>
    first.ok(['put', '-', path, '--policy', '1-copies'], { input })
  await first.ok(['mkdir', '-p', '/photos/2026'])
  await write('/photos/2026/first.jpg', 'first')
  await write('/photos/old.jpg', 'old')
  await write('/other', 'other')
  const missing = await laptop.run(['pin', 'add', '/no/such/folder'])
  expect([missing.code, missing.stderr]).toEqual([4, 'error: /no does not exist\n'])

  const added = await laptop.ok(['pin', 'add', '/photos'])
  expect(added.stdout).toBe('pinned /photos: 2 files on this node\n')
  const kept = async () =>
    jsonLines<{ path?: string; files: number; missingFiles: number }>(
      (await laptop.ok(['pin', 'ls', '--json'])).stdout,
    ).find(({ path }) => path === '/photos')
  const keeps = async (count: number) => {
    const { files, missingFiles } = (await kept())!
    return files === count && missingFiles === 0
  }
  await write('/photos/2026/second.jpg', 'second')
  await eventually('the new file is here, too', () => keeps(3))
  await first.ok(['rm', '/photos/old.jpg'])
  await eventually('the removed file is no longer kept', () => keeps(2))
  // Only what is kept survives this.
  await laptop.ok(['gc', '--all'])
  await laptop.kill()
  await laptop.start()
  for (const node of others) await node.kill()
  for (const name of ['first', 'second']) {
    const { stdout } = await laptop.ok(['cat', '--stale', `/photos/2026/${name}.jpg`])
    expect(stdout).toBe(name)
  }
  expect((await laptop.run(['cat', '--stale', '/other', '--timeout', '2s'])).code).not.toBe(0)

  await laptop.ok(['pin', 'rm', '/photos'])
  expect(await kept()).toBeUndefined()
  const again = await laptop.run(['pin', 'rm', '/photos'])
  expect([again.code, again.stderr]).toEqual([4, expect.stringContaining('dps-node pin ls')])
})
