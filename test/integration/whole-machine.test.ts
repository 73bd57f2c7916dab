// @module-tag full
/** Commands cover all disks of a machine, and claim no more safety than its copies provide. */

import { closeSync, openSync, readdirSync, readFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { isAlive } from '../../src/base/index.js'
import { MIB, randomBytes } from '../support/data.js'
import { diskMembersOf, Files, invite, startMachine, untilStatus } from '../support/household.js'
import { hasLoopDisks, LoopDisk } from '../support/loop-disk.js'
import { jsonLines, type TestNode } from '../support/processes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { TestVault, VAULT } from '../support/vault-commands.js'

const TIMEOUT_MS = 600_000
const PROTECTED = /^The drive can tolerate the loss of 1 disk\n[\s\S]*Health +ok\n/
const SYSTEM_DISK = { env: { DPS_STORE_CAPACITY: '64MiB' } }

/** Flips one bit of the given bytes where a table below `folder` stores them. */
function rot(folder: string, piece: Buffer): boolean {
  for (const name of readdirSync(folder, { recursive: true, encoding: 'utf8' })) {
    const at = name.endsWith('.ldb') ? readFileSync(join(folder, name)).indexOf(piece) : -1
    if (at < 0) continue
    const file = openSync(join(folder, name), 'r+')
    writeSync(file, Buffer.of(piece[0]! ^ 1), 0, 1, at)
    closeSync(file)
    return true
  }
  return false
}

const statusOf = async (node: TestNode) => JSON.parse((await node.run(['status', '--json'])).stdout)

describe.skipIf(!hasLoopDisks())('protected disks', { timeout: TIMEOUT_MS }, () => {
  test('verify, scrub, gc, status and salvage cover them, and name one that is silent', async () => {
    const server = await startMachine('nas', SYSTEM_DISK)
    const disks = [0, 1, 2].map(() => new LoopDisk(600 * MIB))
    const folders = disks.map(({ folder }) => folder)
    await server.ok(['disk', 'protect', ...folders])
    const video = randomBytes(20 * MIB, 1)
    await server.ok(['put', '-', '/video'], { input: video })
    await untilStatus(server, PROTECTED)
    // A busy disk responds with its previous measurement.
    await eventually('the totals include all disks', async () => {
      const { content, space } = await statusOf(server)
      return Math.min(content.bytes, space.filesBytes) > 30 * MIB
    })
    const { cid } = JSON.parse((await server.ok(['stat', '/video', '--json'])).stdout)
    await server.ok(['verify', cid])
    const commands = ['cluster status', 'stat /video', 'stat --chunks /video', 'swarm peers']
    for (const command of [...commands, 'verify --quick']) {
      const { stdout } = await server.ok(command.split(' '))
      expect(stdout, command).toContain(`nas (disk ${folders[0]})`)
      expect(stdout, command).not.toContain('nas-disk')
    }
    expect((await server.ok(['cluster', 'status', '--verbose'])).stdout).toContain('nas-disk1')
    expect((await server.ok(['stat', '/video'])).stdout).toContain('the loss of 1 disk')
    await server.ok(['mkdir', '/kid'])
    const token = (await server.ok(['token', 'create', 'kid', '--path', '/kid'])).stdout.trim()
    const asKid = { env: { DPS_NODE: server.api, DPS_TOKEN: token } }
    const { stdout: limited } = await server.ok(['cluster', 'status'], asKid)
    expect(limited).toContain('nas (one of its disks)')
    expect(limited).not.toContain(folders[0])

    // A restart moves the chunks from the log into tables.
    await server.restart()
    await untilStatus(server, PROTECTED)
    const rotAt = async (offset: number) => {
      await server.stop()
      const piece = Buffer.from(video.subarray(offset + 100, offset + 132))
      return folders.find((folder) => rot(folder, piece))!
    }
    const expectFound = async (disk: string) => {
      for (const operands of [[], [cid]]) {
        const { code, stdout } = await server.run(['verify', '--json', ...operands])
        expect([code, ...jsonLines(stdout)]).toMatchObject([
          3,
          { event: 'damaged', disk },
          { event: 'summary', damaged: 1, repaired: 0 },
        ])
      }
      await expect
        .poll(async () => (await statusOf(server)).health)
        .toMatchObject({ ok: false, problems: [{ code: 'chunks-corrupt', disk }] })
    }
    const rotten = await rotAt(5 * MIB)
    await server.start()
    await untilStatus(server, PROTECTED)
    await expectFound(rotten)
    await untilStatus(server, /^Some files may have no redundancy/)
    expect((await server.ok(['repair', 'ls'])).stdout).toMatch(/at-risk .* \/video/)
    const { id } = (await statusOf(server)).disks.find(
      ({ path }: { path: string }) => folders.includes(path) && path !== rotten,
    )
    expect((await server.ok(['node', 'what-if', '--disk', id])).stdout).toContain('might be lost')
    expect((await server.ok(['scrub', 'run'])).stdout).toContain('1 damaged, 1 repaired')
    await untilStatus(server, PROTECTED)

    // The same works while the node is stopped.
    await expectFound(await rotAt(15 * MIB))
    await server.start()
    await eventually('the repair', () => server.ok(['verify', '--repair']))
    await untilStatus(server, PROTECTED)

    const [frozen = 0] = diskMembersOf(server)
    process.kill(frozen, 'SIGSTOP')
    const thaw = () => void process.kill(frozen, 'SIGCONT')
    cleanUp(() => void (isAlive(frozen) && thaw()))
    const silent = [
      'status',
      'verify',
      'scrub run',
      'scrub status',
      'gc',
      'disk ls',
      'diag workers',
    ]
    for (const { code, stdout, stderr } of await Promise.all(
      silent.map((command) => server.run(command.split(' '))),
    )) {
      expect(code, stdout + stderr).toBe(3)
      expect(stdout + stderr).toContain(folders[0])
    }
    thaw()
    await untilStatus(server, PROTECTED)

    await server.stop()
    const out = join(tempDir(), 'out')
    await server.ok(['salvage', ...folders.slice(1), '--to', out])
    expect(readFileSync(join(out, 'video')).equals(video)).toBe(true)
    await server.start()
    await server.ok(['purge', '/video', '--force'])
    await eventually('gc has freed the disks', async () => {
      await server.ok(['gc'])
      return (await statusOf(server)).content.bytes < MIB
    })
  })

  test('2+1 never promises two disks, and a takeover reports no missing copies', async () => {
    const [server, files] = [await startMachine('nas', SYSTEM_DISK), new Files()]
    const disks = [0, 1, 2].map(() => new LoopDisk(600 * MIB))
    await files.put(server, 3_000)
    const claims = new Set<string>()
    let isWatching = true
    const watching = (async () => {
      while (isWatching) {
        claims.add(await (await fetch(`${server.api}/health`)).text())
      }
    })()
    await server.ok(['disk', 'protect', ...disks.map(({ folder }) => folder)])
    await files.put(server, 3_000)
    await untilStatus(server, PROTECTED)
    await files.put(server, 20 * MIB)
    isWatching = false
    await watching
    expect(
      [...claims].filter((claim) => /Tolerated":2|2 disks|2 machines|If 2 fail/.test(claim)),
    ).toEqual([])

    const desktop = await startMachine('desktop')
    await desktop.ok(['cluster', 'join', await invite(server)])
    await untilStatus(server, /desktop keeps a spare copy, complete/)
    await server.stop()
    await untilStatus(desktop, /^nas is offline\. /)
    await eventually('the takeover', () => desktop.ok(['cluster', 'recover', '--force']))
    await untilStatus(desktop, /^Your files are stored on this machine only\n[\s\S]*Health +ok\n/)
    await files.check(desktop)
  })

  test('a read-only disk is one problem, and a frozen one is named on a stopped node', async () => {
    const [server, files] = [await startMachine('nas', SYSTEM_DISK), new Files()]
    const disks = [0, 1, 2].map(() => new LoopDisk(600 * MIB))
    await server.ok(['disk', 'protect', ...disks.map(({ folder }) => folder)])
    await untilStatus(server, PROTECTED)
    const [first, second] = disks as [LoopDisk, LoopDisk]
    first.turnReadOnly()
    await untilStatus(server, /is read-only/)
    await files.put(server, 20 * MIB)
    await untilStatus(server, /^1 of 4 disks/)
    expect((await statusOf(server)).health.problems).toMatchObject([
      { code: 'disk-read-only', disk: first.folder },
    ])

    await server.stop()
    second.hang()
    const { code, stdout } = await server.run(['status'], { timeoutMs: 120_000 })
    expect([code, stdout]).toEqual([3, expect.stringContaining(`${second.folder}  it is not resp`)])
  })

  test('a dead system disk is not mistaken for a corrupt file', async () => {
    const system = new LoopDisk(300 * MIB)
    const server = await startMachine('nas', { dataDir: system.folder })
    await server.ok(['config', 'set', 'scrub.period', '9d'])
    system.fail()
    await server.kill()
    for (const command of ['status', 'start', 'verify']) {
      const { code, stderr } = await server.run([command])
      expect(code).not.toBe(0)
      expect(stderr).toContain(`the disk holding ${system.folder} can't be read`)
      expect(stderr).not.toMatch(/corrupt|delete it/)
    }
  })
})

test('a spare is not complete while files are only in a vault', {
  timeout: TIMEOUT_MS,
}, async () => {
  const [server, desktop] = [await startMachine('nas'), await startMachine('desktop')]
  await desktop.ok(['cluster', 'join', await invite(server)])
  await new TestVault().addTo(server)
  await server.ok(`policy set old --replicas 1 --cold-after 1s --vault ${VAULT}`.split(' '))
  await server.ok(['policy', 'apply', '/', 'old', '--yes'])
  const files = new Files()
  await files.put(server, 2 * MIB)
  const partial = /desktop keeps a partial spare copy as of .*, without 2.0 MiB of files that/
  const [headline] = (await untilStatus(server, partial)).split('\n')
  expect(headline).not.toContain('complete')
  expect((await statusOf(server)).health.advice).toContainEqual(
    expect.objectContaining({ code: 'needs-machine', message: expect.stringContaining('cold') }),
  )

  // What the spare has read is the last copy once the vault is lost with its machine.
  await files.check(desktop)
  await server.kill()
  await eventually('the takeover', () => desktop.ok(['cluster', 'recover', '--force']))
  await desktop.ok(['gc'])
  await files.check(desktop)
})
