/**
 * Rules for Windows that can be checked on any system. `test/interop/wine.test.ts` runs the program
 * there.
 */
import type { BigIntStats } from 'node:fs'
import { posix, win32 } from 'node:path'
import { expect, test } from 'vitest'
import { completeCommands } from '../../src/base/command-form.js'
import { windowsWord } from '../../src/base/errors.js'
import { pathBelow } from '../../src/cli/local/get-place.js'
import { attributesOf } from '../../src/ingest/index.js'

test.each([
  ['C:\\data', 'C:\\rescued', undefined],
  ['C:\\data', 'D:\\data\\out', undefined],
  ['C:\\data', '\\\\nas\\share\\data', undefined],
  ['C:\\data', 'C:\\data2', undefined],
  ['C:\\data', 'c:\\DATA\\out', 'out'],
  ['C:\\data', 'C:\\data\\..out', '..out'],
  ['C:\\', 'C:\\out', 'out'],
  ['/data', '/data', ''],
  ['/data', '/', undefined],
  ['/data', '/data/..\\out', '..\\out'],
])('paths: the relative path from %s down to %s', (folder, path, way) => {
  expect(pathBelow(folder, path, folder.startsWith('/') ? posix : win32)).toBe(way)
})

test('modes: folders from Windows are traversable on other systems, and nothing is world-writable', () => {
  const modeOf = (mode: bigint, isFolder: boolean) => {
    const stats = { mode, uid: 0n, gid: 0n, mtimeNs: 0n, isDirectory: () => isFolder }
    return attributesOf(stats as BigIntStats, 'win32').mode
  }
  expect(modeOf(0o40666n, true)).toBe(0o755)
  expect(modeOf(0o100666n, false)).toBe(0o644)
  expect(modeOf(0o100444n, false)).toBe(0o444)
})

test('hints: arguments are quoted for Windows shells', () => {
  expect(windowsWord('C:\\Users\\ann')).toBe('C:\\Users\\ann')
  expect(windowsWord("C:\\Ann's files")).toBe('"C:\\Ann\'s files"')
  expect(windowsWord("$ann's")).toBe("'$ann''s'")
})

test('hints: an option is never inserted inside a double-quoted name', () => {
  const form = { program: 'dps-node', nodeFlag: ' --data-dir D:\\dps' }
  const hint = `bring it back: dps-node restore ${windowsWord("/Tom and Jerry, Ann's.mp4")}`
  expect(completeCommands(hint, form)).toBe(`${hint} --data-dir D:\\dps`)
})
