// @module-tag full
/**
 * Sync gives up no local bytes on metadata alone, and takes nothing for gone that it only could not
 * see.
 */

import * as fs from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeAll, describe, expect, test, vi } from 'vitest'
import { DAY_MS, DpsError, HOUR_MS } from '../../src/base/index.js'
import { ApiClient } from '../../src/client/index.js'
import { parseCid } from '../../src/content/index.js'
import { NodeReports } from '../../src/metadata/cluster/reports.js'
import { ApiRemote, FolderDisk } from '../../src/sync/adapters/index.js'
import type { DiskStat } from '../../src/sync/engine/index.js'
import { lastVolume } from '../store/level-support.js'
import { KIB, MIB, randomBytes } from '../support/data.js'
import { collect } from '../support/files.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { cleanUp } from '../support/temp.js'
import { contentOf, localTree } from '../support/trees.js'
import { type Computer, Drive, syncedPair, systemError } from './computer.js'

let peer: LocalPeer
beforeAll(async () => {
  peer = await startPeer('last-copy')
})
afterEach(() => void vi.restoreAllMocks())

/** Changes a file as bit rot does: `stat` shows nothing of it. */
function changeSilently(computer: Computer, path: string, content: string | Buffer): void {
  const real = new FolderDisk(computer.pair.local)
  const before = real.stat(path)!
  computer.write({ [path]: content })
  const hidden = <T extends DiskStat | undefined>(stat: T) =>
    stat?.inode === before.inode ? before : stat
  vi.spyOn(computer.disk, 'stat').mockImplementation((each) => hidden(real.stat(each)))
  vi.spyOn(computer.disk, 'open').mockImplementation((each) => {
    const file = real.open(each)
    return { ...file, stat: () => hidden(file.stat()) }
  })
}

function rescuedOf(computer: Computer): string[] {
  return Object.values(localTree(computer.at('.dps-sync/rescued')))
}

const refuse = () => {
  throw new DpsError('UNAVAILABLE', 'its holder does not answer')
}

describe('a drive with corrupt chunks', () => {
  const [large, small] = [randomBytes(MIB, 1), randomBytes(60 * KIB, 2)]
  const FILES = { 'old/large': contentOf(large), 'old/small': contentOf(small) }

  /** A computer that has synced both files, and a node that has not noticed their damage yet. */
  async function damaged(from: 'sync' | 'put') {
    const drive = new Drive(await startPeer('damaged'))
    const { dataDir } = drive.peer
    const a = await drive.computer('a')
    const files = { 'old/large': large, 'old/small': small }
    if (from === 'sync') a.write(files)
    else await drive.put(files)
    await a.sync()
    await drive.peer.node.stop()
    const chunks = lastVolume(join(dataDir, 'disk'))
    for (const path of fs.readdirSync(chunks).map((name) => join(chunks, name))) {
      const bytes = fs.readFileSync(path)
      for (const at of [large, small].map((each) => bytes.indexOf(each.subarray(9000, 9032))))
        if (at >= 0) bytes[at]! ^= 1
      fs.writeFileSync(path, bytes)
    }
    drive.peer = await startPeer('damaged', {}, dataDir)
    await a.connect(drive.peer)
    const { client } = drive.peer
    const lost = async () => {
      const pages = await collect(client.sync.listLostFiles({ path: drive.path }))
      return pages.flatMap(({ files }) => files.filter(({ version }) => version > 0))
    }
    const notice = () => collect(client.content.verify({}))
    return { drive, a, notice, lost }
  }

  test('is repaired before an unselected copy is removed, even if the corruption was undetected', async () => {
    const { drive, a } = await damaged('sync')
    await a.set({ except: ['old'] })
    const steps: string[] = []
    await a.pass({ onStep: ({ action, path }) => path === 'old/large' && steps.push(action) })
    expect([steps, a.tree(), await drive.tree()]).toEqual([['repair', 'evict'], {}, FILES])
  })

  test('is repaired by a pair that may upload, and a download-only pair keeps its copies', async () => {
    const { drive, a, notice, lost } = await damaged('put')
    await notice()
    expect(await collect(a.client.sync.listLostFiles({ path: '/elsewhere' }))).toEqual([])
    await a.set({ direction: 'download-only', except: ['old'] })
    const reason = expect.stringContaining('the drive has lost this file')
    expect(await a.sync()).toMatchObject({ changes: 0, problems: [{ reason }, { reason }] })
    await a.set({ direction: 'two-way', except: [] })
    await drive.expectEverywhere([a], FILES)
    expect(await lost()).toEqual([])
  })

  test('lists lost files in the trash only to users with access to their original location', async () => {
    const { drive, notice } = await damaged('put')
    const { client, node } = drive.peer
    await notice()
    for (const name of ['old/small', 'old'])
      await client.namespace.removePath({ path: `${drive.path}/${name}`, recursive: true })
    await client.namespace.move({ from: drive.path, to: '/given' })
    const lostFor = async (paths: string[]) => {
      const { secret: token } = await client.access.createToken({ paths, showPast: true })
      const limited = new ApiClient({ url: node.api.url, token })
      cleanUp(() => limited.close())
      const pages = await collect(limited.sync.listLostFiles({ path: '/given' }))
      return pages.flatMap(({ files }) => files)
    }
    expect(await lostFor(['/given', drive.path])).toHaveLength(2)
    expect(await lostFor(['/given'])).toEqual([])
  })

  test('permanently leaves the last copy of a removed or replaced file on the computer', async () => {
    const { drive, a, notice } = await damaged('sync')
    await notice()
    await drive.put({ 'old/small': 'replaced' })
    await drive.peer.client.namespace.removePath({ path: `${drive.path}/old`, recursive: true })
    expect((await a.sync()).problems).toHaveLength(2)
    a.nowMs += 40 * DAY_MS
    await a.sync()
    expect([a.tree(), rescuedOf(a)]).toEqual([{}, Object.values(FILES)])
    a.remove('.dps-sync/rescued')
    await drive.expectEverywhere([a], {})
  })
})

test('an unselected file is kept and reported while the drive cannot read it', async () => {
  const { a } = await syncedPair(peer, { 'old/photo': 'photo' })
  await a.set({ except: ['old'] })
  const hashFile = vi.spyOn(a.client.sync, 'hashFile').mockImplementation(refuse)
  expect(await a.sync()).toMatchObject({ changes: 0, problems: [{ path: 'old/photo' }] })
  hashFile.mockRestore()
  a.nowMs += HOUR_MS
  expect([(await a.sync()).problems, a.tree()]).toEqual([[], {}])
})

test('a repaired file is not reported as lost because of an outdated report', async () => {
  const { drive } = await syncedPair(peer, { 'old/photo': 'repaired photo' })
  const { entry } = await peer.client.namespace.statPath({ path: `${drive.path}/old/photo` })
  const { of } = NodeReports.prototype
  let lost = [parseCid(entry!.cid).bytes]
  vi.spyOn(NodeReports.prototype, 'of').mockImplementation(function (this: NodeReports, peerId) {
    const report = of.call(this, peerId)
    return report && { ...report, lost }
  })
  vi.spyOn(NodeReports.prototype, 'recheckLosses').mockImplementation(async () => {
    lost = []
  })
  const file = { path: entry!.path, id: entry!.id, version: entry!.version }
  expect(await collect(peer.client.sync.hashFile(file))).toHaveLength(1)
})

describe('local bytes that have changed silently', () => {
  test('are not evicted, and do not replace those in the drive', async () => {
    const { drive, a } = await syncedPair(peer, { 'old/plan': 'before' })
    changeSilently(a, 'old/plan', 'after!')
    await a.set({ except: ['old'] })
    expect((await a.sync()).problems).toMatchObject([{ path: 'old/plan' }])
    expect([a.tree(), await drive.tree()]).toEqual([
      { 'old/plan': 'after!' },
      { 'old/plan': 'before' },
    ])
  })

  test.each(['removed', 'replaced'])('are not %s', async (how) => {
    const { drive, a, b } = await syncedPair(peer, { plan: 'before' })
    changeSilently(a, 'plan', 'after!')
    if (how === 'removed') b.remove('plan')
    else b.write({ plan: 'theirs' })
    const kept =
      how === 'removed' ? { plan: 'after!' } : { plan: 'theirs', [a.copyOf('plan')]: 'after!' }
    await drive.expectEverywhere([b, a], kept)
  })

  test.each([KIB, MIB])('are not used to repair a lost file of %i bytes', async (sizeBytes) => {
    const { drive, a } = await syncedPair(peer, { photo: randomBytes(sizeBytes, 3) })
    const before = await drive.stat('photo')
    vi.spyOn(ApiRemote.prototype, 'lost').mockResolvedValue([{ ...before, content: undefined }])
    const rotten = randomBytes(sizeBytes, 4)
    changeSilently(a, 'photo', rotten)
    await a.sync()
    expect([(await drive.stat('photo')).cid, a.tree()[a.copyOf('photo')]]).toEqual([
      before.cid,
      contentOf(rotten),
    ])
  })
})

test('a file truncated by a crash replaces nothing, unlike one emptied by the user', async () => {
  const drive = new Drive(peer)
  const [a, b] = [await drive.computer('a'), await drive.computer('b')]
  a.write({ exact: 'exact', rounded: 'rounded', log: 'log' })
  fs.utimesSync(a.at('exact'), 1_000, 1_000)
  fs.utimesSync(a.at('rounded'), 1_000.5, 1_000.5)
  fs.utimesSync(a.at('log'), 1_000, 1_000)
  // The disk of `b` stores whole seconds.
  const write = b.disk.write.bind(b.disk)
  vi.spyOn(b.disk, 'write').mockImplementation((path, pieces, { mode, mtimeMs }) =>
    write(path, pieces, { mode, mtimeMs: mtimeMs - (mtimeMs % 1_000) }),
  )
  for (const each of [a, b]) await each.sync()
  b.write({ exact: '', rounded: '', log: '' })
  for (const name of ['exact', 'rounded']) fs.utimesSync(b.at(name), 1_000, 1_000)
  await drive.expectEverywhere([b, a], {
    exact: 'exact',
    rounded: 'rounded',
    log: '',
    [b.copyOf('exact')]: '',
    [b.copyOf('rounded')]: '',
  })
})

describe.each(['upload-only', 'download-only'] as const)('%s with keepsRemoved', (direction) => {
  test('keeps both files if a name is reused, and one if the file has only grown', async () => {
    const drive = new Drive(peer)
    const a = await drive.computer('a', { direction, keepsRemoved: true })
    const isUpload = direction === 'upload-only'
    const [first, second] = [
      { '1.jpg': 'wedding', log: 'one' },
      { '1.jpg': 'the garden', log: 'one, two' },
    ]
    for (const files of [first, second]) {
      if (isUpload) a.write(files)
      else await drive.put(files)
      await a.sync()
    }
    expect(isUpload ? await drive.tree() : a.tree()).toEqual({
      ...second,
      [a.copyOf('1', '.jpg')]: 'wedding',
    })
  })
})

describe('an open file', () => {
  test.runIf(process.platform === 'linux')('is kept until its writer closes it', async () => {
    const written = { both: '1', 'old/evicted': '2', removed: '3', replaced: '4' }
    const { drive, a, b } = await syncedPair(peer, { ...written, read: '5' })
    const writers = Object.keys(written).map((path) => fs.openSync(a.at(path), 'a'))
    const reader = fs.openSync(a.at('read'), 'r')
    const theirs = { both: 'theirs', replaced: 'theirs', read: 'theirs' }
    b.write(theirs)
    b.remove('removed')
    await b.sync()
    a.write({ both: 'own' })
    await a.set({ except: ['old'] })
    const reason = 'a program has it open for writing'
    expect((await a.sync()).problems).toMatchObject(writers.map(() => ({ reason })))
    expect(a.tree()).toEqual({ ...written, both: 'own', read: 'theirs' })
    for (const fd of writers) fs.writeSync(fd, ' late')
    for (const fd of [...writers, reader]) fs.closeSync(fd)
    await a.sync()
    expect(await drive.tree()).toEqual({
      ...theirs,
      'old/evicted': '2 late',
      removed: '3 late',
      [a.copyOf('both')]: 'own late',
      [a.copyOf('replaced')]: '4 late',
    })
  })

  test('that the system did not report is rescued from the trash after a write', async () => {
    const { drive, a } = await syncedPair(peer, { log: 'one' })
    await drive.put({ log: 'theirs' })
    await a.sync()
    const minute = a.at(`.dps-sync/trash/${fs.readdirSync(a.at('.dps-sync/trash'))[0]}`)
    fs.appendFileSync(join(minute, 'log'), ', two')
    // Another file arrives there after the write.
    const arrivedSeconds = fs.statSync(join(minute, 'log')).mtimeMs / 1000 + 30
    fs.utimesSync(minute, arrivedSeconds, arrivedSeconds)
    a.nowMs += 40 * DAY_MS
    expect([(await a.sync()).problems.length, rescuedOf(a)]).toEqual([1, ['one, two']])
  })
})

test('nothing in the local trash expires while the drive is unresponsive or the pair is stopped', async () => {
  const { drive, a } = await syncedPair(peer, { plan: 'old' })
  await drive.put({ plan: 'new' })
  await a.sync()
  a.nowMs += 40 * DAY_MS
  const listLostFiles = vi.spyOn(a.client.sync, 'listLostFiles').mockImplementation(refuse)
  await expect(a.sync()).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  listLostFiles.mockRestore()
  await peer.client.namespace.removePath({ path: drive.path, recursive: true })
  expect([(await a.sync()).halt, a.trash()]).toEqual([{ cause: 'folder-missing' }, ['plan: old']])
})

describe('a file is not treated as deleted', () => {
  const FILES = { 'in/one': 'one', 'in/two': 'two' }
  function failing(): string[] {
    throw systemError('EIO', 'i/o error')
  }

  test.each<[string, 'names' | 'stat', string, () => unknown]>([
    ['its folder cannot be listed', 'names', 'in', failing],
    ['a listing leaves it out', 'names', 'in', () => ['two']],
    ['stat fails', 'stat', 'in/one', failing],
    ['stat does not find what is listed', 'stat', 'in/one', () => undefined],
  ])('if %s', async (_, method, at, answer) => {
    const { drive, a } = await syncedPair(peer, FILES)
    const real = new FolderDisk(a.pair.local)
    vi.spyOn(a.disk, method).mockImplementation(
      (path) => (path === at ? answer() : real[method](path)) as never,
    )
    await a.sync()
    expect(await drive.tree()).toEqual(FILES)
    vi.restoreAllMocks()
    await drive.expectEverywhere([a], FILES)
  })

  test.each(['is back without an event', 'fails'])(
    'if its folder appears empty once, and then %s',
    async (then) => {
      const { drive, a } = await syncedPair(peer, FILES)
      a.remove('in/one', 'in/two')
      await a.pass()
      if (then === 'fails')
        vi.spyOn(a.disk, 'names').mockImplementation((path) =>
          path === 'in' ? failing() : fs.readdirSync(a.at(path)),
        )
      else a.write(FILES)
      a.nowMs += HOUR_MS
      await a.pass({ isFull: false })
      expect(await drive.tree()).toEqual(FILES)
    },
  )

  test('if a bind mount hides it', async () => {
    const { drive, a } = await syncedPair(peer, FILES)
    vi.spyOn(a.disk, 'mountPoints').mockReturnValue(new Set(['in']))
    a.remove('in/one', 'in/two')
    const problems = expect.arrayContaining([
      { path: 'in', reason: expect.stringMatching(/mount point.*ignore it/) },
    ])
    expect([(await a.sync()).problems, await drive.tree()]).toEqual([problems, FILES])
  })

  test('if the drive rejects a listing', async () => {
    const { drive, a } = await syncedPair(peer, FILES)
    await drive.put({ 'in/three': 'three' })
    vi.spyOn(a.client.namespace, 'listPath').mockImplementation(refuse)
    await expect(a.sync()).rejects.toMatchObject({ code: 'UNAVAILABLE' })
    expect(a.tree()).toEqual(FILES)
  })

  test('if the computer has lost permission to see it', async () => {
    const { drive, a } = await syncedPair(peer, { ...FILES, hidden: 'hidden' })
    const paths = [`${drive.path}/in`]
    const { secret } = await peer.client.access.createToken({
      role: 'writer',
      paths,
    })
    await drive.put({ 'in/three': 'three' })
    await a.connect(peer, secret)
    await expect(a.sync()).rejects.toMatchObject({ code: 'PERMISSION_DENIED' })
    expect(a.tree()).toEqual({ ...FILES, hidden: 'hidden' })
  })
})
