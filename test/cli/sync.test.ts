// @module-tag slow
/**
 * The commands of sync, with a real node in this process. Nothing syncs in the background: see
 * `integration/sync.test.ts`.
 */

import { randomUUID } from 'node:crypto'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { NAS_PATTERNS } from '../../src/base/index.js'
import { PairFiles } from '../../src/sync/pairs/index.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { eventually, tempDir } from '../support/temp.js'
import { driveTree, localTree, manyFiles, type Tree, writeTree } from '../support/trees.js'
import { brokenCommands } from './hint-commands.js'
import { cli, jsonLines } from './support.js'

let peer: LocalPeer
beforeAll(async () => {
  peer = await startPeer('desk')
})

/** A home with the folder `docs`, and a folder of the drive that the outputs call `/docs`. */
function start(tree: Tree = {}) {
  const home = fs.realpathSync(tempDir())
  const [local, remote] = [join(home, 'docs'), `/${randomUUID()}`]
  writeTree(local, { ...tree, './': '' })
  onTestFinished(() => fs.rmSync(join(peer.dataDir, 'sync'), { recursive: true, force: true }))
  const run = async (...words: string[]) => {
    const { code, stdout, stderr } = await cli(['--data-dir', peer.dataDir, ...words], {
      cwd: home,
    })
    const text = (stdout + stderr)
      .replaceAll(remote, '/docs')
      .replaceAll(home, '~')
      .replaceAll(` --data-dir ${peer.dataDir}`, '')
      .replace(/\(conflict, [^)]*\)/g, '(conflict)')
      .replace(/last synced .*/g, 'last synced TIME')
    return { code, text, stdout }
  }
  const sync = (...words: string[]) => run('sync', ...words)
  const ok = async (...words: string[]) => {
    const { code, text } = await sync(...words)
    expect(code, text).toBe(0)
    return text
  }
  const json = async (...words: string[]) => jsonLines((await sync(...words, '--json')).stdout)
  const put = (name: string, text: string) =>
    cli(['--data-dir', peer.dataDir, 'put', '-', `${remote}/${name}`], {
      stdin: [Buffer.from(text)],
    })
  const drive = () => driveTree(peer.client, remote)
  return { home, local, remote, run, sync, ok, json, put, drive }
}

test('a paused pair shows its plan, is resumed, synced, listed and removed', async () => {
  const own = { 'in/own': 'own', 'plan.txt': 'own' }
  const { local, remote, run, sync, ok, json, put, drive } = start(own)
  await peer.client.namespace.mkdir({ path: remote })
  await put('theirs', 'theirs')
  await put('plan.txt', 'theirs')
  const theirs = await drive()
  expect(await ok('add', 'docs', remote, '--paused')).toMatchInlineSnapshot(`
    "added ~/docs <-> /docs
    NAS system files such as @eaDir and ._* are ignored; see: dps-node sync ls
    sync is paused; to preview the changes, run: dps-node sync run --dry-run
    "
  `)
  expect(await sync('run', 'docs')).toMatchObject({
    code: 1,
    text: expect.stringContaining('is paused'),
  })
  expect(await ok('run', '--dry-run')).toMatchInlineSnapshot(`
    "~/docs <-> /docs
      upload                in/
      download              theirs
      keep both             plan.txt -> plan (conflict).txt
      upload                in/own
      upload                plan (conflict).txt
      download              plan.txt
    6 changes would be made; this was a dry run
    "
  `)
  expect(await json('run', '--dry-run')).toContainEqual({
    local,
    action: 'create',
    side: 'local',
    path: 'theirs',
    isFolder: false,
  })
  expect([localTree(local), await drive()]).toEqual([own, theirs])

  await ok('resume')
  expect(await ok('run')).toMatchInlineSnapshot(`
    "~/docs <-> /docs: synced; 3 changes locally, 3 in the drive; 4 files, 1 conflict copy
      conflict copy: plan (conflict).txt
    "
  `)
  const all = await drive()
  const copy = Object.keys(all).find((name) => name.includes('conflict'))!
  expect([localTree(local), all]).toEqual([all, { ...own, ...theirs, [copy]: 'own' }])
  expect((await sync('status')).text).toMatchInlineSnapshot(`
    "~/docs <-> /docs
      not running: 4 files, 1 conflict copy; last synced TIME
      to sync continuously, start it with: dps-node
      conflict copy: plan (conflict).txt
    "
  `)
  expect(await json('status', remote)).toMatchObject([
    { local, remote, state: 'not running', files: 4, conflicts: [copy] },
  ])
  expect(await json('conflicts')).toEqual([
    { local: join(local, copy), remote: `${remote}/${copy}` },
  ])
  expect((await run('status')).text).toContain(
    '~/docs <-> /docs: not running, 4 files, 1 conflict copy',
  )
  await ok('pause', 'docs')
  expect(await ok('ls')).toMatch(/^~\/docs +\/docs +two-way +paused/m)

  expect(await ok('rm', 'docs')).toContain('the files were kept on both sides')
  expect([await json('ls'), localTree(local), await drive()]).toEqual([[], all, all])
  expect(fs.existsSync(join(local, '.dps-sync'))).toBe(false)
  expect(fs.readdirSync(join(peer.dataDir, 'sync'))).toEqual([])
})

test('`set` changes only the given settings', async () => {
  const { local, remote, ok, json } = start({ 'a/b/': '' })
  await ok(
    'add',
    'docs',
    remote,
    '--upload-only',
    '--keep-removed',
    '--except',
    join(local, 'a/b'),
    '--limit',
    '1MiB',
    '--no-ask',
  )
  const first = {
    local,
    remote,
    direction: 'upload-only',
    keepsRemoved: true,
    only: [],
    except: ['a/b'],
    ignore: NAS_PATTERNS,
    limitBytesPerSecond: 1024 * 1024,
    asks: false,
    paused: false,
  }
  expect(await json('ls')).toMatchObject([first])
  const second = { ...first, only: ['x', 'y'] }
  writeTree(local, { 'x/': '', 'y/': '' })
  await ok('set', 'docs', '--only', 'x/')
  expect(await json('set', 'docs', '--only', './y')).toEqual([{ event: 'changed', ...second }])
  await ok('set', 'docs', '--two-way', '--all', '--limit', '0', '--ask')
  expect(await json('ls')).toMatchObject([
    {
      ...first,
      direction: 'two-way',
      keepsRemoved: false,
      except: [],
      limitBytesPerSecond: null,
      asks: true,
    },
  ])
})

test('a second `--except` keeps the first, until `--all` takes it back', async () => {
  const { local, remote, sync, ok, json, drive } = start({ shared: '1', 'a/': '', 'b/': '' })
  expect((await sync('add', 'docs', remote, '--except', 'typo')).text).toContain('check its name')
  await ok('add', 'docs', remote, '--except', 'a')
  writeTree(local, { 'a/private': '2' })
  expect(await json('set', 'docs', '--except', 'b')).toMatchObject([{ except: ['a', 'b'] }])
  await sync('run')
  expect(await drive()).toEqual({ shared: '1' })
  expect(await json('set', 'docs', '--all', '--except', 'b')).toMatchObject([{ except: ['b'] }])
  await sync('run')
  expect(await drive()).toEqual({ shared: '1', 'a/private': '2' })
})

test('a mass change waits for `resume --apply`, which does not approve a larger one', async () => {
  const { local, remote, sync, ok, json, drive } = start(manyFiles(22))
  await ok('add', 'docs', remote)
  await ok('run')
  /** All of them are quiet afterwards, so that one plan has them. */
  const write = async (tree: Tree) => {
    writeTree(local, tree)
    const quietAtMs = Date.now() + 300
    await eventually('quiet files', () => Date.now() > quietAtMs)
  }
  await write(manyFiles(21, '', 'new'))
  const asked = await sync('run')
  expect(asked.code).toBe(1)
  expect(asked.text).toContain('sync would replace 21 of the files in the drive')
  for (const line of asked.text.split('\n')) expect(await brokenCommands(line)).toEqual([])
  expect(await sync('resume')).toMatchObject({ code: 1, text: expect.stringContaining('--apply') })
  await ok('resume', '--apply')
  await write({ 21: 'new 21' })
  expect(await json('run')).toMatchObject([{ state: 'asking', halt: { replaced: 22 } }])
  expect(await drive()).toEqual(manyFiles(22))
  await ok('resume', '--apply')
  await ok('run')
  expect(await drive()).toEqual(manyFiles(22, '', 'new'))
})

test('a pair whose folder is missing continues after `set --local`, `set --remote` or `resume --merge`', async () => {
  const { home, local, remote, sync, ok, json } = start({ plan: 'plan' })
  await ok('add', 'docs', remote)
  await ok('run')
  fs.renameSync(local, join(home, 'moved'))
  await peer.client.namespace.move({ from: remote, to: `${remote}2` })
  expect(await sync('run')).toMatchObject({
    code: 1,
    text: expect.stringContaining('--local FOLDER'),
  })
  expect((await sync('resume', '--apply')).text).toContain(
    'no folder is waiting for a decision about a mass change',
  )
  await ok('set', 'docs', '--local', 'moved')
  expect(await sync('run')).toMatchObject({
    code: 1,
    text: expect.stringContaining('--remote FOLDER'),
  })
  await ok('set', 'moved', '--remote', `${remote}2`)
  expect(await json('run')).toMatchObject([{ state: 'synced', changes: { local: 0, remote: 0 } }])

  fs.rmSync(join(home, 'moved'), { recursive: true })
  expect((await sync('run')).code).toBe(1)
  await ok('resume', 'moved', '--merge')
  await ok('run')
  expect(localTree(join(home, 'moved'))).toEqual({ plan: 'plan' })
})

test('`run` exits with 3 and lists the remaining files', async () => {
  const { remote, sync, ok } = start({ fits: '1', large: 'more than ten bytes' })
  await peer.client.namespace.mkdir({ path: remote })
  await peer.client.namespace.setQuota({ path: remote, limitBytes: 10 })
  await ok('add', 'docs', remote)
  const text = expect.stringMatching(/not synced: large: \/docs\S* is full/)
  expect([await sync('run'), await sync('status')]).toMatchObject([
    { code: 3, text },
    { code: 3, text },
  ])
})

test('`run` exits with 3 while a backup is missing files or a pair is paused', async () => {
  const { remote, sync, ok, json } = start({ plan: 'plan' })
  await ok('add', 'docs', remote, '--upload-only')
  await ok('run')
  await ok('pause')
  expect((await sync('run')).code).toBe(3)
  await ok('resume')
  await peer.client.namespace.removePath({ path: `${remote}/plan` })
  expect((await sync('run')).code).toBe(3)
  expect(await json('run')).toMatchObject([{ state: 'incomplete', diverged: 1 }])
})

test('a paused pair does not report its last failure, which may be stale', async () => {
  const { remote, ok, json } = start()
  await ok('add', 'docs', remote)
  const files = new PairFiles(peer.dataDir)
  const [id] = files.ids() as [string]
  files.writeStatus(id, { ...files.readStatus(id), state: 'stopped', message: 'removed' })
  expect(await json('status')).toMatchObject([{ message: 'removed' }])
  await ok('pause')
  expect(await json('status')).toMatchObject([{ state: 'paused', message: null }])
})

test('a mistyped folder changes no pair', async () => {
  const { remote, sync, ok, json } = start({ 'keep/plan': 'plan' })
  await ok('add', 'docs', remote)
  const before = await json('ls')
  for (const option of ['--only', '--local', '--remote'])
    expect((await sync('set', 'docs', option, 'kep')).code, option).toBe(4)
  expect(await json('ls')).toEqual(before)
})

test('invalid commands are rejected and change nothing', async () => {
  const { home, remote, sync, ok, json, put } = start({ 'in/file': 'file' })
  const refusals: string[] = []
  const refuse = async (...words: string[]) => {
    const { code, text } = await sync(...words)
    refusals.push(`${code} ${text.split('\n')[0]!.replaceAll(peer.dataDir, 'DATA')}`)
  }
  await refuse('run')
  await refuse('pause')
  await ok('add', 'docs', remote)
  await peer.client.namespace.mkdir({ path: remote })
  await put('file', 'file')
  fs.symlinkSync('docs', join(home, 'link'))
  const before = await json('ls')
  for (const local of [
    'docs',
    'link',
    'docs/in',
    '.',
    'docs/in/file',
    join(peer.dataDir, 'in'),
    '',
  ])
    await refuse('add', local, '/other')
  await refuse('add', 'new', `${remote}/file`)
  await refuse('add', 'new', `${remote}/file/below`)
  await refuse('add', 'new', '/a/../b')
  await refuse('add', 'new', '/missing', '--download-only')
  await refuse('add', 'new', '/new', '--upload-only', '--download-only')
  await refuse('add', 'new', '/new', '--keep-removed')
  await refuse('add', 'new', '/new', '--limit', '1')
  await refuse('set', 'docs', '--only', '../out')
  await refuse('set', 'docs')
  await refuse('rm', 'docs/in')
  await refuse('rm', 'new')
  await refuse('resume', '--merge')
  await refuse('resume', '--merge', '--apply')
  expect(refusals.join('\n')).toMatchInlineSnapshot(`
    "1 error: no folders are being synced
    1 error: no folders are being synced
    1 error: ~/docs is already being synced: ~/docs <-> /docs
    1 error: ~/docs is already being synced: ~/docs <-> /docs
    1 error: ~/docs/in overlaps a synced folder: ~/docs <-> /docs
    1 error: ~ overlaps a synced folder: ~/docs <-> /docs
    2 error: ~/docs/in/file is not a folder
    2 error: DATA/in overlaps DATA, where dps-node keeps its own data and secrets
    2 error: the folder name can't be empty
    2 error: /docs/file is a file, not a folder
    2 error: /docs/file is a file, not a folder
    2 error: /a/../b: a path in the drive can't contain ".."
    4 error: /missing does not exist
    2 error: option '--download-only' cannot be used with option '--upload-only'
    2 error: --keep-removed requires --upload-only or --download-only
    2 error: --limit 1 is too low
    2 error: ../out is not a subfolder of ~/docs
    2 error: sync set requires at least one option
    4 error: docs/in is only a subfolder of the synced folder ~/docs
    4 error: new is not a synced folder
    1 error: no folder is waiting for a decision
    2 error: option '--apply' cannot be used with option '--merge'"
  `)
  expect([await json('ls'), fs.readdirSync(home).sort()]).toEqual([before, ['docs', 'link']])
})

test('a new pair ignores NAS system files, and lists the patterns, which can be removed', async () => {
  const { remote, ok, drive } = start({ photo: '1', '@eaDir/photo': '2', '#recycle/old': '3' })
  await ok('add', 'docs', remote)
  expect(await ok('ls')).toMatch(/ignores @eaDir, .*\._\*, \\#recycle/)
  await ok('run')
  expect(await drive()).toEqual({ photo: '1' })
  await ok('set', 'docs', '--unignore', '#recycle')
  await ok('run')
  expect(await drive()).toEqual({ photo: '1', '#recycle/old': '3' })
})

test('a pair with --no-ask lists the prompts that it skips', async () => {
  const { remote, ok } = start()
  await ok('add', 'docs', remote, '--no-ask')
  expect(await ok('ls')).toContain("doesn't ask about mass changes or restores")
})

test('per-computer patterns come from --ignore and from choosing to keep ignoring', async () => {
  const { remote, sync, ok, json, put, drive } = start({
    '.dpsignore': '.env',
    '.env': '1',
    own: '2',
  })
  await ok('add', 'docs', remote, '--ignore', 'own')
  await ok('run')
  await put('.dpsignore', '*.tmp')
  expect(await ok('run', '--dry-run')).toContain('sync would ask for confirmation')
  const { code, text } = await sync('run')
  expect([code, text]).toEqual([1, expect.stringContaining('previously ignored by: .env')])
  await ok('resume', '--merge')
  await ok('run')
  expect(await drive()).toEqual({ '.dpsignore': '*.tmp' })
  expect(await json('set', 'docs', '--unignore', 'own', '--ignore', 'x')).toMatchObject([
    { ignore: [...NAS_PATTERNS, '.env', 'x'] },
  ])
  for (const wrong of ['--ignore=./own', '--ignore=#own', '--unignore=own'])
    expect((await sync('set', 'docs', wrong)).code, wrong).toBe(2)
})

test('`log` shows changes, problems and halts, and escapes hostile names', async () => {
  const name = 'a\x1b[2J\n\u202eb'
  const { home, local, remote, sync, ok, json } = start({ [name]: '1', 'out/unsent': '2' })
  await ok('add', 'docs', remote, '--except', 'out')
  await sync('run')
  await sync('run')
  await sync('run', '--dry-run')
  fs.renameSync(local, join(home, 'moved'))
  await sync('run')
  expect(
    (await ok('log'))
      .replace(/^\S+ \S+ +/gm, '')
      .split('\n')
      .sort(),
  ).toEqual([
    '',
    expect.stringMatching(/^not synced +~\/docs\/out\/unsent: its folder is not selected/),
    expect.stringMatching(/^stopped +~\/docs: the local folder is missing/),
    'upload      ~/docs/a\\u001b[2J\\n\\u202eb',
  ])
  const upload = { local, event: 'change', action: 'create', side: 'remote', path: name }
  expect(await json('log', remote)).toContainEqual(expect.objectContaining(upload))
  expect(await json('log', '--limit', '1')).toMatchObject([{ event: 'state', state: 'stopped' }])
})

test('`trash restore` never overwrites or follows symlinks, and `trash empty` asks about unsent data', async () => {
  const { home, local, remote, sync, ok, json, put } = start({ plan: 'first', 'in/old': 'old' })
  await ok('add', 'docs', remote)
  await ok('run')
  await peer.client.namespace.removePath({ path: `${remote}/in`, recursive: true })
  for (const text of ['second', 'third']) {
    await put('plan', text)
    await ok('run')
  }
  const listed = await json('trash', 'ls')
  expect(listed.map(({ path }) => path).sort()).toEqual(
    ['in/old', 'plan', 'plan'].map((path) => join(local, path)),
  )
  expect(await ok('trash', 'ls')).toMatch(/ 3 B +~\/docs\/in\/old$/m)

  writeTree(home, { 'outside/': '', 'docs/in': '-> ../outside' })
  const refusals = {
    'docs/plan': 'plan already exists',
    'docs/in': 'in is not a folder',
    'docs/plan --to docs/in/plan': 'in is not a folder',
    'docs/plan --to outside/plan': 'is not in ~/docs',
    'docs/plan --to docs/.dps-sync/plan': 'is not a valid location',
    'docs/pla': 'is not in the local trash',
  }
  for (const [words, text] of Object.entries(refusals))
    expect((await sync('trash', 'restore', ...words.split(' '))).text).toContain(text)
  expect([await json('trash', 'ls'), fs.readdirSync(join(home, 'outside'))]).toEqual([listed, []])
  fs.rmSync(join(local, 'in'))
  await ok('trash', 'restore', 'docs/in')
  await ok('trash', 'restore', 'docs/plan', '--to', 'docs/earlier')
  expect(localTree(local)).toEqual({ plan: 'third', earlier: 'second', 'in/old': 'old' })

  const [{ version }] = (await json('trash', 'ls')) as [{ version: string }]
  const trash = join(local, '.dps-sync/trash', version)
  writeTree(trash, { swap: 'unsaved' })
  const refused = await sync('trash', 'empty')
  expect(refused.code).toBe(1)
  expect(refused.text).toContain('the contents of 1 file in the local trash: ~/docs/swap')
  writeTree(trash, { plan: 'edits' })
  expect((await sync('trash', 'empty')).text).toContain('the contents of 2 files')
  writeTree(trash, { plan: 'first' })
  await ok('trash', 'restore', 'docs/swap', version)
  expect(await json('trash', 'empty')).toMatchObject([{ files: 1, sizeBytes: 5 }])
  writeTree(trash, { swap: 'unsaved', link: '-> ../../..' })
  expect(await ok('trash', 'empty', '--force')).toContain('deleted 2 files')
  expect([await json('trash', 'ls'), localTree(local).plan]).toEqual([[], 'third'])
})
