// @module-tag full
/** A chunk that is gone everywhere costs the files that need it, and not the rest of its extent. */
import { createHash } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { damageOnDisk, openStore } from '../store/level-support.js'
import { all } from '../support/chunk-store-suite.js'
import { CHUNK_BYTES, MIB, randomBytes, sha256 } from '../support/data.js'
import { Files, invite, startMachine, untilStatus } from '../support/household.js'
import { hasLoopDisks, LoopDisk } from '../support/loop-disk.js'
import { jsonLines, type TestNode } from '../support/processes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

const TIMEOUT_MS = 600_000
const PROTECTED = /^The drive can tolerate the loss of 1 disk\n[\s\S]*Health +ok/
/** Under 2+1, a file of this size is exactly one stripe. */
const STRIPE_BYTES = 2 * CHUNK_BYTES
const photos = Array.from({ length: 12 }, (_, at) => randomBytes(STRIPE_BYTES, 100 + at))

/** Imports the photos as one bundle, as `/photos/0` and so on. */
async function importPhotos(node: TestNode, files: Files): Promise<void> {
  const folder = tempDir()
  for (const [at, bytes] of photos.entries()) {
    writeFileSync(join(folder, String(at)), bytes)
    files.acknowledged.set(`/photos/${at}`, sha256(bytes))
  }
  await node.ok(['put', '-r', folder, '/photos'])
}

/** Corrupts one data chunk of a file's first stripe, on the first stopped disk that has one. */
async function corrupt(disks: readonly string[], file: Uint8Array): Promise<void> {
  const digests = [0, CHUNK_BYTES].map((at) =>
    createHash('sha256')
      .update(file.subarray(at, at + CHUNK_BYTES))
      .digest(),
  )
  for (const disk of disks) {
    const store = await openStore(disk)
    const stored = await all(store.listStored({ from: 0, to: store.nextSequence }))
    await store.stop()
    for (const digest of digests) {
      const found = stored.find((each) => digest.equals(each.digest))
      if (found) return damageOnDisk(disk, digest, found.sequence)
    }
  }
  expect.fail('none of the disks has a chunk of the stripe')
}

async function listed(node: TestNode): Promise<string[]> {
  const { stdout } = await node.run(['repair', 'ls', '--json'])
  return jsonLines<{ state: string; path: string }>(stdout).map((it) => `${it.state} ${it.path}`)
}

/** Waits until exactly these files are listed. No other file may be called lost meanwhile. */
async function untilListed(node: TestNode, expected: string[]): Promise<void> {
  const lost = new Set<string>()
  const check = async () => {
    const now = await listed(node)
    for (const line of now) if (line.startsWith('lost')) lost.add(line)
    expect(now).toEqual(expected)
    return true
  }
  await eventually('only the unreadable files are listed', check, { timeoutMs: 120_000 })
  expect([...lost].filter((line) => !expected.includes(line))).toEqual([])
}

const startMember = (name: string) =>
  startMachine(name, { env: { DPS_CLUSTER_REPAIR_AFTER: '20s' } })

async function startCluster(): Promise<[TestNode, TestNode, TestNode]> {
  const [a, b, c] = await Promise.all([startMember('a'), startMember('b'), startMember('c')])
  for (const node of [b, c]) await node.ok(['cluster', 'join', '--full-time', await invite(a)])
  await untilStatus(a, /^The drive can tolerate the loss of 1 machine/)
  return [a, b, c]
}

/** Returns a stopped server whose first photo has a bad sector on a disk other than `b`. */
async function serverWithBadSector() {
  const server = await startMachine('nas', { env: { DPS_STORE_CAPACITY: '64MiB' } })
  const files = new Files()
  const [a, b, c] = [0, 1, 2].map(() => new LoopDisk(500 * MIB)) as [LoopDisk, LoopDisk, LoopDisk]
  await server.ok(['disk', 'protect', a.folder, b.folder, c.folder])
  await untilStatus(server, PROTECTED)
  await importPhotos(server, files)
  await server.stop()
  const stores = [a, c].map(({ folder }) => join(folder, 'member', 'disk'))
  await corrupt(stores, photos[0]!)
  return { server, files, b, c }
}

const except = (files: Files, ...paths: string[]) =>
  [...files.acknowledged.keys()].filter((path) => !paths.includes(path))

describe('readable files regain their redundancy', { timeout: TIMEOUT_MS }, () => {
  const onDisks = test.skipIf(!hasLoopDisks())

  onDisks('after a disk has died and another has a bad sector', async () => {
    const { server, files, b, c } = await serverWithBadSector()
    b.replace()
    await server.start()
    await eventually('the new disk is added', () => server.ok(['disk', 'add', b.folder]))
    // Once the bad sector is known, the old disk is kept, as in the next test.
    await eventually('the old disk is removed', async () => {
      expect((await server.ok(['disk', 'ls'])).stdout).not.toContain('missing')
      return true
    })
    await server.run(['verify', '--repair'])

    await untilListed(server, ['lost /photos/0'])
    const { stdout } = await server.ok(['repair', 'give-up', '--force'])
    expect(stdout).toBe('moved to the trash: /photos/0\n')
    await untilStatus(server, PROTECTED)
    await eventually('only a warning about the trash is left', async () => {
      const { problems } = JSON.parse((await server.ok(['status', '--json'])).stdout).health
      expect(problems).toMatchObject([{ code: 'versions-unreadable' }])
      return true
    })
    await server.ok(['trash', 'empty', '/photos/0', '--force'])
    await untilStatus(server, /Health +ok\n/)
    c.unplug()
    await files.check(server, except(files, '/photos/0'))
  })

  onDisks('while a replaced disk is kept, which can still save the others', async () => {
    const { server, files, b, c } = await serverWithBadSector()
    const { folder } = b
    b.unplug()
    new LoopDisk(500 * MIB, b.mountPoint)
    await server.start()
    await server.run(['verify', '--repair'])
    await eventually('the bad sector is known', async () =>
      (await listed(server)).includes('unavailable /photos/0'),
    )
    await eventually('the new disk is added', () => server.ok(['disk', 'add', folder]))
    await untilListed(server, ['unavailable /photos/0'])

    b.mount(tempDir())
    await server.ok(['disk', 'add', b.folder])
    await untilStatus(server, PROTECTED)
    await eventually('the old disk is in use again', async () => {
      expect((await server.ok(['node', 'ls', '--json'])).stdout).not.toMatch(/draining|retiring/)
      return true
    })
    c.unplug()
    await files.check(server)
  })

  test('and a machine that returns still saves the others', async () => {
    const [a, b, c] = await startCluster()
    const files = new Files()
    await a.ok(['policy', 'apply', '/', '2+1', '--yes'])
    await importPhotos(a, files)
    await a.ok(['rm', '/photos/1', '/photos/2'])
    // The edited video shares the segment of the original, but not its first stripe.
    const video = randomBytes(6 * MIB, 1)
    await a.ok(['put', '-', '/video'], { input: video })
    const client = new ApiClient({ url: a.api, token: a.token })
    cleanUp(() => client.close())
    const data = randomBytes(STRIPE_BYTES, 2)
    const { handle } = await client.edit.openWrite({ client: 'test', path: '/video' })
    await client.edit.writeFile({ handle, ranges: [{ offset: 0, data }] })
    await client.edit.closeFile({ handle })
    files.acknowledged.set('/video', sha256(Buffer.concat([data, video.subarray(data.length)])))

    await Promise.all([a, b, c].map((node) => node.stop()))
    const stores = [a, b].map(({ dataDir }) => join(dataDir, 'disk'))
    for (const file of [photos[0]!, photos[1]!, video]) await corrupt(stores, file)
    await Promise.all([a.start(), b.start()])
    await untilStatus(a, /c is offline/)
    for (const node of [a, b]) await node.run(['verify', '--repair'])
    await eventually('one file is unavailable', async () => {
      const unreadable = (await listed(a)).filter((line) => !line.startsWith('at-risk'))
      expect(unreadable).toEqual(['unavailable /photos/0'])
      return true
    })
    await a.ok(['restore', '/photos/2'])
    await untilListed(a, ['unavailable /photos/0'])
    for (const node of [a, b]) await node.ok(['gc'])

    await c.start()
    await untilStatus(a, /^The drive can tolerate the loss of 1 machine/)
    await a.ok(['restore', '/photos/1'])
    await a.stop()
    await files.check(b)
  })

  test('if one slice is left, and the other chunks are only in a cache', async () => {
    const [a, b, c] = await startCluster()
    const files = new Files()
    await a.ok(['policy', 'apply', '/', '2+1', '--yes'])
    await importPhotos(a, files)
    // It is too large for a bundle, so it gets an extent of its own.
    const video = randomBytes(20 * MIB, 1)
    await a.ok(['put', '-', '/video'], { input: video })
    files.acknowledged.set('/video', sha256(video))
    const [d, e] = await Promise.all([startMember('d'), startMember('e')])
    for (const node of [d, e]) await node.ok(['cluster', 'join', '--full-time', await invite(a)])
    await eventually('all five vote', async () => {
      const { stdout } = await a.ok(['node', 'ls', '--json'])
      return jsonLines<{ role: string }>(stdout).every(({ role }) => role === 'voter')
    })
    await files.check(d)

    await Promise.all([b.stop(), c.stop()])
    await eventually('the files are listed', async () => (await listed(a)).length > 0)
    await untilListed(a, [])
  })

  test('if different full copies are bad on the last holders', async () => {
    const [a, b, c] = await startCluster()
    const files = new Files()
    await importPhotos(a, files)
    await untilListed(a, [])
    await Promise.all([a, b, c].map((node) => node.stop()))
    for (const [at, { dataDir }] of [a, b].entries())
      for (const file of [photos[0]!, photos[at + 1]!]) await corrupt([join(dataDir, 'disk')], file)
    await Promise.all([a.start(), b.start()])
    await eventually('c is removed', () => a.ok(['cluster', 'remove', 'c', '--force']))
    for (const node of [a, b]) await node.run(['verify', '--repair'])

    await untilListed(a, ['lost /photos/0'])
    await a.ok(['repair', 'give-up', '--force'])
    await untilStatus(a, /Health +ok/)
    const { stdout } = await a.ok(['repair', 'status', '--json'])
    expect(JSON.parse(stdout)).toMatchObject({ failuresTolerated: 1, underReplicated: 0 })
    await files.check(b, except(files, '/photos/0'))
  })
})
