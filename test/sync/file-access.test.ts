// @module-tag full
/** Who may use the files that sync writes. Other owners need root. */
import * as fs from 'node:fs'
import { join } from 'node:path'
import { getAttributeSync, listAttributesSync, setAttributeSync } from '@napi-rs/xattr'
import { beforeAll, describe, expect, test, vi } from 'vitest'
import { copyAccess } from '../../src/sync/adapters/file-access.js'
import { FolderDisk } from '../../src/sync/adapters/index.js'
import { MIB, randomBytes } from '../support/data.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { tempDir } from '../support/temp.js'
import { contentOf } from '../support/trees.js'
import { syncedPair, systemError } from './computer.js'

const ACL = 'system.posix_acl_access'
/**
 * In the format of Linux: the owner may read and write, the user 4321 may read, the group and
 * others nothing.
 */
const ONE_READER = Buffer.from(
  '02000000 01000600ffffffff 02000400e1100000 04000000ffffffff 10000400ffffffff 20000000ffffffff'.replaceAll(
    ' ',
    '',
  ),
  'hex',
)

function accessOf(path: string) {
  const { uid, gid, mode } = fs.lstatSync(path)
  const attributes = listAttributesSync(path).map((name) => [name, getAttributeSync(path, name)])
  return { uid, gid, mode: mode & 0o7777, ...Object.fromEntries(attributes) }
}

describe.runIf(process.platform === 'linux' && process.getuid?.() === 0)('as root', () => {
  let peer: LocalPeer
  beforeAll(async () => {
    peer = await startPeer('access')
  })

  test('a replaced file keeps its owner, group, mode, attributes and ACL, and is private until then', async () => {
    const old = { small: 'old', large: 'old', conflict: 'old', link: '-> old' }
    const { drive, a, b } = await syncedPair(peer, old)
    const names = Object.keys(old)
    for (const name of names) fs.lchownSync(b.at(name), 1234, 5678)
    for (const path of ['small', 'large', 'conflict'].map((name) => b.at(name))) {
      setAttributeSync(path, 'user.tag', Buffer.of(0, 255))
      setAttributeSync(path, ACL, ONE_READER)
    }
    const before = names.map((name) => accessOf(b.at(name)))
    expect(before[0]).toMatchObject({ mode: 0o640, [ACL]: ONE_READER })
    const large = randomBytes(MIB, 1)
    const changes = { small: 'new', large, conflict: 'new', link: '-> new' }
    a.remove('link')
    a.write(changes)
    await a.sync()
    b.write({ conflict: 'own' })
    const modes: number[] = []
    vi.spyOn(b.disk, 'write').mockImplementation(async (path, ...rest) => {
      await FolderDisk.prototype.write.call(b.disk, path, ...rest)
      if (path.includes('incoming')) modes.push(b.disk.stat(path)!.mode)
    })
    await b.sync()
    expect(modes).toEqual([0o600, 0o600, 0o600])
    const tree = { ...changes, large: contentOf(large), [b.copyOf('conflict')]: 'own' }
    await drive.expectEverywhere([b], tree)
    expect(names.map((name) => accessOf(b.at(name)))).toEqual(before)
  })

  test('a private file stays private after a restart between the rename and the download of a conflict', async () => {
    const { a, b } = await syncedPair(peer, { saved: 'old', unsaved: 'old' })
    a.write({ saved: 'new', unsaved: 'new' })
    await a.sync()
    b.write({ saved: 'own', unsaved: 'own' })
    for (const name of ['saved', 'unsaved']) fs.chmodSync(b.at(name), 0o600)
    // As after a crash before the database had this rename.
    b.move('unsaved', b.copyOf('unsaved'))
    const write = vi.spyOn(b.disk, 'write').mockImplementation(async (path, ...rest) => {
      if (path.includes('incoming')) throw systemError('EIO', 'i/o error')
      await FolderDisk.prototype.write.call(b.disk, path, ...rest)
    })
    await b.sync()
    expect(b.tree()).not.toHaveProperty('saved')
    write.mockRestore()
    b.restart()
    await b.sync()
    expect(b.tree()).toMatchObject({ saved: 'new' })
    for (const name of Object.keys(b.tree())) expect(accessOf(b.at(name)).mode, name).toBe(0o600)
  })

  test('a new private file does not inherit read access from an old conflict copy of the same name', async () => {
    const { a, b } = await syncedPair(peer, {})
    b.write({ [b.copyOf('key')]: 'old' })
    a.write({ key: 'new' })
    fs.chmodSync(a.at('key'), 0o600)
    await a.sync()
    await b.sync()
    expect(accessOf(b.at('key')).mode).toBe(0o600)
  })

  test('new content gets neither the setuid bit nor an ACL that the old file did not have', async () => {
    const { a, b } = await syncedPair(peer, { tool: 'old' })
    setAttributeSync(b.at('.dps-sync/incoming'), 'system.posix_acl_default', ONE_READER)
    fs.chmodSync(b.at('tool'), 0o4640)
    a.write({ tool: 'new' })
    await a.sync()
    await b.sync()
    const access = { uid: 0, gid: 0, mode: 0o640 }
    expect([b.tree(), accessOf(b.at('tool'))]).toEqual([{ tool: 'new' }, access])
  })

  test('new entries belong to the owner of their folder', async () => {
    const { a, b } = await syncedPair(peer, {})
    fs.chownSync(b.pair.local, 1234, 5678)
    a.write({ 'in/file': 'new', link: '-> in' })
    await a.sync()
    await b.sync()
    for (const name of ['in', 'in/file', 'link'])
      expect(accessOf(b.at(name)), name).toMatchObject({ uid: 1234, gid: 5678 })
  })

  test("a user who can't preserve the group doesn't grant its permissions to another group", () => {
    const folder = tempDir()
    const [old, incoming] = [join(folder, 'old'), join(folder, 'new')]
    for (const path of [old, incoming]) fs.writeFileSync(path, '', { mode: 0o600 })
    fs.chownSync(old, 1234, 5678)
    for (const path of [folder, incoming]) fs.chownSync(path, 1234, 100)
    // It loads the library, which the other user may not be able to read.
    copyAccess(old, old, 0o640)
    process.seteuid!(1234)
    try {
      expect(() => copyAccess(old, incoming, 0o640)).toThrow("can't preserve its group 5678")
      expect(accessOf(incoming).mode).toBe(0o600)
      copyAccess(old, incoming, 0o644)
      expect(accessOf(incoming).mode).toBe(0o644)
    } finally {
      process.seteuid!(0)
    }
  })
})
