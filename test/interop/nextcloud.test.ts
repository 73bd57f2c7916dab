// @module-tag full
/**
 * The sync engine of Nextcloud's desktop client, `nextcloudcmd`, with real nodes. `FILES=20000`
 * makes the last test larger.
 */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import { createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { sha256OfFile, writeRandomFile } from '../support/data.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { hasProgram } from '../support/programs.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { freePort, TestCluster } from '../support/test-cluster.js'
import { localTree, manyFiles, writeTree } from '../support/trees.js'

const FILES = Number(process.env.FILES ?? 300)
const LARGE_BYTES = 200_000_000

function clientOf(node: TestNode): ApiClient {
  const client = new ApiClient({ url: node.api, token: node.token })
  cleanUp(() => client.close())
  return client
}

/** @returns the end of its log if it has failed */
function nextcloudcmd(...args: string[]): Promise<string | undefined> {
  const env = { PATH: process.env.PATH, HOME: tempDir(), LC_ALL: 'C.UTF-8' }
  return new Promise((resolve) => {
    const child = execFile(
      'nextcloudcmd',
      ['--non-interactive', ...args],
      { env, maxBuffer: 2 ** 28 },
      (error, out, log) => resolve(error ? (out + log).slice(-4000) : undefined),
    )
    cleanUp(() => void child.kill('SIGKILL'))
  })
}

/** Without the client's database. */
function treeOf(folder: string) {
  return Object.fromEntries(
    Object.entries(localTree(folder)).filter(([name]) => !name.startsWith('.sync_')),
  )
}

/** A synced folder, behind a proxy that counts its requests. */
async function computerAt(node: TestNode, user = '') {
  const { loginName, secret } = await clientOf(node).devices.addAppDevice({ user })
  const folder = tempDir()
  let traffic = { methods: [] as string[], sentBytes: 0 }
  let onSent: ((bytes: number) => void) | undefined
  const proxy = createServer((asked, response) => {
    const { method = '', url: path, headers } = asked
    if (path?.includes('/dav/')) traffic.methods.push(method)
    const passed = request(node.api, { method, path, headers, agent: false }, (answer) => {
      answer.pipe(response.writeHead(answer.statusCode!, answer.headers))
    })
    asked.pipe(passed).on('error', () => response.destroy())
    asked.on('data', ({ length }) => {
      if (method === 'PUT') traffic.sentBytes += length
      onSent?.(traffic.sentBytes)
    })
  }).listen(0, '127.0.0.1')
  await once(proxy, 'listening')
  cleanUp(() => void proxy.close())
  const url = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`
  const run = (listener?: typeof onSent) => {
    traffic = { methods: [], sentBytes: 0 }
    onSent = listener
    return nextcloudcmd('-u', loginName, '-p', secret, folder, url)
  }
  const sync = async () => {
    expect(await run()).toBeUndefined()
    return traffic
  }
  return { folder, run, sync, at: (path: string) => join(folder, path), tree: () => treeOf(folder) }
}

describe.skipIf(!hasProgram('nextcloudcmd'))('nextcloudcmd', () => {
  test('two folders on two nodes and one dps-node sync folder converge, even after a node is killed', async () => {
    const cluster = await TestCluster.start(3)
    const [one, two, three] = cluster.nodes as [TestNode, TestNode, TestNode]
    await one.ok(['mkdir', '-p', '/home', '/secret'])
    await one.ok(['user', 'add', 'mira', '--path', '/home'])
    const [a, b] = [await computerAt(one, 'mira'), await computerAt(two, 'mira')]
    const third = tempDir()
    await three.ok(['sync', 'add', join(third, 'home'), '/home'])
    const converge = async (expected: Record<string, string>) => {
      const traffic = [await a.sync(), await b.sync(), await a.sync()]
      expect([a.tree(), b.tree()]).toEqual([expected, expected])
      await expect.poll(() => treeOfThird(), { interval: 500 }).toEqual(expected)
      return traffic
    }
    const treeOfThird = () =>
      Object.fromEntries(
        Object.entries(localTree(join(third, 'home'))).map(([name, text]) => [
          `home/${name}`,
          text,
        ]),
      )

    const kept = { 'home/größe & 100% #1+.txt': 'odd', 'home/empty': '', 'home/nothing/': '' }
    const added = { ...kept, 'home/old/deep/a': 'a', 'home/plan': 'plan', 'home/gone/b': 'b' }
    writeTree(a.folder, added)
    fs.utimesSync(a.at('home/plan'), 1e9, 1e9)
    await converge(added)
    expect(fs.statSync(b.at('home/plan')).mtimeMs).toBe(1e12)

    fs.renameSync(a.at('home/old'), a.at('home/new'))
    fs.renameSync(a.at('home/plan'), a.at('home/notes'))
    fs.rmSync(b.at('home/gone'), { recursive: true })
    const renames = await converge({ ...kept, 'home/new/deep/a': 'a', 'home/notes': 'plan' })
    const methods = renames.flatMap((each) => each.methods)
    expect(methods.filter((method) => method !== 'PROPFIND')).toEqual(['MOVE', 'MOVE', 'DELETE'])

    // The client keeps a conflict copy to itself, until the person renames it.
    writeTree(a.folder, { 'home/notes': 'from a' })
    writeTree(b.folder, { 'home/notes': 'from b too', 'home/new/deep/a': 'edited' })
    await a.sync()
    await b.sync()
    const copy = Object.keys(b.tree()).find((name) => name.includes('conflicted copy'))
    fs.renameSync(b.at(copy!), b.at('home/mine'))
    writeTree(third, { 'home/third': 'third' })
    await eventually(
      'the third folder has sent its file',
      async () => (await one.run(['stat', '/home/third'])).code === 0,
    )
    const edited = {
      ...kept,
      'home/new/deep/a': 'edited',
      'home/notes': 'from a',
      'home/mine': 'from b too',
      'home/third': 'third',
    }
    await converge(edited)

    await writeRandomFile(a.at('home/large'), LARGE_BYTES, 1)
    let killed: Promise<unknown> | undefined
    const failure = await a.run((bytes) => {
      if (bytes > LARGE_BYTES / 4) killed ??= one.kill()
    })
    expect([await killed, failure]).toEqual([-1, expect.any(String)])
    await cluster.leader({ not: one })
    await b.sync()
    expect(b.tree()).toEqual(edited)
    await one.restart()
    await cluster.whole()
    const [resumed] = await converge({
      ...edited,
      'home/large': await sha256OfFile(a.at('home/large')),
    })
    expect(resumed!.sentBytes).toBeLessThan(LARGE_BYTES)
  })

  test("a read-only device downloads using the node's own certificate", async () => {
    const port = await freePort()
    const node = await spawnNode({ flags: ['--api', `0.0.0.0:${port}`] })
    await node.ok(['put', '-', '/a'], { input: 'a' })
    const { loginName, secret } = await clientOf(node).devices.addAppDevice({ readOnly: true })
    const folder = tempDir()
    const run = () =>
      nextcloudcmd('--trust', '-u', loginName, '-p', secret, folder, `https://127.0.0.1:${port}`)
    await expect.poll(run).toBeUndefined()
    fs.rmSync(join(folder, 'a'))
    await run()
    expect(treeOf(folder)).toEqual({ a: 'a' })
  })

  test(`a run without changes takes as many requests with ${FILES} files as with one`, async () => {
    const node = await spawnNode()
    const a = await computerAt(node)
    writeTree(a.folder, { 'first/a': 'a' })
    await a.sync()
    await a.sync()
    const few = (await a.sync()).methods
    const source = tempDir()
    for (let at = 0; at < FILES / 100; at++) writeTree(source, manyFiles(100, `${at}/`, `${at}`))
    await node.ok(['put', '-r', source, '/many'])
    await a.sync()
    expect(localTree(a.at('many'))).toEqual(localTree(source))
    expect([few, (await a.sync()).methods]).toEqual([['PROPFIND'], ['PROPFIND']])
    await node.ok(['put', '-', '/many/0/0'], { input: 'changed' })
    expect((await a.sync()).methods).toEqual(['PROPFIND', 'PROPFIND', 'PROPFIND', 'GET'])
  })
})
