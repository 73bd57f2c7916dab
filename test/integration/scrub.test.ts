// @module-tag full
/** Damage on a disk is found and repaired from the other nodes. */

import { closeSync, openSync, readdirSync, readFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { lastVolume } from '../store/level-support.js'
import type { VerifySummary } from '../support/commands.js'
import { describeTree, KIB, randomBytes, writeRandomFile } from '../support/data.js'
import { jsonLines, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

interface NodeCheck {
  peerId: string
  asked: number
  failed: number
  missing: number
  repaired: number
}

const FILES = 300
const DAMAGED = 100
const FILE_BYTES = 60 * KIB

/** Changes a byte of each of these files in the tables of a running node. */
function damageFiles(node: TestNode, seeds: readonly number[]): void {
  const folder = lastVolume(join(node.dataDir, 'disk'))
  const tables = readdirSync(folder)
    .filter((name) => name.endsWith('.ldb'))
    .map((name) => ({ path: join(folder, name), bytes: readFileSync(join(folder, name)) }))
  for (const seed of seeds) {
    const start = randomBytes(FILE_BYTES, seed).subarray(0, 64)
    const table = tables.find(({ bytes }) => bytes.includes(start))!
    const position = table.bytes.indexOf(start) + ((seed * 7919) % FILE_BYTES)
    const file = openSync(table.path, 'r+')
    writeSync(file, Uint8Array.of(table.bytes[position]! ^ 0x10), 0, 1, position)
    closeSync(file)
  }
}

test('verify --quick and scrub: find flipped bytes in 100 random records, and repair all of them', async () => {
  const cluster = await TestCluster.start(3)
  const [first, second] = cluster.nodes as [TestNode, TestNode]
  const folder = join(tempDir(), 'folder')
  const seeds = Array.from({ length: FILES }, (_, i) => i + 1)
  for (const seed of seeds) await writeRandomFile(join(folder, `${seed}`), FILE_BYTES, seed)
  await first.ok(['put', '-r', folder, '/folder'])
  await eventually('all nodes have all files', async () => {
    const { failuresTolerated, underReplicated } = JSON.parse(
      (await second.ok(['repair', 'status', '--json'])).stdout,
    )
    return failuresTolerated === 2 && underReplicated === 0
  })
  // Otherwise the first finding starts a scrub, which races with the one below.
  await second.ok(['scrub', 'pause'])
  // A start writes the records from the log of LevelDB to its tables.
  await second.restart()
  damageFiles(
    second,
    seeds.sort((a, b) => ((a * 7919) % FILES) - ((b * 7919) % FILES)).slice(0, DAMAGED),
  )

  // Random parts that the node can't prove to have reveal some of the damage.
  const checks = jsonLines<NodeCheck>((await first.ok(['verify', '--quick', '--json'])).stdout)
  const { asked, failed, missing, repaired } = checks.find((each) => each.peerId === second.peerId)!
  // Up to four extents share the 64 ranges, and a small one gives fewer. A slow holder splits the
  // put into more extents.
  expect(asked).toBeGreaterThan(0)
  expect(asked).toBeLessThanOrEqual(64)
  expect(failed).toBeGreaterThan(0)
  expect(repaired).toBe(missing)
  expect(checks.at(-1)).toMatchObject({ event: 'summary', damaged: missing, repaired })

  const lines = jsonLines<VerifySummary>((await second.ok(['scrub', 'run', '--json'])).stdout)
  const scrub = lines.at(-1)!
  // After a failed proof, the node also repairs by itself. Those chunks are in neither summary.
  expect(scrub.damaged).toBeLessThanOrEqual(DAMAGED - Math.max(1, repaired))
  expect(scrub.damaged).toBeGreaterThanOrEqual(DAMAGED - asked)
  expect(scrub.repaired).toBe(scrub.damaged)
  const found = () => new Set(second.log.match(/found a damaged chunk \{"digest":"\w+"/g)).size
  // Freeing the first damaged records may rebuild their volume, which drops the other ones.
  const dropped = () =>
    [...second.log.matchAll(/"lostChunks":(\d+)/g)].reduce((sum, [, n]) => sum + Number(n), 0)
  await expect.poll(() => found() + dropped()).toBe(DAMAGED)
  await second.ok(['scrub', 'resume'])
  await eventually('the cluster trusts the node again', async () => {
    return JSON.parse((await first.ok(['status', '--json'])).stdout).health.failuresTolerated === 2
  })
  expect(JSON.parse((await second.ok(['scrub', 'status', '--json'])).stdout)).toMatchObject({
    state: 'on',
    checked: 0,
    lastEnded: expect.any(String),
  })
  const out = join(tempDir(), 'out')
  for (const node of cluster.others(second)) await node.kill('SIGKILL')
  await second.ok(['get', '/folder', '--stale', '-o', out])
  expect(await describeTree(out)).toEqual(await describeTree(folder))
})
