/** The watcher with the events of the real kernel. */
import * as fs from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { FolderWatcher } from '../../src/sync/adapters/index.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { type Tree, writeTree } from '../support/trees.js'

function watched(tree: Tree) {
  const root = tempDir()
  writeTree(root, { ...tree, 'last/': '' })
  const hints = new Set<string | undefined>()
  const watcher = new FolderWatcher(root, { onHint: (path) => hints.add(path) })
  cleanUp(() => watcher.clear())
  /** Watches all folders, as a scan does. */
  const scan = (path = '') => {
    watcher.add(path)
    for (const entry of fs.readdirSync(join(root, path), { withFileTypes: true }))
      if (entry.isDirectory() && entry.name !== '.dps-sync') scan(join(path, entry.name))
  }
  scan()
  /** The hints since the last call. Events keep their order, so one in `last` ends them. */
  const taken = async () => {
    fs.mkdtempSync(join(root, 'last/'))
    await eventually('the last event', () => hints.delete('last'), { everyMs: 1 })
    const all = [...hints].sort()
    hints.clear()
    return all
  }
  const move = (from: string, to: string) => fs.renameSync(join(root, from), join(root, to))
  return { root, hints, scan, taken, move }
}

describe.runIf(process.platform === 'linux')('the watcher', () => {
  test('reports the folder of an edit, a save by rename, or a mode change', async () => {
    const { root, taken, move } = watched({ 'a/b/file': '1', 'c/file': '1', '.dps-sync/': '' })
    writeTree(root, { 'a/b/new': '2', '.dps-sync/own': '' })
    move('a/b/new', 'a/b/file')
    expect(await taken()).toEqual(['a/b'])
    writeTree(root, { 'a/b/file': '3' })
    fs.chmodSync(join(root, 'c/file'), 0o755)
    expect(await taken()).toEqual(['a/b', 'c'])
  })

  test('follows a tree that is moved in to replace one that was moved out', async () => {
    const { root, scan, taken } = watched({ 'a/b/file': '1' })
    const outside = tempDir()
    writeTree(outside, { 'new/b/file': '2' })
    fs.renameSync(join(root, 'a'), join(outside, 'old'))
    fs.renameSync(join(outside, 'new'), join(root, 'a'))
    expect(await taken()).toEqual(['', 'a', 'a/b'])
    scan()
    writeTree(outside, { 'old/b/file': '3' })
    expect(await taken()).toEqual([])
    writeTree(root, { 'a/b/file': '4' })
    expect(await taken()).toEqual(['a/b'])
  })

  test.each(['after', 'before'])(
    'reports the new path of a folder that is scanned %s its rename event',
    async (order) => {
      const { root, scan, taken, move } = watched({ 'a/b/file': '1' })
      move('a', 'z')
      if (order === 'before') scan()
      const hints = await taken()
      expect(hints).toContain('')
      if (order === 'before') expect(hints).toEqual(expect.arrayContaining(['z', 'z/b']))
      scan()
      writeTree(root, { 'z/b/file': '2' })
      expect(await taken()).toEqual(['z/b'])
    },
  )

  test('watches a folder that was removed and recreated', async () => {
    const { root, scan, taken } = watched({ 'a/file': '1' })
    fs.rmSync(join(root, 'a'), { recursive: true })
    writeTree(root, { 'a/': '' })
    expect(await taken()).toContain('a')
    scan()
    writeTree(root, { 'a/file': '2' })
    expect(await taken()).toEqual(['a'])
  })

  test("reports that anything may have changed if another pair's events overflow the queue", async () => {
    const [busy, quiet] = [watched({ 0: '', 1: '' }), watched({})]
    for (let i = 0; i < 17_000; i++) fs.utimesSync(join(busy.root, `${i % 2}`), i, i)
    writeTree(quiet.root, { lost: '' })
    await eventually('a hint for everything', () => quiet.hints.has(undefined))
  })
})
