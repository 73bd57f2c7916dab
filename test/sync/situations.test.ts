// @module-tag full
/**
 * Twenty situations in which other sync tools have lost or mangled files, on a real disk with a
 * real node.
 */
import * as fs from 'node:fs'
import { afterEach, beforeAll, describe, expect, test, vi } from 'vitest'
import { FolderDisk, PairDatabase } from '../../src/sync/adapters/index.js'
import { MIB, randomBytes } from '../support/data.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { tempDir } from '../support/temp.js'
import { contentOf, manyFiles } from '../support/trees.js'
import { type Computer, Drive, foldingDisk, syncedPair, systemError } from './computer.js'

let peer: LocalPeer
beforeAll(async () => {
  peer = await startPeer('situations')
})
afterEach(() => void vi.restoreAllMocks())

const FILES = { 'plan.txt': 'plan', 'notes/one': 'one', 'notes/deep/two': 'two' }

describe('1. an unmounted disk', () => {
  test('deletes nothing, and sync resumes when it is back', async () => {
    const { drive, a, b } = await syncedPair(peer, FILES)
    const { local } = a.pair
    fs.renameSync(local, `${local}.away`)
    expect((await a.sync()).halt).toEqual({ cause: 'marker-missing' })
    fs.mkdirSync(local)
    await drive.put({ late: 'late' })
    a.restart()
    expect((await a.sync()).halt).toEqual({ cause: 'marker-missing' })
    expect(fs.readdirSync(local)).toEqual([])
    fs.rmdirSync(local)
    fs.renameSync(`${local}.away`, local)
    await drive.expectEverywhere([a, b], { ...FILES, late: 'late' })
  })

  test('deletes nothing if it disappears in the middle of a scan', async () => {
    const { drive, a } = await syncedPair(peer, FILES)
    a.remove('plan.txt')
    await a.pass()
    vi.spyOn(a.disk, 'watch').mockImplementationOnce(() => a.remove('.dps-sync', 'notes'))
    expect((await a.sync()).halt).toEqual({ cause: 'marker-missing' })
    expect(await drive.tree()).toEqual(FILES)
  })

  test('is refilled if the user confirms that the empty folder is the new one', async () => {
    const { drive, a } = await syncedPair(peer, FILES)
    a.remove('.dps-sync', 'notes', 'plan.txt')
    await a.sync()
    await a.answer('merge')
    await drive.expectEverywhere([a], FILES)
  })
})

describe('2. an empty server', () => {
  test('with a bucket named like the folder gets no empty folder beside it', async () => {
    const drive = new Drive(peer)
    await peer.client.namespace.mkdir({ path: `s3:/${drive.path}` })
    const a = await drive.computer('a')
    await expect(a.pass()).rejects.toMatchObject({ reason: 'IS_BUCKET' })
  })

  test('that was reinstalled deletes nothing, and gets the files after a merge', async () => {
    const { drive, a } = await syncedPair(peer, FILES)
    drive.peer = await startPeer('reinstalled')
    await drive.peer.client.namespace.mkdir({ path: drive.path })
    await a.connect(drive.peer)
    expect((await a.sync()).halt).toEqual({ cause: 'other-cluster' })
    expect([a.tree(), await drive.tree()]).toEqual([FILES, {}])
    await a.answer('merge')
    await drive.expectEverywhere([a], FILES)
  })

  test('whose folder was removed and recreated deletes nothing', async () => {
    const { drive, a } = await syncedPair(peer, FILES)
    await peer.client.namespace.removePath({ path: drive.path, recursive: true })
    expect((await a.sync()).halt).toEqual({ cause: 'folder-missing' })
    await peer.client.namespace.mkdir({ path: drive.path })
    expect((await a.sync()).halt).toEqual({ cause: 'folder-missing' })
    await a.answer('merge')
    await drive.expectEverywhere([a], FILES)
  })
})

test('3. a server restored from an old backup does not revert local work', async () => {
  const first = await startPeer('restored')
  const { drive, a } = await syncedPair(first, { 'plan.txt': 'old' })
  await first.node.stop()
  const backup = tempDir()
  fs.cpSync(first.dataDir, backup, { recursive: true })
  const second = await startPeer('restored', {}, first.dataDir)
  await a.connect(second)
  const work = { 'plan.txt': 'new', added: 'added' }
  a.write(work)
  expect(await a.sync()).toMatchObject({ halt: undefined, changes: 2 })
  await second.node.stop()

  drive.peer = await startPeer('restored', {}, backup)
  // Its log grows beyond the position that the computer has seen.
  const others = manyFiles(8)
  await drive.put(others)
  await a.connect(drive.peer)
  expect((await a.sync()).halt).toEqual({ cause: 'set-back' })
  expect(a.tree()).toEqual(work)
  await a.answer('merge')
  const merged = { ...others, 'plan.txt': 'new', [a.copyOf('plan', '.txt')]: 'old', added: 'added' }
  await drive.expectEverywhere([a], merged)
})

describe('4. a full disk', () => {
  const full = () => systemError('ENOSPC', 'no space left on device')

  test('on which downloads fail keeps the old files, and deletes nothing in the drive', async () => {
    const { drive, a, b } = await syncedPair(peer, FILES)
    const changes = { 'plan.txt': 'new plan', added: 'added' }
    await drive.put(changes)
    const write = vi.spyOn(a.disk, 'write').mockImplementation(async (path) => {
      fs.writeFileSync(a.at(path), 'ha')
      throw full()
    })
    const reason = expect.stringMatching(/space|full/)
    expect((await a.sync()).problems).toMatchObject([{ reason }, { reason }])
    a.restart()
    await a.sync()
    expect([a.tree(), fs.readdirSync(a.at('.dps-sync/incoming'))]).toEqual([FILES, []])
    write.mockRestore()
    await drive.expectEverywhere([a, b], { ...FILES, ...changes })
  })

  test('on which the database fails after the files have changed deletes nothing', async () => {
    const { drive, a, b } = await syncedPair(peer, FILES)
    await drive.put({ 'plan.txt': 'new plan', theirs: 'theirs' })
    a.write({ mine: 'mine' })
    const write = vi.spyOn(PairDatabase.prototype, 'write').mockRejectedValue(full())
    await expect(a.sync()).rejects.toThrow(/space/)
    expect(a.files.readStatus(a.pair.id).state).toBe('stopped')
    write.mockRestore()
    a.restart()
    const all = { ...FILES, 'plan.txt': 'new plan', theirs: 'theirs', mine: 'mine' }
    await drive.expectEverywhere([a, b], all)
  })
})

test('5. after losing the database, an old version does not win, even with a later timestamp', async () => {
  const { drive, a, b } = await syncedPair(peer, FILES)
  b.write({ 'plan.txt': 'new plan' })
  await b.sync()
  const untouched = await drive.stat('notes/one')
  fs.rmSync(a.database, { recursive: true })
  fs.utimesSync(a.at('plan.txt'), 4e9, 4e9)
  a.remove('notes/deep')
  const merged = { ...FILES, 'plan.txt': 'new plan', [a.copyOf('plan', '.txt')]: 'plan' }
  await drive.expectEverywhere([a, b], merged)
  expect(await drive.stat('notes/one')).toEqual(untouched)
})

test('6. a renamed folder keeps the files in its subfolders, including concurrently changed ones', async () => {
  const { drive, a, b } = await syncedPair(peer, FILES)
  const { id } = await drive.stat('notes/deep/two')
  a.move('notes', 'papers')
  b.write({ 'notes/deep/two': 'edited', 'notes/deep/three': 'three' })
  await drive.expectEverywhere([a, b], {
    'plan.txt': 'plan',
    'papers/one': 'one',
    'papers/deep/two': 'edited',
    'papers/deep/three': 'three',
  })
  expect((await drive.stat('papers/deep/two')).id).toBe(id)
})

test('7. files moved into a new folder arrive there, even if their old folder is removed', async () => {
  const { drive, a, b } = await syncedPair(peer, FILES)
  const { id } = await drive.stat('notes/one')
  a.move('notes/one', 'new/inner/one')
  a.move('notes/deep', 'new/deep')
  a.remove('notes')
  const moved = { 'plan.txt': 'plan', 'new/inner/one': 'one', 'new/deep/two': 'two' }
  await drive.expectEverywhere([a, b], moved)
  expect([(await drive.stat('new/inner/one')).id, b.trash()]).toEqual([id, []])
})

test('8. many renames that are undone before the pass ends lose nothing', async () => {
  const files = manyFiles(25)
  const { drive, a, b } = await syncedPair(peer, files)
  const { id } = await drive.stat('7')
  for (const name in files) a.move(name, `${name}.renamed`)
  let isUndone = false
  const onStep = () => {
    if (!isUndone) for (const name in files) a.move(`${name}.renamed`, name)
    isUndone = true
  }
  await a.pass({ onStep })
  expect(isUndone).toBe(true)
  await drive.expectEverywhere([a, b], files)
  expect([(await drive.stat('7')).id, a.trash(), b.trash()]).toEqual([id, [], []])
})

describe('9. a large change', () => {
  test('that only renames is not a mass deletion', async () => {
    const { drive, a, b } = await syncedPair(peer, manyFiles(25, 'old/'))
    a.move('old', 'new')
    expect([await a.sync(), await b.sync()]).toMatchObject([{ changes: 1 }, { changes: 1 }])
    for (let i = 0; i < 25; i++) a.move(`new/${i}`, `photo ${i}`)
    a.remove('new')
    await drive.expectEverywhere([a, b], manyFiles(25, 'photo '))
  })

  test('that deletes needs confirmation on each computer, and can be applied or reverted', async () => {
    const files = manyFiles(25, 'old/')
    const { drive, a, b } = await syncedPair(peer, files)
    a.remove('old')
    expect((await a.sync()).halt).toMatchObject({ side: 'remote', removed: 25, replaced: 0 })
    expect(await drive.tree()).toEqual(files)
    await a.answer('apply')
    await a.sync()
    expect((await b.sync()).halt).toMatchObject({ side: 'local', removed: 25 })
    expect([await drive.tree(), b.tree()]).toEqual([{}, files])
    await b.answer('merge')
    await drive.expectEverywhere([b, a], files)
  })

  test('that is still in progress needs confirmation again for its full size', async () => {
    const { a } = await syncedPair(peer, { ...manyFiles(25, 'first/'), ...manyFiles(9, 'more/') })
    a.remove('first')
    await a.pass()
    a.remove('more')
    a.nowMs += 3_000
    expect(await a.pass()).toMatchObject({ halt: { removed: 25 }, retryInMs: expect.any(Number) })
    expect((await a.sync()).halt).toMatchObject({ removed: 34 })
  })

  test('that was confirmed does not let a second one through', async () => {
    const more = manyFiles(25, 'more/')
    const { drive, a } = await syncedPair(peer, { ...manyFiles(25, 'old/'), ...more })
    a.remove('old')
    await a.sync()
    await a.answer('apply')
    a.remove('more')
    expect((await a.sync()).halt).toMatchObject({ side: 'remote', removed: 25 })
    expect(await drive.tree()).toMatchObject(more)
  })

  test('that overwrites also needs confirmation, even if it comes in small steps', async () => {
    const { drive, a } = await syncedPair(peer, manyFiles(25))
    a.write(manyFiles(15, '', 'encrypted'))
    expect((await a.sync()).halt).toBeUndefined()
    a.restart()
    a.write(manyFiles(25, '', 'encrypted'))
    expect((await a.sync()).halt).toMatchObject({ cause: 'mass-change', replaced: 10, synced: 15 })
    expect((await drive.tree())[24]).toBe('file 24')
  })
})

describe('10. two folders', () => {
  test('swap places as parent and child', async () => {
    const { drive, a, b } = await syncedPair(peer, { 'x/one': 'one', 'x/y/two': 'two' })
    const { id } = await drive.stat('x/y')
    a.move('x/y', 'aside')
    a.move('x', 'aside/y')
    a.move('aside', 'x')
    await drive.expectEverywhere([a, b], { 'x/two': 'two', 'x/y/one': 'one' })
    expect([(await drive.stat('x')).id, b.trash()]).toEqual([id, []])
  })

  test('are moved into each other on two computers, and the first move wins', async () => {
    const { drive, a, b } = await syncedPair(peer, { 'x/one': 'one', 'y/two': 'two' })
    a.move('x', 'y/x')
    b.move('y', 'x/y')
    await drive.expectEverywhere([a, b], { 'y/x/one': 'one', 'y/two': 'two' })
  })
})

test.each(['removal', 'addition'])(
  '11. a folder that one side removes keeps what the other adds or edits, if the %s comes first',
  async (first) => {
    const { drive, a, b } = await syncedPair(peer, FILES)
    a.remove('notes')
    const work = { 'notes/deep/new': 'new', 'notes/one': 'edited' }
    b.write(work)
    await drive.expectEverywhere(first === 'removal' ? [a, b] : [b, a], {
      'plan.txt': 'plan',
      ...work,
    })
  },
)

test('12. a file on one side and a folder on the other are both kept', async () => {
  const { drive, a, b } = await syncedPair(peer, { z: 'old' })
  a.remove('z')
  a.write({ x: 'file x', 'y/in': 'in y', 'z/in': 'in z' })
  b.write({ 'x/in': 'in x', y: 'file y', z: 'edited' })
  await drive.expectEverywhere([a, b], {
    x: 'file x',
    [`${b.copyOf('x')}/in`]: 'in x',
    'y/in': 'in y',
    [b.copyOf('y')]: 'file y',
    'z/in': 'in z',
    [b.copyOf('z')]: 'edited',
  })
})

describe.each([
  ['case', 'Readme', 'README', (name: string) => name.toLowerCase()],
  ['Unicode form', 'caf\u00e9', 'cafe\u0301', (name: string) => name.normalize()],
])('13. with names that differ only in their %s', (_, older, newer, fold) => {
  const disk = (root: string) => foldingDisk(root, fold)

  test('the older is synced, the other is reported, and neither overwrites the other', async () => {
    const drive = new Drive(peer)
    await drive.put({ [older]: 'older', [newer]: 'newer' })
    const mac = await drive.computer('mac', { disk })
    const problems = [{ path: newer, reason: expect.stringContaining(older) }]
    expect([(await mac.sync()).problems, mac.tree()]).toEqual([problems, { [older]: 'older' }])
    mac.write({ [older]: 'edited' })
    await mac.sync()
    expect(await drive.tree()).toEqual({ [older]: 'edited', [newer]: 'newer' })
    mac.remove(older)
    await drive.expectEverywhere([mac], { [newer]: 'newer' })
  })

  test('one can be renamed to the other, and stays the same file', async () => {
    const drive = new Drive(peer)
    await drive.put({ [older]: 'text' })
    const { id } = await drive.stat(older)
    const mac = await drive.computer('mac', { disk })
    await mac.sync()
    await peer.client.namespace.move({
      from: `${drive.path}/${older}`,
      to: `${drive.path}/${newer}`,
    })
    await drive.expectEverywhere([mac], { [newer]: 'text' })
    mac.move(newer, older)
    await mac.sync()
    // HFS+ changes the Unicode form by itself, so that is no rename.
    const name = older.normalize() === newer.normalize() ? newer : older
    expect([await drive.tree(), (await drive.stat(name)).id]).toEqual([{ [name]: 'text' }, id])
  })
})

describe('14. a name that Windows forbids', () => {
  const disk = (root: string) => new FolderDisk(root, { platform: 'win32' })

  test('is reported on Windows, and stays in the drive', async () => {
    const drive = new Drive(peer)
    const files = { 'aux.c': '1', 'end.': '2', 'what?': '3', 'nul/in': '4', end: 'fine' }
    await drive.put(files)
    const windows = await drive.computer('windows', { disk })
    await windows.sync()
    windows.restart()
    const { problems } = await windows.sync()
    expect(problems.map(({ path }) => path).sort()).toEqual(['aux.c', 'end.', 'nul', 'what?'])
    expect([windows.tree(), await drive.tree()]).toEqual([{ end: 'fine' }, files])
  })

  test('is not reverted if another computer gives it to a synced file', async () => {
    const { drive, a } = await syncedPair(peer, { plan: 'plan' })
    const windows = await drive.computer('windows', { disk })
    await windows.sync()
    a.move('plan', 'plan?')
    await a.sync()
    expect((await windows.sync()).problems).toHaveLength(1)
    expect([windows.tree(), await drive.tree()]).toEqual([{ plan: 'plan' }, { 'plan?': 'plan' }])
    a.move('plan?', 'plan B')
    await drive.expectEverywhere([a, windows], { 'plan B': 'plan' })
  })
})

test('15. a file with a 255-byte name can be downloaded, replaced and copied in a conflict', async () => {
  const name = `${'語'.repeat(83)}xx.txt`
  const { drive, a, b } = await syncedPair(peer, { [name]: 'first' })
  a.write({ [name]: 'second' })
  await drive.expectEverywhere([a, b], { [name]: 'second' })
  a.write({ [name]: 'of a' })
  b.write({ [name]: 'of b' })
  const copy = b.copyOf('語'.repeat(75), '.txt')
  await drive.expectEverywhere([a, b], { [name]: 'of a', [copy]: 'of b' })
})

describe('16. an edit after the scan', () => {
  /** A pass asks the node right after its local scan. */
  function afterScan({ client }: Computer, act: () => void): void {
    const { checkFolder } = client.sync
    vi.spyOn(client.sync, 'checkFolder').mockImplementationOnce((...args) => {
      act()
      return checkFolder(...args)
    })
  }

  test('is not overwritten', async () => {
    const { drive, a } = await syncedPair(peer, { edited: 'old' })
    await drive.put({ edited: 'theirs', added: 'theirs too' })
    afterScan(a, () => a.write({ edited: 'own', added: 'own too' }))
    await drive.expectEverywhere([a], {
      edited: 'theirs',
      added: 'theirs too',
      [a.copyOf('edited')]: 'own',
      [a.copyOf('added')]: 'own too',
    })
  })

  test('is not overwritten at the end of a long download', async () => {
    const { drive, a } = await syncedPair(peer, { film: 'old' })
    const theirs = randomBytes(MIB, 1)
    await drive.put({ film: theirs })
    vi.spyOn(a.disk, 'write').mockImplementationOnce(async (...args) => {
      await FolderDisk.prototype.write.apply(a.disk, args)
      a.write({ film: 'own' })
    })
    await drive.expectEverywhere([a], { film: contentOf(theirs), [a.copyOf('film')]: 'own' })
  })

  test('is not deleted', async () => {
    const { drive, a, b } = await syncedPair(peer, FILES)
    b.remove('plan.txt', 'notes')
    await b.sync()
    const work = { 'plan.txt': 'edit', 'notes/deep/new': 'new' }
    afterScan(a, () => a.write(work))
    await drive.expectEverywhere([a, b], work)
  })

  test('is not overwritten in the drive either', async () => {
    const { drive, a } = await syncedPair(peer, { plan: 'old' })
    a.write({ plan: 'own' })
    const { applyChanges } = a.client.sync
    vi.spyOn(a.client.sync, 'applyChanges').mockImplementationOnce(async (...args) => {
      await drive.put({ plan: 'theirs' })
      return await applyChanges(...args)
    })
    await drive.expectEverywhere([a], { plan: 'theirs', [a.copyOf('plan')]: 'own' })
  })
})

test.each([
  ['hashed', 1],
  ['uploaded', 2],
])('17. a file that changes while it is %s never arrives torn', async (_, reading) => {
  const { drive, a } = await syncedPair(peer, { film: 'small' })
  const [before, after] = [randomBytes(2 * MIB, 2), randomBytes(2 * MIB, 3)]
  a.write({ film: before })
  let readings = 0
  vi.spyOn(a.disk, 'open').mockImplementation((path) => {
    const file = FolderDisk.prototype.open.call(a.disk, path)
    if (path !== 'film' || ++readings !== reading) return file
    const read = (offset: number, length: number) => {
      if (offset > 0) a.write({ film: after })
      return file.read(offset, length)
    }
    return { ...file, read }
  })
  await drive.expectEverywhere([a], { film: contentOf(after) })
  expect(await drive.pastVersions('film')).toMatchObject([{ sizeBytes: 5 }])
})

describe('18. changed bytes with the same size and timestamp', () => {
  test('are synced if a program has reset the timestamp', async () => {
    const { drive, a, b } = await syncedPair(peer, { vault: 'before' })
    fs.utimesSync(a.at('vault'), 1e9, 1e9)
    await a.sync()
    a.write({ vault: 'after!' })
    fs.utimesSync(a.at('vault'), 1e9, 1e9)
    await drive.expectEverywhere([a, b], { vault: 'after!' })
  })

  test('are synced if the file system has one-second resolution', async () => {
    const drive = new Drive(peer)
    const a = await drive.computer('a')
    const timeMs = Math.floor(a.nowMs / 1000) * 1000
    const coarse = <T>(stat: T) => stat && { ...stat, mtimeMs: timeMs, ctimeMs: timeMs }
    const real = new FolderDisk(a.pair.local)
    vi.spyOn(a.disk, 'stat').mockImplementation((path) => coarse(real.stat(path)))
    vi.spyOn(a.disk, 'open').mockImplementation((path) => {
      const file = real.open(path)
      return { ...file, stat: () => coarse(file.stat()) }
    })
    a.write({ vault: 'before' })
    a.nowMs = timeMs + 900
    await a.pass()
    a.write({ vault: 'after!' })
    await drive.expectEverywhere([a], { vault: 'after!' })
  })
})

describe('19. a folder that was removed elsewhere', () => {
  test('is removed along with file manager metadata', async () => {
    const { drive, a, b } = await syncedPair(peer, FILES)
    b.write({ 'notes/.DS_Store': 'litter', 'notes/deep/~$two.docx': 'litter' })
    await b.sync()
    a.remove('notes')
    await drive.expectEverywhere([a, b], { 'plan.txt': 'plan' })
  })

  test('keeps only its ignored files, reports this, and does not reappear in the drive', async () => {
    const rest = { '.dpsignore': '*.key\n', 'plan.txt': 'plan' }
    const { drive, a, b } = await syncedPair(peer, { ...FILES, ...rest })
    b.write({ 'notes/deep/my.key': 'secret' })
    a.remove('notes')
    await a.sync()
    const problems = [
      { path: 'notes/deep', reason: expect.stringMatching(/"my.key".*move or delete/) },
    ]
    expect((await b.sync()).problems).toEqual(problems)
    expect(b.tree()).toEqual({ ...rest, 'notes/deep/my.key': 'secret' })
    expect(await drive.tree()).toEqual(rest)
    b.remove('notes/deep/my.key')
    await drive.expectEverywhere([b, a], rest)
  })
})

describe('20. conflict copies', () => {
  test('of conflict copies do not get longer names', async () => {
    const { drive, a, b } = await syncedPair(peer, { 'plan.txt': 'plan' })
    a.write({ 'plan.txt': 'of a' })
    b.write({ 'plan.txt': 'of b' })
    const copy = b.copyOf('plan', '.txt')
    await drive.expectEverywhere([a, b], { 'plan.txt': 'of a', [copy]: 'of b' })
    a.write({ [copy]: 'copy of a' })
    b.write({ [copy]: 'copy of b' })
    const second = b.copyOf('plan', '.txt', 2)
    await drive.expectEverywhere([a, b], {
      'plan.txt': 'of a',
      [copy]: 'copy of a',
      [second]: 'copy of b',
    })
    expect((await a.sync()).conflicts).toEqual([copy, second])
  })

  test('are not created for identical edits, or twice for the same content', async () => {
    const { drive, a, b } = await syncedPair(peer, { equal: 'old', plan: 'old' })
    await drive.put({ plan: 'first' })
    for (const each of [a, b]) each.write({ equal: 'same', plan: 'second' })
    await drive.expectEverywhere([a, b], {
      equal: 'same',
      plan: 'first',
      [a.copyOf('plan')]: 'second',
    })
  })
})

test('a file that was moved aside is not overwritten by its successor after a crash', async () => {
  const { drive, a } = await syncedPair(peer, { plan: 'first' })
  a.move('plan', 'old/plan')
  a.write({ plan: 'second' })
  const onStep = () => vi.spyOn(PairDatabase.prototype, 'write').mockRejectedValue(new Error('off'))
  await expect(a.pass({ onStep })).rejects.toThrow('off')
  vi.restoreAllMocks()
  a.restart()
  a.move('plan', 'new')
  await a.sync()
  expect(await drive.tree()).toMatchObject({ 'old/plan': 'first', new: 'second' })
})

test('a folder is not ignored because of its temporary name', async () => {
  const patterns = { '.dpsignore': 'a/*\n!a/b' }
  const { drive, a, b } = await syncedPair(peer, { ...patterns, 'a/b/file': 'file' })
  a.move('a/b', 'wrapped')
  a.move('wrapped', 'a/b/inner')
  await a.sync()
  // The next scan finds the folder halfway.
  const stopping = new AbortController()
  await expect(
    b.pass({ signal: stopping.signal, onStep: () => stopping.abort() }),
  ).rejects.toThrow()
  expect(fs.readdirSync(b.at('a'))).toEqual([expect.stringContaining('.dps-moving-')])
  await drive.expectEverywhere([a, b], { ...patterns, 'a/b/inner/file': 'file' })
})
