// @module-tag full
/** A member whose disk was emptied gets its files back from the others. */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { healthy, verify } from '../support/commands.js'
import { MIB, sha256, writeRandomFile } from '../support/data.js'
import { eventually, tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

test('holders: a wiped disk is refilled, even if the node is killed in the process', async () => {
  const cluster = await TestCluster.start(3)
  const [first, second, third] = cluster.nodes
  const file = join(tempDir(), 'file')
  const bytes = await writeRandomFile(file, 40 * MIB, 7)
  // Both nodes that put the same bytes are holders.
  await first!.ok(['put', file, '/a'])
  await second!.ok(['put', file, '/b'])
  const stored = async () => (await second!.ok(['status', '--json'])).stdout

  await second!.stop()
  await rm(join(second!.dataDir, 'disk'), { recursive: true })
  await second!.start()
  await eventually('it has begun', async () => JSON.parse(await stored()).content.chunks > 3)
  await second!.kill('SIGKILL')
  await second!.start()
  await eventually('it has all of it again', async () => {
    const { damaged } = await verify(second!).catch(() => ({ damaged: 1 }))
    return damaged === 0
  })
  await healthy(second!)

  await first!.stop()
  const read = await third!.ok(['cat', '/a'])
  expect(sha256(read.bytes)).toBe(bytes)
})
