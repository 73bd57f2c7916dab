// @module-tag full
/**
 * A disk that is full, for real: a small file system of its own. Needs root for the mount, and
 * says so where it is skipped.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, existsSync, openSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import {
  type Added,
  errorOf,
  healthy,
  publish,
  publishedOf,
  sha256OfContent,
  verify,
} from '../support/commands.js'
import { MIB, sha256, writeRandomFile } from '../support/data.js'
import {
  BIN,
  ensureBuilt,
  jsonLines,
  type RunResult,
  runCli,
  spawnNode,
  TestNode,
} from '../support/processes.js'
import { canMount, fillWith, smallDisk } from '../support/small-disk.js'
import { cleanUp, endsWithTest, eventually, tempDir } from '../support/temp.js'

const DISK_BYTES = 512 * MIB
const FILE_BYTES = 40 * MIB

const CAN_MOUNT = canMount()
if (!CAN_MOUNT) console.log('full disk: SKIPPED, it needs root and the right to mount')

/** The published contents. None of them may be lost or changed during the test. */
class Kept {
  readonly #contents: { cid: string; sha256: string }[] = []

  get size(): number {
    return this.#contents.length
  }

  add(cid: string, hash: string): void {
    this.#contents.push({ cid, sha256: hash })
  }

  take(): string {
    return this.#contents.shift()!.cid
  }

  async expectWhole(node: TestNode): Promise<void> {
    for (const { cid, sha256: hash } of this.#contents) {
      expect(await sha256OfContent(node, cid)).toBe(hash)
    }
  }
}

async function tryPublish(node: TestNode, folder: string, seed: number, sizeBytes = FILE_BYTES) {
  const path = join(folder, `file ${seed}`)
  const hash = await writeRandomFile(path, sizeBytes, seed)
  const result = await node.run(['publish', '--json', path])
  rmSync(path)
  return { result, hash }
}

function expectFull(result: RunResult): void {
  expect(result.code, result.stderr).toBe(1)
  expect(errorOf(result)).toMatchObject({
    code: 'RESOURCE_EXHAUSTED',
    message: expect.stringMatching(/full|space/),
  })
  expect(jsonLines<Added>(result.stdout).filter(({ event }) => event === 'added')).toEqual([])
}

test.skipIf(!CAN_MOUNT)(
  'full disk: is reported, loses no data, and works again after gc',
  async () => {
    const node = await spawnNode({
      dataDir: join(smallDisk(DISK_BYTES)!, 'dps'),
      env: { DPS_STORE_RESERVE: '64MiB' },
    })
    const source = tempDir('dps-source-')
    const kept = new Kept()
    for (let i = 0; ; i++) {
      expect(i * FILE_BYTES).toBeLessThan(DISK_BYTES)
      const { result, hash } = await tryPublish(node, source, 900 + i)
      if (result.code !== 0) {
        expectFull(result)
        break
      }
      kept.add(publishedOf(result.stdout).cid, hash)
    }
    expect(kept.size).toBeGreaterThan(3)
    // Full is no reason to stop reading, nor to stop running.
    await kept.expectWhole(node)
    expect(node.running).toBe(true)

    // A restart on the full disk works, and finds everything.
    await node.kill('SIGKILL')
    await node.start()
    await kept.expectWhole(node)
    expect(await verify(node)).toMatchObject({ damaged: 0 })

    // Unpinning and gc give space back to the disk.
    for (let i = 0; i < 3; i++) await node.ok(['pin', 'rm', kept.take()])
    await node.ok(['gc'])
    const { result, hash } = await tryPublish(node, source, 990)
    expect(result.code, result.stderr).toBe(0)
    kept.add(publishedOf(result.stdout).cid, hash)
    await kept.expectWhole(node)
    expect(await verify(node)).toMatchObject({ damaged: 0 })
    await healthy(node)
    await node.stop()
  },
)

test.skipIf(!CAN_MOUNT)('full disk: completely filled by another program', async () => {
  const disk = smallDisk(DISK_BYTES)!
  // Nothing held back: the database itself meets the end of the disk in the middle of a write.
  const node = await spawnNode({ dataDir: join(disk, 'dps'), env: { DPS_STORE_RESERVE: '0' } })
  const source = tempDir('dps-source-')
  const kept = new Kept()
  const first = await tryPublish(node, source, 920)
  kept.add(publishedOf(first.result.stdout).cid, first.hash)
  // The ballast is deleted when there is not enough free space to open the store.
  const ballast = join(disk, 'dps', 'disk', 'ballast')
  await eventually(
    'the ballast is written',
    () => (statSync(ballast, { throwIfNoEntry: false })?.size ?? 0) >= 48 * MIB,
    { everyMs: 200 },
  )
  const others = join(disk, 'others')
  fillWith(others)
  expectFull((await tryPublish(node, source, 921)).result)
  await kept.expectWhole(node)
  // The last free block may still take it.
  await node.run(['mkdir', '/full'])
  expect(node.running).toBe(true)

  // With room again, it works without a restart.
  rmSync(others)
  await eventually('paths can be changed', async () => (await node.run(['mkdir', '/a'])).code === 0)
  await healthy(node)
  fillWith(others)

  // All that is free now is the ballast, if the node needed it; and a crash comes on top.
  await node.kill('SIGKILL')
  await node.start()
  await kept.expectWhole(node)
  expect(await verify(node)).toMatchObject({ damaged: 0 })

  rmSync(others)
  await eventually('it stores again', async () => {
    const { result, hash } = await tryPublish(node, source, 922)
    if (result.code === 0) kept.add(publishedOf(result.stdout).cid, hash)
    else expectFull(result)
    return result.code === 0
  })
  await kept.expectWhole(node)
  expect(await verify(node)).toMatchObject({ damaged: 0 })
  await healthy(node)
  await node.stop()
})

test.skipIf(!CAN_MOUNT)(
  'full disk: by default, a small disk is mostly available for files, and survives a crash when full',
  async () => {
    const disk = smallDisk(256 * MIB)!
    const node = await spawnNode({ dataDir: join(disk, 'dps') })
    const source = tempDir('dps-source-')
    const kept = new Kept()
    const add = async (seed: number) => {
      const { result, hash } = await tryPublish(node, source, seed, 16 * MIB)
      if (result.code === 0) kept.add(publishedOf(result.stdout).cid, hash)
      else expectFull(result)
      return result.code === 0
    }
    while (await add(930 + kept.size));
    expect(kept.size * 16).toBeGreaterThanOrEqual(128)
    fillWith(join(disk, 'others'))
    await node.kill('SIGKILL')
    await node.start()
    await kept.expectWhole(node)
    for (let i = 0; i < 7; i++) await node.ok(['pin', 'rm', kept.take()])
    // Without `gc`.
    expect(await add(990)).toBe(true)
    await kept.expectWhole(node)
    await node.stop()
  },
)

test('full disk: a node respects its capacity, and gc frees space', async () => {
  const node = new TestNode({ env: { DPS_STORE_CAPACITY: String(96 * MIB) } }, tempDir('dps-node-'))
  await node.start()
  const source = tempDir('dps-source-')
  const first = join(source, 'first')
  await writeRandomFile(first, 64 * MIB, 901)
  const { cid } = await publish(node, [first])
  const second = join(source, 'second')
  const hash = await writeRandomFile(second, 64 * MIB, 902)
  const refused = await node.run(['publish', '--json', second])
  expect(refused.code).toBe(1)
  expect(errorOf(refused).code).toBe('RESOURCE_EXHAUSTED')
  expect((await node.ok(['cat', cid])).bytes.length).toBe(64 * MIB)
  await node.ok(['pin', 'rm', cid])
  await node.ok(['gc'])
  const again = await publish(node, [second])
  expect(sha256((await node.ok(['cat', again.cid])).bytes)).toBe(hash)
  expect(await verify(node)).toMatchObject({ damaged: 0 })
  await node.stop()
})

test.runIf(existsSync('/dev/full'))(
  'full disk: a node keeps running when it cannot write its output or log',
  async () => {
    const dataDir = join(tempDir('dps-node-'), 'data')
    ensureBuilt()
    const full = openSync('/dev/full', 'w')
    const flags = ['--mode', 'local_only', '--api', '127.0.0.1:0', '--log-level', 'debug']
    const child = spawn(process.execPath, [BIN, 'start', '--data-dir', dataDir, ...flags], {
      env: { ...process.env, ...endsWithTest() },
      stdio: ['ignore', full, full],
    })
    closeSync(full)
    cleanUp(() => void child.kill('SIGKILL'))
    const exited = once(child, 'exit')
    const isReady = () => existsSync(join(dataDir, 'api.json'))
    await eventually('the node is ready or has ended', () => isReady() || child.exitCode !== null)
    expect((await runCli(['mkdir', '/a', '--data-dir', dataDir])).code).toBe(0)
    expect(child.exitCode).toBeNull()
    child.kill('SIGTERM')
    expect(await exited).toEqual([0, null])
  },
)
