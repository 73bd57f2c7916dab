// @module-tag full
/** A pair on a real exFAT. */
import { readdirSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, describe, expect, test } from 'vitest'
import { MIB, randomBytes } from '../support/data.js'
import { canMountExfat, exfatDisk } from '../support/exfat.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { manyFiles } from '../support/trees.js'
import { syncedPair } from './computer.js'

describe.skipIf(!canMountExfat())('on exFAT', () => {
  let peer: LocalPeer
  beforeAll(async () => {
    peer = await startPeer('exfat')
  })

  async function start(tree: Record<string, string | Buffer>) {
    const { drive, a } = await syncedPair(peer, tree)
    const disk = exfatDisk()
    const stick = await drive.computer('stick', { local: join(disk.path, 'docs') })
    return { drive, a, stick, disk }
  }

  test('a file moved into an older trash folder does not count as written there', async () => {
    const { drive, stick } = await start({ first: 'old', second: 'old' })
    await stick.sync()
    await drive.put({ first: 'new' })
    await stick.pass()
    const trash = stick.at('.dps-sync/trash')
    utimesSync(join(trash, readdirSync(trash)[0]!), 1e9, 1e9)
    await drive.put({ second: 'new' })
    expect((await stick.pass()).problems).toEqual([])
    expect(stick.trash()).toEqual(['first: old', 'second: old'])
  })

  test('files it cannot store are reported with the reason, and stay in the drive', async () => {
    const { drive, a, stick } = await start({ Readme: 'older' })
    a.write({
      README: 'newer',
      link: '-> Readme',
      'a:b': 'colon',
      'what?/in': 'in',
      'large?': randomBytes(MIB, 1),
    })
    await a.sync()
    await stick.sync()
    stick.restart()
    const { problems } = await stick.sync()
    expect(problems.map(({ path, reason }) => `${path}: ${reason}`).sort()).toMatchInlineSnapshot(`
      [
        "README: this file system can't distinguish its name from "Readme"",
        "a:b: the name is not allowed on this system: the file system does not allow the character :",
        "large?: the name is not allowed on this system: the file system does not allow the character ?",
        "link: symlinks can't be created in this folder",
        "what?: the name is not allowed on this system: the file system does not allow the character ?",
      ]
    `)
    expect([stick.tree(), await drive.tree()]).toEqual([{ Readme: 'older' }, a.tree()])
  })

  test('a case-only rename works on either side', async () => {
    const { drive, a, stick } = await start({ 'folder/file': 'text' })
    await stick.sync()
    const { id } = await drive.stat('folder/file')
    a.move('folder/file', 'folder/FILE')
    a.move('folder', 'Folder')
    await drive.expectEverywhere([a, stick], { 'Folder/FILE': 'text' })
    stick.move('Folder/FILE', 'Folder/File')
    stick.move('Folder', 'FOLDER')
    await drive.expectEverywhere([stick, a], { 'FOLDER/File': 'text' })
    expect((await drive.stat('FOLDER/File')).id).toBe(id)
  })

  test('new inode numbers after a remount cause no changes, and neither do modes or rounded times', async () => {
    const files = {
      ...manyFiles(3, 'x/', 'x'),
      ...manyFiles(3, 'y/', 'y'),
      ...manyFiles(3, 'x/z/', 'z'),
      'empty 1': '',
      'empty 2': '',
    }
    const { drive, a, stick, disk } = await start(files)
    const before = await drive.stat('')
    await stick.sync()
    for (const isRestarted of [false, true]) {
      disk.unmount()
      expect((await stick.sync()).halt).toEqual({ cause: 'marker-missing' })
      disk.mount()
      // exfat-fuse numbers the files in the order in which they are used.
      for (const path of Object.keys(files).sort(() => (isRestarted ? 1 : -1)))
        stick.disk.stat(path)
      if (isRestarted) stick.restart()
      expect(await stick.sync()).toMatchObject({ halt: undefined, changes: 0, problems: [] })
    }
    expect(await drive.stat('')).toEqual(before)
    stick.write({ 'y/1': 'edited' })
    await drive.expectEverywhere([stick, a], { ...files, 'y/1': 'edited' })
    expect((await drive.stat('y/1')).mode & 0o111).toBe(0)
  })
})
