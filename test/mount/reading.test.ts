import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ContentReader } from '../../src/mount/content-reader.js'
import { FolderListing, folderLoader } from '../../src/mount/folder-listing.js'
import { MountJournal } from '../../src/mount/journal.js'
import { SPAN_BYTES, SpanCache } from '../../src/mount/span-cache.js'
import { Tree } from '../../src/mount/tree.js'
import { randomBytes } from '../support/data.js'
import { tempDir } from '../support/temp.js'

function linkTo(client: object) {
  return { call: async (work: (...args: unknown[]) => unknown) => await work(client, {}) } as never
}

test('mount: a sequentially read file is requested once, and does not evict other files from the cache', async () => {
  const bytes = randomBytes(100 * SPAN_BYTES + 5, 1)
  let requestedBytes = 0
  async function* piecesOf(from: number, to: number) {
    for (let at = from; at < to; at += 50_000) yield bytes.slice(at, Math.min(to, at + 50_000))
  }
  const download = (_: string, { offset, length }: { offset: number; length: number }) => {
    requestedBytes += length
    return { body: piecesOf(offset, offset + length) }
  }
  const cache = new SpanCache(30 * SPAN_BYTES)
  const reader = new ContentReader(linkTo({ download }), cache)
  const small = { cid: 'small', sizeBytes: 2 * SPAN_BYTES }
  const part = await reader.read(small, SPAN_BYTES - 3, 60_000, { next: 0, ahead: 1 })
  expect(Buffer.concat(part).equals(bytes.subarray(SPAN_BYTES - 3, SPAN_BYTES + 59_997))).toBe(true)

  requestedBytes = 0
  const large = { cid: 'large', sizeBytes: bytes.length }
  const position = { next: 0, ahead: 1 }
  const parts = []
  for (let at = 0; at < bytes.length; at += SPAN_BYTES) {
    parts.push(...(await reader.read(large, at, SPAN_BYTES, position)))
  }
  expect(Buffer.concat(parts).equals(bytes)).toBe(true)
  expect(requestedBytes).toBe(bytes.length)
  expect(cache.has('small', 0)).toBe(true)
})

const ENTRY = {
  kind: 'file',
  mode: 0o644,
  uid: 0,
  gid: 0,
  sizeBytes: 0,
  mtimeNs: 0n,
  ctimeNs: 0n,
  version: 1,
  cid: '',
  target: '',
  userAttributes: [],
}

/** A folder whose files are named by their numbers, from 1 on. */
function folderOf(count: number) {
  const limits = new Set<number>()
  async function* listPath({ after, limit }: { after: string; limit: number }) {
    limits.add(limit)
    const length = Math.min(limit, count - Number(after))
    const entryAt = (i: number) => Object.assign({ name: `${Number(after) + i + 1}` }, ENTRY)
    yield { entries: Array.from({ length }, (_, i) => entryAt(i)) }
  }
  const tree = new Tree({
    path: '/',
    height: 0,
    isStrict: false,
    link: linkTo({ namespace: { listPath } }),
    root: { ...ENTRY, kind: 'directory' } as never,
    journal: new MountJournal(join(tempDir(), 'journal'), false),
  })
  /** Reads the folder as the kernel does for `ls -l`. */
  const list = async (onName: (name: string) => void) => {
    const folder = tree.inodes.root
    const listing = new FolderListing({ tree, folder, load: folderLoader(tree, folder) })
    for (let offset = 2; ; ) {
      const answer = await listing.read(offset, 128 * 1024, true)
      if (answer.length === 0) return
      for (const entry of answer) onName(entry.toString('utf8', 152, 152 + entry.readUInt32LE(144)))
      offset = answer.at(-1)!.readUInt32LE(136)
    }
  }
  return { tree, limits, list }
}

test('mount: a folder of a million entries is listed in pages, with a limited number of inodes', {
  tags: 'slow',
}, async () => {
  const { tree, limits, list } = folderOf(1_000_000)
  let inOrder = 0
  let all = 0
  await list((name) => {
    if (name === `${++all}`) inOrder++
  })
  expect([all, inOrder]).toEqual([1_000_000, 1_000_000])
  expect([...limits]).toEqual([2000])
  expect(tree.inodes.size).toBe(200_000)
})

test('mount: no name is listed twice if a new file fills the last page', async () => {
  const { tree, list } = folderOf(1999)
  const inode = tree.inodes.put(tree.inodes.root, '0', { ...ENTRY, version: 0 } as never)
  inode.edited = {} as never
  const names: string[] = []
  await list((name) => expect(names.push(name)).toBeLessThanOrEqual(2000))
  expect(names.length).toBe(2000)
})
