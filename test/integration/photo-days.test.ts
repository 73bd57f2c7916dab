// @module-tag full
/** The capture times of whole folders, which a node reads in the background. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Level } from 'level'
import { expect, test } from 'vitest'
import { jpegTakenAt, motionPhoto, photo } from '../support/photos.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'

const ask = (node: TestNode, target: string, init: RequestInit = {}, token = node.token) =>
  fetch(`${node.api}/v1/${target}`, { ...init, headers: { authorization: `Bearer ${token}` } })

async function timesIn(node: TestNode, query: string, token = node.token) {
  const response = await ask(node, `capture-times?${query}`, {}, token)
  expect(response.status).toBe(200)
  const { times, next } = (await response.json()) as {
    times: Record<string, string>
    next?: string
  }
  return { times: Object.values(times).sort(), next }
}

async function putFolder(node: TestNode, path: string, files: Record<string, Uint8Array>) {
  const folder = tempDir()
  for (const [name, bytes] of Object.entries(files)) writeFileSync(join(folder, name), bytes)
  await node.ok(['put', '-r', folder, path])
}

/** Waits until the indexer has nothing left to do. */
async function indexed(node: TestNode): Promise<void> {
  await eventually('the capture times are indexed', async () =>
    /capture-times\s+idle/.test((await node.ok(['diag', 'workers'])).stdout),
  )
}

/** Stops the node, and opens its cache. */
async function withCache<T>(node: TestNode, use: (cache: Level) => Promise<T>): Promise<T> {
  await node.stop()
  const meta = new Level(join(node.dataDir, 'meta'))
  try {
    return await use(meta.sublevel('thumbnails') as unknown as Level)
  } finally {
    await meta.close()
  }
}

const takenIn = (year: number) => jpegTakenAt(`${year}`)
const cachedYears = async (cache: Level) =>
  (await cache.values({ lt: '~' }).all()).map((time) => time.slice(0, 4)).sort()

test('motion photos and videos get their capture date', async () => {
  const node = await spawnNode()
  await putFolder(node, '/Camera', {
    'motion.heic': motionPhoto(),
    'clip.mp4': photo('phones/android.mp4'),
  })
  const { times } = await timesIn(node, 'path=/Camera/motion.heic&path=/Camera/clip.mp4')
  expect(times).toEqual(['2021-07-04T10:00:00', '2021-07-05T06:30:00Z'])
})

test('times are cached without a request, and a restart scans only what has changed', async () => {
  const node = await spawnNode()
  await putFolder(node, '/Old', {
    'a.jpg': takenIn(2001),
    'b.part': takenIn(2002),
    'c.txt': takenIn(2009),
  })
  await indexed(node)
  await node.ok(['mv', '/Old/b.part', '/Old/b.jpg'])
  await indexed(node)
  await withCache(node, async (cache) => {
    expect(await cachedYears(cache)).toEqual(['2001', '2002'])
    // If the old files were visited again, their records would return.
    await cache.clear({ lt: '~' })
  })
  // The command runs without the node, which therefore misses this change.
  await putFolder(node, '/Old/2003.07', { 'd.jpg': takenIn(2003) })
  await node.start()
  await indexed(node)
  expect(await withCache(node, cachedYears)).toEqual(['2003'])
})

test('after an update from 0.3.0, files without a date are indexed again', async () => {
  const node = await spawnNode()
  await putFolder(node, '/Old', { 'a.jpg': photo('dates/xmp.jpg') })
  await indexed(node)
  await withCache(node, async (cache) => {
    const [key] = await cache.keys({ lt: '~' }).all()
    await cache.put(key!, '-')
    const { generation: _, ...position } = JSON.parse((await cache.get('~indexed'))!)
    await cache.put('~indexed', JSON.stringify(position))
  })
  await node.start()
  await indexed(node)
  expect(await withCache(node, cachedYears)).toEqual(['2021'])
})

test('the first EXIF block is used, not that of an embedded picture', async () => {
  const node = await spawnNode()
  const own = takenIn(2024)
  const otherOrder = Buffer.from(own.includes('Exif\0\0II') ? 'Exif\0\0MM\0*' : 'Exif\0\0II*\0')
  await putFolder(node, '/Camera', { 'a.jpg': Buffer.concat([own, otherOrder]) })
  expect((await timesIn(node, 'folder=/Camera')).times).toEqual(['2024-03-02T00:10:00'])
})

test('a folder is returned in pages of 10,000 entries', async () => {
  const node = await spawnNode()
  const others = Array.from({ length: 9_999 }, (_, index) => [`m${index}.txt`, new Uint8Array()])
  await putFolder(node, '/Camera', {
    'a.jpg': takenIn(2001),
    ...Object.fromEntries(others),
    'z.jpg': takenIn(2002),
  })
  await indexed(node)
  const first = await timesIn(node, 'folder=/Camera')
  expect(first).toEqual({ times: ['2001-03-02T00:10:00'], next: 'm9998.txt' })
  const second = await timesIn(node, `folder=/Camera&after=${first.next}`)
  expect(second).toEqual({ times: ['2002-03-02T00:10:00'], next: undefined })
})

test('a restricted user gets no times for folders outside their own', async () => {
  const node = await spawnNode()
  await putFolder(node, '/home', { 'parent.jpg': takenIn(2001) })
  await putFolder(node, '/home/kid', { 'own.jpg': takenIn(2002) })
  await indexed(node)
  const { token } = JSON.parse(
    (await node.ok(['token', 'create', '--path', '/home/kid', '--json'])).stdout,
  )
  expect((await timesIn(node, 'folder=/home/kid', token)).times).toEqual(['2002-03-02T00:10:00'])
  for (const query of [
    'folder=/home',
    'folder=/home/parent.jpg',
    'folder=/home/kid/..',
    'folder=/home/kid&folder=/home',
    'folder=/home/kid&path=/home/parent.jpg',
  ]) {
    expect(
      await (await ask(node, `capture-times?${query}`, {}, token)).text(),
      query,
    ).not.toContain('2001-')
  }
})
