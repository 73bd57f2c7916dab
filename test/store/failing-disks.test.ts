// @module-tag full
/** Disks that are really full or really hang. These tests need root or `mkfifo`. */
import { execFileSync } from 'node:child_process'
import { mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { randomChunk } from '../support/chunk-store-suite.js'
import { listedBy } from '../support/problems.js'
import { canMount, fillWith, smallDisk } from '../support/small-disk.js'
import { eventually, tempDir } from '../support/temp.js'
import { OWNER, openDisks } from './disks-support.js'

test.runIf(canMount())('disks: chunks on a full disk remain readable', async () => {
  const root = smallDisk(64 * 2 ** 20)!
  const disks = await openDisks(root)
  const chunks = [randomChunk(2 ** 20)]
  await disks.chunks.put(chunks)
  await disks.chunks.barrier()
  const other = join(root, 'other')
  await writeFile(other, Buffer.alloc(2 ** 20))
  const fill = async () => {
    for (;;) await disks.chunks.put([randomChunk(2 ** 20)])
  }
  await expect(fill()).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
  // In one go: a store that begins to open again while its last space is taken stays closed until
  // there is space.
  fillWith(join(root, 'filler'))
  await expect(disks.chunks.barrier()).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' })
  expect(listedBy(disks)).toHaveLength(1)
  // A little space is enough for the list of disks.
  await rm(other)
  disks.watch(async () => {})
  // The disks are looked at after the first of these.
  for (let i = 0; i < 2; i++) await disks.add(tempDir(), OWNER)
  expect(await disks.chunks.get(chunks[0]!.digest)).toBeDefined()
})

test.skipIf(process.platform === 'win32')(
  'disks: a hung disk is reported and skipped until it responds again',
  async () => {
    const disks = await openDisks(tempDir(), 10_000, { hangAfterMs: 1_000, checkMs: 50 })
    const folder = tempDir()
    await disks.add(folder, OWNER)
    // Reading a named pipe waits until somebody writes to it.
    const [marker, pipe] = [join(folder, 'disk.json'), join(folder, 'pipe')]
    const text = await readFile(marker)
    await rename(marker, `${marker}.kept`)
    execFileSync('mkfifo', [marker])
    execFileSync('ln', [marker, pipe])
    const answer = async () => {
      await rename(`${marker}.kept`, marker)
      await writeFile(pipe, text)
    }
    disks.watch(async () => {})
    try {
      await eventually('it is left out', () => !disks.areLossesReported && !disks.isHanging)
      expect(listedBy(disks).map(({ message }) => message)).toEqual([
        expect.stringContaining(`the disk holding ${folder} has not responded`),
      ])
      expect((await disks.list()).map(({ state }) => state)).toEqual(['ok', 'failing'])
      await disks.chunks.put(Array.from({ length: 10 }, () => randomChunk(10_000)))
      await disks.chunks.barrier()
    } finally {
      await answer()
    }
    await eventually(
      'it is used again',
      () => disks.areLossesReported && listedBy(disks).length === 0,
    )
  },
)

test('disks: no new store is created after the data directory has disappeared', async () => {
  const mountPoint = tempDir()
  const root = join(mountPoint, 'data')
  await mkdir(root)
  const disks = await openDisks(root, 10_000, { checkMs: 50 })
  await rename(root, join(tempDir(), 'unplugged'))
  disks.watch(async () => {})
  await eventually('it is missing', async () => (await disks.list())[0]!.state === 'missing')
  expect(await readdir(mountPoint)).toEqual([])
})
