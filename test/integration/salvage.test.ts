// @module-tag full
/** `salvage` writes files from the disks of killed nodes. */

import { readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { lastVolume } from '../store/level-support.js'
import { describeTree, MIB, writeRandomFile } from '../support/data.js'
import { jsonLines, runCli, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

/** Names, sizes and times of all files in these folders. */
async function filesOf(folders: readonly string[]): Promise<string[]> {
  const found: string[] = []
  for (const folder of folders) {
    for (const name of await readdir(folder, { recursive: true })) {
      const { size, mtimeMs, ctimeMs } = await stat(join(folder, name))
      found.push([folder, name, size, mtimeMs, ctimeMs].join(' '))
    }
  }
  return found.sort()
}

async function damage(folder: string): Promise<void> {
  for (const name of await readdir(folder)) {
    if (!/\.(log|ldb)$/.test(name)) continue
    const bytes = await readFile(join(folder, name))
    for (let at = 1_000; at < bytes.length; at += 50_000) bytes[at]! ^= 1
    await writeFile(join(folder, name), bytes)
  }
}

test('salvage: reads killed nodes, merges data from corrupt and old disks, and can be resumed', async () => {
  const cluster = await TestCluster.start(3, (i) => ({ flags: ['--name', 'abc'[i]!] }))
  const [a, b, c] = cluster.nodes as [TestNode, TestNode, TestNode]
  const folder = join(tempDir(), 'folder')
  await writeRandomFile(join(folder, 'deep/er/large'), 3 * MIB, 1)
  await writeRandomFile(join(folder, 'small'), 100, 2)
  await writeRandomFile(join(folder, 'empty'), 0, 3)
  await a.ok(['put', '-r', '--policy', '3-copies', folder, '/before'])
  const early = await describeTree(folder)
  await eventually('c has its copies', async () => {
    return JSON.parse((await a.ok(['status', '--json'])).stdout).health.failuresTolerated === 2
  })
  await c.kill()

  await cluster.leader()
  await a.ok(['mv', '/before', '/folder'])
  await writeRandomFile(join(folder, 'late'), 2 * MIB, 4)
  await a.ok(['put', join(folder, 'late'), '/folder/late'])
  await Promise.all([a.kill(), b.kill()])
  await damage(lastVolume(join(a.dataDir, 'disk')))

  const dirs = [a, b, c].map(({ dataDir }) => dataDir)
  const disks = await filesOf(dirs)
  const out = join(tempDir(), 'out')
  const some = await runCli(['salvage', a.dataDir, c.dataDir, '--to', out, '--json'])
  expect(some.code, some.stderr).toBe(3)
  expect(jsonLines(some.stdout)).toMatchObject([
    { event: 'incomplete', path: '/folder/late', sizeBytes: 2 * MIB, nodes: ['b'] },
    { event: 'summary', files: 3, incomplete: 1, leftOut: 0 },
  ])
  const found = await describeTree(join(out, 'folder'))
  found.delete('late.dps-incomplete')
  expect(found).toEqual(early)

  const all = await runCli(['salvage', ...dirs, '--to', out, '--json'])
  expect(jsonLines(all.stdout), all.stderr).toMatchObject([
    { event: 'summary', files: 4, resumedFiles: 3, incomplete: 0 },
  ])
  expect(await describeTree(join(out, 'folder'))).toEqual(await describeTree(folder))
  expect(await filesOf(dirs)).toEqual(disks)
})
