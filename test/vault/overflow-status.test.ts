// @module-tag full
/** What people see of an overflow: its option, the free space, the traffic, and a rebuild. */
import { renameSync } from 'node:fs'
import { expect, onTestFinished, test, vi } from 'vitest'
import { UNKNOWN_FREE_BYTES } from '../../src/base/index.js'
import {
  MetadataClient,
  NO_TRAFFIC,
  trafficOf,
  type VaultRecord,
} from '../../src/metadata/index.js'
import { withTraffic } from '../../src/metadata/vaults/traffic.js'
import { BlobIndex } from '../../src/vault/repository/blob-index.js'
import { MIB, randomBytes, sha256 } from '../support/data.js'
import { startPeer } from '../support/nodes.js'
import { eventually } from '../support/temp.js'
import { folderPlace, Home } from './home.js'
import { Provider } from './provider.js'
import { Traffic } from './traffic.js'

async function keepLocal(home: Home, folder: string): Promise<void> {
  await home.ok('policy set here --replicas 1 --keep-local')
  await home.ok(`mkdir ${folder}`)
  await home.ok(`policy apply ${folder} here`)
}

async function davFreeBytes({ peer }: Home, path: string): Promise<number> {
  const { url, token } = peer.node.api
  const answer = await fetch(`${url}/dav${path}`, {
    method: 'PROPFIND',
    headers: { authorization: `Basic ${btoa(`x:${token}`)}`, depth: '0' },
    body: '<propfind xmlns="DAV:"><prop><quota-available-bytes/></prop></propfind>',
  })
  return Number(/quota-available-bytes>(\d+)/.exec(await answer.text())![1])
}

test('one vault for all folders can be the overflow, and free space is unlimited only while files can be offloaded', async () => {
  const home = new Home(await startPeer('home', { 'store.capacity': 64 * MIB }))
  await keepLocal(home, '/kept')
  await home.ok('mkdir /anna')
  await home.ok('quota set /anna 1GiB')
  const add = async (words: string) => (await home.run(`vault add ${words} --overflow`)).stderr
  expect(await add(`v ${home.place.location} --path /kept`)).toContain('must cover all folders')
  expect(await add(`v ${home.place.location}`)).toMatch(
    /only copy, so it is not a backup.*downloads/s,
  )
  expect(await add(`w ${folderPlace().location}`)).toContain("'v' is already the overflow vault")
  expect((await home.run('vault set v --path /kept')).stderr).toContain('must cover all folders')

  expect(await davFreeBytes(home, '/')).toBe(UNKNOWN_FREE_BYTES)
  expect(await davFreeBytes(home, '/anna')).toBe(1024 * MIB)
  expect(await davFreeBytes(home, '/kept')).toBeLessThanOrEqual(64 * MIB)
  expect(await home.ok('status')).toContain('its capacity is unknown')
  expect(await home.ok('policy show 1-copies')).toContain('plus the overflow vault')

  await home.ok('vault run')
  renameSync(home.place.location, `${home.place.location}-away`)
  await home.run('vault run')
  expect(await davFreeBytes(home, '/')).toBeLessThanOrEqual(64 * MIB)
  expect((await home.run('status')).stdout).toContain("files can't move to v right now")
  renameSync(`${home.place.location}-away`, home.place.location)
  await home.ok('vault run')
  await home.ok('vault set v --no-overflow')
  expect(await davFreeBytes(home, '/')).toBeLessThanOrEqual(64 * MIB)
})

test('a rebuilt drive regains its overflow, downloads only files kept local, and reports why writes stop', async () => {
  const [large, kept] = [randomBytes(12 * MIB, 1), randomBytes(MIB, 2)]
  const first = await Home.with({ large })
  await keepLocal(first, '/kept')
  await first.put({ kept }, '/kept')
  await first.ok('vault run')
  const { newestSnapshot } = await first.json('vault status')
  await first.ok('vault set v --overflow')
  await eventually(
    'a snapshot has the setting',
    async () => (await first.json('vault status')).newestSnapshot !== newestSnapshot,
  )
  await first.peer.node.stop()

  const traffic = new Traffic()
  const indexed = vi.spyOn(BlobIndex.prototype, 'add')
  onTestFinished(() => indexed.mockRestore())
  const home = new Home(await startPeer('new', { 'store.capacity': 8 * MIB }), first)
  await home.ok(`vault rebuild ${home.place.location}`)
  expect(traffic.readBytes).toBeLessThan(4 * MIB)
  expect(await home.json('stat /kept/kept')).not.toHaveProperty('vault', 'v')
  expect((await home.run('vault status')).stdout).toMatch(
    /stored only in this vault, with no backup.*writes will fail/s,
  )
  expect((await home.run('vault set v --overflow')).stderr).toContain(
    'is read-only for this cluster',
  )
  const more = { stdin: [randomBytes(10 * MIB, 3)] }
  expect((await home.run('put - /more', more)).stderr).toContain('vault take-over v')

  await home.ok('vault take-over v')
  expect(await home.json('vault status')).toMatchObject({ takesOverflow: true, coldFiles: 1 })
  expect(sha256((await home.run('cat /files/large')).bytes)).toBe(sha256(large))
  const tables = indexed.mock.calls.map(([{ name }]) => name)
  expect(tables, 'each table is read once').toEqual([...new Set(tables)])
  await home.ok(`vault add w ${folderPlace().location}`)
  await home.ok('vault run w')
  expect(await home.ok('vault status v')).toContain('apart from any backup in w')
})

test('monthly traffic includes all requests to the store, and is persisted across a restart in one batch', async () => {
  const provider = await Provider.start()
  const first = new Home(await startPeer('home'), provider)
  await first.add()
  const before = (await first.json('vault status')).thisMonth as typeof NO_TRAFFIC
  provider.passed.length = 0
  const commands = vi.spyOn(MetadataClient.prototype, 'execute')
  onTestFinished(() => commands.mockRestore())
  await first.put({ file: randomBytes(2 * MIB, 1) })
  await first.ok('vault run')
  await first.ok('vault check --all')
  await first.peer.node.stop()
  const counts = commands.mock.calls.filter(([{ type }]) => type === 'countVaultTraffic')
  expect(counts.length).toBeOneOf([1, 2])

  const home = new Home(await startPeer('home', {}, first.peer.dataDir), first)
  const after = (await home.json('vault status')).thisMonth as typeof NO_TRAFFIC
  const added = (field: keyof typeof after) => after[field] - before[field]
  const writes = provider.passed.filter(({ method }) => ['PUT', 'DELETE'].includes(method))
  expect(added('writeRequests')).toBe(writes.length)
  expect(added('readRequests')).toBe(provider.passed.length - writes.length)
  const puts = writes.filter(({ method }) => method === 'PUT')
  expect(added('uploadedBytes')).toBe(puts.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0))
  expect(added('downloadedBytes')).toBeGreaterThan(4 * MIB)
  expect(await home.ok('vault status')).toMatch(/This month .* up in \d+ requests, .* down in/)
})

test("a month starts with no traffic, and a wrong clock does not erase the current month's total", () => {
  const [june, july] = [Date.UTC(2027, 5, 30, 23, 59), Date.UTC(2027, 6)]
  let vault = {} as VaultRecord
  for (const timeMs of [june, Date.UTC(2099, 5), 0, june])
    vault = withTraffic(vault, { ...NO_TRAFFIC, readRequests: 1 }, timeMs)
  expect([june, july].map((timeMs) => trafficOf(vault, timeMs).readRequests)).toEqual([2, 0])
  for (let year = 2030; year < 2040; year++) vault = withTraffic(vault, NO_TRAFFIC, Date.UTC(year))
  expect(vault.months).toHaveLength(4)
})
