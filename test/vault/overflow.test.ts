// @module-tag full
/** What moves to an overflow vault when the disks fill, and what that costs. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { parseCid } from '../../src/content/index.js'
import { MetadataClient, type SizedContent } from '../../src/metadata/index.js'
import { type CatalogFields, decodeHoldList } from '../../src/vault/format/catalog.js'
import { Packer } from '../../src/vault/repository/packer.js'
import { OverflowSteps } from '../../src/vault/tasks/overflow.js'
import { VaultTurn } from '../../src/vault/tasks/turn.js'
import { MIB, randomBytes, sha256 } from '../support/data.js'
import { startPeer } from '../support/nodes.js'
import { eventually } from '../support/temp.js'
import { driveTree } from '../support/trees.js'
import { Home } from './home.js'

/** Contents begin to move above 8 MiB, until 4 MiB are left. */
const SMALL = { 'store.capacity': 16 * MIB }
const bytesOf = (number: number) => randomBytes(MIB - 1000, number + 1)

async function smallHome(): Promise<Home> {
  const home = new Home(await startPeer('home', SMALL))
  await home.add('--overflow')
  return home
}

async function putEach(home: Home, numbers: number[], folder = '/files'): Promise<void> {
  for (const number of numbers) await home.put({ [number]: bytesOf(number) }, folder)
}

async function coldOnes(home: Home, numbers: number[], folder = '/files'): Promise<number[]> {
  const cold = []
  for (const number of numbers)
    if ((await home.json(`stat ${folder}/${number}`)).vault === 'v') cold.push(number)
  return cold
}

test('when the disk fills, trash is offloaded first, then least recently used files, but never files kept local', async () => {
  const home = await smallHome()
  await home.ok('policy set here --replicas 1 --keep-local')
  expect(await home.ok('policy ls')).toContain('kept local')
  await home.ok('mkdir /kept')
  await home.ok('policy apply /kept here')
  await putEach(home, [0], '/kept')
  await putEach(home, [1, 2, 3, 4, 5, 6, 7])
  await home.ok('rm /files/7')
  const commands = vi.spyOn(MetadataClient.prototype, 'execute')
  onTestFinished(() => commands.mockRestore())
  await eventually('the read is noted', async () => {
    await home.run('cat /files/1')
    return commands.mock.calls.some(([{ type }]) => type === 'noteUse')
  })
  await home.coldFiles(0)
  await putEach(home, [8])
  await home.coldFiles(5)
  expect(await coldOnes(home, [1, 2, 3, 4, 5, 6, 8])).toEqual([2, 3, 4, 5])
  expect(await coldOnes(home, [0], '/kept')).toEqual([])

  await home.ok('gc')
  await home.ok('policy apply /files/2 here')
  await home.coldFiles(4)
  expect(await driveTree(home.peer.client, '/files')).toMatchObject({
    2: sha256(bytesOf(2)),
    3: sha256(bytesOf(3)),
  })
})

test('files that predate the overflow are offloaded in the order they were added', async () => {
  const home = new Home(await startPeer('home', SMALL))
  // Each policy has an extent of its own.
  for (const [folder, numbers] of [
    ['a', [0, 1, 2, 3, 4]],
    ['b', [5, 6, 7, 8]],
  ] as const) {
    await home.ok(`policy set ${folder} --replicas 1`)
    await home.ok(`mkdir /${folder}`)
    await home.ok(`policy apply /${folder} ${folder}`)
    await putEach(home, [...numbers], `/${folder}`)
  }
  await home.add('--overflow')
  await home.coldFiles(5)
  expect(await coldOnes(home, [5, 6, 7, 8], '/b')).toEqual([])
})

test('files that would not fit are neither kept local nor recalled by disabling the overflow', async () => {
  const home = await smallHome()
  for (let number = 0; number < 19; number++) {
    await putEach(home, [number])
    // Only the placed bytes matter here, so no put has to wait for room.
    if (number < 8 || number % 5 !== 3) continue
    await home.coldFiles(number - 3)
    await home.ok('gc')
  }
  await putEach(home, [19, 20, 21, 22, 23])
  await home.coldFiles(20)
  await home.ok('policy set here --replicas 1 --keep-local')
  for (const command of [
    'policy apply /files here',
    'policy set default --replicas 1 --keep-local',
    'vault set v --no-overflow',
  ])
    expect((await home.run(command)).stderr, command).toMatch(
      /the nodes(, which can hold at most| have only) /,
    )
  expect((await home.run('vault rm v')).stderr).toContain('only copies')
})

test('garbage does not prevent disabling the overflow', async () => {
  const home = new Home(await startPeer('home', { ...SMALL, 'gc.interval': 'never' }))
  await home.add('--overflow')
  await putEach(home, [0, 1, 2, 3, 4, 5, 6, 7, 8])
  await home.coldFiles(5)
  await putEach(home, [9, 10, 11])
  await eventually('only garbage is in the way', async () =>
    /\b[34]\.\d MiB available/.test(await home.ok('policy show 1-copies')),
  )
  await home.ok('vault set v --no-overflow')
})

test('offload steps do not each leave behind a catalog, a hold list and tree packs', async () => {
  const home = await smallHome()
  const names = Array.from({ length: 70 }, (_, at) => `${at}`)
  const files = Object.fromEntries(names.map((name) => [name, `text ${name}`]))
  await home.put(files)
  const waiting: SizedContent[] = []
  for (const name of names) {
    const { cid, size } = await home.json(`stat /files/${name}`)
    waiting.push({ fileId: parseCid(String(cid)).bytes, sizeBytes: Number(size) })
  }
  const steps = vi.spyOn(OverflowSteps.prototype, 'next')
  const catalogs = vi.spyOn(Packer.prototype, 'seal')
  const notes = vi.spyOn(VaultTurn.prototype, 'commit')
  onTestFinished(() => void vi.restoreAllMocks())
  steps.mockImplementation(async (_, { isSmallest }) => {
    const next = isSmallest ? waiting.slice(0, 1) : waiting.splice(0, 1)
    return next.length === 0 ? undefined : { files: next, relief: new Map() }
  })
  await home.ok('mkdir /wakes-the-writer')
  await home.coldFiles(names.length)
  await eventually('old catalogs are gone', () => home.objects('catalogs').length === 1)
  const { holds, objects } = catalogs.mock.lastCall![1] as CatalogFields
  expect(holds.length).toBeLessThan(10)
  // Each step has one pack with data, and four others.
  expect(objects.length).toBeLessThan(2 * names.length)
  expect(home.objects('packs').length).toBeLessThan(2 * names.length)
  await home.ok('gc --all')
  expect(await driveTree(home.peer.client, '/files')).toEqual(files)
  const { repository } = notes.mock.contexts.at(-1) as VaultTurn
  const lists = await Promise.all(holds.map((name) => repository.read(Buffer.from(name, 'hex'))))
  expect(lists.flatMap(decodeHoldList)).toHaveLength(names.length)
})
