// @module-tag full
/** What the owner of a single node sees after corruption. Each hint is followed to its end. */
import {
  cpSync,
  existsSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { References } from '../../src/store/index.js'
import { cli } from '../cli/support.js'
import { startPeer } from '../support/nodes.js'
import { eventually, tempDir } from '../support/temp.js'

const NAMES = ['first', 'second', 'third']

function commandsFor(dataDir: string) {
  const run = (args: string, text = '') =>
    cli([...args.split(' '), '--data-dir', dataDir], { stdin: [Buffer.from(text)] })
  const ok = async (args: string, text = '') => {
    const { code, stdout, stderr } = await run(args, text)
    expect(code, `${args}: ${stdout}${stderr}`).toBe(0)
    return stdout
  }
  const fileOf = (folder: string, name: RegExp) =>
    join(dataDir, folder, readdirSync(join(dataDir, folder)).find((each) => name.test(each))!)
  const start = () => startPeer('n0', {}, dataDir)
  const expectFiles = async () => {
    for (const name of NAMES) expect(await ok(`cat /${name}`)).toBe(name)
  }
  return { dataDir, run, ok, fileOf, start, expectFiles }
}

/**
 * A stopped node with three files and a sealed state. `killed` is a copy of it, as `kill -9` would
 * have left it.
 */
async function stoppedNode() {
  const [node, killed] = [commandsFor(tempDir()), commandsFor(tempDir())]
  const peer = await node.start()
  for (const name of NAMES) await node.ok(`put - /${name}`, name)
  await node.ok('history seal')
  const isCopied = (path: string) => !/(node\.lock|\.sock|api\.json)$/.test(path)
  cpSync(node.dataDir, killed.dataDir, { recursive: true, filter: isCopied })
  await peer.node.stop()
  return { node, killed }
}

function flip(path: string, at: (file: Buffer) => number = ({ length }) => length >> 1): void {
  const file = readFileSync(path)
  file[at(file)]! ^= 1
  writeFileSync(path, file, { flag: 'r+' })
}

const remove = (path: string) => rmSync(path, { recursive: true })

test('a corrupt log after a clean shutdown loses nothing, and needs no manual intervention', async () => {
  const { node } = await stoppedNode()
  flip(node.fileOf('raft/log', /\.log$/))
  await node.start()
  await node.ok('put - /later', 'later')
  await node.expectFiles()
})

test.for(['corrupt', 'truncated'])(
  'a %s log after a crash waits for an operator, and explains how to continue',
  async (how) => {
    const { killed } = await stoppedNode()
    const log = killed.fileOf('raft/log', /\.log$/)
    if (how === 'corrupt') flip(log, ({ length }) => length - 10)
    else truncateSync(log, readFileSync(log).length - 10)
    await killed.start()
    const refused = await killed.run('put - /later', 'later')
    for (const text of [refused.stderr, (await killed.run('status')).stdout]) {
      expect(text).toContain('dps-node recover')
      expect(text).not.toMatch(/offline|start the others/)
    }
    await killed.expectFiles()
    await killed.ok('recover --force')
    await killed.ok('put - /later', 'later')
    await killed.expectFiles()
  },
)

test('if the state and its log are gone, salvage and recover bring back the sealed files', async () => {
  const { node } = await stoppedNode()
  for (const name of ['state-0', 'log', 'log.promises']) remove(join(node.dataDir, 'raft', name))
  const { hint } = await node.start().then(
    () => ({ hint: 'it has started' }),
    (error) => error,
  )
  expect(hint).toContain('dps-node recover')
  const out = join(tempDir(), 'rescued')
  const { code, stdout } = await cli(['salvage', node.dataDir, '--to', out])
  expect([code, stdout]).toEqual([3, expect.stringContaining('may be missing')])
  for (const name of NAMES) expect(readFileSync(join(out, name), 'utf8')).toBe(name)

  const broken = `${node.dataDir}.broken`
  onTestFinished(() => remove(broken))
  expect((await node.run('recover')).stdout).toContain(`dps-node recover ${broken}`)
  renameSync(node.dataDir, broken)
  const [folder] = /\/recovered-\d\S+/.exec(await node.ok(`recover ${broken} --force`))!
  await node.start()
  for (const name of NAMES) expect(await node.ok(`cat ${folder}/${name}`)).toBe(name)
})

test('salvage without a state folder recovers everything from the log', async () => {
  const { node } = await stoppedNode()
  remove(join(node.dataDir, 'raft', 'state-0'))
  const out = join(tempDir(), 'rescued')
  expect(await cli(['salvage', node.dataDir, '--to', out])).toMatchObject({ code: 0 })
  expect(readdirSync(out).sort()).toEqual(NAMES)
})

test('salvage fails instead of recovering zero files if no names are left', async () => {
  const { node } = await stoppedNode()
  for (const name of ['state-0', 'log', 'pages']) remove(join(node.dataDir, 'raft', name))
  const { code, stderr } = await cli(['salvage', node.dataDir, '--to', join(tempDir(), 'rescued')])
  expect(code, stderr).not.toBe(0)
  expect(stderr).toMatch(/missing/)
})

test('verify on a running node finds a corrupt state table, and the node rebuilds it', async () => {
  const { node } = await stoppedNode()
  await node.start()
  await node.expectFiles()
  // The checksum of its index, which LevelDB doesn't read.
  flip(node.fileOf('raft/state-0', /\.ldb$/), ({ length }) => length - 49)
  expect((await node.run('verify')).stderr).toMatch(
    /is corrupt.*\nhint: the node rebuilds .* try again/,
  )
  await eventually('it works again', async () => (await node.run('verify')).code === 0)
  await node.expectFiles()
  expect(await node.ok('status')).not.toContain('clock')
})

test('an outdated raft/ does not free newer files, so the mistake can be undone', async () => {
  const { node } = await stoppedNode()
  const [raft, old, newer] = [join(node.dataDir, 'raft'), tempDir(), join(tempDir(), 'raft')]
  cpSync(raft, old, { recursive: true })
  let peer = await node.start()
  await node.ok('put - /later', 'later')
  // It waits until the node has followed this change.
  await node.ok('gc')
  await peer.node.stop()
  renameSync(raft, newer)
  cpSync(old, raft, { recursive: true })
  // The first attempt to drop the file is interrupted.
  const unplace = vi.spyOn(References.prototype, 'unplace')
  onTestFinished(() => unplace.mockRestore())
  unplace.mockRejectedValueOnce(new Error('interrupted'))
  peer = await node.start()
  await eventually('it is dropped', () => unplace.mock.calls.length > 1)
  await eventually('a collection runs', async () => (await node.run('gc')).code === 0)
  await peer.node.stop()
  remove(raft)
  renameSync(newer, raft)
  await node.start()
  expect(await node.ok('cat /later')).toBe('later')
})

test('the history survives a corrupt page index', async () => {
  const { node } = await stoppedNode()
  const peer = await node.start()
  await node.ok('rm /first')
  await node.ok('history seal')
  await peer.node.stop()
  truncateSync(node.fileOf('raft/pages/index', /^CURRENT$/))
  await node.start()
  await eventually('the first state is back', async () => {
    return (await node.run('cat /first --at 1')).stdout === 'first'
  })
})

test('a purge also covers the checkpoint and a quarantined state', async () => {
  const { node } = await stoppedNode()
  truncateSync(node.fileOf('raft/state-0', /^CURRENT$/))
  let peer = await node.start()
  const aside = join(node.dataDir, 'raft', 'state.damaged')
  expect(existsSync(aside)).toBe(true)
  await node.ok('purge /first --force')
  await eventually('the copies are new', () => {
    const folder = join(node.dataDir, 'raft', 'checkpoint')
    const names = existsSync(folder) ? readdirSync(folder).sort().join() : ''
    return /^snapshot-[\d-]+,verified$/.test(names) && !existsSync(aside)
  })
  await peer.node.stop()
  remove(join(node.dataDir, 'raft', 'state-0'))
  peer = await node.start()
  expect((await node.run('cat /first --at 1')).stdout).toBe('')
  expect(await node.ok('cat /second')).toBe('second')
})
