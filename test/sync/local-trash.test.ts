// @module-tag full
/**
 * The local trash has a bound, and gives way to downloads, but only with bytes that the drive has
 * got.
 */
import * as fs from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeAll, describe, expect, test, vi } from 'vitest'
import { DAY_MS, DpsError, HOUR_MS } from '../../src/base/index.js'
import { CopiesService } from '../../src/healing/copies/service.js'
import { ApiRemote, FolderDisk } from '../../src/sync/adapters/index.js'
import { LocalTrash } from '../../src/sync/pairs/local-trash.js'
import { KIB, MIB, randomBytes } from '../support/data.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { eventually, tempDir } from '../support/temp.js'
import { contentOf, localTree } from '../support/trees.js'
import { type Computer, syncedPair } from './computer.js'

let peer: LocalPeer
beforeAll(async () => {
  peer = await startPeer('local-trash')
  await untilIntact(peer)
})
afterEach(() => void vi.restoreAllMocks())

/** What a download leaves free. */
const RESERVE_BYTES = 16 * MIB

/** Right after its start, a node doesn't know that yet, and the trash gives nothing up. */
function untilIntact({ client }: LocalPeer): Promise<unknown> {
  return eventually('the drive is known to be intact', async () => {
    return (await client.sync.checkFolder({ path: '/', withHealth: true })).isIntact
  })
}

function bytesIn(folder: string): number {
  const paths = fs.readdirSync(folder, { recursive: true, encoding: 'utf8' })
  const stats = paths.map((path) => fs.lstatSync(join(folder, path), { throwIfNoEntry: false }))
  return stats.reduce((sum, stat) => sum + (stat?.isFile() ? stat.size : 0), 0)
}

/** From now on, the computer's folder is on a disk that has this much free. */
function leaveFree({ pair }: Computer, freeBytes: number): void {
  const sizeBytes = bytesIn(pair.local) + freeBytes
  vi.spyOn(FolderDisk.prototype, 'freeBytes').mockImplementation(() =>
    Math.max(0, sizeBytes - bytesIn(pair.local)),
  )
}

const lines = (name: string, ...contents: Buffer[]) =>
  contents.map((bytes) => `${name}: ${contentOf(bytes)}`).sort()

/** A computer whose trash has all but the last of these versions of `log`. */
async function withVersions(versions: readonly Buffer[], at = peer) {
  const { drive, a } = await syncedPair(at, { log: versions[0]! })
  for (const log of versions.slice(1)) {
    await drive.put({ log })
    await a.sync()
  }
  return { drive, a }
}

const versionsOf = (count: number, sizeBytes: number) =>
  Array.from({ length: count }, (_, at) => randomBytes(sizeBytes, at + 1))

test('keeps files that sync replaced or removed for 30 days', async () => {
  const { a, b } = await syncedPair(peer, { edited: 'first', 'in/removed': 'removed' })
  a.remove('in')
  for (const edited of ['second', 'third']) {
    a.write({ edited })
    for (const each of [a, b]) await each.sync()
  }
  b.nowMs += 29 * DAY_MS
  await b.sync()
  expect([a.trash(), b.trash()]).toEqual([
    [],
    ['edited: first', 'edited: second', 'in/removed: removed'],
  ])
  b.nowMs += 2 * DAY_MS
  await b.sync()
  expect([b.trash(), fs.readdirSync(b.at('.dps-sync/receipts'))]).toEqual([[], []])
})

test('uses at most half of the free space, and a tenth after an hour, evicting the oldest first', async () => {
  const versions = versionsOf(6, 100 * KIB)
  const { a } = await withVersions(versions)
  a.write({ '.dps-sync/trash/mine/note': 'not from sync' })
  fs.utimesSync(a.at('.dps-sync/trash/mine/note'), 1e9, 1e9)
  leaveFree(a, 900 * KIB)
  await a.pass({ isFull: false })
  expect(a.trash()).toEqual([...lines('log', ...versions.slice(2, 5)), 'note: not from sync'])
  a.restart()
  a.nowMs += 2 * HOUR_MS
  await a.sync()
  expect(a.trash()).toEqual([...lines('log', versions[4]!), 'note: not from sync'])
})

test('limits its number of folders', async () => {
  const versions = versionsOf(4, KIB)
  const { drive, a } = await withVersions(versions)
  const trash = new LocalTrash(a.pair.local, new ApiRemote(a.client, drive.path), { foldersMax: 1 })
  await trash.prune(a.nowMs + 2 * HOUR_MS)
  expect(a.trash()).toEqual(lines('log', versions[2]!))
})

test.each(['folders', 'bytes', 'bytes after a restart'])(
  'evicts earlier versions of a busy file before an older document, for the limit of %s',
  async (limit) => {
    const versions = versionsOf(5, 100 * KIB)
    const { drive, a } = await syncedPair(peer, { plan: 'first', log: versions[0]! })
    await drive.put({ plan: 'second' })
    await a.sync()
    a.nowMs += 9 * DAY_MS
    for (const log of versions.slice(1)) {
      await drive.put({ log })
      await a.sync()
    }
    const remote = new ApiRemote(a.client, drive.path)
    if (limit === 'folders')
      await new LocalTrash(a.pair.local, remote, { foldersMax: 2 }).prune(a.nowMs)
    else {
      if (limit !== 'bytes') a.restart()
      leaveFree(a, 200 * KIB)
      await a.pass({ isFull: false })
    }
    expect(a.trash()).toEqual([...lines('log', versions[3]!), 'plan: first'])
  },
)

test('evicts small files by the space they actually free', async () => {
  const files = (seed: number) =>
    Object.fromEntries(Array.from({ length: 20 }, (_, at) => [at, randomBytes(4 * KIB, seed + at)]))
  const { drive, a } = await syncedPair(peer, files(100))
  await drive.put(files(200))
  await a.sync()
  await drive.put({ new: 'x' })
  leaveFree(a, RESERVE_BYTES - 100 * KIB)
  expect([(await a.sync()).problems.length, a.trash().length]).toEqual([1, 20])
  leaveFree(a, RESERVE_BYTES - 38 * KIB)
  a.restart()
  expect(await a.sync()).toMatchObject({ changes: 1, problems: [] })
  expect(a.trash()).toHaveLength(10)
})

test('a pass that replaces a file does not read a trash that is within its limit', async () => {
  const { drive, a } = await withVersions(versionsOf(3, KIB))
  await drive.put({ log: 'next' })
  const [names, isIntact] = [
    vi.spyOn(FolderDisk.prototype, 'names'),
    vi.spyOn(ApiRemote.prototype, 'isIntact'),
  ]
  expect((await a.pass({ isFull: false })).changes).toBe(1)
  expect(names.mock.calls.filter(([path]) => /trash|receipts/.test(path))).toEqual([])
  expect(isIntact).not.toHaveBeenCalled()
})

describe.each([
  ['small', 100 * KIB],
  ['large', 600 * KIB],
])('for a %s download', (_, sizeBytes) => {
  test('frees as much as is needed, and nothing if that would not be enough', async () => {
    const versions = versionsOf(4, sizeBytes)
    const { drive, a } = await withVersions(versions)
    await drive.put({ new: randomBytes(sizeBytes, 9) })
    leaveFree(a, RESERVE_BYTES - 3 * sizeBytes)
    expect([(await a.sync()).problems.length, a.trash().length]).toEqual([1, 3])
    leaveFree(a, RESERVE_BYTES - sizeBytes / 2)
    a.restart()
    expect(await a.sync()).toMatchObject({ changes: 1, problems: [] })
    expect(a.trash()).toEqual(lines('log', versions[2]!))
  })
})

test('two large downloads do not count on the same free space', async () => {
  const { drive, a } = await withVersions(versionsOf(3, 600 * KIB))
  await drive.put({ one: randomBytes(600 * KIB, 8), two: randomBytes(600 * KIB, 9) })
  leaveFree(a, RESERVE_BYTES + 700 * KIB)
  expect(await a.sync()).toMatchObject({ changes: 2, problems: [] })
  expect(a.disk.freeBytes()).toBeGreaterThanOrEqual(RESERVE_BYTES)
})

describe('on a full disk', () => {
  const [FIRST, SECOND, THIRD] = versionsOf(3, KIB) as [Buffer, Buffer, Buffer]
  /** Without a scan of the whole trash. */
  const fill = (computer: Computer) => {
    leaveFree(computer, 0)
    return computer.pass({ isFull: false })
  }
  const rescued = (computer: Computer) => Object.values(localTree(computer.at('.dps-sync/rescued')))

  test('keeps files that were never synced', async () => {
    const { drive, a } = await syncedPair(peer, { 'in/plan': 'plan' })
    a.write({ 'in/.plan.swp': 'unsaved' })
    await peer.client.namespace.removePath({ path: `${drive.path}/in`, recursive: true })
    await a.sync()
    await fill(a)
    expect(a.trash()).toEqual(['in/.plan.swp: unsaved'])
  })

  test('evicts files whose receipts could not be written', async () => {
    const { drive, a } = await syncedPair(peer, { plan: 'first' })
    fs.symlinkSync('missing', a.at('.dps-sync/receipts'))
    await drive.put({ plan: 'second' })
    await a.pass({ isFull: false })
    a.remove('.dps-sync/receipts')
    await a.sync()
    expect(a.trash()).toEqual(['plan: first'])
    await fill(a)
    expect(a.trash()).toEqual([])
  })

  test('rescues a file that was modified in the trash', async () => {
    const { a } = await withVersions([FIRST, SECOND])
    const path = join(a.at('.dps-sync/trash'), fs.readdirSync(a.at('.dps-sync/trash'))[0]!, 'log')
    fs.writeFileSync(path, THIRD)
    fs.utimesSync(path, 1e9, 1e9)
    await fill(a)
    expect(rescued(a)).toEqual([contentOf(THIRD)])
  })

  test('deletes nothing while the drive is unresponsive, and rescues files the drive has lost', async () => {
    const { drive, a } = await syncedPair(peer, { log: FIRST })
    const { sha256 } = await drive.stat('log')
    await drive.put({ log: SECOND })
    await a.sync()
    const isIntact = vi.spyOn(ApiRemote.prototype, 'isIntact')
    isIntact.mockRejectedValue(new DpsError('UNAVAILABLE', 'no quorum'))
    await fill(a)
    expect(a.trash()).toEqual(lines('log', FIRST))
    const content = Buffer.from(sha256, 'hex').toString('base64')
    const lost = vi.spyOn(ApiRemote.prototype, 'lost')
    lost.mockResolvedValue([{ id: 1, version: 0, sizeBytes: KIB, content }])
    await a.sync()
    expect(rescued(a)).toEqual([contentOf(FIRST)])
  })

  test('expires nothing while the drive has lost files, which may have moved out of the folder', async () => {
    const { drive, a } = await syncedPair(peer, { log: FIRST })
    await drive.put({ log: SECOND })
    await a.sync()
    a.nowMs += 31 * DAY_MS
    const isIntact = vi.spyOn(ApiRemote.prototype, 'isIntact').mockResolvedValue(false)
    await a.sync()
    expect(a.trash()).toHaveLength(1)
    isIntact.mockRestore()
    await a.sync()
    expect(a.trash()).toEqual([])
  })

  test.each([{ unreadable: 'lost' }, { unreadable: 'away' }, { isPastUnreadable: true }] as const)(
    "deletes nothing and lists no losses while the drive's health has %o",
    async (trouble) => {
      const { a } = await withVersions([FIRST, SECOND])
      const { health } = CopiesService.prototype
      const troubled = vi.spyOn(CopiesService.prototype, 'health')
      troubled.mockImplementation(function (this: CopiesService) {
        return { ...health.call(this)!, ...trouble }
      })
      const lost = vi.spyOn(ApiRemote.prototype, 'lost')
      await fill(a)
      expect([a.trash(), lost.mock.calls]).toEqual([lines('log', FIRST), []])
      troubled.mockRestore()
      await fill(a)
      expect(a.trash()).toEqual([])
    },
  )

  test.each(['trash/MINUTE', 'trash', 'receipts'])(
    'does not follow a symlink at %s',
    async (place) => {
      const { drive, a } = await withVersions([FIRST, SECOND])
      const [minute] = fs.readdirSync(a.at('.dps-sync/trash'))
      const path = join('.dps-sync', place.replace('MINUTE', minute!))
      const outside = join(tempDir(), 'outside')
      fs.cpSync(a.at(path), outside, { recursive: true })
      for (const name of ['note', '2020-01-01T0000Z']) fs.writeFileSync(join(outside, name), 'mine')
      const before = localTree(outside)
      a.remove(path)
      fs.symlinkSync(outside, a.at(path))
      if (place === 'receipts') await drive.put({ log: THIRD })
      await a.sync()
      await fill(a)
      expect(localTree(outside)).toEqual(before)
    },
  )

  test('ignores unknown names among the receipts, and still frees space', async () => {
    const { a } = await withVersions([FIRST, SECOND])
    const foreign = { '@eaDir/index': 'x', '2020-01-01T0000Z/in': 'x', note: 'x' }
    for (const [path, text] of Object.entries(foreign))
      a.write({ [`.dps-sync/receipts/${path}`]: text })
    a.restart()
    await fill(a)
    expect([a.trash(), fs.readdirSync(a.at('.dps-sync/receipts')).length]).toEqual([[], 3])
  })

  test('keeps files that a restored drive never had, even after the merge', async () => {
    const first = await startPeer('restored')
    const { drive, a } = await withVersions([FIRST, SECOND], first)
    await first.node.stop()
    const backup = tempDir()
    fs.cpSync(first.dataDir, backup, { recursive: true })
    const start = async (dataDir: string) => {
      drive.peer = await startPeer('restored', {}, dataDir)
      await a.connect(drive.peer)
    }
    await start(first.dataDir)
    for (const log of [THIRD, SECOND]) {
      await drive.put({ log })
      await a.sync()
    }
    await drive.peer.node.stop()
    await start(backup)
    expect((await a.sync()).halt).toEqual({ cause: 'set-back' })
    await a.answer('merge')
    await a.sync()
    await untilIntact(drive.peer)
    await fill(a)
    expect(a.trash()).toEqual(lines('log', SECOND, THIRD))
  })
})
