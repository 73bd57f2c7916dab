// @module-tag full
/** Nothing private becomes public as a side effect. */
import { randomBytes } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import {
  DirectoryTreeBuilder,
  formatCid,
  hasDiscoveryKey,
  parseCid,
} from '../../src/content/index.js'
import { ChunkServer } from '../../src/exchange/index.js'
import { silentLog as log } from '../../src/observability/index.js'
import { startHost } from '../network/host-support.js'
import { publish } from '../support/commands.js'
import { invite, startMachine } from '../support/household.js'
import { jsonLines, spawnNode, type TestNode } from '../support/processes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { runTemporary } from '../support/temporary-peers.js'

const SIZE_BYTES = 600_000

async function putPrivate(node: TestNode, name: string, folder = tempDir()) {
  const path = join(folder, name)
  writeFileSync(path, randomBytes(SIZE_BYTES))
  await node.ok(['put', path, `/${name}`])
  const { cid } = JSON.parse((await node.ok(['stat', '--json', `/${name}`])).stdout)
  return { path, cid: cid as string }
}

async function strangerGets(cid: string, { addrs }: TestNode): Promise<boolean> {
  const { code } = await runTemporary(['cat', cid, '--bootstrap', addrs[0]!, '--timeout', '3s'])
  return code === 0
}

/** Starts a peer that offers a folder which lists a file, but doesn't have that file. */
async function offerFolderAround(cid: string, to: TestNode): Promise<string> {
  let manifest = new Uint8Array()
  const builder = new DirectoryTreeBuilder(async ({ bytes }) => {
    manifest = new Uint8Array(bytes)
  })
  await builder.add({ name: 'file', kind: 'file', cid: parseCid(cid), sizeBytes: SIZE_BYTES })
  const folder = (await builder.finish()).cid
  const isFolder = (digest: Uint8Array) => Buffer.compare(digest, folder.multihash.digest) === 0
  const store = {
    has: async (digests: Uint8Array[]) => digests.map(isFolder),
    info: async (digests: Uint8Array[]) => digests.map(() => ({ sizeBytes: manifest.length })),
    get: async (digest: Uint8Array) => (isFolder(digest) ? { bytes: manifest } : undefined),
  }
  const { host } = await startHost()
  const readable = (_: string, digests: Uint8Array[]) => store.has(digests)
  const findPublic = async (key: Uint8Array) =>
    hasDiscoveryKey(folder.multihash.digest, key) ? folder.multihash.digest : undefined
  const components = { peerId: host.peerId, streams: host, store, readable, findPublic, log }
  const server = new ChunkServer(components as never)
  await server.start()
  cleanUp(() => server.stop())
  await host.connect(to.addrs[0]!)
  return formatCid(folder)
}

test('private CIDs: no pin or announcement exposes a file, on its holder or on another member', async () => {
  const [a, b] = [await startMachine('a'), await startMachine('b')]
  await b.ok(['cluster', 'join', '--full-time', await invite(a)])
  await a.ok(['policy', 'set', 'single', '--replicas', '1'])
  await a.ok(['policy', 'apply', '/', 'single', '--yes'])
  const { cid } = await putPrivate(a, 'tax.pdf')
  const [chunk] = jsonLines((await a.ok(['stat', '--chunks', '--json', '/tax.pdf'])).stdout)
  for (const node of [a, b]) {
    const folder = await offerFolderAround(cid, node)
    const attempts = [
      ['pin', 'add', cid],
      ['pin', 'add', cid, '--policy', '2-copies'],
      ['pin', 'add', chunk!.cid as string],
      ['pin', 'add', folder],
    ]
    for (const args of attempts) {
      const { code, stderr } = await node.run(args)
      expect([args, code, stderr]).toEqual([args, 1, expect.stringContaining('private file')])
    }
    expect((await node.run(['routing', 'provide', cid])).code).not.toBe(0)
    expect(await strangerGets(cid, node)).toBe(false)
  }
})

test('private CIDs: what a stranger or a member has published can be pinned, even if the drive has it too', async () => {
  const [a, b, friend] = [await startMachine('a'), await startMachine('b'), await spawnNode()]
  await b.ok(['cluster', 'join', '--full-time', await invite(a)])
  const album = join(tempDir(), 'album')
  mkdirSync(album)
  const photo = await putPrivate(a, 'photo.jpg', album)
  const { cid } = await publish(friend, ['-r', album])
  await a.ok(['swarm', 'connect', friend.addrs[0]!])
  await a.ok(['pin', 'add', cid])
  await friend.stop()
  await b.ok(['pin', 'add', cid])
  await a.ok(['publish', photo.path])
  const { stderr } = await a.ok(['pin', 'rm', photo.cid])
  expect(stderr).toContain('anyone can still fetch it')
  expect((await a.ok(['pin', 'rm', cid])).stderr).toBe('')
})

test('private CIDs: a member that is behind asks no stranger, unless it has a ticket', async () => {
  const [a, b, stranger] = [await startMachine('a'), await startMachine('b'), await spawnNode()]
  await b.ok(['cluster', 'join', await invite(a)])
  await b.stop()
  const { path, cid } = await putPrivate(a, 'later.pdf')
  await a.stop()
  const events = jsonLines((await stranger.ok(['publish', '--json', path])).stdout)
  await b.start()
  await eventually('it connects', () => b.ok(['swarm', 'connect', stranger.addrs[0]!]))
  const { code, stderr } = await b.run(['cat', cid, '--timeout', '6s'])
  expect([code, stderr]).toEqual([4, expect.stringContaining('no peer outside the drive')])
  const search = await b.run(['routing', 'findprovs', cid])
  expect(search.stderr).toContain('no peer outside the drive was asked')
  const { ticket } = events.find(({ event }) => event === 'ticket')!
  expect((await b.ok(['cat', ticket as string])).bytes).toHaveLength(SIZE_BYTES)
})
