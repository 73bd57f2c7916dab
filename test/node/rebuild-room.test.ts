// @module-tag full
/**
 * A cluster whose disks are nearly full is rebuilt from its history. Whole nodes in this process.
 */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { expect, test } from 'vitest'
import { cli, jsonLines } from '../cli/support.js'
import { MIB, randomBytes } from '../support/data.js'
import { type LocalPeer, startPeer, startPeers } from '../support/nodes.js'
import { eventually, tempDir } from '../support/temp.js'
import { freePort } from '../support/test-cluster.js'

const run = ({ dataDir }: LocalPeer, ...words: string[]) => cli(['--data-dir', dataDir, ...words])

async function ok(peer: LocalPeer, ...words: string[]): Promise<string> {
  const result = await run(peer, ...words)
  expect(result, words.join(' ')).toMatchObject({ code: 0 })
  return result.stdout
}

const until = (what: string, condition: () => Promise<boolean>) =>
  eventually(what, condition, { timeoutMs: 120_000 })

test("a rebuild needs no free space for large erasure-coded files, and reports if small ones don't fit", async () => {
  const before = await startPeers(3)
  const [first] = before as [LocalPeer]
  const files = new Map([
    ['/large', randomBytes(6 * MIB, 1)],
    ['/small/a', randomBytes(3 * MIB, 2)],
    ['/small/b', randomBytes(3 * MIB, 3)],
  ])
  await ok(first, 'policy', 'set', 'saving', '--erasure', '2+1')
  await ok(first, 'mkdir', '/small')
  for (const [path, bytes] of files) {
    const policy = path === '/large' ? 'saving' : 'default'
    await first.client.put(bytes, path, { policy })
  }
  // Both small files are in one extent now, so they get their slices together.
  await ok(first, 'policy', 'apply', '/small', 'saving', '--yes')
  for (const peer of before) {
    await until('the node has only its slices', async () => {
      await ok(peer, 'gc', '--all')
      const nodes = jsonLines(await ok(peer, 'node', 'ls', '--json'))
      return nodes.every(({ placedBytes }) => Number(placedBytes) < 6.5 * MIB)
    })
    await ok(peer, 'gc', '--all')
  }
  const history = join(tempDir(), 'history.jsonl')
  await ok(first, 'history', 'seal')
  await ok(first, 'history', 'export', history)
  await Promise.all(before.map(({ node }) => node.stop()))
  for (const { dataDir } of before) rmSync(join(dataDir, 'raft'), { recursive: true })

  const ports = [await freePort(), await freePort(), await freePort()]
  const start = (at: number, capacity: number) => {
    const listen = [`/ip4/127.0.0.1/tcp/${ports[at]}`]
    const flags = { 'store.capacity': capacity, 'network.listen': listen }
    return startPeer(`n${at}`, flags, before[at]!.dataDir)
  }
  const peers = await Promise.all(before.map((_, at) => start(at, 7 * MIB)))
  const [a, ...others] = peers as [LocalPeer, ...LocalPeer[]]
  await ok(a, 'history', 'rebuild', '--from', history)
  const waiting = await run(a, 'status')
  expect(waiting.stdout).toMatch(/^Some files have not been restored yet: the rebuild /)
  expect(waiting.stdout).not.toContain('lost')
  const { token } = await a.client.cluster.invite({ uses: 2 })
  for (const { client } of others) await client.cluster.join({ token })
  const listed = async () =>
    jsonLines((await run(a, 'repair', 'ls', '--json')).stdout).map(
      ({ state, path }) => `${state} ${path}`,
    )
  await until('only the small files wait', async () => {
    const unreadable = (await listed()).filter((line) => !line.startsWith('at-risk'))
    expect(unreadable.join()).not.toContain('lost')
    return unreadable.join() === 'unavailable /small/a,unavailable /small/b'
  })
  await until('the lack of room is known', async () =>
    (await run(a, 'status')).stdout.includes('more free space'),
  )
  const { stdout: status } = await run(a, 'status')
  expect(status).toMatch(
    /^Some files have not been restored yet: the rebuild needs more free space on n\d/,
  )
  expect(status).not.toMatch(/lost|offline|not mounted/)
  expect((await run(a, 'repair', 'ls')).stderr).toContain(
    'the rebuild has not restored all files yet',
  )

  await Promise.all(peers.map(({ node }) => node.stop()))
  const [roomy] = (await Promise.all(before.map((_, at) => start(at, 1024 * MIB)))) as [LocalPeer]
  await until('all files are back', async () => (await run(roomy, 'repair', 'ls')).code === 0)
  for (const [path, bytes] of files) {
    const { body } = await roomy.client.downloadPath(path)
    expect((await buffer(body)).equals(bytes), path).toBe(true)
  }
}, 400_000)
