// @module-tag full
/** Inode numbers that need 64 bits, as on NTFS, or that change with each mount. */
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { afterEach, beforeAll, expect, test, vi } from 'vitest'
import { diskStatOf } from '../../src/sync/adapters/disk-stat.js'
import { FolderDisk } from '../../src/sync/adapters/index.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { tempDir } from '../support/temp.js'
import { writeTree } from '../support/trees.js'
import { Drive } from './computer.js'

const OFFSET = 2n ** 63n

/**
 * Stands in for NTFS by adding `OFFSET` to all ids. As plain numbers, thousands of neighbours are
 * then equal.
 */
function useLargeIds(): void {
  for (const name of ['statSync', 'lstatSync', 'fstatSync'] as const) {
    const stat = fs[name] as (...args: unknown[]) => fs.Stats | fs.BigIntStats | undefined
    const shifted = (...args: unknown[]) => {
      const stats = stat(...args)
      if (stats === undefined) return undefined
      const id = BigInt(stats.ino) + OFFSET
      const ino = typeof stats.ino === 'bigint' ? BigInt.asIntN(64, id) : Number(id)
      return Object.assign(stats, { ino })
    }
    vi.spyOn(fs, name).mockImplementation(shifted as never)
  }
  syncBuiltinESMExports()
}

let peer: LocalPeer
beforeAll(async () => {
  peer = await startPeer('inodes')
})
afterEach(() => {
  vi.restoreAllMocks()
  syncBuiltinESMExports()
})

test('large ids are exact, and times match a plain stat', () => {
  const root = tempDir()
  writeTree(root, { new: '', old: '' })
  fs.utimesSync(`${root}/old`, new Date(-1234567), new Date(-1234567))
  const plain = ['new', 'old', ''].map((name) => diskStatOf(fs.statSync(`${root}/${name}`)))
  useLargeIds()
  const disk = new FolderDisk(root)
  expect(['new', 'old', ''].map((name) => disk.stat(name))).toEqual(
    plain.map((stat) => ({ ...stat, inode: BigInt(stat.inode) + OFFSET })),
  )
})

test('upgrading from the rounded ids of 0.2.0 rereads no files, and moves are recognised', async () => {
  useLargeIds()
  const drive = new Drive(peer)
  const a = await drive.computer('a')
  a.write({ 'x/1': 'one', 'x/2': 'two', 'y/1': 'six' })
  const rounding = [a.disk.stat.bind(a.disk), a.disk.open.bind(a.disk)] as const
  const rounded = <T extends { inode: unknown } | undefined>(stat: T) =>
    stat && { ...stat, inode: Number(stat.inode) }
  vi.spyOn(a.disk, 'stat').mockImplementation((path) => rounded(rounding[0](path)))
  vi.spyOn(a.disk, 'open').mockImplementation((path) => {
    const file = rounding[1](path)
    return { ...file, stat: () => rounded(file.stat()) }
  })
  await a.sync()
  await a.sync()
  for (const method of [a.disk.stat, a.disk.open]) vi.mocked(method).mockRestore()
  const open = vi.spyOn(a.disk, 'open')
  a.restart()
  expect(await a.sync()).toMatchObject({ changes: 0, problems: [] })
  expect(open.mock.calls.filter(([path]) => !path.startsWith('.dps-sync'))).toEqual([])
  const { id } = await drive.stat('x')
  a.restart()
  a.move('x', 'z')
  expect(await a.sync()).toMatchObject({ changes: 1 })
  expect((await drive.stat('z')).id).toBe(id)
})

test('folders of the same age that swap inode numbers are not treated as moved', async () => {
  const a = await new Drive(peer).computer('a')
  a.write({ 'x/1': 'one', 'y/2': 'two' })
  const stat = a.disk.stat.bind(a.disk)
  let inodes: Record<string, number> = { x: 1, y: 2 }
  vi.spyOn(a.disk, 'stat').mockImplementation((path) =>
    path in inodes ? { ...stat(path)!, inode: inodes[path]!, birthtimeMs: 1e12 } : stat(path),
  )
  await a.sync()
  inodes = { x: 2, y: 1 }
  expect(await a.sync()).toMatchObject({ changes: 0, problems: [] })
})
