// @module-tag full
/** What a pair asks about, what goes on meanwhile, and what an answer allows. */
import { randomBytes } from 'node:crypto'
import * as fs from 'node:fs'
import { afterEach, beforeAll, describe, expect, test, vi } from 'vitest'
import { DAY_MS, MINUTE_MS } from '../../src/base/index.js'
import { ApiRemote } from '../../src/sync/adapters/index.js'
import { harmOf } from '../../src/sync/engine/harm.js'
import type { MassChange, MassChangeDecision } from '../../src/sync/engine/index.js'
import { changeOf, DecidedChanges, questionOf } from '../../src/sync/engine/question.js'
import { newEntry, type SyncItem, SyncTree } from '../../src/sync/plan/index.js'
import { collect } from '../support/files.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { manyFiles } from '../support/trees.js'
import { ask, type Computer, Drive, expectNoQuestion, syncedPair } from './computer.js'

let peer: LocalPeer
beforeAll(async () => {
  peer = await startPeer('questions')
})
afterEach(() => void vi.restoreAllMocks())

const OLD = manyFiles(25, 'old/')
const prose = (seed: unknown) =>
  `Dear reader, this is the text ${seed} of a long letter.\n`.repeat(9)
const letters = (count: number, seed = '') =>
  Object.fromEntries(Array.from({ length: count }, (_, at) => [`${at}.txt`, prose(seed + at)]))

function decide(question: MassChange, choice: MassChangeDecision['choice']): void {
  vi.spyOn(ApiRemote.prototype, 'decisions').mockResolvedValue([{ ...question, choice }])
}

const removeOld = ({ path }: Drive) =>
  peer.client.namespace.removePath({ path: `${path}/old`, recursive: true })

/** Gives the files times that are an hour apart, from this many days ago on. */
function spread(computer: Computer, paths: string[], days: number): void {
  for (const [at, path] of paths.entries()) {
    const time = new Date(Date.now() - days * DAY_MS + at * 60 * MINUTE_MS)
    fs.utimesSync(computer.at(path), time, time)
  }
}

describe('while a pair awaits confirmation', () => {
  test('everything else syncs in both directions, but the held changes wait indefinitely', async () => {
    const others = { mine: 'one', theirs: 'one', gone: 'one', moved: 'one', 'old/saved': 'saved' }
    const { drive, a, b } = await syncedPair(peer, { ...OLD, ...others })
    fs.mkdirSync(a.at('old/empty'))
    await a.sync()
    await b.sync()
    a.move('old/saved', 'saved')
    a.remove('old')
    const { id } = await ask(a)
    // The new file wants the name of the removed folder.
    a.write({ mine: 'two', new: 'new', old: 'a file' })
    a.move('moved', 'here')
    b.write({ theirs: 'two', added: 'added' })
    b.remove('gone')
    await b.sync()
    a.nowMs += DAY_MS
    a.restart()
    expect(await a.pass()).toMatchObject({ halt: { id }, isSettling: true })
    expect(await ask(a)).toMatchObject({ id, removed: 25, replaced: 0 })
    const rest = {
      mine: 'two',
      theirs: 'two',
      new: 'new',
      added: 'added',
      here: 'one',
      saved: 'saved',
    }
    expect(a.tree()).toEqual({ ...rest, old: 'a file' })
    expect(await drive.tree()).toMatchObject({ ...OLD, ...rest })
    expect((await drive.stat('old/empty')).id).toBeGreaterThan(0)
    await a.answer('apply')
    await expectNoQuestion(a)
    expect(await drive.tree()).toEqual(a.tree())
  })

  test("later ransomware changes are added to the question, but a user's edits are not", async () => {
    const files = letters(30)
    const { drive, a } = await syncedPair(peer, { ...files, photo: Buffer.alloc(600, 1) })
    const encrypt = (at: number) => a.write({ [`${at}.txt`]: randomBytes(400) })
    for (let at = 0; at < 20; at++) encrypt(at)
    const before = await drive.tree()
    await a.sync()
    encrypt(20)
    expect(await ask(a)).toMatchObject({ replaced: 1, synced: 20 })
    a.nowMs += 40 * DAY_MS
    a.restart()
    encrypt(21)
    a.remove('22.txt')
    const edits = { '23.txt': `${prose(23)}P.S.`, '24.txt': 'Another letter.' }
    a.write({ ...edits, photo: Buffer.alloc(600, 1).fill(2, 100) })
    expect(await ask(a)).toMatchObject({ replaced: 3, removed: 1 })
    const kept = ['20.txt', '21.txt', '22.txt', 'photo'].map((name) => [name, before[name]])
    expect(await drive.tree()).toMatchObject({ ...Object.fromEntries(kept), ...edits })
  })

  test('files that were moved and replaced keep their names too', async () => {
    const files = letters(25)
    const { a, b } = await syncedPair(peer, files)
    await a.set({ asks: false })
    for (const name in files) a.move(name, `${name}.locked`)
    await a.sync()
    for (const name in files) a.write({ [`${name}.locked`]: randomBytes(400) })
    await a.sync()
    expect(await ask(b)).toMatchObject({ replaced: 25 })
    expect(b.tree()).toEqual(files)
  })

  test('files that reappear locally and are removed in the drive need confirmation again', async () => {
    const { drive, a } = await syncedPair(peer, OLD)
    a.move('old', '../aside')
    await ask(a)
    a.remove('../aside')
    a.write(OLD)
    await removeOld(drive)
    expect(await ask(a)).toMatchObject({ side: 'local', removed: 25 })
  })

  test('for ignored files, other files still sync', async () => {
    const { drive, a, b } = await syncedPair(peer, { '.dpsignore': 'private', plan: 'one' })
    b.write({ 'private/key': 'secret' })
    await b.sync()
    a.write({ '.dpsignore': '', theirs: 'theirs' })
    await a.sync()
    b.write({ plan: 'two', mine: 'mine' })
    expect((await b.sync()).halt).toMatchObject({ cause: 'unignored' })
    const shared = { '.dpsignore': '', plan: 'two', mine: 'mine', theirs: 'theirs' }
    expect([await drive.tree(), b.tree()]).toEqual([shared, { ...shared, 'private/key': 'secret' }])
  })
})

describe('after a week', () => {
  async function lastMonth() {
    const drive = new Drive(peer)
    const [a, b] = [await drive.computer('a'), await drive.computer('b')]
    a.write(letters(40))
    spread(a, Object.keys(letters(40)), 30)
    await expectNoQuestion(a, b)
    return { drive, a, b }
  }

  test('of ordinary edits, no computer asks for confirmation', async () => {
    const { a, b } = await lastMonth()
    a.write(letters(35, 'new'))
    spread(a, Object.keys(letters(35)), 7)
    a.remove('38.txt', '39.txt')
    await expectNoQuestion(a, b)
    for (const [name, text] of Object.entries(letters(35, 'new')))
      a.write({ [name]: `${text}P.S.` })
    await expectNoQuestion(a, b)
    expect(b.tree()).toEqual(a.tree())
  })

  test('of edits, removing the same files still needs confirmation on each computer', async () => {
    const { a, b } = await lastMonth()
    const edited = letters(35, 'new')
    a.write(edited)
    spread(a, Object.keys(edited), 7)
    await expectNoQuestion(a, b)
    a.remove(...Object.keys(edited))
    expect(await ask(a)).toMatchObject({ removed: 35 })
    await a.answer('apply')
    await expectNoQuestion(a)
    expect(await ask(b)).toMatchObject({ removed: 35 })
  })

  test.each([
    ['in place', ''],
    ['with new names', '.locked'],
  ])('of slow ransomware %s, both computers ask for confirmation', async (_, extension) => {
    const { a, b } = await lastMonth()
    const names = Object.keys(letters(40))
    const encrypt = (some: string[]) => {
      if (extension) a.remove(...some)
      for (const name of some) a.write({ [name + extension]: randomBytes(400) })
    }
    for (const from of [0, 10]) {
      encrypt(names.slice(from, from + 10))
      await expectNoQuestion(a)
      a.nowMs += DAY_MS
    }
    encrypt(names.slice(20, 30))
    spread(
      a,
      names.slice(0, 30).map((name) => name + extension),
      7,
    )
    await ask(a)
    await a.answer('apply')
    await expectNoQuestion(a)
    await ask(b)
    expect(b.tree()).toMatchObject(letters(40))
  })
})

test('encrypted files with new names do not raise the limit, and the question lists them', async () => {
  const files = letters(100)
  const { drive, a } = await syncedPair(peer, files)
  const names = Object.keys(files).slice(0, 70)
  for (const name of names) a.write({ [`${name}.locked`]: randomBytes(400) })
  for (const removed of [names.slice(0, 30), names.slice(30)]) {
    a.remove(...removed)
    a.nowMs += 3_000
    await a.pass()
  }
  expect(await ask(a)).toMatchObject({ removed: 70, synced: 0 })
  expect(a.files.readStatus(a.pair.id).message).toMatch(/; at least \d+ files look encrypted$/)
  expect(await drive.tree()).toMatchObject(files)
})

test('a question about more files than were sampled still says that they look encrypted', async () => {
  const names = Array.from({ length: 1001 }, (_, at) => `${at}.txt`)
  const { a } = await syncedPair(peer, Object.fromEntries(names.map((name) => [name, 'text'])))
  const noise = randomBytes(4000)
  for (const name of names.slice(0, 30)) a.write({ [`${name}.locked`]: noise })
  a.remove(...names)
  expect((await ask(a)).encrypted).toBeGreaterThan(0)
})

test("a file's content reveals what happened to it", () => {
  const [text, noise] = [Buffer.from(prose('ü')), () => randomBytes(600)]
  const zip = (body: Buffer) => Buffer.concat([Buffer.from('PK\x03\x04'), Buffer.alloc(99), body])
  const harms = (before: Buffer, ...afters: (Buffer | string)[]) =>
    afters.map((after) => harmOf(before, Buffer.from(after), true))
  expect(harms(text, `Hello\n${text}`, prose('new'), '')).toEqual(['edited', 'rewritten', 'lost'])
  const ciphertexts = [noise(), noise().toString('base64'), noise().toString('hex')]
  expect(harms(text, ...ciphertexts)).toEqual(['encrypted', 'encrypted', 'encrypted'])
  expect(harms(text, Buffer.concat([text, noise()]))).toEqual(['lost'])
  expect(harms(zip(text), zip(Buffer.from(prose(1))), zip(noise()))).toEqual(['opaque', 'lost'])
})

describe('a decision for all computers', () => {
  test('allows its changes everywhere, and no others', async () => {
    const more = manyFiles(25, 'more/')
    const { drive, a, b } = await syncedPair(peer, { ...OLD, ...more, ...letters(3) })
    a.remove('old')
    a.write({ '0.txt': randomBytes(600 * 1024), '1.txt': '' })
    const question = await ask(a)
    expect(question.places).toContainEqual({
      path: 'old/7',
      isFolder: false,
      removed: 1,
      replaced: 0,
    })
    decide(question, 'apply')
    a.remove('more')
    a.write({ '1.txt': randomBytes(400) })
    expect(await ask(a)).toMatchObject({ removed: 25, replaced: 1 })
    expect(await drive.tree()).toMatchObject({ ...more, '1.txt': prose(1) })
    await expectNoQuestion(b)
    expect(b.tree()).toEqual(await drive.tree())
    expect(b.tree()['old/7']).toBeUndefined()
    await a.answer('apply')
    await expectNoQuestion(a)
    expect(await ask(b)).toMatchObject({ removed: 25, replaced: 1 })
  })

  test('allows nothing that the user has not seen, and does not answer later questions', async () => {
    const { a, b } = await syncedPair(peer, OLD)
    a.move('old', '../aside')
    const first = await ask(a)
    a.move('../aside', 'old')
    await expectNoQuestion(a)
    decide(first, 'apply')
    a.remove('old')
    const second = await ask(a)
    await a.answer('apply')
    await a.sync()
    decide(
      { ...second, places: [{ path: 'tmp', isFolder: true, removed: 25, replaced: 0 }] },
      'apply',
    )
    expect(await ask(b)).toMatchObject({ removed: 25 })
  })

  test.each([
    { path: 'tmp', isFolder: true, removed: 25, replaced: 0 },
    { path: 'old', isFolder: false, removed: 25, replaced: 0 },
  ])('allows nothing else if another device has copied its id: $path', async (place) => {
    const { a } = await syncedPair(peer, OLD)
    a.remove('old')
    decide({ ...(await ask(a)), places: [place] }, 'apply')
    expect(await ask(a)).toMatchObject({ removed: 25 })
  })

  test('no longer applies after an undo', async () => {
    const { drive, a } = await syncedPair(peer, OLD)
    a.remove('old')
    decide(await ask(a), 'apply')
    await expectNoQuestion(a)
    await collect(a.client.versions.undo({ path: drive.path }))
    await drive.expectEverywhere([a], OLD)
    await removeOld(drive)
    expect(await ask(a)).toMatchObject({ side: 'local', removed: 25 })
  })

  test('is needed again for the new paths of files whose folder has moved', async () => {
    const { a } = await syncedPair(peer, { ...OLD, 'old/stays': 'stays' })
    a.remove(...Object.keys(OLD))
    const before = await ask(a)
    a.move('old', 'new')
    const after = await ask(a)
    expect(after.id).not.toBe(before.id)
    decide(after, 'apply')
    await expectNoQuestion(a)
  })

  test('to keep the files is carried out by each computer that asks', async () => {
    const { drive, a, b } = await syncedPair(peer, OLD)
    await removeOld(drive)
    await ask(b)
    decide(await ask(a), 'merge')
    await drive.expectEverywhere([b, a], OLD)
  })

  test('is limited in size, and can cover a removed folder of any size', () => {
    const tree = new SyncTree()
    const add = (parent: SyncItem, name: string, isFolder: boolean) => {
      const item = tree.newItem(isFolder)
      const kind = isFolder ? 'folder' : 'file'
      const entry = newEntry({
        parent,
        name,
        kind,
        content: '',
        cid: undefined,
        sizeBytes: 0,
        mode: 0,
        mtimeMs: 0,
      })
      tree.restore(item, entry, entry)
      tree.setVersion(item, item.key, 5)
      const loss = {
        side: 'local',
        change: changeOf(item, 'local'),
        isSaved: false,
        isAllowed: false,
      } as const
      if (!isFolder) tree.setAsked(item, loss)
      return item
    }
    const top = add(tree.root, 'top', true)
    for (let at = 0; at < 120; at++) {
      const folder = add(top, `${at}`, true)
      for (let file = 0; file < 100; file++) add(folder, `${file}`, false)
    }
    const question = questionOf(tree, 'local', 'id')!
    expect(question.places).toEqual([{ path: 'top', isFolder: true, removed: 12_000, replaced: 0 }])
    expect(question.fingerprints.length).toBeLessThan(161_000)
    const decision = new DecidedChanges({ ...question, choice: 'apply' })
    const covered = (used: number[] = []) =>
      [...tree.asked].filter(
        ([item, loss]) =>
          decision.hasFingerprint(item, loss) && decision.fitsShownCounts(tree, item, loss, used),
      ).length
    expect([covered(), covered([11_000])]).toEqual([12_000, 1000])
    top.version++
    expect(covered()).toBe(9_999)
  })
})
