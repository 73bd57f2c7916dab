// @module-tag full
/** The bytes and requests with which many files leave a vault. */

import { spawnSync } from 'node:child_process'
import {
  chmodSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { scratchPrefix } from '../../src/localfs/index.js'
import { ReadPlan } from '../../src/recovery/read-plan.js'
import { PART_BYTES } from '../../src/vault/format/envelope.js'
import { BlobIndex } from '../../src/vault/repository/blob-index.js'
import { PackReader } from '../../src/vault/repository/pack-reader.js'
import { KIB, MIB, randomBytes, sha256 } from '../support/data.js'
import { startPeer } from '../support/nodes.js'
import { cleanUp, tempDir } from '../support/temp.js'
import { driveTree, manyFiles, writeTree } from '../support/trees.js'
import { Home } from './home.js'
import { Traffic } from './traffic.js'

const ROUNDS = 4
const CHUNK_BYTES = 256 * KIB

/** As in a large vault, where nothing is in the cache any more when it is needed again. */
function withoutCache(): void {
  const { frame, blob } = PackReader.prototype
  for (const [name, read] of Object.entries({ frame, blob })) {
    const spy = vi.spyOn(PackReader.prototype, name as 'blob')
    spy.mockImplementation(function (this: PackReader, ...call) {
      if (call[0].name.startsWith('packs/')) this.clearCache()
      return Reflect.apply(read, this, call)
    })
    cleanUp(() => spy.mockRestore())
  }
}

/**
 * Each snapshot adds small files between the earlier ones, copies of them, and some chunks all over
 * a large file.
 */
async function scattered() {
  const large = randomBytes(80 * CHUNK_BYTES, 1)
  const home = await Home.with({ large })
  let uniqueBytes = large.length
  for (let round = 0; round < ROUNDS; round++) {
    const files: Record<string, Buffer> = { large }
    for (let at = round; at < 80; at += ROUNDS + 1)
      large.set(randomBytes(CHUNK_BYTES, 100 + at), at * CHUNK_BYTES)
    for (let at = 0; at < 25; at++) {
      const bytes = randomBytes(40 * KIB, 1000 * (round + 1) + at)
      for (const folder of ['mail', 'copies']) files[`${folder}/${at}-${round}`] = bytes
      uniqueBytes += bytes.length
    }
    await home.put(files)
    await home.ok('vault run')
  }
  return { home, uniqueBytes, tree: await driveTree(home.peer.client, '') }
}

test('a restore, a recall and a rebuild read scattered and repeated chunks about once, in few requests', async () => {
  const { home, uniqueBytes, tree } = await scattered()
  const packs = home.objects('packs').length
  const traffic = new Traffic()
  withoutCache()
  // A chunk that is alone in its range touches five parts. Each table takes one.
  const expectAboutOnce = (what: string) => {
    expect(traffic.readBytes, what).toBeLessThan(1.1 * uniqueBytes + 2 * packs * PART_BYTES)
    expect(traffic.reads.length, what).toBeLessThan(16 + 3 * packs)
    traffic.reset()
  }
  expect(await home.restore()).toMatchObject({ code: 0, tree })
  expectAboutOnce('restore')

  const next = new Home(await startPeer('next'), home)
  await home.peer.node.stop()
  await next.ok(`vault rebuild ${home.place.location}`)
  // The new cluster reads the tables again.
  traffic.reads.splice(0, packs)
  expectAboutOnce('rebuild')
  expect(await driveTree(next.peer.client, '')).toEqual(tree)
  expect(traffic.reads).toEqual([])
})

test('a few files in a large pack download only their own ranges, in a restore and in cold reads', async () => {
  const files = Array.from(
    { length: 40 },
    (_, at) => [`${at}`, randomBytes(200 * KIB, at)] as const,
  )
  const home = await Home.with(Object.fromEntries(files))
  const traffic = new Traffic()
  await home.cool(files.length)
  expect(traffic.readBytes, 'the read-back').toBeLessThan(9 * MIB)
  expect(traffic.reads.length).toBeLessThan(12)
  await home.ok('gc')

  traffic.reset()
  const { tree } = await home.restore('/files/3 /files/20')
  expect(tree).toEqual({ 'files/3': sha256(files[3]![1]), 'files/20': sha256(files[20]![1]) })
  expect(traffic.readBytes).toBeLessThan(1.5 * MIB)
  traffic.reset()
  expect((await home.run('cat /files/7')).bytes).toEqual(files[7]![1])
  expect(traffic.readBytes).toBeLessThan(MIB / 2)

  traffic.reset()
  await home.ok('policy set cold --replicas 1')
  await home.coldFiles(0)
  expect(traffic.readBytes, 'the recall').toBeLessThan(9 * MIB)
  expect(traffic.reads.length).toBeLessThan(12)
})

test('an interrupted restore gives only complete files their final names, and resumes with the rest', async () => {
  const large = randomBytes(14 * MIB, 1)
  const home = await Home.with({ a: 'early', large, z: 'late' })
  const traffic = new Traffic()
  traffic.beforeRead = (bytes) => {
    if (bytes > MIB && traffic.readBytes > 5 * MIB)
      throw new DpsError('UNAVAILABLE', 'the line is down')
  }
  const to = tempDir()
  const first = await home.restore('', to)
  expect(first.stderr).toContain('the line is down')
  expect(Object.keys(first.tree).sort()).toEqual(['files/a', 'files/large.dps-incomplete'])

  // As after a power cut.
  const unfinished = join(to, 'files/large.dps-incomplete')
  writeFileSync(unfinished, 'wrong', { flag: 'r+' })
  chmodSync(unfinished, 0o400)
  traffic.beforeRead = () => {}
  traffic.reset()
  const { code, tree } = await home.restore('', to)
  expect(code).toBe(0)
  expect(tree).toEqual({ 'files/a': 'early', 'files/large': sha256(large), 'files/z': 'late' })
  expect(traffic.readBytes).toBeLessThan(8 * MIB)
})

test('a repeated restore reads only the tables of new packs, and its cache contains no names', async () => {
  const home = await Home.with({ 'secret-name': randomBytes(2 * MIB, 1) })
  const [temporary, to] = [tempDir(), tempDir()]
  for (const name of ['TMPDIR', 'TEMP']) vi.stubEnv(name, temporary)
  cleanUp(() => void vi.unstubAllEnvs())
  const left = () => readdirSync(temporary).filter((name) => name.includes('dps-scratch-'))
  const traffic = new Traffic()
  traffic.beforeRead = (bytes) => {
    if (bytes > MIB) throw new DpsError('UNAVAILABLE', 'the line is down')
  }
  expect((await home.restore('', to)).stderr).toContain('the line is down')
  expect(left()).toHaveLength(1)
  const kept = join(temporary, left()[0]!)
  for (const name of readdirSync(kept))
    expect(readFileSync(join(kept, name)).includes('secret-name'), name).toBe(false)

  traffic.beforeRead = () => {}
  const before = home.objects('packs').length
  await home.put({ late: 'new' })
  await home.ok('vault run')
  await home.ok(`vault snapshots ${home.place.location}`)
  const tables = vi.spyOn(PackReader.prototype, 'table')
  cleanUp(() => tables.mockRestore())
  const tree = await driveTree(home.peer.client, '')
  expect(await home.restore('', to)).toMatchObject({ code: 0, tree })
  expect(tables).toHaveBeenCalledTimes(home.objects('packs').length - before)
  expect(left()).toEqual([])
})

test('a restore stopped at any moment has less than 18 MiB downloaded but not written', async () => {
  const large = randomBytes(30 * MIB, 1)
  const home = await Home.with({ large })
  const traffic = new Traffic()
  const { read } = ReadPlan.prototype
  const spy = vi.spyOn(ReadPlan.prototype, 'read')
  cleanUp(() => spy.mockRestore())
  let [writtenBytes, aheadBytes] = [0, 0]
  spy.mockImplementationOnce(async function* (this: ReadPlan<unknown>, options) {
    for await (const piece of read.call(this, options)) {
      aheadBytes = Math.max(aheadBytes, traffic.readBytes - writtenBytes)
      yield piece
      writtenBytes += piece.bytes?.length ?? 0
    }
  })
  expect((await home.restore()).tree).toEqual({ 'files/large': sha256(large) })
  expect(aheadBytes).toBeLessThan(18 * MIB)
})

test('a plan keeps only the attributes that are restored, because extended ones may be large', async () => {
  const home = await Home.with({ a: 'one' })
  const spy = vi.spyOn(ReadPlan.prototype, 'add')
  cleanUp(() => spy.mockRestore())
  await home.restore()
  expect(spy.mock.lastCall?.[0]).toHaveProperty('entry.attributes', {
    mode: expect.any(Number),
    mtimeNs: expect.any(BigInt),
  })
})

test('a plan that is too large for memory restores the same files', async () => {
  const files = { ...manyFiles(40, 'a/'), x: 'one', 'x.dps-incomplete': 'two' }
  const home = await Home.with({ ...files, large: randomBytes(8 * CHUNK_BYTES, 1) })
  const { open } = BlobIndex
  const spy = vi.spyOn(BlobIndex, 'open').mockImplementation((path) => open(path, 5 * KIB))
  cleanUp(() => spy.mockRestore())
  const tree = await driveTree(home.peer.client, '')
  expect(await home.restore()).toMatchObject({ code: 0, tree })
})

test.each([
  ['removed', 3, (path: string) => rmSync(path)],
  [
    'replaced',
    3,
    (path: string) => {
      const { size } = statSync(path)
      rmSync(path)
      writeFileSync(path, Buffer.alloc(size))
      utimesSync(path, 1, 1)
    },
  ],
  [
    'overwritten',
    3,
    (path: string) => {
      writeFileSync(path, 'wrong', { flag: 'r+' })
      utimesSync(path, 1, 1)
    },
  ],
  ['touched', 0, (path: string) => utimesSync(path, 1, 1)],
])(
  'a file gets its final name only with the correct content if its partial file is %s in the meantime',
  async (_, code, disturb) => {
    const large = randomBytes(2 * CHUNK_BYTES, 1)
    const home = await Home.with({ a: large, b: large })
    const to = tempDir()
    const { read } = ReadPlan.prototype
    const spy = vi.spyOn(ReadPlan.prototype, 'read')
    cleanUp(() => spy.mockRestore())
    spy.mockImplementationOnce(async function* (this: ReadPlan<unknown>, options) {
      let pieces = 0
      for await (const piece of read.call(this, options)) {
        yield piece
        // Both have their first chunk now. One is closed, and one is open.
        if (++pieces === 2)
          for (const name of 'ab') disturb(join(to, `files/${name}.dps-incomplete`))
      }
    })
    const whole = { 'files/a': sha256(large), 'files/b': sha256(large) }
    const first = await home.restore('', to)
    expect(first.code).toBe(code)
    for (const [path, hash] of Object.entries(whole))
      expect(first.tree[path]).toBe(code === 0 ? hash : undefined)
    expect(await home.restore('', to)).toMatchObject({ code: 0, tree: whole })
  },
)

test('a file whose chunks do not add up to its size is not complete', async () => {
  const home = await Home.with({ small: 'text', large: randomBytes(2 * CHUNK_BYTES, 1) })
  const { add } = ReadPlan.prototype
  const spy = vi.spyOn(ReadPlan.prototype, 'add')
  cleanUp(() => spy.mockRestore())
  for (const wrong of [(size: number) => size + 1, (size: number) => size - 1, () => 0]) {
    spy.mockImplementation(function (this: ReadPlan<unknown>, file, content, options) {
      return add.call(this, file, { ...content, sizeBytes: wrong(content.sizeBytes) }, options)
    })
    expect((await home.restore()).stdout).toContain('2 files incomplete')
  }
})

test('a restore removes its own temporary folders and those left by dead processes', async () => {
  const home = await Home.with({ a: 'text' })
  const [temporary, to] = [tempDir(), tempDir()]
  const [prefix, deadPid] = [await scratchPrefix(), spawnSync(process.execPath, ['-v']).pid]
  const kept = [`${prefix}${process.ppid}-abc123`, `dps-scratch-elsewher-${deadPid}-abc123`]
  for (const name of [...kept, `${prefix}${deadPid}-abc123`])
    mkdirSync(join(temporary, name, 'index'), { recursive: true })
  for (const name of ['TMPDIR', 'TEMP']) vi.stubEnv(name, temporary)
  cleanUp(() => void vi.unstubAllEnvs())
  await home.ok(`vault restore ${home.place.location} --to ${to}`)
  const left = readdirSync(temporary).filter((name) => name.startsWith('dps-scratch-'))
  expect(left.sort()).toEqual(kept.sort())
})

test('files whose names could collide on disk are written sequentially', async () => {
  const home = await Home.with({
    x: 'one',
    'x.dps-incomplete': 'two',
    'y.dps-incomplete/z': 'three',
    y: '',
  })
  expect(await home.restore()).toMatchObject({
    code: 0,
    tree: await driveTree(home.peer.client, ''),
  })
})

test("a restore doesn't mistake another program's partial file for its own", async () => {
  const home = await Home.with({ x: 'one' })
  const to = tempDir()
  writeTree(to, { 'files/x.incomplete': 'mine' })
  expect((await home.restore('', to)).code).toBe(0)
  expect(readFileSync(join(to, 'files/x.incomplete'), 'utf8')).toBe('mine')
})
