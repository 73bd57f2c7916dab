// @module-tag slow
/** What passes carry, what they cost, and what they leave out, on a real disk with a real node. */
import * as fs from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { afterEach, beforeAll, describe, expect, test, vi } from 'vitest'
import type { ApplyChangesResponse } from '../../src/api-protocol/index.js'
import { DpsError, HOUR_MS } from '../../src/base/index.js'
import { FolderDisk } from '../../src/sync/adapters/index.js'
import { KIB, MIB, randomBytes } from '../support/data.js'
import { collect } from '../support/files.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { tempDir } from '../support/temp.js'
import { contentOf, manyFiles } from '../support/trees.js'
import { Drive, syncedPair, systemError } from './computer.js'

let peer: LocalPeer
beforeAll(async () => {
  peer = await startPeer('passes')
})
afterEach(() => void vi.restoreAllMocks())

test('a first pass merges both sides, and deletes nothing', async () => {
  const drive = new Drive(peer)
  const large = randomBytes(MIB, 1)
  await drive.put({ 'in/theirs': 'theirs', equal: 'equal', large, differs: 'theirs' })
  const a = await drive.computer('a')
  a.write({ 'in/own': 'own', equal: 'equal', large, differs: 'own' })
  await a.sync()
  expect(a.traffic.sent + a.traffic.received).toBeLessThan(100 * KIB)
  await drive.expectEverywhere([a], {
    'in/theirs': 'theirs',
    'in/own': 'own',
    equal: 'equal',
    large: contentOf(large),
    differs: 'theirs',
    [a.copyOf('differs')]: 'own',
  })
})

test('times, executable bits, symlinks and empty folders are synced, and so are changes to them', async () => {
  const tree = { run: 'run', none: '', 'empty/': '', link: '-> empty', out: '-> /not/there' }
  const drive = new Drive(peer)
  const [a, b] = [await drive.computer('a'), await drive.computer('b')]
  a.write(tree)
  fs.chmodSync(a.at('run'), 0o755)
  fs.utimesSync(a.at('run'), 0, 1_000_000_000.1235)
  fs.utimesSync(a.at('none'), 0, new Date(-5_000))
  await drive.expectEverywhere([a, b], tree)
  const attributes = (path: string) => {
    const { mode, mtimeMs } = fs.statSync(path)
    return [(mode & 0o100) !== 0, Math.floor(mtimeMs)]
  }
  expect(attributes(b.at('run'))).toEqual([true, 1_000_000_000_123])
  expect(attributes(b.at('none'))).toEqual([false, -5_000])

  fs.chmodSync(b.at('run'), 0o644)
  fs.utimesSync(b.at('run'), 0, 1_500_000_000)
  b.remove('link', 'out', 'none')
  const changes = { link: '-> run', out: 'a file now', none: '-> a link now' }
  b.write(changes)
  await drive.expectEverywhere([b, a], { ...tree, ...changes })
  expect(attributes(a.at('run'))).toEqual([false, 1_500_000_000_000])
})

test('nothing is written through a symlink that has replaced a folder', async () => {
  const { drive, a } = await syncedPair(peer, { 'in/old': 'old' })
  const outside = tempDir()
  await drive.put({ 'in/new': 'new' })
  vi.spyOn(a.disk, 'write').mockImplementationOnce((...args) => {
    a.remove('in')
    a.write({ in: `-> ${outside}` })
    return FolderDisk.prototype.write.apply(a.disk, args)
  })
  await drive.expectEverywhere([a], { 'in/new': 'new', [a.copyOf('in')]: `-> ${outside}` })
  expect(fs.readdirSync(outside)).toEqual([])
})

test('one undo reverts one pass, with all kinds of changes', async () => {
  const first = { edited: 'old', removed: 'removed', 'folder/moved': 'moved' }
  const { drive, a, b } = await syncedPair(peer, first)
  a.write({ earlier: 'stays' })
  await a.sync()
  a.write({ edited: 'new', 'new/small': 'small', 'new/large': randomBytes(MIB, 2) })
  a.move('folder', 'renamed')
  a.remove('removed')
  expect((await a.sync()).changes).toBe(6)
  await collect(a.client.versions.undo({ path: drive.path }))
  await drive.expectEverywhere([a, b], { ...first, earlier: 'stays' })
})

test('a rename sends no content, and a save by rename is an edit: the file keeps its id and versions', async () => {
  const film = randomBytes(MIB, 3)
  const { drive, a, b } = await syncedPair(peer, { film: 'draft' })
  const { id } = await drive.stat('film')
  a.write({ 'film.tmp': film })
  a.move('film', 'film~')
  a.move('film.tmp', 'film')
  a.remove('film~')
  await drive.expectEverywhere([a, b], { film: contentOf(film) })
  const { ino } = fs.statSync(b.at('film'))
  a.move('film', 'done/final')
  for (const each of [a, b]) {
    await each.sync()
    expect(each.traffic.sent + each.traffic.received).toBeLessThan(100 * KIB)
  }
  expect([(await drive.stat('done/final')).id, fs.statSync(b.at('done/final')).ino]).toEqual([
    id,
    ino,
  ])
  expect(await drive.pastVersions('done/final')).toMatchObject([{ sizeBytes: 5 }])
})

describe('a large file', () => {
  const original = randomBytes(6 * MIB, 4)
  const inserted = Buffer.concat([Buffer.from('inserted'), original])

  test('sends only its changed chunks, in both directions', async () => {
    const { drive, a, b } = await syncedPair(peer, { film: original })
    expect(Math.min(a.traffic.sent, b.traffic.received)).toBeGreaterThan(original.length)
    const shortened = Buffer.concat([inserted.subarray(0, 3 * MIB), inserted.subarray(3.1 * MIB)])
    for (const [from, to, film] of [
      [a, b, inserted],
      [b, a, shortened],
    ] as const) {
      from.write({ film })
      await from.sync()
      await to.sync()
      expect(Math.max(from.traffic.sent, to.traffic.received)).toBeLessThan(1.5 * MIB)
      const tree = { film: contentOf(film) }
      expect([to.tree(), await drive.tree()]).toEqual([tree, tree])
    }
  })

  test('stored with `put` sends only the overwritten chunks, in both directions', async () => {
    const drive = new Drive(peer)
    await drive.put({ film: original })
    const a = await drive.computer('a')
    await a.sync()
    const film = Buffer.from(original).fill(1, 2 * MIB, 2 * MIB + 100)
    a.write({ film })
    await a.sync()
    expect(a.traffic.sent).toBeLessThan(1.5 * MIB)
    expect(await drive.tree()).toEqual({ film: contentOf(film) })
    await drive.put({ film: film.fill(2, 4 * MIB, 4 * MIB + 100) })
    await a.sync()
    expect(a.traffic.received).toBeLessThan(1.5 * MIB)
    expect(a.tree()).toEqual({ film: contentOf(film) })
  })

  // A node waits many seconds for lost chunks, so the client gives its answers here.
  // sync-service.test.ts checks them.
  test.each(['listed', 'read'])(
    'is sent in full if the chunks of the previous version cannot be %s',
    async (what) => {
      const drive = new Drive(peer)
      await drive.put({ film: original })
      const a = await drive.computer('a')
      await a.sync()
      const film = Buffer.concat([original, Buffer.from('appended')])
      if (what === 'listed') {
        vi.spyOn(a.client.sync, 'listChunks').mockImplementation(() => {
          throw new DpsError('UNAVAILABLE', 'no holder is online')
        })
      }
      vi.spyOn(a.client, 'uploadChange').mockImplementation(async (request, source) => {
        const parts = await collect(source)
        if (parts.every((part) => part instanceof Uint8Array || 'chunkBytes' in part))
          return await peer.client.uploadChange(request, Readable.from(parts))
        const failure = { code: 'FAILED_PRECONDITION', message: 'unreadable', reason: '' }
        return { position: request.seen, outcomes: [{ failure }] } as ApplyChangesResponse
      })
      a.write({ film })
      expect(await a.sync()).toMatchObject({ problems: [], changes: 1 })
      expect(await drive.tree()).toEqual({ film: contentOf(film) })
    },
  )
})

test.each([
  ['small files', Object.fromEntries([1, 2, 3, 4].map((i) => [i, randomBytes(150 * KIB, i)]))],
  ['a large file', { film: randomBytes(600 * KIB, 5) }],
])('a bandwidth limit slows down %s, in both directions', async (_, files) => {
  const drive = new Drive(peer)
  const limited = { limitBytesPerSecond: 1000 * KIB }
  const [a, b] = [await drive.computer('a', limited), await drive.computer('b', limited)]
  a.write(files)
  for (const each of [a, b]) {
    const startMs = performance.now()
    await each.sync()
    // The bytes of the first 250 ms pass at once. A slow machine can only make it longer.
    expect(performance.now() - startMs).toBeGreaterThan(340)
  }
  expect(b.tree()).toEqual(a.tree())
})

describe('a file that cannot be synced is reported, and does not block others:', () => {
  test('over quota', async () => {
    const { drive, a } = await syncedPair(peer, {})
    await peer.client.namespace.setQuota({ path: drive.path, limitBytes: 1000 })
    const large = randomBytes(MIB, 6)
    const files = { a: 'fits', b: 'x'.repeat(2000), c: 'fits too' }
    a.write({ ...files, large })
    const reason = expect.stringMatching(/is full \(.*limit .*is 1000 B\)/)
    const problems = [
      { path: 'b', reason },
      { path: 'large', reason },
    ]
    expect((await a.sync()).problems).toEqual(problems)
    expect(await drive.tree()).toEqual({ a: 'fits', c: 'fits too' })
    await peer.client.namespace.setQuota({ path: drive.path, limitBytes: 10 * MIB })
    a.nowMs += HOUR_MS
    await drive.expectEverywhere([a], { ...files, large: contentOf(large) })
  })

  // Root may read everything, so the disk refuses by itself.
  test('unreadable, or in an unreadable folder, which does not count as removed', async () => {
    const before = { locked: 'old', 'closed/in': 'in' }
    const { drive, a } = await syncedPair(peer, before)
    const changes = { locked: 'new', 'locked too': 'new', open: 'open' }
    a.write(changes)
    const real = new FolderDisk(a.pair.local)
    const checked = (path: string) => {
      if (/^(locked|closed)/.test(path)) throw systemError('EACCES', 'permission denied')
      return path
    }
    vi.spyOn(a.disk, 'open').mockImplementation((path) => real.open(checked(path)))
    vi.spyOn(a.disk, 'names').mockImplementation((path) => real.names(checked(path)))
    await a.sync()
    const { problems } = await a.sync()
    expect(problems.map(({ path }) => path).sort()).toEqual(['closed', 'locked', 'locked too'])
    for (const { reason } of problems) expect(reason).toContain('permission denied')
    expect(await drive.tree()).toEqual({ ...before, open: 'open' })
    vi.restoreAllMocks()
    a.nowMs += HOUR_MS
    await drive.expectEverywhere([a], { ...before, ...changes })
  })

  test.runIf(process.platform === 'linux')('with a name that is not UTF-8', async () => {
    const { drive, a } = await syncedPair(peer, {})
    fs.writeFileSync(Buffer.concat([Buffer.from(a.at('caf')), Buffer.of(0xe9)]), 'Latin-1')
    const fine = { 'caf\ufffd': 'a replacement character', 'new\nline %2e?#': 'odd' }
    a.write(fine)
    const problems = [
      { path: expect.stringMatching(/^caf/), reason: 'its name is not valid UTF-8' },
    ]
    expect([(await a.sync()).problems, await drive.tree()]).toEqual([problems, fine])
  })
})

test.each([
  ['has no manifest', (name: string) => name.startsWith('MANIFEST')],
  ['has a damaged log', (name: string) => name.endsWith('.log')],
  ['has damaged tables', (name: string) => name.endsWith('.ldb')],
])('a database that %s is replaced, and nothing is deleted or duplicated', async (_, isCorrupt) => {
  const files = manyFiles(5, 'in/')
  const drive = new Drive(peer)
  const a = await drive.computer('a')
  a.write(files)
  await a.sync()
  await drive.put({ second: 'second' })
  await a.sync()
  const damaged = fs.readdirSync(a.database).filter(isCorrupt)
  expect(damaged).not.toEqual([])
  for (const path of damaged.map((name) => join(a.database, name)))
    fs.writeFileSync(path, Buffer.alloc(fs.statSync(path).size, 'damaged'))
  a.restart()
  a.write({ late: 'late' })
  // Damage that is found while reading fails one pass.
  await a.pass().catch(({ code }) => expect(code).toBe('DATA_LOSS'))
  // An unreadable end of the log can't be told from a torn write, so it counts as a rollback.
  if ((await a.sync()).halt?.cause === 'restored') await a.answer('merge')
  await drive.expectEverywhere([a], { ...files, second: 'second', late: 'late' })
})

describe('a pair', () => {
  const FILES = { top: 'top', 'x/one': 'one', 'y/two': 'two' }

  test('that only uploads leaves its folder alone, and one that only downloads leaves the drive', async () => {
    const drive = new Drive(peer)
    const up = await drive.computer('up', { direction: 'upload-only', keepsRemoved: true })
    const down = await drive.computer('down', { direction: 'download-only' })
    up.write(FILES)
    await up.sync()
    up.remove('x', 'y')
    await drive.put({ theirs: 'theirs' })
    down.write({ own: 'own' })
    for (const each of [up, down]) await each.sync()
    const all = { ...FILES, theirs: 'theirs' }
    expect([up.tree(), await drive.tree(), down.tree()]).toEqual([
      { top: 'top' },
      all,
      { ...all, own: 'own' },
    ])
  })

  test('uploads the edits in a folder before it unselects it, and gets the folder back', async () => {
    const { drive, a } = await syncedPair(peer, FILES)
    a.write({ 'x/one': 'edited' })
    await a.set({ except: ['x'] })
    await a.sync()
    const all = { ...FILES, 'x/one': 'edited' }
    expect([a.tree(), await drive.tree()]).toEqual([{ top: 'top', 'y/two': 'two' }, all])
    await a.set({ except: [], only: ['x'] })
    await a.sync()
    expect([a.tree(), await drive.tree()]).toEqual([{ top: 'top', 'x/one': 'edited' }, all])
  })

  test('is not synced while an unselected folder has a file that is missing from the drive', async () => {
    const { a } = await syncedPair(peer, FILES)
    await a.set({ except: ['x'] })
    a.write({ 'x/deep/unsent': 'only here' })
    await a.sync()
    const problems = [{ path: 'x/deep/unsent', reason: expect.stringContaining('not selected') }]
    expect(a.files.readStatus(a.pair.id)).toMatchObject({ state: 'incomplete', problems })
    a.move('x/deep/unsent', 'sent')
    await a.sync()
    expect(a.files.readStatus(a.pair.id).state).toBe('synced')
  })

  test('does not delete a file because it has become ignored', async () => {
    const { drive, a, b } = await syncedPair(peer, FILES)
    a.write({ '.dpsignore': 'x/\n*.log\n' })
    b.write({ 'build.log': 'log' })
    for (const each of [a, b, a]) await each.sync()
    const all = { ...FILES, '.dpsignore': 'x/\n*.log\n' }
    expect([a.tree(), await drive.tree(), b.tree()]).toEqual([
      all,
      all,
      { ...all, 'build.log': 'log' },
    ])
  })
})
