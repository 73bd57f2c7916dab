import { expect, test } from 'vitest'
import { cgroupMemory } from '../../src/base/index.js'

const V1 = '/sys/fs/cgroup/memory'
const V2 = '/sys/fs/cgroup'

const memory = (memberships: string, files: Record<string, string>) =>
  cgroupMemory((path) => (path === '/proc/self/cgroup' ? memberships : (files[path] ?? '')))
const freeBytes = (...given: Parameters<typeof memory>) => memory(...given).freeBytes

test('cgroup v1: the page cache counts as free, even in a container that sees only its own group', () => {
  const files = {
    [`${V1}/memory.limit_in_bytes`]: '1000\n',
    [`${V1}/memory.stat`]:
      'rss 1\ntotal_cache 937\ntotal_rss 60\ntotal_rss_huge 20\ntotal_shmem 3\n',
  }
  expect(freeBytes('5:cpu:/\n4:memory:/docker/abc\n0::/\n', files)).toBe(937)
})

test('cgroup v2: the most restrictive group applies, including the memory of all its processes', () => {
  const files = {
    [`${V2}/pod/node/memory.max`]: 'max\n',
    [`${V2}/pod/node/memory.stat`]: 'anon 60\nfile 300\n',
    [`${V2}/pod/memory.max`]: '1000\n',
    [`${V2}/pod/memory.stat`]: 'anon 600\nfile 400\nshmem 50\nanon_thp 200\ninactive_anon 9\n',
  }
  expect(memory('0::/pod/node\n', files)).toEqual({ limitBytes: 1000, freeBytes: 350 })
  expect(freeBytes('0::/pod/node\n', { ...files, [`${V2}/pod/node/memory.high`]: '200' })).toBe(140)
})

test('without a limit or without cgroups, nothing is limited', () => {
  expect(freeBytes('0::/\n', { [`${V2}/memory.max`]: 'max\n' })).toBe(Infinity)
  expect(freeBytes('', {})).toBe(Infinity)
})
