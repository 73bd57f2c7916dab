import { promises as fs, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { fileSystemSpace } from '../../src/base/index.js'
import { tempDir } from '../support/temp.js'

const FUSE = 0x65735546
const EXT4 = 0xef53

function measure(stats: object, path = tempDir()) {
  const usual = { type: EXT4, bsize: 4096, blocks: 1000, bavail: 10 }
  const spy = vi.spyOn(fs, 'statfs').mockResolvedValue({ ...usual, ...stats } as never)
  return fileSystemSpace(path).finally(() => spy.mockRestore())
}

const MEASURED = { totalBytes: 4_096_000, freeBytes: 40_960, isKnown: true }

test('blocks are counted using the fragment size, not the transfer size', async () => {
  expect(await measure({ type: FUSE, bsize: 2 ** 20, frsize: 4096 })).toEqual(MEASURED)
  expect(await measure({})).toEqual(MEASURED)
})

test.runIf(process.platform === 'linux')(
  'if Node.js reports no fragment size on FUSE, stat(1) is run once, and without it the size is unknown',
  async () => {
    const bin = tempDir()
    vi.stubEnv('PATH', bin)
    onTestFinished(() => void vi.unstubAllEnvs())
    const virtiofs = { type: FUSE, bsize: 2 ** 20 }
    const failing = tempDir()
    expect(await measure(virtiofs, failing)).toMatchObject({ isKnown: false })
    expect(await measure({ type: FUSE })).toEqual(MEASURED)

    const script = `#!/bin/sh\necho call >>${bin}/calls\necho 4096\n`
    writeFileSync(join(bin, 'stat'), script, { mode: 0o755 })
    for (const _ of ['asked', 'remembered']) expect(await measure(virtiofs, bin)).toEqual(MEASURED)
    expect(readFileSync(join(bin, 'calls'), 'utf8')).toBe('call\n')

    // A failure is remembered for a minute only.
    expect(await measure(virtiofs, failing)).toMatchObject({ isKnown: false })
    const later = vi.spyOn(performance, 'now').mockReturnValue(performance.now() + 60_000)
    onTestFinished(() => later.mockRestore())
    expect(await measure(virtiofs, failing)).toEqual(MEASURED)
  },
)

test.each([
  ['no blocks', { blocks: 0, bavail: 0 }],
  ['no block size', { bsize: 0 }],
])('a file system that reports %s has an unknown size, and is not full', async (_, stats) => {
  expect(await measure(stats)).toMatchObject({ isKnown: false, freeBytes: 2 ** 50 })
})

test.each([
  ['8 EiB, as Amazon EFS does', { blocks: 2 ** 51, bavail: 2 ** 51 }, 2 ** 50],
  ['only its free blocks', { blocks: 0 }, 40_960],
])('a file system that reports %s can be filled', async (_, stats, bytes) => {
  expect(await measure(stats)).toEqual({ totalBytes: bytes, freeBytes: bytes, isKnown: true })
})

test('a negative free block count means that the disk is full', async () => {
  expect(await measure({ bavail: 2 ** 64 - 4096 })).toEqual({ ...MEASURED, freeBytes: 0 })
})
