// @module-tag full
/**
 * Files outlive machines: six nodes in three zones, each with two disks, lose a zone, a disk, bytes
 * on a disk, a node that is drained, the space on a disk, and the power of all machines at once.
 *
 * `npm run endurance` does the same with 5 GiB, in which 10,000 files are small and others have 1
 * GiB.
 */

import { mkdir, open, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { volumesOf } from '../store/level-support.js'
import type { VerifySummary } from '../support/commands.js'
import {
  CHUNK_BYTES,
  describeTree,
  GIB,
  MIB,
  randomBytes,
  writeRandomFile,
} from '../support/data.js'
import { jsonLines, type SpawnOptions, spawnCli, type TestNode } from '../support/processes.js'
import { canMount, fillWith, smallDisk } from '../support/small-disk.js'
import { eventually, tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

/** The large files have several segments. */
const SIZES =
  process.env.npm_lifecycle_event === 'endurance'
    ? { small: 10_000, large: [GIB, GIB, GIB, GIB, 900 * MIB], flipped: 100, puts: 2_000 }
    : { small: 300, large: [72 * MIB], flipped: 20, puts: 300 }
const SMALL_BYTES_MAX = 8_000
const TIMEOUT_MS = process.env.npm_lifecycle_event === 'endurance' ? 3_600_000 : 600_000
const DISK_SIZE = '20GB'
const ZONES = ['a', 'b', 'c']

/** Times that a test can wait for. */
const optionsOf = (index: number): SpawnOptions => ({
  env: {
    DPS_STORE_CAPACITY: DISK_SIZE,
    DPS_NODE_ZONE: ZONES[index % 3]!,
    DPS_CLUSTER_SUSPECT_AFTER: '2s',
    DPS_CLUSTER_OFFLINE_AFTER: '4s',
    DPS_CLUSTER_REPAIR_AFTER: '10s',
  },
})

const largeFile = (at: number) => `large ${at}`

async function writeFolder(folder: string): Promise<void> {
  for (const [i, size] of SIZES.large.entries()) {
    await writeRandomFile(join(folder, largeFile(i)), size, i)
  }
  for (let i = 0; i < SIZES.small; i++) {
    await writeRandomFile(
      join(folder, `small ${i % 20}`, `${i}`),
      (i * 37) % SMALL_BYTES_MAX,
      100 + i,
    )
  }
}

async function expectWhole(node: TestNode, path: string, original: Map<string, string>) {
  const out = join(tempDir(), 'out')
  await node.ok(['get', path, '-o', out], { timeoutMs: TIMEOUT_MS })
  expect(await describeTree(out)).toEqual(original)
  await rm(out, { recursive: true })
}

interface Repair {
  failuresTolerated: number
  underReplicated: number
  leftBytes: number
}

async function untilTolerated(
  node: TestNode,
  failuresTolerated: number,
  { hasTooFewNodes = false } = {},
): Promise<void> {
  await eventually(
    `any ${failuresTolerated} nodes may fail, and nothing is left to copy`,
    async () => {
      const { stdout } = await node.ok(['repair', 'status', '--json'])
      const now: Repair = JSON.parse(stdout)
      // A failure shows the last status.
      const left = hasTooFewNodes ? { leftBytes: 0 } : { underReplicated: 0 }
      expect(now, stdout).toMatchObject({ failuresTolerated, ...left })
      return true
    },
    { timeoutMs: TIMEOUT_MS, everyMs: 250 },
  )
}

/**
 * Flips a byte in those of the first chunks of the first large file that the node has, in the files
 * of its databases. Returns what `verify --repair` then says.
 */
async function flipBytes(node: TestNode, secondDisk: string, count: number) {
  stage('bytes on a disk change')
  await node.stop()
  const bytes = randomBytes(count * CHUNK_BYTES, 0)
  const left = new Set(Array.from({ length: count }, (_, chunk) => chunk))
  for (const volume of [join(node.dataDir, 'disk'), secondDisk].flatMap(volumesOf)) {
    for (const name of await readdir(volume)) {
      if (!/\.(ldb|log)$/.test(name) || left.size === 0) continue
      const file = await open(join(volume, name), 'r+')
      const stored = await file.readFile()
      for (const chunk of left) {
        // Blocks of LevelDB's log interrupt a chunk, but not its first bytes.
        const start = chunk * CHUNK_BYTES
        const at = stored.indexOf(bytes.subarray(start, start + 32))
        if (at < 0) continue
        await file.write(Uint8Array.of(stored[at]! ^ 1), 0, 1, at)
        left.delete(chunk)
      }
      await file.close()
    }
  }
  await node.start()
  const { stdout } = await node.run(['verify', '--repair', '--json'], { timeoutMs: TIMEOUT_MS })
  const { damaged, repaired } = jsonLines<VerifySummary>(stdout).at(-1)!
  return { flipped: count - left.size, damaged, repaired }
}

/** Long runs say how far they are. */
function stage(what: string): void {
  console.log(`endurance, ${new Date().toTimeString().slice(0, 8)}: ${what}`)
}

/** Starts the nodes, and puts the folder at `/files`. */
async function clusterWithFiles(policy: string) {
  const cluster = await TestCluster.start(3, optionsOf)
  await cluster.add(3, optionsOf)
  const secondDisks = new Map(cluster.nodes.map((node) => [node, tempDir()]))
  await Promise.all(
    [...secondDisks].map(([node, disk]) => node.ok(['disk', 'add', disk, '--capacity', DISK_SIZE])),
  )
  const folder = join(tempDir(), 'folder')
  await writeFolder(folder)
  const original = await describeTree(folder)
  stage(`put files with the policy ${policy}`)
  const args = ['put', '-r', '--policy', policy, folder, '/files']
  await cluster.nodes[0]!.ok(args, { timeoutMs: TIMEOUT_MS })
  await rm(folder, { recursive: true })
  await untilTolerated(cluster.nodes[1]!, 2)
  return {
    cluster,
    secondDisks,
    expectWholeAt: (node: TestNode) => expectWhole(node, '/files', original),
  }
}

async function loseZone(cluster: TestCluster): Promise<TestNode[]> {
  stage('a zone fails')
  const zone = [cluster.nodes[0]!, cluster.nodes[3]!]
  for (const node of zone) await node.kill()
  await cluster.leader()
  return zone
}

async function wipeDisk(node: TestNode, disk: string): Promise<void> {
  stage('a disk is wiped under a running node')
  await Promise.all(
    (await readdir(disk)).map((name) =>
      rm(join(disk, name), { recursive: true, force: true, maxRetries: 5 }),
    ),
  )
  await eventually(
    'the loss is noticed',
    async () => {
      const { stdout } = await node.run(['disk', 'ls', '--json'])
      return jsonLines<{ state: string }>(stdout).some(({ state }) => state !== 'ok')
    },
    { timeoutMs: TIMEOUT_MS },
  )
  await eventually(
    'all nodes have all that they must have',
    () => node.ok(['verify', '--quick'], { timeoutMs: TIMEOUT_MS }),
    { timeoutMs: TIMEOUT_MS, everyMs: 1000 },
  )
  await untilTolerated(node, 2)
}

async function cutPower(cluster: TestCluster, policy: string): Promise<void> {
  const [, second, third] = cluster.nodes as [TestNode, TestNode, TestNode]
  stage('all machines are killed during a put')
  const source = join(tempDir(), 'source')
  for (let i = 0; i < SIZES.puts; i++) {
    await writeRandomFile(join(source, `${i}`), SMALL_BYTES_MAX, 50_000 + i)
  }
  const command = spawnCli([
    'put',
    '-r',
    '--json',
    '--policy',
    policy,
    source,
    '/last',
    '--data-dir',
    second.dataDir,
  ])
  let lines = ''
  await new Promise<void>((resolve) => {
    command.stdout?.on('data', (bytes: Buffer) => {
      lines += bytes.toString()
      if (lines.split('\n').length > SIZES.puts / 3) resolve()
    })
    command.once('exit', () => resolve())
  })
  await Promise.all(cluster.nodes.map((node) => node.kill()))
  for (const node of cluster.nodes) await node.start()
  await cluster.leader()
  const whole = lines.slice(0, lines.lastIndexOf('\n') + 1)
  const added = jsonLines<{ event: string; path: string; kind: string }>(whole).filter(
    ({ event, kind }) => event === 'added' && kind === 'file',
  )
  expect(added.length).toBeGreaterThan(0)
  const out = join(tempDir(), 'out')
  await third.ok(['get', '/last', '-o', out])
  const [sent, found] = [await describeTree(source), await describeTree(out)]
  for (const { path } of added) {
    const name = path.slice('/last/'.length)
    expect(found.get(name), path).toBe(sent.get(name))
  }
}

/** Puts a file, while another program takes all space of a disk of the node. */
async function fillDisk(node: TestNode, reader: TestNode): Promise<void> {
  stage('a disk becomes full during a put')
  const disk = smallDisk(512 * MIB)!
  const folder = join(disk, 'dps')
  await mkdir(folder)
  await node.ok(['disk', 'add', folder])
  const source = join(tempDir(), 'source')
  await writeRandomFile(join(source, 'file'), SIZES.large[0]!, 99)
  // Filling the disk blocks this process.
  const putting = node.ok(['put', '-r', source, '/full'], {
    timeoutMs: TIMEOUT_MS,
    ownProcess: true,
  })
  fillWith(join(disk, 'others'))
  await putting
  await expectWhole(reader, '/full', await describeTree(source))
  await rm(join(disk, 'others'))
}

test(
  'endurance: files with three copies survive zone failures, disk failures and power cuts',
  async () => {
    const { cluster, secondDisks, expectWholeAt } = await clusterWithFiles('default')
    const [first, second, third] = cluster.nodes as [TestNode, TestNode, TestNode]

    // The first node has the first extent of each file, because it took the put.
    const { flipped } = SIZES
    expect(await flipBytes(first, secondDisks.get(first)!, flipped)).toEqual({
      flipped,
      damaged: flipped,
      repaired: flipped,
    })

    const zone = await loseZone(cluster)
    await expectWholeAt(second)
    await untilTolerated(second, 2)
    for (const node of zone) await node.start()

    await wipeDisk(second, secondDisks.get(second)!)

    stage('a node is drained while others put files')
    const drained = third.ok(['node', 'drain', third.peerId], { timeoutMs: TIMEOUT_MS })
    const some = join(tempDir(), 'some')
    for (let i = 0; i < SIZES.small / 20; i++)
      await writeRandomFile(join(some, `${i}`), SMALL_BYTES_MAX, 30_000 + i)
    await second.ok(['put', '-r', some, '/meanwhile'], { timeoutMs: TIMEOUT_MS })
    expect((await drained).stdout).toContain('no file of the drive is left')
    await third.kill()
    await expectWholeAt(second)
    await third.start()

    if (canMount()) await fillDisk(first, second)
    else stage('SKIPPED a disk that becomes full: it needs root and the right to mount')
    await cutPower(cluster, 'default')
    stage('done')
  },
  4 * TIMEOUT_MS,
)

test(
  'endurance: files at 4+2 survive zone failures, disk failures and power cuts',
  async () => {
    const { cluster, secondDisks, expectWholeAt } = await clusterWithFiles('4+2')
    const [, second, third] = cluster.nodes as [TestNode, TestNode, TestNode]
    const largeBytes = SIZES.large.reduce((sum, size) => sum + size, 0)
    await eventually(
      'the whole copies are gone',
      async () => {
        const { stdout } = await second.ok(['node', 'ls', '--json'])
        const placed = jsonLines<{ placedBytes: number }>(stdout).reduce(
          (sum, node) => sum + node.placedBytes,
          0,
        )
        return placed < 1.52 * largeBytes + 3 * SIZES.small * SMALL_BYTES_MAX
      },
      { timeoutMs: TIMEOUT_MS, everyMs: 1000 },
    )
    stage('the whole copies are freed')
    for (const node of cluster.nodes) await node.run(['gc'], { timeoutMs: TIMEOUT_MS })

    // Each node has a sixth of the chunks.
    const { damaged, repaired } = await flipBytes(third, secondDisks.get(third)!, 6 * SIZES.flipped)
    expect(damaged).toBeGreaterThan(0)
    expect(repaired).toBe(damaged)

    const zone = await loseZone(cluster)
    await expectWholeAt(second)
    stage('four nodes get all six slices')
    await untilTolerated(second, 1, { hasTooFewNodes: true })
    expect((await second.ok(['status'])).stdout).toMatch(/^2 of 6 machines are offline\. /)

    stage('the zone returns')
    for (const node of zone) await node.start()
    await untilTolerated(second, 2)

    await wipeDisk(third, secondDisks.get(third)!)
    await cutPower(cluster, '4+2')
    await expectWholeAt(third)
    stage('done')
  },
  4 * TIMEOUT_MS,
)
