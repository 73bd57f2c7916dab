// @module-tag full
/** No change from elsewhere uploads what a computer has ignored, unless its user agrees. */
import * as fs from 'node:fs'
import { beforeAll, expect, test } from 'vitest'
import { PathFilter } from '../../src/sync/engine/filter.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { type Computer, Drive, foldingDisk, syncedPair } from './computer.js'

let peer: LocalPeer
beforeAll(async () => {
  peer = await startPeer('ignore-rules')
})

const PATTERNS = '/work/*.key\nbuild/\n'
const SECRET = 'work/[my] (1).key'

/** `b` has an ignored file. */
async function withSecret() {
  const pair = await syncedPair(peer, { '.dpsignore': PATTERNS, 'work/plan': 'plan' })
  pair.b.write({ [SECRET]: 'secret' })
  const isUploaded = async () => Object.values(await pair.drive.tree()).includes('secret')
  return { ...pair, isUploaded }
}

async function dryRun(computer: Computer) {
  const uploads: string[] = []
  const { halt } = await computer.pass({
    isDryRun: true,
    onStep: ({ side, path }) => side === 'remote' && uploads.push(path),
  })
  return { halt, uploads }
}

test.each<[string, (a: Computer, b: Computer) => void, string?]>([
  ['an edit', (a) => a.write({ '.dpsignore': 'build/\n' })],
  ['a negation', (a) => a.write({ '.dpsignore': `${PATTERNS}!*.key\n` })],
  ['a removal', (a) => a.remove('.dpsignore')],
  ['a move of the patterns', (a) => a.move('.dpsignore', 'work/.dpsignore')],
  ['a move of the folder', (a) => a.move('work', 'job'), SECRET.replace('work', 'job')],
  ['a file with the same name', (a) => a.write({ '.dpsignore': '', [SECRET]: 'theirs' })],
  [
    'a conflict',
    (a, b) => {
      a.write({ '.dpsignore': 'build/\n' })
      b.write({ '.dpsignore': `${PATTERNS}*.key\n!public.key\n`, 'build/out': 'out' })
    },
  ],
])(
  'after %s, the pair asks for confirmation as its dry run predicted',
  async (_, change, path = SECRET) => {
    const { a, b, isUploaded } = await withSecret()
    change(a, b)
    await a.sync()
    const halt = { cause: 'unignored', examples: [path] }
    const uploads = expect.arrayContaining([expect.stringContaining('[my]')])
    expect(await dryRun(b)).toMatchObject({ halt, uploads })
    expect(await b.sync()).toMatchObject({ halt })

    await b.answer('merge')
    expect([(await b.sync()).halt, await isUploaded()]).toEqual([undefined, false])

    await b.set({ ignore: [], asks: false })
    fs.rmSync(b.database, { recursive: true })
    expect([await b.sync(), await isUploaded()]).toMatchObject([{ halt }, false])
    await b.answer('apply')
    expect([(await b.sync()).halt, await isUploaded()]).toEqual([undefined, true])
  },
)

test('a synced file that was moved to an ignored folder and edited there is not uploaded without asking', async () => {
  const { a, b, isUploaded } = await withSecret()
  b.remove(SECRET)
  a.write({ '.dpsignore': '' })
  await a.sync()
  b.move('work', 'build')
  b.write({ 'build/plan': 'secret' })
  expect((await b.sync()).halt).toMatchObject({ cause: 'unignored', examples: ['build'] })
  expect(await isUploaded()).toBe(false)
})

test('a confirmation covers only the patterns it was asked about, including files added later', async () => {
  const { a, b } = await withSecret()
  a.remove('.dpsignore')
  for (const each of [a, b]) await each.sync()
  await b.answer('apply')
  b.write({ 'build/out': 'out' })
  expect((await b.sync()).halt).toMatchObject({ examples: ['build'], patterns: ['build/'] })
})

test("new patterns also apply in a dry run, and the user's own edit needs no confirmation", async () => {
  const { drive, b, isUploaded } = await withSecret()
  await drive.put({ '.dpsignore': `*.log\n${PATTERNS}` })
  b.write({ 'app.log': 'log' })
  expect(await dryRun(b)).toEqual({ halt: undefined, uploads: [] })
  await b.sync()
  b.remove('.dpsignore')
  expect([(await b.sync()).halt, await isUploaded()]).toEqual([undefined, true])
})

test.each([{ ignore: ['/work/private'] }, { except: ['work/private'] }])(
  'files that %j keeps on one computer stay there after a negation and a move',
  async (settings) => {
    const { drive, a, b } = await syncedPair(peer, {
      'work/plan': 'plan',
      '.dpsignore': '!private',
    })
    await b.set(settings)
    b.write({ 'work/private/key': 'secret' })
    expect(await b.sync()).toMatchObject({ halt: undefined, changes: 0 })
    a.move('work', 'job')
    await a.sync()
    expect((await b.sync()).halt).toMatchObject({ examples: ['job/private'] })
    expect(await drive.tree()).toEqual(a.tree())
  },
)

test.each([
  ['work/private', 'work/old', 'work/old'],
  ['work', 'job', 'job/private'],
])('sync asks before a local move of %s uploads an excluded folder', async (from, to, exposed) => {
  const { drive, b } = await syncedPair(peer, { 'work/plan': 'plan' })
  await b.set({ except: ['work/private'] })
  b.write({ 'work/private/keys/key': 'secret' })
  await b.sync()
  b.move(from, to)
  for (const isDryRun of [true, false, false])
    expect((await b.sync({ isDryRun })).halt).toMatchObject({ examples: [exposed] })
  expect(Object.keys(await drive.tree()).join()).not.toContain('key')
})

test('a pattern does not strand a folder under its temporary name, but applies to the files in it', () => {
  const filter = new PathFilter('build/', { only: [], except: [] })
  expect(filter.isIgnored('.dps-moving-1f0c99ab-7.build', true)).toBe(false)
  expect(filter.isIgnored('.dps-moving-1f0c99ab-7.build/out', false)).toBe(true)
})

test('a per-computer pattern applies until its user removes it, even if settings are lost', async () => {
  const { drive, a } = await syncedPair(peer, { plan: 'plan' })
  await a.set({ ignore: ['draft', '.env'] })
  a.write({ draft: 'draft', '.env': 'secret' })
  await a.sync()
  await a.set({ ignore: ['.env'] })
  expect(await dryRun(a)).toEqual({ halt: undefined, uploads: ['draft'] })
  await a.sync()
  await a.set({ ignore: [] })
  fs.rmSync(a.database, { recursive: true })
  expect((await a.sync()).halt).toMatchObject({ cause: 'unignored', keeping: ['.env'] })
  expect(await drive.tree()).toEqual({ plan: 'plan', draft: 'draft' })
})

test('new patterns are applied before uploads, even if the old ones were just removed locally', async () => {
  const { drive, b } = await syncedPair(peer, { '.dpsignore': PATTERNS })
  await drive.put({ '.dpsignore': '*.log' })
  b.remove('.dpsignore')
  b.write({ 'app.log': 'log' })
  expect(await dryRun(b)).toEqual({ halt: undefined, uploads: [] })
  await b.sync()
  expect(await drive.tree()).toEqual({ '.dpsignore': '*.log' })
})

test('on a case-insensitive disk, an ignored file is not treated as an edit of a removed one', async () => {
  const drive = new Drive(peer)
  const a = await drive.computer('a', {
    disk: (root) => foldingDisk(root, (name) => name.toLowerCase()),
  })
  a.write({ '.dpsignore': 'key', KEY: 'public' })
  await a.sync()
  a.remove('KEY')
  a.write({ key: 'secret' })
  await drive.put({ '.dpsignore': 'other' })
  expect((await a.sync()).halt).toMatchObject({ cause: 'unignored', examples: ['key'] })
  expect(Object.values(await drive.tree())).not.toContain('secret')
})
