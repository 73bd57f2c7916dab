// @module-tag full
/**
 * `npm run test:update`: a server with protected disks and its spare are updated from the previous
 * release under load, while a laptop keeps that release. Then a disk and the server are lost.
 */
import { readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { FEATURE_LEVEL } from '../../src/base/index.js'
import { MIB, sha256 } from '../support/data.js'
import { pairDevice } from '../support/devices.js'
import { buildRelease, hasRelease } from '../support/earlier-release.js'
import { Files, startMachine } from '../support/household.js'
import { hasLoopDisks, LoopDisk } from '../support/loop-disk.js'
import { BIN, runCli, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'
import { localTree } from '../support/trees.js'
import { levelOf, WRITE_EVERY_MS, Writer } from '../support/updates.js'
import { TestVault } from '../support/vault-commands.js'

const RELEASE = '0.3.0'
/** Every tenth file is as large as a small photo, and is erasure coded. */
const sizeOf = (n: number) => (n % 10 === 9 ? 1.5 * MIB : 3_000)
const PROTECTED = /^The drive can tolerate the loss of 1 disk[\s\S]*Health +ok\n/
const HEALING_MS = 240_000

/** Runs a command with the version that the machine has installed. */
async function run(node: TestNode, ...args: string[]): Promise<string> {
  return (await node.ok(args, { bin: node.bin, ownProcess: node.bin !== BIN })).stdout
}

async function read({ api }: TestNode, path: string, token: string): Promise<string | undefined> {
  const headers = { authorization: `Bearer ${token}` }
  const response = await fetch(`${api}/v1/files${path}`, { headers })
  const text = await response.text()
  return response.ok ? text : undefined
}

/** Waits until the disks are protected and the spare has every file that was written so far. */
async function untilSafe(server: TestNode): Promise<void> {
  const nowMs = Date.now()
  const check = async () => {
    const { spares } = JSON.parse(await run(server, 'status', '--json'))
    expect(Date.parse(spares[0].completeAt)).toBeGreaterThanOrEqual(nowMs)
    expect(await run(server, 'status')).toMatch(PROTECTED)
    return true
  }
  await eventually('the drive is safe', check, { timeoutMs: HEALING_MS, everyMs: 1_000 })
}

describe.skipIf(!hasLoopDisks() || !hasRelease(RELEASE))(`an update from ${RELEASE}`, () => {
  test.each([
    ['server', 'spare'],
    ['spare', 'server'],
  ] as const)('loses nothing if the %s is updated before the %s', async (first, second) => {
    const bin = await buildRelease(RELEASE)
    const disks = [0, 1, 2].map(() => new LoopDisk(800 * MIB))
    const server = await startMachine('server', { bin })
    const spare = await startMachine('desktop', { bin })
    const machines = { server, spare }
    await run(server, 'disk', 'protect', ...disks.map(({ folder }) => folder))
    await run(spare, 'cluster', 'join', (await run(server, 'cluster', 'invite')).trim())
    await run(server, 'mkdir', '/laptop')
    const files = new Files()
    await files.put(server, 20 * MIB)
    const vault = new TestVault()
    const words = await run(server, 'vault', 'add', 'usb', vault.location)
    await run(server, 'vault', 'run')
    const limited = ['token', 'create', 'script', '--path', '/laptop', '--json']
    const { token } = JSON.parse(await run(server, ...limited))
    const laptop = await pairDevice(server, { bin })
    const synced = tempDir()
    await laptop.ok(['sync', 'add', synced, '/laptop'])
    await laptop.start()

    // Writes pause while the server restarts. At any other time, an error fails the test.
    let restarts = 0
    const uploads = new Writer('upload', (_, n) => {
      const before = restarts
      return files.put(server, sizeOf(n)).then(
        () => true,
        (error) => (before % 2 === 1 || restarts > before ? false : Promise.reject(error)),
      )
    })
    const edits = new Writer('edit', async (name) => {
      await writeFile(join(synced, name), name)
      const isSynced = async () => (await read(server, `/laptop/${name}`, token)) === name
      return eventually(`${name} is synced`, isSynced, { everyMs: WRITE_EVERY_MS })
    })
    const loadContinues = () => Promise.all([uploads.goesOn(), edits.goesOn()])
    const install = async (node: TestNode, program: string) => {
      if (node === server) restarts++
      await node.stop()
      node.bin = program
      await node.start()
      await loadContinues()
      if (node === server) restarts++
      await untilSafe(server)
      await loadContinues()
    }

    await untilSafe(server)
    await install(machines[first], BIN)
    // A machine can go back while the other one has the old version.
    await install(machines[first], bin)
    await install(machines[first], BIN)
    await install(machines[second], BIN)
    await expect.poll(() => [server, spare].map(levelOf)).toEqual([FEATURE_LEVEL, FEATURE_LEVEL])
    await files.more(20)
    await Promise.all([uploads.stop(), edits.stop()])

    await server.ok(['put', '-', '/laptop/new'], { input: 'new' })
    await expect.poll(() => localTree(synced)).toEqual({ ...edits.confirmed, new: 'new' })
    expect(await run(server, 'status')).toContain(
      'An older version of dps-node is running on laptop',
    )
    await untilSafe(server)
    for (const command of ['verify', 'history verify', 'vault run', 'vault check --all'])
      await run(server, ...command.split(' '))
    const restored = join(tempDir(), 'restored')
    const restore = ['vault', 'restore', vault.location, '--to', restored, '--data-dir', tempDir()]
    expect(await runCli(restore, { input: words })).toMatchObject({ code: 0 })
    expect(localTree(join(restored, 'laptop'))).toEqual(localTree(synced))
    for (const [path, hash] of files.acknowledged)
      expect(sha256(readFileSync(join(restored, path))), path).toBe(hash)

    await untilSafe(server)
    await spare.stop()
    disks[0]!.fail()
    await files.check(server)

    await server.kill()
    await spare.start()
    await run(spare, 'recover', '--force')
    await files.check(spare)
    await writeFile(join(synced, 'last'), 'last')
    await expect.poll(() => read(spare, '/laptop/last', token)).toBe('last')
    for (const { log } of [server, spare]) expect(log).not.toContain('the state machine stopped')
  })
})
