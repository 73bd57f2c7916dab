// @module-tag slow
/**
 * The recorded node can be read and changed. Data from before the first release is refused, with a
 * way out. See docs/internals/hacking.md#changing-the-format.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { FEATURE_LEVEL, FORMAT } from '../../src/base/index.js'
import { MountJournal } from '../../src/mount/journal.js'
import { PairDatabase } from '../../src/sync/adapters/index.js'
import { PairState } from '../../src/sync/engine/state.js'
import { PairFiles } from '../../src/sync/index.js'
import { dataDirFixture } from '../format/fixtures.js'
import { ROOT, runCli, spawnNode, type TestNode } from '../support/processes.js'
import { tempDir } from '../support/temp.js'
import { exactTree, localTree, writeTree } from '../support/trees.js'
import { levelOf } from '../support/updates.js'

/**
 * The fixture also has what is usually kept elsewhere: a vault with its words, an export, and the
 * journal of a mount.
 */
const elsewhere = (dataDir: string, name = '') => join(dataDir, 'elsewhere', name)

async function checkOthers(node: TestNode): Promise<void> {
  const { dataDir } = node
  const files = new PairFiles(dataDir)
  const [id = ''] = files.ids()
  expect(files.read(id)).toMatchObject({ remote: '/letters', isPaused: true })
  const database = await PairDatabase.open(join(files.stateFolder(id), 'db'))
  const state = await PairState.load(database).finally(() => database.close())
  const synced = { name: 'a.txt', kind: 'file', sizeBytes: 6 }
  expect(state?.tree.child(state.tree.root, 'local', 'a.txt')).toMatchObject({
    base: synced,
    local: synced,
    remote: synced,
  })

  const journal = new MountJournal(elsewhere(dataDir, 'journal'), false)
  journal.close()
  expect([...journal.stranded()]).toMatchObject([
    { path: '/c.txt', content: { data: Buffer.from('closed') } },
  ])

  const to = tempDir()
  const input = readFileSync(elsewhere(dataDir, 'words'))
  await node.ok(['vault', 'restore', elsewhere(dataDir, 'vault'), '--to', to], { input })
  expect(localTree(to)).toMatchObject({ 'letters/a.txt': 'second' })
  await node.ok(['history', 'import', elsewhere(dataDir, 'export'), '--to', '/imported'])
  expect((await node.ok(['cat', '/imported/letters/a.txt'])).stdout).toBe('second')
}

async function check(node: TestNode): Promise<void> {
  const output = async (...args: string[]) => (await node.ok(args)).stdout
  expect(await output('cat', '/letters/a.txt')).toBe('second')
  await node.ok(['restore', '/letters/a.txt'])
  expect(await output('cat', '/letters/a.txt')).toBe('first')
  expect(await output('stat', '/letters/a.txt')).toContain('1-copies')
  expect(await output('cat', '/b.txt', '--at', '1')).toBe('removed')
  expect(await output('history', 'verify')).toContain('blocks: all are intact')
  const [pin] = (await output('pin', 'ls')).split(/\s+/)
  expect(await output('cat', pin!)).toBe('published')
  expect(await output('user', 'ls')).toContain('mira')
  // The node also accepts new changes.
  await node.ok(['restore', '/b.txt'])
  expect(await output('cat', '/b.txt')).toBe('removed')
  await node.ok(['undo'])
  await node.ok(['verify'])
}

function unpack(format: 5 | 6): string {
  const dataDir = tempDir()
  execFileSync('tar', ['-xzf', dataDirFixture(format), '-C', dataDir])
  return dataDir
}

test('formats: the recorded node opens, with its files', async () => {
  const node = await spawnNode({ dataDir: unpack(6) })
  await check(node)
  await checkOthers(node)
})

test('formats: a drive that is rebuilt from the recorded history takes writes', async () => {
  const dataDir = unpack(6)
  rmSync(join(dataDir, 'raft'), { recursive: true })
  const node = await spawnNode({ dataDir })
  await node.ok(['history', 'rebuild', '--from', elsewhere(dataDir, 'export')])
  expect((await node.ok(['cat', '/letters/a.txt'])).stdout).toBe('second')
  await node.ok(['mkdir', '/new'])
  expect(levelOf({ dataDir })).toBe(FEATURE_LEVEL)
})

test('formats: a directory from a build that predates format numbers is rejected', async () => {
  const dataDir = tempDir()
  writeTree(dataDir, { 'version.json': '{"format":1}' })
  const { stderr } = await runCli(['start', '--data-dir', dataDir])
  expect(stderr).toMatch(/has format 0.*git checkout 5ca7d905/s)
})

const git = (...args: string[]) => spawnSync('git', args, { cwd: ROOT, encoding: 'utf8' })

/**
 * Stands in for npm. With this clone's packages one folder above it, the build leaves out the web
 * app. The old decoders for thumbnails are no longer among these packages, so their worker is
 * emptied.
 */
const NPM = `npm() {
  case "$*" in
    ci) ln -s "$ROOT/node_modules" .. && : > src/gateway/thumbnails/thumbnail-worker.ts ;;
    'run build') node scripts/build.mjs --if-stale ;;
    *) return 1 ;;
  esac
}`

test('formats: format 5 is rejected and left unchanged, and the suggested command recovers its files', async ({
  skip,
}) => {
  const dataDir = unpack(5)
  const before = exactTree(dataDir)
  const { code, stderr } = await runCli(['start', '--data-dir', dataDir])
  expect(code).toBe(1)
  expect(exactTree(dataDir)).toEqual(before)
  const [command, commit = ''] = /git checkout ([0-9a-f]{8}) .*/.exec(stderr)!
  if (git('cat-file', '-e', commit).status !== 0) skip(`its end needs git and the commit ${commit}`)

  const cwd = join(tempDir(), 'clone')
  git('clone', '--shared', '--no-checkout', ROOT, cwd)
  const env = { PATH: process.env.PATH, HOME: tempDir(), ROOT }
  execFileSync('sh', ['-c', `${NPM}\n${command}`], { cwd, env, stdio: 'pipe' })
  const node = await spawnNode()
  await node.ok(['put', '-r', join(cwd, 'OUT'), '/files'])
  expect((await node.ok(['cat', '/files/letters/a.txt'])).stdout).toBe('second')
})

test('formats: --version prints the commit and the format', async () => {
  const commit = existsSync(join(ROOT, '.git')) && git('rev-parse', 'HEAD').stdout?.slice(0, 8)
  const { stdout } = await runCli(['--version'])
  expect(stdout.replace('-dirty', '')).toContain(
    `(commit ${commit || 'unknown'}, format ${FORMAT})`,
  )
})
