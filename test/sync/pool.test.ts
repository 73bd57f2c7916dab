// @module-tag full
/** A pair whose folder spans several disks. */
import { execFileSync } from 'node:child_process'
import * as fs from 'node:fs'
import { dirname, join } from 'node:path'
import { beforeAll, describe, expect, test, vi } from 'vitest'
import { openFiles } from '../../src/localfs/index.js'
import { MIB, randomBytes } from '../support/data.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { canMountPool, mergerfsPool } from '../support/pool.js'
import { cleanUp, tempDir } from '../support/temp.js'
import { manyFiles, writeTree } from '../support/trees.js'
import { ask, type ComputerOptions, Drive, expectNoQuestion, systemError } from './computer.js'

const FIRST = manyFiles(12, 'photos/a', 'a')
const SECOND = { ...manyFiles(2, 'photos/b', 'b'), 'second/file': 'only on the second disk' }
const RESTORED = { cause: 'restored', part: 'folder' }

let peer: LocalPeer
beforeAll(async () => {
  peer = await startPeer('pool')
})

describe('on a simulated pool', () => {
  async function start(settings: ComputerOptions = {}) {
    const drive = new Drive(peer)
    const nas = await drive.computer('nas', settings)
    const layout = { ...nas.disk.layout(), blocks: 2000 }
    vi.spyOn(nas.disk, 'layout').mockImplementation(() => ({ ...layout }))
    const unreadable = new Set<string>()
    const names = nas.disk.names.bind(nas.disk)
    vi.spyOn(nas.disk, 'names').mockImplementation((path) => {
      if (unreadable.has(path)) throw systemError('EIO', 'i/o error')
      return names(path)
    })
    nas.write({ ...FIRST, '.dpsignore': 'secret\n', secret: 'secret', 'second/in/file': 'file' })
    for (const name of ['empty', 'lost+found']) fs.mkdirSync(nas.at(name))
    await expectNoQuestion(nas)
    const loseDisk = (...paths: string[]) => {
      layout.blocks /= 2
      nas.remove(...paths)
    }
    return { drive, nas, layout, unreadable, loseDisk }
  }

  test.each([
    { answer: 'merge', kept: 'a 0' },
    { answer: 'apply', kept: 'outdated' },
  ] as const)('asks about an unknown older copy on a new disk: $answer', async (each) => {
    const { drive, nas, layout } = await start()
    nas.write({ 'photos/a0': 'a 0' })
    await nas.sync()
    const setBack = (path: string) => {
      nas.write({ [path]: 'outdated' })
      fs.utimesSync(nas.at(path), 1000, 1000)
    }
    layout.blocks *= 2
    setBack('photos/a0')
    expect((await nas.sync()).halt).toEqual(RESTORED)
    await nas.answer(each.answer)
    await expectNoQuestion(nas)
    expect((await drive.tree())['photos/a0']).toBe(each.kept)
    // While the disks stay the same, an older file is the user's choice.
    setBack('second/in/file')
    await expectNoQuestion(nas)
  })

  test.each([
    { direction: 'upload-only', keepsRemoved: true, choice: undefined, isStopped: false },
    { direction: 'upload-only', keepsRemoved: true, choice: undefined, isStopped: true },
    { direction: 'upload-only', keepsRemoved: false, choice: 'merge', isStopped: false },
    { direction: 'two-way', keepsRemoved: false, choice: 'apply', isStopped: true },
  ] as const)('asks before uploading files that a lost .dpsignore ignored: %o', async (each) => {
    const { choice, isStopped, ...settings } = each
    const { drive, nas, loseDisk } = await start(settings)
    loseDisk('.dpsignore')
    if (isStopped) nas.restart()
    if (choice) {
      await ask(nas)
      await nas.answer(choice)
    }
    expect((await nas.sync()).halt).toMatchObject({ cause: 'unignored', examples: ['secret'] })
    expect(await drive.tree()).not.toHaveProperty('secret')
    await nas.answer('apply')
    await expectNoQuestion(nas)
    expect(await drive.tree()).toHaveProperty('secret')
  })

  test('asks before uploading files ignored by a .dpsignore that was lost with the marker', async () => {
    const { drive, nas, loseDisk } = await start({ direction: 'upload-only' })
    loseDisk('.dpsignore', '.dps-sync')
    nas.restart()
    expect((await nas.sync()).halt).toEqual({ cause: 'marker-missing' })
    await nas.answer('merge')
    expect((await nas.sync()).halt).toMatchObject({ cause: 'unignored', examples: ['secret'] })
    expect(await drive.tree()).not.toHaveProperty('secret')
  })

  test('asks about files that turn out to be missing once their folder can be read', async () => {
    const { nas, unreadable, loseDisk } = await start()
    unreadable.add('second')
    loseDisk('second/in/file')
    await nas.sync()
    unreadable.clear()
    nas.hint('second')
    await nas.pass({ isFull: false })
    expect(await ask(nas)).toMatchObject({ removed: 1, hasDiskChanged: true })
  })

  test('an unreadable folder with no synced files needs no confirmation', async () => {
    const { nas, unreadable, loseDisk } = await start()
    unreadable.add('lost+found')
    loseDisk()
    expect(await nas.sync()).toMatchObject({ halt: undefined, retryInMs: undefined })
    nas.remove('photos/a0')
    await expectNoQuestion(nas)
  })

  test.each(['apply', 'merge'] as const)('asks about an empty folder: %s', async (choice) => {
    const { drive, nas, loseDisk } = await start()
    loseDisk('empty')
    expect(await ask(nas)).toMatchObject({ examples: ['empty'], hasDiskChanged: true })
    await drive.stat('empty')
    await nas.answer(choice)
    await expectNoQuestion(nas)
    const isInDrive = await drive.stat('empty').then(Boolean, () => false)
    expect([isInDrive, fs.existsSync(nas.at('empty'))]).toEqual(Array(2).fill(choice === 'merge'))
    nas.remove('photos/a0')
    await expectNoQuestion(nas)
  })
})

describe.skipIf(!canMountPool())('on mergerfs', () => {
  async function start(
    options: Parameters<typeof mergerfsPool>[0] = {},
    { second = SECOND, ...settings }: ComputerOptions & { second?: Record<string, string> } = {},
  ) {
    const { path, disks, setBranches } = mergerfsPool(options)
    writeTree(join(disks[0].path, 'home'), FIRST)
    const drive = new Drive(peer)
    const nas = await drive.computer('nas', { local: join(path, 'home'), ...settings })
    writeTree(join(disks[1].path, 'home'), second)
    await expectNoQuestion(nas)
    return { drive, nas, disk: disks[1], disks, setBranches }
  }

  test.each([
    { when: 'while sync runs', sharesDisk: false, isStopped: false, asks: true },
    { when: 'while sync is stopped', sharesDisk: false, isStopped: true, asks: true },
    { when: 'and the size stays', sharesDisk: true, isStopped: false, asks: true },
    { when: 'under --no-ask', sharesDisk: false, isStopped: false, asks: false },
  ])('a disk drops out $when: the pair asks until it returns', async (each) => {
    const { drive, nas, disk } = await start(each, { asks: each.asks })
    fs.mkdirSync(join(disk.path, 'home/empty'))
    await nas.sync()
    const before = await drive.stat('')
    disk.unmount()
    if (each.isStopped) nas.restart()
    expect(await ask(nas)).toMatchObject({ removed: 4, hasDiskChanged: true })
    nas.restart()
    expect(await ask(nas)).toMatchObject({ removed: 4, hasDiskChanged: true })
    expect(nas.files.readStatus(nas.pair.id).message).toContain('a disk may be missing')
    disk.mount()
    // No event tells of it.
    expect(await nas.pass({ isFull: false })).toMatchObject({ halt: undefined, changes: 0 })
    expect(await nas.sync()).toMatchObject({ halt: undefined, changes: 0, pending: 0 })
    expect(await drive.stat('')).toEqual(before)
    nas.remove('photos/a0')
    await expectNoQuestion(nas)
  })

  test('the pair asks if a disk that was mounted inside a branch is missing', async () => {
    const { nas, disk } = await start()
    const inner = join(disk.path, 'home/inner')
    fs.mkdirSync(inner)
    execFileSync('mount', ['-t', 'tmpfs', 'dps', inner])
    writeTree(inner, { file: 'on the inner disk' })
    await expectNoQuestion(nas)
    execFileSync('umount', ['--lazy', inner])
    expect(await ask(nas)).toMatchObject({ examples: ['inner/file'], hasDiskChanged: true })
  })

  test.for(['absolute', 'relative'])(
    'the pair asks if an overlayfs is missing a lower disk with a path that is %s',
    async (form, { skip }) => {
      skip(!fs.readFileSync('/proc/filesystems', 'utf8').includes('overlay'), 'needs overlayfs')
      const { disks } = mergerfsPool()
      const cwd = dirname(disks[0].path)
      writeTree(cwd, { '1/home/first': '1', '2/home/second': '2' })
      for (const name of ['upper', 'work', 'merged']) fs.mkdirSync(join(cwd, name))
      const layers = form === 'absolute' ? disks.map(({ path }) => path).join(':') : '1:2'
      const options = `lowerdir=${layers},upperdir=upper,workdir=work`
      const mount = () =>
        execFileSync('mount', ['-t', 'overlay', '-o', options, 'dps', 'merged'], { cwd })
      mount()
      const nas = await new Drive(peer).computer('nas', { local: join(cwd, 'merged/home') })
      await expectNoQuestion(nas)
      execFileSync('umount', ['--lazy', 'merged'], { cwd })
      disks[1].unmount()
      mount()
      expect(await ask(nas)).toMatchObject({ examples: ['second'], hasDiskChanged: true })
    },
  )

  test('the pair asks even if the folder was recreated in place of the disk', async () => {
    const { nas, disk } = await start()
    disk.unmount()
    fs.mkdirSync(join(disk.path, 'home'))
    expect(await ask(nas)).toMatchObject({ removed: 3 })
  })

  test.each([
    ['apply', FIRST],
    ['merge', { ...FIRST, ...SECOND }],
  ] as const)('after the answer %s, removals are handled normally again', async (choice, tree) => {
    const { drive, nas, disk } = await start()
    fs.mkdirSync(join(disk.path, 'home/empty'))
    await nas.sync()
    disk.unmount()
    await ask(nas)
    await nas.answer(choice)
    await nas.sync()
    expect(fs.existsSync(nas.at('empty'))).toBe(choice === 'merge')
    fs.rmSync(nas.at('empty'), { recursive: true, force: true })
    await drive.expectEverywhere([nas], tree)
    nas.remove('photos/a0')
    await expectNoQuestion(nas)
  })

  test.each([
    { when: 'at once', isHiddenFirst: false, asks: true },
    { when: 'after a change of the order', isHiddenFirst: true, asks: true },
    { when: 'under --no-ask', isHiddenFirst: false, asks: false },
  ])('an old copy on a returning disk hides an edit $when: both are kept', async (each) => {
    const { drive, nas, disk, disks, setBranches } = await start({}, { asks: each.asks })
    disk.unmount()
    await ask(nas)
    await nas.answer('merge')
    await nas.sync()
    nas.write({ 'second/file': 'edited' })
    await nas.sync()
    disk.mount()
    if (each.isHiddenFirst) await expectNoQuestion(nas)
    setBranches(disks.toReversed())
    if (each.asks) {
      expect((await nas.sync()).halt).toEqual(RESTORED)
      nas.restart()
      expect((await nas.sync()).halt).toEqual(RESTORED)
      await nas.answer('merge')
    }
    await expectNoQuestion(nas)
    expect(await drive.tree()).toMatchObject({
      'second/file': 'edited',
      [nas.copyOf('second/file')]: SECOND['second/file'],
    })
    expect(nas.tree()).toEqual(await drive.tree())
  })

  test('files ignored by the .dpsignore on a lost disk are not uploaded', async () => {
    const { drive, nas, disk } = await start({}, { second: { '.dpsignore': 'secret\n' } })
    nas.write({ 'photos/secret': 'secret' })
    await nas.sync()
    const before = await drive.tree()
    disk.unmount()
    await ask(nas)
    await nas.answer('merge')
    await expectNoQuestion(nas)
    expect(await drive.tree()).toEqual(before)
  })

  test('a disk without synced files leaves and joins without confirmation', async () => {
    const { nas, disk } = await start({}, { second: { 'Thumbs.db': '' } })
    disk.unmount()
    await expectNoQuestion(nas)
    nas.remove('photos/a0')
    await expectNoQuestion(nas)
    disk.mount()
    nas.remove('photos/a1')
    await expectNoQuestion(nas)
  })

  test('files are downloaded, replaced, moved and removed when rename fails with EXDEV', async () => {
    const second = {
      'x/edited': 'old',
      'x/removed': 'old',
      'x/moved': 'm',
      'x/folder/in/file': 'f',
    }
    const { drive, nas } = await start({}, { second })
    expect(() => fs.renameSync(nas.at('x/moved'), nas.at('photos/moved'))).toThrow('EXDEV')
    fs.chmodSync(nas.at('x/moved'), 0o640)
    fs.chownSync(nas.at('x/moved'), 1234, 1234)
    const laptop = await drive.computer('laptop')
    await laptop.sync()
    laptop.write({ 'x/edited': 'new', 'x/large': randomBytes(3 * MIB, 1), 'x/link': '-> edited' })
    laptop.remove('x/removed')
    laptop.move('x/moved', 'photos/moved')
    laptop.move('x/folder', 'photos/folder')
    await laptop.sync()
    const before = await drive.stat('')
    await drive.expectEverywhere([nas, laptop], laptop.tree())
    expect(await drive.stat('')).toEqual(before)
    expect(nas.trash()).toEqual(['x/edited: old', 'x/removed: old'])
    expect(fs.statSync(nas.at('photos/moved'))).toMatchObject({ uid: 1234, mode: 0o100640 })
  })

  test('a file that is open for writing is not moved by copying', async () => {
    const { nas } = await start()
    const fd = fs.openSync(nas.at('second/file'), 'a')
    cleanUp(() => fs.closeSync(fd))
    expect(() => nas.disk.rename('second', '.dps-sync/second')).toThrow('open for writing')
    expect(nas.tree()).toEqual({ ...FIRST, ...SECOND })
  })

  test('an open file is recognised by an inode number that Node.js reports as negative', () => {
    const { path } = mergerfsPool()
    const files = manyFiles(40, '')
    writeTree(path, files)
    const inodeOf = (name: string) => fs.statSync(join(path, name), { bigint: true }).ino
    const name = Object.keys(files).find((each) => BigInt.asIntN(64, inodeOf(each)) < 0n)!
    const fd = fs.openSync(join(path, name), 'r')
    cleanUp(() => fs.closeSync(fd))
    expect(openFiles()(name, inodeOf(name))).toBe(true)
  })

  test('a shrinking tmpfs and a disappearing mount point in it need no confirmation', async () => {
    const local = tempDir()
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=400M', 'dps', local])
    cleanUp(() => void execFileSync('umount', ['--lazy', local]))
    const drive = new Drive(peer)
    const nas = await drive.computer('nas', { local })
    nas.write({ 'below/covered': 'covered', removed: 'removed' })
    await nas.sync()
    execFileSync('mount', ['-t', 'tmpfs', 'dps', nas.at('below')])
    nas.write({ 'below/foreign': 'foreign' })
    await nas.sync()
    execFileSync('umount', [nas.at('below')])
    execFileSync('mount', ['-o', 'remount,size=100M', local])
    nas.remove('removed')
    await drive.expectEverywhere([nas], { 'below/covered': 'covered' })
  })
})
