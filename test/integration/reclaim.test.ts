// @module-tag full
/** The space of deleted files returns, and every figure of free space says what can be written. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { MIB, randomBytes } from '../support/data.js'
import { startMachine, untilStatus } from '../support/household.js'
import { hasLoopDisks, LoopDisk } from '../support/loop-disk.js'
import type { TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'

const PROTECTED = /^The drive can tolerate the loss of 1 disk/
const PATIENT = { timeoutMs: 300_000 }

/** Starts a server with three protected disks, and a system disk that stores only metadata. */
async function protectedServer(diskBytes: number) {
  const disks = [1, 2, 3].map(() => new LoopDisk(diskBytes))
  const server = await startMachine('server', { env: { DPS_STORE_CAPACITY: '64MiB' } })
  await server.ok(['disk', 'protect', ...disks.map(({ folder }) => folder)])
  await untilStatus(server, PROTECTED)
  return { server, disks }
}

/** Imports files that are named by the seeds of their content. */
function importPhotos(server: TestNode, first: number, count: number, sizeBytes: number) {
  const folder = tempDir()
  for (let seed = first; seed < first + count; seed++)
    writeFileSync(join(folder, `${seed}`), randomBytes(sizeBytes, seed))
  return server.run(['put', '-r', folder, `/from-${first}`], PATIENT)
}

/** Permanently deletes the photos of the first import that `isDeleted` selects, and returns the rest. */
async function deletePhotos(server: TestNode, isDeleted: (seed: number) => boolean) {
  const seeds = (await server.ok(['ls', '/from-1'])).stdout.match(/\d+/g)!.map(Number)
  await server.ok(['rm', ...seeds.filter(isDeleted).map((seed) => `/from-1/${seed}`)])
  await server.ok(['trash', 'empty', '--all', '--force'])
  return seeds.filter((seed) => !isDeleted(seed))
}

async function expectPhotos(server: TestNode, seeds: number[], sizeBytes: number) {
  for (const seed of seeds) {
    const response = await request(server, 'GET', `/v1/files/from-1/${seed}`)
    expect(Buffer.from(await response.arrayBuffer()).equals(randomBytes(sizeBytes, seed))).toBe(
      true,
    )
  }
}

function request({ api, token }: TestNode, method: string, path: string, body?: string) {
  const headers = { authorization: `Bearer ${token}`, depth: '0' }
  return fetch(api + path, { method, headers, ...(body && { body }) })
}

const statusOf = async (server: TestNode) =>
  JSON.parse((await server.run(['status', '--json'])).stdout)

async function usedBytes(server: TestNode): Promise<number[]> {
  return (await statusOf(server)).disks.map(({ usedBytes }: { usedBytes: number }) => usedBytes)
}

async function freeOverWebdav(server: TestNode): Promise<number> {
  const body = '<propfind xmlns="DAV:"><prop><quota-available-bytes/></prop></propfind>'
  const text = await (await request(server, 'PROPFIND', '/dav/', body)).text()
  return Number(/quota-available-bytes>(\d+)/.exec(text)![1])
}

/** Deletes four of five photos from a drive whose disks use `fullBytes`, and waits for the space. */
async function expectSpaceToReturn(server: TestNode, fullBytes: number[]) {
  const kept = await deletePhotos(server, (each) => each % 5 > 0)
  const sum = (sizes: number[]) => sizes.reduce((a, b) => a + b)
  const hasShrunk = async () => {
    const used = await usedBytes(server)
    // A disk that has not reported since the start shows nothing.
    return used.slice(1).every((bytes) => bytes > 0) && sum(used) < 0.6 * sum(fullBytes)
  }
  await eventually('the space has returned without a command', hasShrunk, PATIENT)
  await expectPhotos(server, kept, MIB)
}

describe.skipIf(!hasLoopDisks())('reclaiming space', () => {
  test('a full drive refuses files by naming a full disk, and deleting most frees their space', async () => {
    const { server, disks } = await protectedServer(200 * MIB)
    const refused = await importPhotos(server, 1, 200, MIB)
    const folders = disks.map(({ folder }) => folder).join('|')
    expect(refused.stderr).toMatch(new RegExp(`^error: .*(${folders})\\S* is full`, 'm'))
    await server.ok(['gc'], PATIENT)
    // Use up what the refused bundles have left behind.
    for (const count of [8, 1]) {
      let seed = 1000 * (count + 1)
      while ((await importPhotos(server, seed, count, MIB)).code === 0) seed += count
    }
    const [onSystemDisk, ...full] = await usedBytes(server)
    expect(onSystemDisk).toBeLessThan(MIB)
    await untilStatus(server, PROTECTED)

    await expectSpaceToReturn(server, full)
  })

  test('a system disk that stores files takes no single copies once the other disk is full', async () => {
    const disk = new LoopDisk(120 * MIB)
    const server = await startMachine('server')
    await server.ok(['disk', 'protect', disk.folder])
    await untilStatus(server, PROTECTED)
    // The second import starts when the disk is already known to be full.
    for (const first of [1, 1000]) {
      const refused = await importPhotos(server, first, 60, MIB)
      expect(refused.stderr).toMatch(new RegExp(`^error: .*${disk.folder}\\S* is full`, 'm'))
      await untilStatus(server, PROTECTED)
    }
  })

  test('a tenth is shown as reclaimable until gc, and the free space is one figure', async () => {
    const photoBytes = 30_000
    const { server, disks } = await protectedServer(500 * MIB)
    expect((await importPhotos(server, 1, 1000, photoBytes)).code).toBe(0)
    const isCoded = async () => {
      await server.ok(['gc'])
      return (await statusOf(server)).space?.filesBytes < 1.6 * 1000 * photoBytes
    }
    await eventually('the photos are coded', isCoded, PATIENT)
    const kept = await deletePhotos(server, (seed) => seed % 10 === 0)
    const deadBytes = 1.5 * 100 * photoBytes
    const isShown = async () => (await statusOf(server)).space?.garbageBytes >= 0.9 * deadBytes
    await eventually('the deleted photos count as reclaimable', isShown, PATIENT)
    const gc = async (...flags: string[]) =>
      JSON.parse((await server.ok(['gc', '--json', ...flags])).stdout)
    expect((await gc('--dry-run')).uncompactedBytes / deadBytes).toBeCloseTo(1, 1)
    const summary = await gc()
    expect(summary.compactedBytes / deadBytes).toBeCloseTo(1, 1)
    expect(summary.uncompactedBytes).toBe(0)

    disks[0]!.unplug()
    await untilStatus(server, /no redundancy/i)
    await eventually('the figures agree on what two disks can take', async () => {
      const { freeBytes, disks } = await statusOf(server)
      expect(freeBytes / disks.at(-1).freeBytes).toBeCloseTo(1, 1)
      expect((await freeOverWebdav(server)) / freeBytes).toBeCloseTo(1, 1)
      return true
    })
    await expectPhotos(server, kept.slice(0, 50), photoBytes)
  })
})
