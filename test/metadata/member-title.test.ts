import { expect, test } from 'vitest'
import { memberTitles, type NodeRecord } from '../../src/metadata/index.js'

const recordsWith = (state: string) =>
  [
    { peerId: 'h', name: 'nas', state },
    { peerId: 'a', name: 'nas-disk1', machine: 'h', diskPath: '/a' },
    { peerId: 'b', name: 'nas-disk2', machine: 'h', diskPath: '/b' },
  ] as NodeRecord[]

test('members are called by their machine and disk, without a path for limited users', () => {
  const records = recordsWith('online')
  expect(memberTitles(records, ['a', 'x'])).toEqual(['the disk /a on nas', 'x'])
  expect(memberTitles(records, ['a'], { hidesPaths: true })).toEqual(['a disk on nas'])
  expect(memberTitles(records, ['a', 'b'], { hidesPaths: true })).toEqual(['2 disks on nas'])
  expect(memberTitles(records, ['a', 'h'])).toEqual(['nas'])
  expect(memberTitles(recordsWith('offline'), ['a', 'b'])).toEqual(['nas'])
})
