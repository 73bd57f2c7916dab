// @module-tag full
/** The pins of a server with protected disks use those disks, and not its small system disk. */
import {
  existsSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { copiesOn, publish } from '../support/commands.js'
import { MIB, sha256, writeRandomFile } from '../support/data.js'
import { Files, startMachine, untilStatus } from '../support/household.js'
import { hasLoopDisks, LoopDisk } from '../support/loop-disk.js'
import { jsonLines, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'

const PROTECTED = /^The drive can tolerate the loss of 1 disk[\s\S]*Health +ok\n/
const PATIENT = { timeoutMs: 120_000 }

async function fileOf(sizeBytes: number, seed: number): Promise<string> {
  const path = join(tempDir(), 'film')
  await writeRandomFile(path, sizeBytes, seed)
  return path
}

/** Returns the size of the files in the `chunks/` of a store. */
function chunkBytes(store: string): number {
  const folder = join(store, 'chunks')
  const names = existsSync(folder) ? readdirSync(folder, { recursive: true, encoding: 'utf8' }) : []
  const sizeOf = (name: string) => statSync(join(folder, name), { throwIfNoEntry: false })?.size
  return names.reduce((sum, name) => sum + (sizeOf(name) ?? 0), 0)
}

function pinBytes(...disks: LoopDisk[]): number {
  return disks.reduce((sum, { folder }) => sum + chunkBytes(join(folder, 'pins')), 0)
}

function fullestOf(disks: LoopDisk[]): LoopDisk {
  return disks.toSorted((a, b) => pinBytes(b) - pinBytes(a))[0]!
}

function openFilesOf(pid: number): string[] {
  return readdirSync(`/proc/${pid}/fd`).flatMap((name) => {
    try {
      return readlinkSync(`/proc/${pid}/fd/${name}`)
    } catch {
      return []
    }
  })
}

async function expectContent(node: TestNode, cid: string, original: string): Promise<void> {
  const out = join(tempDir(), 'out')
  await node.ok(['get', cid, '-o', out], PATIENT)
  expect(sha256(readFileSync(out))).toBe(sha256(readFileSync(original)))
}

async function setUp(
  count: number,
  { systemBytes = 200 * MIB, diskBytes = 500 * MIB, friend }: SetUp = {},
) {
  const system = new LoopDisk(systemBytes)
  const disks = Array.from({ length: count }, () => new LoopDisk(diskBytes))
  const server = await startMachine('server', {
    dataDir: system.folder,
    ...(friend && { bootstrap: [friend.addrs[0]!], env: { DPS_EXCHANGE_ALLOW: friend.peerId } }),
  })
  await friend?.connectedTo(server)
  const protect = async () => {
    await server.ok(['disk', 'protect', ...disks.map(({ folder }) => folder)], PATIENT)
    await untilStatus(server, PROTECTED)
  }
  return { disks, server, protect, ownBytes: () => chunkBytes(join(system.folder, 'disk')) }
}

interface SetUp {
  systemBytes?: number
  diskBytes?: number
  friend?: TestNode
}

describe.skipIf(!hasLoopDisks())('pins on protected disks', { timeout: 600_000 }, () => {
  test("a friend's copy and a download are stored there, and a lost part is reported and fetched again", async () => {
    const friend = await startMachine('friend')
    const { disks, server, protect, ownBytes } = await setUp(3, { friend, diskBytes: 800 * MIB })
    await protect()
    const film = await fileOf(160 * MIB, 1)
    const { cid } = await publish(friend, [...copiesOn(1, server), film])
    await server.ok(['pin', 'ls', cid])
    expect(pinBytes(...disks)).toBeGreaterThan(160 * MIB)
    expect(ownBytes()).toBeLessThan(4 * MIB)
    await eventually('disk ls counts the pins', async () => {
      const listed = jsonLines<{ usedBytes: number }>(
        (await server.ok(['disk', 'ls', '--json'])).stdout,
      )
      expect(listed).toHaveLength(4)
      return listed.reduce((sum, { usedBytes }) => sum + usedBytes, 0) > 160 * MIB
    })

    const dead = fullestOf(disks)
    // The server would otherwise fetch the lost chunks again at once.
    await friend.stop()
    dead.fail()
    await untilStatus(server, new RegExp(`the pin ${cid} is incomplete`))
    expect((await server.ok(['pin', 'ls', cid])).stdout).toContain('incomplete: ')
    dead.replace()
    await server.ok(['disk', 'add', dead.folder], PATIENT)
    await untilStatus(server, /the pin \w+ is incomplete/)
    await friend.start()
    await server.connectedTo(friend)
    await server.ok(['verify', '--repair'], PATIENT)
    await untilStatus(server, PROTECTED)
    expect(ownBytes()).toBeLessThan(4 * MIB)

    const other = await fileOf(160 * MIB, 2)
    await expectContent(server, (await publish(friend, [other])).cid, other)
    expect(ownBytes()).toBeLessThan(4 * MIB)
    await friend.stop()
    await expectContent(server, cid, film)
  })

  test('earlier pins move there, and pins outlast a restart, an absent disk and a retirement', async () => {
    const { disks, server, protect, ownBytes } = await setUp(3)
    const film = await fileOf(70 * MIB, 1)
    const { cid } = await publish(server, [film])
    await protect()
    await eventually('the pin has moved', () => ownBytes() < 4 * MIB, PATIENT)
    await server.stop()
    const other = await fileOf(130 * MIB, 2)
    const stored = (await server.ok(['publish', '--store', '-Q', other], PATIENT)).stdout.trim()
    await server.ok(['verify'], PATIENT)

    const absent = fullestOf(disks)
    absent.unmount()
    await server.start()
    await untilStatus(server, /the pin \w+ is incomplete/)
    await server.run(['gc'], PATIENT)
    expect(readdirSync(absent.mountPoint)).toEqual([])
    absent.mount()
    await untilStatus(server, PROTECTED)

    await server.ok(['disk', 'retire', absent.folder], PATIENT)
    expect(readdirSync(absent.folder)).toEqual([])
    await server.ok(['scrub', 'run'], PATIENT)
    await expectContent(server, cid, film)
    await expectContent(server, stored, other)
    for (const each of [cid, stored]) await server.ok(['pin', 'rm', each])
    await server.ok(['gc', '--all'], PATIENT)
    expect(pinBytes(...disks)).toBeLessThan(20 * MIB)
  })

  test("a retirement moves the drive's files first, and asks before it gives up unreadable pins", async () => {
    const { disks, server, protect } = await setUp(3)
    await protect()
    const files = new Files()
    await files.put(server, 8 * MIB)
    // With the seed of the drive's file, the pin could be repaired from that.
    await publish(server, [await fileOf(70 * MIB, 99)])
    await server.stop()
    const { folder } = fullestOf(disks)
    const chunks = join(folder, 'pins', 'chunks')
    const [table] = readdirSync(chunks, { recursive: true, encoding: 'utf8' })
      .map((name) => join(chunks, name))
      .toSorted((a, b) => statSync(b).size - statSync(a).size)
    const bytes = readFileSync(table!)
    writeFileSync(table!, bytes.fill(0, bytes.length >> 1, (bytes.length >> 1) + 64))
    await server.start()
    await untilStatus(server, /^The drive can tolerate the loss of 1 disk/)

    const refused = await server.run(['disk', 'retire', folder], PATIENT)
    expect(refused.stderr).toContain("the drive's files were moved, but some pins were not")
    expect((await server.ok(['disk', 'ls'])).stdout).toContain('retiring')
    const forced = await server.ok(['disk', 'retire', folder, '--force'], PATIENT)
    expect(forced.stdout).toContain('without moving all pins')
    expect(readdirSync(folder)).toEqual(['pins'])
    await untilStatus(server, /the pin \w+ is incomplete/)
    await files.check(server)
  })

  test('pins leave space for the drive', async () => {
    const { server, protect, ownBytes } = await setUp(3)
    await protect()
    const refused = await server.run(['publish', await fileOf(700 * MIB, 1)], PATIENT)
    expect(refused.stderr).toMatch(/the disk holding \S+pins is full: .* reserved for the drive/)
    expect(ownBytes()).toBeLessThan(4 * MIB)
    const files = new Files()
    await files.put(server, 70 * MIB)
    await files.check(server)
  })

  test('a disk that hangs while it stores a pin stops neither the drive nor the pin', async () => {
    const { disks, server, protect } = await setUp(3)
    await protect()
    const [small, film] = [await fileOf(MIB, 98), await fileOf(60 * MIB, 99)]
    const before = await publish(server, [small])
    // The film fits into the same run, so all of it is meant for this disk.
    const hung = fullestOf(disks)
    const publishing = server.ok(['publish', '-Q', film], PATIENT)
    await eventually('the film is being stored', () => pinBytes(hung) > 8 * MIB, {
      ...PATIENT,
      everyMs: 5,
    })
    const resume = hung.hang()
    const files = new Files()
    await files.put(server, MIB)
    await files.check(server)
    await untilStatus(server, /Health +problems/)
    const cid = (await publishing).stdout.trim()
    // The host may be reading a store's marker at this moment.
    const isDatabase = (path: string) => /\/pins\/(chunks|index)\//.test(path)
    expect(openFilesOf(server.pid).filter(isDatabase)).toEqual([])
    resume()
    await untilStatus(server, PROTECTED)
    await expectContent(server, before.cid, small)
    await expectContent(server, cid, film)
  })

  test('with one data disk, a published file still gets a copy on each disk', async () => {
    const { disks, server, protect, ownBytes } = await setUp(1, { systemBytes: 500 * MIB })
    await protect()
    const [film, other] = [await fileOf(8 * MIB, 1), await fileOf(8 * MIB, 2)]
    await publish(server, [film])
    const { cid } = await publish(server, [other])
    expect(ownBytes()).toBeLessThan(MIB)
    await server.ok(['put', film, '/film'])
    await server.ok(['put', cid, '/other'])
    expect(ownBytes()).toBeGreaterThan(16 * MIB)
    disks[0]!.fail()
    await untilStatus(server, /read-only[\s\S]*dps-node .*recover/)
    await server.ok(['cluster', 'recover', '--force'], PATIENT)
    await expectContent(server, '/film', film)
    await expectContent(server, '/other', other)
  })
})
