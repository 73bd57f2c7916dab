// @module-tag full
/**
 * A folder, the database of a pair, or the node comes back from a backup. Nothing newer may be
 * overwritten.
 */
import * as fs from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeAll, describe, expect, test, vi } from 'vitest'
import { DAY_MS } from '../../src/base/index.js'
import { Sync } from '../../src/drive/namespace/sync.js'
import { generationOf } from '../../src/metadata/state-machine/index.js'
import { PairDatabase } from '../../src/sync/adapters/index.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { tempDir } from '../support/temp.js'
import { type Computer, syncedPair } from './computer.js'

let peer: LocalPeer
beforeAll(async () => {
  peer = await startPeer('step-back')
})
afterEach(() => void vi.restoreAllMocks())

const OLD = { one: 'old 1', two: 'old 2' }
const NEW = { one: 'new 1', two: 'new 2', added: 'added' }
const REVISION = '.dps-sync/revision'
const RESTORED = { cause: 'restored', part: 'folder' }

/**
 * @returns a function that restores these entries. Like tar, it keeps the times of files to the
 *   second
 */
function backUp(folder: string): (...names: string[]) => void {
  const copy = tempDir()
  fs.cpSync(folder, copy, { recursive: true })
  const secondsOf = (name: string) => Math.floor(fs.statSync(join(folder, name)).mtimeMs / 1000)
  const times = new Map(fs.readdirSync(folder).map((name) => [name, secondsOf(name)]))
  return (...names) => {
    for (const name of names) {
      const [from, to, time] = [join(copy, name), join(folder, name), times.get(name)]
      fs.rmSync(to, { recursive: true })
      if (fs.existsSync(from)) fs.cpSync(from, to, { recursive: true })
      if (time !== undefined) fs.utimesSync(to, time, time)
    }
  }
}

describe('a folder that is restored from a backup', () => {
  async function changedSinceBackup() {
    const { drive, a, b } = await syncedPair(peer, OLD)
    const restore = backUp(a.pair.local)
    b.write(NEW)
    await b.sync()
    await a.sync()
    a.restart()
    return { drive, a, b, restore }
  }

  test.each([
    ['if only a file is missing', [REVISION, 'added'], []],
    ['without .dps-sync, if two files go back', ['one', 'two'], ['one', 'two']],
    ['without .dps-sync, if one file goes back and one is missing', ['one', 'added'], ['one']],
  ] as const)('asks %s, and a merge keeps the newer files', async (_, names, copied) => {
    const { drive, a, b, restore } = await changedSinceBackup()
    restore(...names)
    expect((await a.sync()).halt).toEqual(RESTORED)
    a.restart()
    expect((await a.sync()).halt).toEqual(RESTORED)
    expect(await drive.tree()).toEqual(NEW)
    await a.answer('merge')
    const copies = Object.fromEntries(copied.map((name) => [a.copyOf(name), OLD[name]]))
    await drive.expectEverywhere([a, b], { ...NEW, ...copies })
  })

  test('rolls back all computers if the user confirms', async () => {
    const { drive, a, b, restore } = await changedSinceBackup()
    restore(REVISION, 'one', 'two', 'added')
    await a.sync()
    await a.answer('apply')
    await drive.expectEverywhere([a, b], OLD)
  })

  test('is merged by a pair that never asks', async () => {
    const { drive, a, restore } = await changedSinceBackup()
    await a.set({ asks: false })
    restore(REVISION, 'one', 'added')
    await drive.expectEverywhere([a], { ...NEW, [a.copyOf('one')]: OLD.one })
  })

  test('file by file needs confirmation at the second file, even after many edits', async () => {
    const { drive, a, restore } = await changedSinceBackup()
    for (let edit = 0; edit < 18; edit++) {
      a.write({ two: `edit ${edit}` })
      fs.utimesSync(a.at('two'), 0, 4e9 + edit / 1000)
      await a.sync()
    }
    restore('one')
    expect((await a.sync()).halt).toBeUndefined()
    restore('two')
    expect((await a.sync()).halt).toEqual(RESTORED)
    expect(await drive.tree()).toMatchObject({ one: OLD.one, two: 'edit 17' })
  })

  test('is not assumed if a program rewrites the earlier content', async () => {
    const { drive, a } = await changedSinceBackup()
    a.write(OLD)
    await drive.expectEverywhere([a], { ...NEW, ...OLD })
  })
})

test('a restored database needs confirmation, and after a merge the newer versions keep their names', async () => {
  const { drive, a } = await syncedPair(peer, OLD)
  const restore = backUp(a.files.stateFolder(a.pair.id))
  a.write({ one: 'later' })
  await a.sync()
  await drive.put({ one: 'latest' })
  a.write({ two: NEW.two })
  restore('db')
  expect((await a.sync()).halt).toEqual({ cause: 'restored', part: 'database' })
  await a.answer('merge')
  const copies = { [a.copyOf('one')]: 'later', [a.copyOf('two')]: OLD.two }
  await drive.expectEverywhere([a], { one: 'latest', two: NEW.two, ...copies })
})

test('after the node is restored, the recorded versions decide which content keeps its name', async () => {
  const first = await startPeer('set-back')
  const { drive, a, b } = await syncedPair(first, { plan: 'first', edited: 'first' })
  const stale = await drive.computer('stale')
  // No computer ever sees this version.
  await drive.put({ plan: 'backed up' })
  await first.node.stop()
  const backup = tempDir()
  fs.cpSync(first.dataDir, backup, { recursive: true })
  const start = async (dataDir: string) => {
    drive.peer = await startPeer('set-back', {}, dataDir)
    for (const each of [a, b, stale]) await each.connect(drive.peer)
  }
  const answer = async (computer: Computer) => {
    expect((await computer.sync()).halt).toEqual({ cause: 'set-back' })
    await computer.answer('merge')
  }
  await start(first.dataDir)
  await drive.put({ plan: 'later', edited: 'later' })
  for (const each of [a, b, stale]) await each.sync()
  b.write({ plan: 'latest' })
  fs.utimesSync(b.at('plan'), 1e9, 1e9)
  await b.sync()
  await drive.peer.node.stop()

  await start(backup)
  await answer(a)
  await drive.put({ edited: 'after the restore' })
  // It crashes when it has renamed the older files.
  const onStep = () => vi.spyOn(PairDatabase.prototype, 'write').mockRejectedValue(new Error('off'))
  await expect(a.pass({ onStep })).rejects.toThrow('off')
  vi.restoreAllMocks()
  a.restart()
  await a.sync()
  expect(await drive.tree()).toMatchObject({ plan: 'later' })
  await answer(b)
  await b.sync()
  await answer(stale)
  await drive.expectEverywhere([stale, a, b], {
    plan: 'latest',
    [a.copyOf('plan')]: 'backed up',
    [b.copyOf('plan')]: 'later',
    edited: 'after the restore',
    [a.copyOf('edited')]: 'later',
  })
})

test('a pair whose position has expired asks without assuming a rollback; an idle pair renews its position', async () => {
  const own = await startPeer('forgetting')
  const { drive, a: quiet, b: away } = await syncedPair(own, { plan: 'plan' })
  const positionOf = async ({ database }: Computer) => {
    const store = await PairDatabase.open(database)
    return JSON.parse((await store.get('facts').finally(() => store.close()))!).seen
  }
  await own.client.namespace.mkdir({ path: '/elsewhere' })
  quiet.nowMs += 8 * DAY_MS
  await quiet.sync()
  const { position } = await own.client.sync.checkFolder({ path: drive.path })
  expect((await positionOf(quiet)).index).toBeGreaterThan((await positionOf(away)).index)

  const checkFolder = Sync.prototype.checkFolder
  vi.spyOn(Sync.prototype, 'checkFolder').mockImplementationOnce(async function (
    this: Sync,
    ...given
  ) {
    return { ...(await checkFolder.apply(this, given)), isInPast: false, isForgotten: true }
  })
  expect((await away.sync()).halt).toEqual({ cause: 'long-away' })
  const after = await own.client.sync.checkFolder({ path: drive.path })
  expect(generationOf(after.position!)).toBe(generationOf(position!))
})

test('a file that the drive moves out of reach stays in the local trash, in case of a restore', async () => {
  const { drive, a } = await syncedPair(peer, { '.dpsignore': 'ignored', plan: 'plan' })
  await peer.client.namespace.move({ from: `${drive.path}/plan`, to: `${drive.path}/ignored` })
  await a.sync()
  expect(a.trash()).toEqual(['plan: plan'])
})
