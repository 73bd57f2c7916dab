/** Renames on a stand-in for the system, which refuses them as Windows and pools of disks do. */
import fs from 'node:fs'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { type RenameOptions, renamePath, renamePathSync } from '../../src/base/index.js'
import { FolderDisk } from '../../src/sync/adapters/index.js'
import { MIB, randomBytes } from '../support/data.js'
import { tempDir } from '../support/temp.js'
import { localTree, writeTree } from '../support/trees.js'

/** `refusal` returns the code with which a rename fails, if any. */
const system = { refusal: (_from: string, _to: string): string | undefined => undefined }

beforeEach(() => {
  const { renameSync } = fs
  system.refusal = () => undefined
  vi.spyOn(fs, 'renameSync').mockImplementation((from, to) => {
    const code = system.refusal(String(from), String(to))
    if (code) throw Object.assign(new Error(code), { code })
    renameSync(from, to)
  })
  vi.spyOn(fs.promises, 'rename').mockImplementation(async (from, to) => fs.renameSync(from, to))
})
afterEach(() => void vi.restoreAllMocks())

const betweenFolders = (from: string, to: string) =>
  dirname(from) === dirname(to) ? undefined : 'EXDEV'

describe.each(Object.entries({ renamePath, renamePathSync }))('%s', (_, rename) => {
  function start(tree: Record<string, string | Buffer>) {
    const root = tempDir()
    writeTree(root, tree)
    const move = async (from: string, to: string, options?: RenameOptions) =>
      rename(join(root, from), join(root, to), options)
    return { root, move }
  }

  test('waits for a virus scanner on Windows, and only there', async () => {
    const { root, move } = start({ new: 'new', file: 'old' })
    const codes = ['EPERM', 'EPERM', 'EBUSY', 'EACCES']
    system.refusal = () => codes.shift()
    await expect(move('new', 'file', { platform: 'linux' })).rejects.toThrow('EPERM')
    const beforeRetry = vi.fn()
    await move('new', 'file', { platform: 'win32', beforeRetry })
    expect(localTree(root)).toEqual({ file: 'new' })
    expect(beforeRetry).toHaveBeenCalledTimes(3)
  })

  test('gives up on a file that stays locked', async () => {
    const { root, move } = start({ new: 'new', file: 'old' })
    vi.spyOn(Atomics, 'wait').mockReturnValue('timed-out')
    vi.spyOn(globalThis, 'setTimeout').mockImplementation(setImmediate as never)
    system.refusal = () => 'EBUSY'
    await expect(move('new', 'file', { platform: 'win32' })).rejects.toThrow('EBUSY')
    expect(localTree(root)).toEqual({ new: 'new', file: 'old' })
  })

  test.skipIf(process.platform === 'win32')('moves a folder by copying after EXDEV', async () => {
    const large = randomBytes(2 * MIB + 1, 1)
    const { root, move } = start({
      'a/x/in/large': large,
      'a/x/link': '-> in',
      'a/x/empty': '',
      'b/f': '',
    })
    fs.chmodSync(join(root, 'a/x/empty'), 0o751)
    fs.utimesSync(join(root, 'a/x/empty'), 1e9, 1e9 + 0.125)
    const before = localTree(join(root, 'a/x'))
    system.refusal = betweenFolders
    await move('a/x', 'b/y', { mayCopyFolder: true })
    expect(localTree(join(root, 'b/y'))).toEqual(before)
    expect(fs.statSync(join(root, 'b/y/empty'))).toMatchObject({
      mode: 0o100751,
      mtimeMs: expect.closeTo(1e12 + 125, 2),
    })
    expect(['a', 'b'].map((name) => fs.readdirSync(join(root, name)))).toEqual([[], ['f', 'y']])
  })

  test('copies a folder only for a caller that allows it', async () => {
    const { root, move } = start({ 'a/x/file': 'x', 'b/file': 'b' })
    system.refusal = betweenFolders
    await expect(move('a/x', 'b/x')).rejects.toMatchObject({ code: 'EXDEV' })
    expect(localTree(root)).toEqual({ 'a/x/file': 'x', 'b/file': 'b' })
  })

  test('changes nothing if the source is written to while it is copied', async () => {
    const { root, move } = start({ 'a/file': 'new', 'b/file': 'old' })
    system.refusal = betweenFolders
    const copyAccess = (from: string) => fs.appendFileSync(from, 'er')
    await expect(move('a/file', 'b/file', { copyAccess })).rejects.toMatchObject({
      code: 'ABORTED',
    })
    expect(localTree(root)).toEqual({ 'a/file': 'newer', 'b/file': 'old' })
  })
})

test.each(['source', 'target'])('sync keeps a %s that is saved during a blocked rename', (name) => {
  const root = tempDir()
  const before = { source: 'new', target: 'old' }
  writeTree(root, before)
  system.refusal = () => {
    system.refusal = () => undefined
    writeTree(root, { [name]: 'saved meanwhile' })
    return 'EBUSY'
  }
  const disk = new FolderDisk(root, { platform: 'win32' })
  expect(() => disk.rename('source', 'target')).toThrow(
    expect.objectContaining({ code: 'ABORTED' }),
  )
  expect(localTree(root)).toEqual({ ...before, [name]: 'saved meanwhile' })
})
