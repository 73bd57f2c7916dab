// @module-tag full
/**
 * `npm run test:update`: a server with protected disks and its spare are updated from the previous
 * release under load, while a laptop and a mount on the server keep that release. Then a disk and
 * the server are lost.
 */
import { readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, onTestFailed, test } from 'vitest'
import { delay, FEATURE_LEVEL, isOlderVersion } from '../../src/base/index.js'
import { packageVersion } from '../../src/config/index.js'
import { KIB, MIB, randomBytes, sha256 } from '../support/data.js'
import { pairDevice } from '../support/devices.js'
import { buildRelease, hasRelease } from '../support/earlier-release.js'
import { FileProgram } from '../support/file-program.js'
import { Files, startMachine, untilStatus } from '../support/household.js'
import { hasLoopDisks, LoopDisk } from '../support/loop-disk.js'
import { mountNode, noMountReason } from '../support/mounts.js'
import { BIN, runCli, type TestNode } from '../support/processes.js'
import { eventually, PATIENCE_MS, tempDir } from '../support/temp.js'
import { localTree } from '../support/trees.js'
import { levelOf, WRITE_EVERY_MS, Writer } from '../support/updates.js'
import { TestVault } from '../support/vault-commands.js'

const RELEASE = '0.5.0'
/** Every tenth file is as large as a small photo, and is erasure coded. */
const sizeOf = (n: number) => (n % 10 === 9 ? 1.5 * MIB : 3_000)
/** The only problems that may be reported. */
const UPDATE_NOTICE = /version of dps-node/
const HEALING_MS = 90_000
const LARGE_BYTES = 20 * MIB
const READ_BYTES = 4 * KIB

/** Runs a command with the version that the machine has installed. */
async function run(node: TestNode, ...args: string[]): Promise<string> {
  return (await node.ok(args, { bin: node.bin, ownProcess: node.bin !== BIN })).stdout
}

/** Returns the text of a file, or undefined if it doesn't exist. Throws for any other failure. */
async function read({ api }: TestNode, path: string, token: string): Promise<string | undefined> {
  const headers = { authorization: `Bearer ${token}` }
  const response = await fetch(`${api}/v1/files${path}`, { headers })
  const text = await response.text()
  if (!response.ok && response.status !== 404) throw new Error(`GET ${path}: ${text}`)
  return response.ok ? text : undefined
}

/** Returns the log lines that report a replica whose state machine has stopped. */
const stopsIn = (...nodes: TestNode[]) =>
  nodes.flatMap(({ log }) => log.match(/.*the state machine stopped.*/g) ?? [])

/** Waits until the disks are protected and the spare has every file that was written so far. */
async function untilSafe(server: TestNode): Promise<void> {
  const nowMs = Date.now()
  // Without a change, the time of the spare's copy advances only once a minute.
  await run(server, 'mkdir', `/checks/${nowMs}`)
  const check = async () => {
    const { spares, health } = JSON.parse(await run(server, 'status', '--json'))
    expect(Date.parse(spares[0].completeAt)).toBeGreaterThanOrEqual(nowMs)
    for (const { message } of health.problems) expect(message).toMatch(UPDATE_NOTICE)
    expect(await run(server, 'status')).toMatch(/^The drive can tolerate the loss of 1 disk/)
    return true
  }
  await eventually('the drive is safe', check, { timeoutMs: HEALING_MS, everyMs: 1_000 })
}

test.skipIf(!hasLoopDisks() || noMountReason !== undefined || !hasRelease(RELEASE))(
  `an update from ${RELEASE} under load loses nothing`,
  async () => {
    const bin = await buildRelease(RELEASE)
    const disks = [0, 1, 2].map(() => new LoopDisk(800 * MIB))
    const server = await startMachine('server', { bin })
    const spare = await startMachine('desktop', { bin })
    await run(server, 'disk', 'protect', ...disks.map(({ folder }) => folder))
    await run(spare, 'cluster', 'join', (await run(server, 'cluster', 'invite')).trim())
    await run(server, 'mkdir', '/laptop', '/checks', '/mounted')
    await server.ok(['put', '-', '/restored-0'], { bin, input: 'restored' })
    const files = new Files()
    const largePath = await files.put(server, LARGE_BYTES)
    const vault = new TestVault()
    const words = await run(server, 'vault', 'add', 'usb', vault.location)
    await run(server, 'vault', 'run')
    const limited = ['token', 'create', 'script', '--path', '/laptop', '--json']
    await untilSafe(server)
    const { token } = JSON.parse(await run(server, ...limited))
    const laptop = await pairDevice(server, { bin })
    const synced = tempDir()
    await laptop.ok(['sync', 'add', synced, '/laptop'])
    await laptop.start()
    const withRelease = {
      ok: (args: readonly string[]) => server.ok(args, { bin }),
      run: (args: readonly string[]) => server.run(args, { bin }),
    }
    // The cache is small, so that reads reach the node.
    const mount = await mountNode(withRelease, '--cache', '1MiB')
    const mountLog = join(server.dataDir, 'mounts', `${encodeURIComponent(mount)}.log`)
    onTestFailed(() => console.error(`log of the mount:\n${readFileSync(mountLog, 'utf8')}`))
    const program = new FileProgram()
    const large = await program.readFile(join(mount, largePath))
    expect(sha256(large)).toBe(files.acknowledged.get(largePath))
    const largeFd = await program.openUncached(join(mount, largePath))

    // Writes may fail from the server's stop until its next upload. Any other error fails the test.
    let restarts = 0
    let isRestarting = false
    const unlessRestarting = <T>(request: Promise<T>) => {
      const [before, wasRestarting] = [restarts, isRestarting]
      return request.catch((error) => {
        if (!wasRestarting && restarts === before) throw error
      })
    }
    // The spare's copy counts as complete only once the writes pause.
    let pause = Promise.resolve()
    const unread: string[] = []
    const uploads = new Writer('upload', async (_, n) => {
      await pause
      const path = await unlessRestarting(files.put(server, sizeOf(n)))
      if (path !== undefined) unread.push(path)
      return path !== undefined
    })
    const edits = new Writer('edit', async (name) => {
      await pause
      await writeFile(join(synced, name), name)
      for (let attempt = 0; attempt < PATIENCE_MS / WRITE_EVERY_MS; attempt++) {
        if ((await unlessRestarting(read(server, `/laptop/${name}`, token))) === name) return true
        await delay(WRITE_EVERY_MS)
      }
      throw new Error(`${name} was not synced`)
    })
    // Reads from the mount must never fail, even during a restart.
    const reads = new Writer('read', async (_, n) => {
      const offset = (n * (3 * MIB + 200 * KIB)) % (LARGE_BYTES - READ_BYTES)
      const bytes = await program.read(largeFd, offset, READ_BYTES)
      expect(sha256(bytes)).toBe(sha256(large.subarray(offset, offset + READ_BYTES)))
      const path = unread[0]
      // The mount may learn about a new name only moments after the upload.
      if (path === undefined || !(await program.exists(join(mount, path)))) return false
      unread.splice(0)
      expect(sha256(await program.readFile(join(mount, path)))).toBe(files.acknowledged.get(path))
      return true
    })
    // A write may fail during a restart, but a file that was closed successfully must survive.
    const closed = new Map<string, string>()
    const saves = new Writer('/mounted/saved', async (path, n) => {
      await pause
      const bytes = randomBytes(sizeOf(n), 1_000_000 + n)
      const save = async () => {
        await program.writeFile(join(mount, path), bytes)
        closed.set(path, sha256(bytes))
      }
      await unlessRestarting(save())
      return closed.has(path)
    })
    const load = [uploads, edits, reads, saves]
    const loadContinues = () => Promise.all(load.map((each) => each.goesOn()))
    let installs = 0
    const install = async (node: TestNode, version: string) => {
      // This file is closed while the node is stopped, so the mount saves it from its journal.
      const path = `/mounted/closed-${++installs}`
      const fd = await program.create(join(mount, path))
      await program.writeFile(fd, Buffer.from(path))
      isRestarting = node === server
      if (isRestarting) restarts++
      await node.stop()
      node.bin = version
      await Promise.all([program.close(fd), node.start()])
      closed.set(path, sha256(Buffer.from(path)))
      await uploads.goesOn()
      isRestarting = false
      // These commands have several versions, which both programs must apply in the same way.
      const removed = `/restored-${installs - 1}`
      await run(server, 'rm', removed)
      await run(server, 'restore', removed, '--to', `/restored-${installs}`)
      await run(server, 'user', 'add', `user-${installs}`, '--read-path', '/laptop')
      await loadContinues()
      pause = untilSafe(server)
      await pause
      await loadContinues()
    }

    await loadContinues()
    await install(server, BIN)
    // A machine can go back while the other one has the old version.
    await install(server, bin)
    await install(spare, BIN)
    await install(server, BIN)
    await expect.poll(() => [server, spare].map(levelOf)).toEqual([FEATURE_LEVEL, FEATURE_LEVEL])
    await files.more(20)
    await loadContinues()
    await Promise.all(load.map((each) => each.stop()))
    await program.close(largeFd)
    for (const [path, hash] of closed) files.acknowledged.set(path, hash)
    // The mount commits a small file in the background after it was closed.
    for (const path of closed.keys())
      await eventually(`${path} is saved`, () => files.check(server, [path]).then(() => true))
    await withRelease.ok(['umount', mount])

    await server.ok(['put', '-', '/laptop/new'], { input: 'new' })
    await expect.poll(() => localTree(synced)).toEqual({ ...edits.confirmed, new: 'new' })
    // Until the next release is prepared, this build has the same version number as the laptop.
    if (isOlderVersion(RELEASE, packageVersion()))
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
    expect(stopsIn(server, spare)).toEqual([])
    disks[0]!.fail()
    await files.check(server)

    await server.kill()
    await spare.start()
    await run(spare, 'recover', '--force')
    await files.check(spare)
    await writeFile(join(synced, 'last'), 'last')
    // After a recovery, sync stops and asks.
    await untilStatus(spare, /Sync on laptop has stopped/)
    await laptop.ok(['sync', 'resume', synced, '--merge'])
    await expect.poll(() => read(spare, '/laptop/last', token)).toBe('last')
    // The replica on the failed disk reports a stop if it still had changes to flush.
    expect(stopsIn(server, spare).filter((line) => !line.includes(disks[0]!.folder))).toEqual([])
  },
)
