// @module-tag full
/**
 * The client for S3 is in a bundle of its own, and the built program must still recognize its
 * errors.
 */
import { expect, test } from 'vitest'
import { MIB, randomBytes } from '../support/data.js'
import { spawnNode } from '../support/processes.js'
import { backUp, keepSnapshotsFor, prune, VAULT } from '../support/vault-commands.js'
import { Provider, s3Error } from '../vault/provider.js'

test('vault prune frees space in a full bucket, one pack at a time', async () => {
  const provider = await Provider.start()
  const { location, env } = provider.place
  const node = await spawnNode()
  await node.ok(['vault', 'add', VAULT, location], { env })
  for (const [seed, keptBytes] of [0.75 * MIB, 0.5 * MIB].entries()) {
    await node.ok(['put', '-', `/kept-${seed}`], { input: randomBytes(keptBytes, seed + 1) })
    await node.ok(['put', '-', '/gone'], { input: randomBytes(MIB, seed + 3) })
    await backUp(node)
    await node.ok(['rm', '/gone'])
  }
  await keepSnapshotsFor(node, '0')
  await backUp(node)
  provider.answer = ({ method, sizeBytes }) =>
    method === 'PUT' && sizeBytes > MIB && s3Error(400, 'QuotaExceeded', 'no free space')
  expect((await prune(node)).freedBytes).toBeGreaterThan(1.5 * MIB)
})
