/** A protected disk is known by its identity, wherever it is mounted. */
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { withDiskAt } from '../../src/protected-disks/disk-list.js'

const listOf = (...peerIds: (string | undefined)[]) => ({
  disks: peerIds.map((peerId, at) => ({
    path: `/${at}`,
    peerId,
    number: at + 1,
    capacityBytes: at,
  })),
})

test('disks that move up by one leave the last folder to the missing one', () => {
  const { disks } = withDiskAt(withDiskAt(listOf('a', 'b', 'c'), '/0', 'b'), '/1', 'c')
  expect(disks).toMatchObject([
    { peerId: 'a', path: '/2', capacityBytes: 0 },
    { peerId: 'b', path: '/0', capacityBytes: 1 },
    { peerId: 'c', path: '/1', capacityBytes: 2 },
  ])
})

test('a new entry takes the identity of its member', () => {
  expect(withDiskAt(listOf('a', undefined), '/1', 'b').disks[1]).toMatchObject({
    peerId: 'b',
    number: 2,
  })
})

test('no order of mounting drops a disk, or lists a disk or a folder twice', () => {
  const mount = fc.tuple(fc.constantFrom('/0', '/1', '/2', '/new'), fc.constantFrom(...'abcx'))
  fc.assert(
    fc.property(fc.array(mount), (mounts) => {
      let list: ReturnType<typeof withDiskAt> = listOf('a', 'b', 'c')
      for (const [path, peerId] of mounts) {
        list = withDiskAt(list, path, peerId)
        expect(list.disks.find((disk) => disk.path === path)?.peerId).toBe(peerId)
      }
      const known = [...list.disks, ...(list.displaced ?? [])].map(({ peerId }) => peerId)
      expect(known.sort()).toEqual([...new Set([...'abc', ...mounts.map(([, id]) => id)])].sort())
      expect(new Set(list.disks.map(({ path }) => path)).size).toBe(list.disks.length)
    }),
  )
})
