/** Saved files are on the disk before a command says so. */
import fs, { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { LocalWriter, saveFile } from '../../src/localfs/index.js'
import { cleanUp, tempDir } from '../support/temp.js'

/** Runs `sync` in place of each fsync of a file. It may return an error. */
function onSync(sync: () => Error | undefined): void {
  const spy = vi.spyOn(fs, 'fsync').mockImplementation((_, done) => {
    setImmediate(() => done(sync() ?? null))
  })
  syncBuiltinESMExports()
  cleanUp(() => {
    spy.mockRestore()
    syncBuiltinESMExports()
  })
}

const failure = (code: string) => Object.assign(new Error(code), { code, syscall: 'fsync' })
const writeNew = async (path: string) => writeFileSync(path, 'new')

test('a kept file is not synced', async () => {
  const folder = tempDir()
  writeFileSync(join(folder, 'a'), 'same')
  onSync(() => failure('EIO'))
  const writer = new LocalWriter(folder)
  const stats = fs.lstatSync(join(folder, 'a'), { bigint: true })
  const attributes = { mode: Number(stats.mode), mtimeNs: stats.mtimeNs }
  await writer.keep(['a'], fs.lstatSync(join(folder, 'a')), attributes)
  writer.endExistingFolder([])
  await expect(writer.finish()).resolves.toBeUndefined()
})

test('every file is synced before the writer finishes', async () => {
  let synced = 0
  onSync(() => void synced++)
  const writer = new LocalWriter(tempDir())
  for (let number = 0; number < 100; number++) {
    const written = writer.pathOf([`${number}.part`])
    await writeNew(written)
    await writer.commit(written, [`${number}`], {})
  }
  await writer.finish()
  expect(synced).toBe(100)
})

test('a file is replaced only after the new one is on disk', async () => {
  const folder = tempDir()
  const path = join(folder, 'a')
  writeFileSync(path, 'old')
  onSync(() => failure('EIO'))
  await expect(saveFile(path, { force: true }, writeNew)).rejects.toThrow('EIO')
  expect([readdirSync(folder), readFileSync(path, 'utf8')]).toEqual([['a'], 'old'])
})

test('a new file that the disk rejected is not reported as saved', async () => {
  onSync(() => failure('EIO'))
  await expect(saveFile(join(tempDir(), 'a'), { force: false }, writeNew)).rejects.toThrow('EIO')
})

test("files are saved even on a file system that can't sync", async () => {
  onSync(() => failure('EINVAL'))
  const path = join(tempDir(), 'a')
  await saveFile(path, { force: false }, writeNew)
  expect(readFileSync(path, 'utf8')).toBe('new')
})
