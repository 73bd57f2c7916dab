/**
 * The IPFS gateway, with real contents behind it. `test/interop/kubo.test.ts` compares its answers
 * with Kubo's.
 */
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { CarReader } from '@ipld/car'
import { expect, onTestFinished, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { loadSettings } from '../../src/config/config.js'
import { createNode } from '../../src/node/index.js'
import { randomBytes } from '../support/data.js'
import { eventually, tempDir } from '../support/temp.js'

/** From Kubo 0.40.1: `ipfs add -r --cid-version 1`. */
const EMPTY_FILE = 'bafkreihdwdcefgh4dqkjv67uzcmw7ojee6xedzdetojuzjevtenxquvyku'
const SUB_FOLDER = 'bafybeib34fa4pn24jc5774xfzatn4nzotokjudkesx2ehcrtxwwvupmaea'
const HELLO = 'bafkreibm6jg3ux5qumhcn2b3flc3tyu6dmlb4xa7u5bf44yegnrjhc4yeq'

test('IPFS gateway: serves the paths below a published folder, until its pin is removed', async () => {
  const flags = {
    'network.listen': ['/ip4/127.0.0.1/tcp/0'],
    'network.mdns': false,
    'api.listen': '127.0.0.1:0',
    'log.level': 'error',
    'ipfs.gateway': true,
  }
  const node = await createNode(await loadSettings({ dataDir: tempDir(), flags, env: {} }))
  onTestFinished(() => node.stop())
  await node.start()
  const client = new ApiClient(node.api)
  onTestFinished(() => client.close())

  const folder = tempDir()
  const large = randomBytes(600_000, 1)
  mkdirSync(join(folder, 'sub'))
  writeFileSync(join(folder, 'sub', 'a b.txt'), 'hello')
  writeFileSync(join(folder, 'empty'), '')
  writeFileSync(join(folder, 'page.html'), large)
  if (process.platform !== 'win32') symlinkSync('sub', join(folder, 'link'))
  let cid = ''
  for await (const { event } of client.content.publishPaths({
    sources: [{ path: folder }],
    recursive: true,
  })) {
    if (event.case === 'added') cid = event.value.cid
  }
  const { cid: root } = await client.content.offerToIpfs({ cid })
  const get = (path: string, headers = {}) =>
    fetch(`${node.api.url}/ipfs/${root}${path}`, { headers })
  const blocksOf = async (path: string) => {
    const car = await CarReader.fromBytes(new Uint8Array(await (await get(path)).arrayBuffer()))
    const cids = []
    for await (const block of car.cids()) cids.push(`${block}`)
    return cids
  }

  expect(await blocksOf('/empty?format=car')).toEqual([root, EMPTY_FILE])
  expect(await blocksOf('/sub?format=car')).toEqual([root, SUB_FOLDER, HELLO])
  expect(await blocksOf('/sub?format=car&dag-scope=entity')).toEqual([root, SUB_FOLDER])
  expect(await (await get('/sub/a%20b.txt')).text()).toBe('hello')
  expect(await (await get('/sub/a%20b.txt?format=raw')).text()).toBe('hello')
  const part = await get('/page.html', { range: 'bytes=262000-263000' })
  expect(Buffer.from(await part.arrayBuffer())).toEqual(
    Buffer.from(large.subarray(262_000, 263_001)),
  )
  // The page has the origin of the web app, so it must not run scripts.
  expect(part.headers.get('content-security-policy')).toMatch(/^sandbox;/)
  for (const format of ['raw', 'car']) {
    const { headers } = await get(`/sub/a%20b.txt?format=${format}`)
    expect(headers.get('content-security-policy')).toMatch(/^sandbox;/)
    expect(headers.get('x-content-type-options')).toBe('nosniff')
  }
  const statuses = {
    '/empty': 200,
    '/sub': 400,
    '/empty?format=tar': 400,
    '/missing': 404,
    '/page.html/below': 404,
    '/link/a%20b.txt': 404,
  }
  for (const [path, status] of Object.entries(statuses)) {
    expect((await get(path)).status, path).toBe(status)
  }

  // Neither the empty file, which everybody may have, nor files that are also published on their own
  // must keep the names beside them public.
  const sources = [{ path: join(folder, 'page.html') }, { path: join(folder, 'sub') }]
  for await (const _ of client.content.publishPaths({ sources, recursive: true }));
  await client.content.pinRemove({ cid })
  await eventually('the folder is gone', async () => (await get('?format=raw')).status === 404)
  expect((await get('/empty')).status).toBe(404)
  expect((await fetch(`${node.api.url}/ipfs/${SUB_FOLDER}?format=raw`)).status).toBe(200)
})
