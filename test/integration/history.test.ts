// @module-tag full
/** The history of a cluster of real processes. */
import { spawnSync } from 'node:child_process'
import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { jsonLines, ROOT, runCli, spawnNode, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

interface Block {
  height: number
  hash: string
  root: string
  time: string
  folders: number
}

/** `DPS_TEST_BLOCKS=200` makes a long run. */
const BLOCKS = Number(process.env.DPS_TEST_BLOCKS ?? 15)
const KILLS = Math.ceil(BLOCKS / 15) + 2

async function blocksOf(node: TestNode): Promise<Block[]> {
  return jsonLines<Block>((await node.ok(['history', 'ls', '--json'])).stdout)
}

async function verified(node: TestNode) {
  const { stdout } = await node.ok(['history', 'verify', '--json'])
  return jsonLines<{ event: string; blocks: number; damaged: number; states: number }>(stdout)
}

test(
  'history: all members have identical chains after leaders are killed under load',
  async () => {
    const cluster = await TestCluster.start(3, () => ({ env: { DPS_HISTORY_INTERVAL: '1s' } }))
    const [first] = cluster.nodes as [TestNode]

    let isOver = false
    const change = async (node: TestNode, name: string) => {
      for (let n = 0; !isOver; n++) {
        // Fails while the node is down or there is no leader.
        const made = node.running && cluster.client(node).namespace.mkdir({ path: `/${name}-${n}` })
        await Promise.resolve(made).catch(() => {})
        await new Promise((next) => setTimeout(next, 20))
      }
    }
    const changes = cluster.nodes.map((node, n) => change(node, `folder-${n}`))

    for (let kill = 1; kill <= KILLS; kill++) {
      const leader = await cluster.leader()
      const [other] = cluster.others(leader)
      const wanted = Math.floor((kill * BLOCKS) / KILLS)
      await eventually(
        `${wanted} blocks`,
        async () => {
          // The other half of the blocks must be made without a command.
          if (kill % 2 === 0) await other!.run(['history', 'seal'])
          return (await blocksOf(other!)).length >= wanted
        },
        { timeoutMs: 120_000, everyMs: 100 },
      )
      await leader.kill()
      await cluster.leader({ not: leader })
      await leader.restart()
    }
    isOver = true
    await Promise.all(changes)
    await cluster.whole({ timeoutMs: 60_000 })

    const sealed = JSON.parse((await first.ok(['history', 'seal', '--json'])).stdout) as Block
    const chains = await eventually('the last block on all members', async () => {
      const all = await Promise.all(cluster.nodes.map(blocksOf))
      return all.every(([last]) => last!.height >= sealed.height) && all
    })
    const chain = chains[0]!.filter(({ height }) => height <= sealed.height)
    expect(chain[0]).toEqual(sealed)
    expect(chain.length).toBe(sealed.height)
    expect(sealed.height).toBeGreaterThan(BLOCKS)
    expect(new Set(chain.map(({ root }) => root)).size).toBeGreaterThan(BLOCKS / 2)
    for (const other of chains) {
      expect(other.filter(({ height }) => height <= sealed.height)).toEqual(chain)
    }
    for (const node of cluster.nodes) {
      const events = await verified(node)
      expect(events).toEqual([expect.objectContaining({ event: 'summary', damaged: 0 })])
      // A node that was killed may still be fetching the states that were sealed meanwhile.
      expect(events[0]!.states).toBeGreaterThan(0)
    }

    const shown = (await first.ok(['history', 'show', String(sealed.height)])).stdout
    expect(shown).toContain(`Hash     ${sealed.hash}`)
    expect(shown).toMatch(/Signed +by [23] of 3 voters/)
  },
  20_000 * BLOCKS,
)

test('history: earlier versions of paths can be read', async () => {
  const node = await spawnNode()
  const text = async (args: string[]) => (await node.ok(args)).stdout
  await node.ok(['mkdir', '/notes'])
  await node.ok(['put', '-', '/notes/a.txt'], { input: 'first' })
  const before = new Date().toISOString()
  await node.ok(['history', 'seal'])
  await node.ok(['mv', '/notes/a.txt', '/b.txt'])
  await node.ok(['history', 'seal'])

  expect(await text(['ls', '/'])).toBe('b.txt\nnotes/\n')
  const { stdout, stderr } = await node.ok(['ls', '/', '--at', '1'])
  expect([stdout, stderr]).toEqual(['notes/\n', expect.stringMatching(/^as of block 1, 20/)])
  expect(await text(['cat', '/notes/a.txt', '--at', '1'])).toBe('first')
  expect(await text(['get', '/notes', '--at', '1', '-o', join(tempDir(), 'notes')])).toContain(
    '5 B',
  )
  expect(JSON.parse(await text(['stat', '/b.txt', '--json', '--at', '0s']))).toMatchObject({
    path: '/b.txt',
  })
  await node.ok(['mv', '/notes', '/texts'])
  await node.ok(['mkdir', '/texts/new'])
  await node.ok(['history', 'seal'])
  expect((await text(['history', 'diff', '1'])).split('\n').sort()).toEqual([
    '',
    'added /texts/new',
    'moved /notes to /texts',
    'moved /notes/a.txt to /b.txt',
  ])
  await node.ok(['put', '-', '/b.txt'], { input: 'overwritten' })
  await node.ok(['rm', '-r', '/texts'])
  const restored = await text(['history', 'restore', '2', '/'])
  expect(restored).toBe('restored 1 file, 1 folder\n')
  expect(await text(['cat', '/b.txt'])).toBe('first')
  await node.ok(['history', 'restore', '1', '/notes/a.txt', '--to', '/old/a.txt'])
  expect(await text(['cat', '/old/a.txt'])).toBe('first')
  const { cid } = JSON.parse(await text(['stat', '/old/a.txt', '--json']))
  const found = jsonLines<{ path: string; firstHeight: number; lastHeight: number }>(
    await text(['history', 'find', cid, '--json']),
  )
  expect(found.slice(0, 2)).toEqual([
    expect.objectContaining({ path: '/notes/a.txt', firstHeight: 1, lastHeight: 1 }),
    expect.objectContaining({ path: '/b.txt', firstHeight: 2, lastHeight: 3 }),
  ])
  expect(await text(['purge', cid, '--force'])).toContain('permanently\n')
  const purged = await node.run(['cat', '/notes/a.txt', '--at', '1'])
  expect(purged.stderr).toMatch(/this version of \/notes\/a.txt was purged on 20/)
  expect(await text(['history', 'verify'])).toMatch(
    /^purged on .*\n(purged: .*\n)+checked \d+ blocks: all are intact\n\d+ files in .* can't be restored/,
  )
  await eventually('the bytes are deleted', async () => {
    const { code, stderr } = await node.run(['verify', cid])
    return code === 4 && stderr.includes('was purged on')
  })
  const early = await node.run(['ls', '/', '--at', before])
  expect([early.code, early.stderr]).toEqual([
    4,
    expect.stringContaining('there is no history snapshot from before'),
  ])
  const wrong = await node.run(['ls', '/', '--at', 'yesterday'])
  expect([wrong.code, wrong.stderr]).toEqual([2, expect.stringContaining('2026-12-22 09:00')])
})

test('history: blocks can be read, created and verified without a running node', async ({
  skip,
}) => {
  const cluster = await TestCluster.start(1)
  const [node] = cluster.nodes as [TestNode]
  expect((await node.ok(['history', 'ls'])).stderr).toContain('there are no blocks yet')
  await node.ok(['mkdir', '/a'])
  expect((await node.ok(['history', 'seal'])).stdout).toBe(
    'sealed block 1: 0 files in 1 folder, 0 B with versions and trash\n',
  )
  await node.stop()
  await node.ok(['mkdir', '/b'])
  await node.ok(['history', 'seal'])
  expect((await blocksOf(node)).map(({ height, folders }) => [height, folders])).toEqual([
    [2, 2],
    [1, 1],
  ])
  expect((await node.ok(['history', 'verify'])).stdout).toBe(
    'checked 2 blocks: all are intact\nthe cluster has all files in 2 history snapshots\n',
  )
  const file = join(tempDir(), 'history.jsonl')
  await node.ok(['history', 'export', file])
  // Other users of this machine can't read the names of all files.
  expect(statSync(file).mode & 0o077).toBe(0)
  const elsewhere = await runCli(['history', 'verify', file, '--data-dir', join(tempDir(), 'none')])
  expect(elsewhere.stdout).toBe('checked 2 blocks: all are intact\n')
  const missing = await node.run(['history', 'show', '3'])
  expect([missing.code, missing.stderr]).toEqual([4, expect.stringContaining('no block 3')])
  if (spawnSync('python3', ['--version']).status !== 0) skip('its end needs Python')
  const verifier = join(ROOT, 'test/interop/verify_chain.py')
  const { stdout, stderr } = spawnSync('python3', [verifier], { input: readFileSync(file) })
  expect([stdout.toString(), stderr.toString()]).toEqual(['ok\n', ''])
})
