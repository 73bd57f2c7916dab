import { randomUUID } from 'node:crypto'
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { MirroredFile } from '../../src/base/index.js'
import { FILE_FAULTS, flipBit } from '../support/file-faults.js'
import { tempDir } from '../support/temp.js'
import { exactTree } from '../support/trees.js'

const TEXT = `format 6\nid ${randomUUID()}\n`

/** The parser is lax on purpose: most flipped bits and truncations pass it. */
async function written() {
  const folder = tempDir()
  const parse = (bytes: Buffer) => (/^[ -~\n]+$/.test(`${bytes}`) ? `${bytes}` : undefined)
  const file = new MirroredFile(join(folder, 'file'), parse)
  await file.write(TEXT)
  const both = () => [readFileSync(file.path), readFileSync(file.copyPath)]
  return { folder, file, both }
}

describe.each(['path', 'copyPath'] as const)('in the file at `%s`', (which) => {
  test.each(FILE_FAULTS)('$fault is tolerated and repaired', async ({ fault, inject }) => {
    const { file, both } = await written()
    const before = both()
    inject(file[which])
    expect(file.exists()).toBe(true)
    expect(file.readSync()).toMatchObject({ value: TEXT, isCorrupt: false })
    const warning = await (await file.read()).repair()
    // Data of release 0.2.0 has no copies either.
    if (which === 'copyPath' && fault === 'a deletion') expect(warning).toBeUndefined()
    else expect(warning).toContain(`${file[which]} is corrupt`)
    expect(both()).toEqual(before)
    expect(await file.readSync().repair()).toBeUndefined()
  })

  test('bit flips and truncation never change the value', async () => {
    const { file } = await written()
    const good = readFileSync(file[which])
    for (let at = 0; at < good.length; at++) {
      const flips = [1, 2, 4, 8, 16, 32, 64, 128].map((bit) => good.with(at, good[at]! ^ bit))
      for (const bad of [good.subarray(0, at), ...flips]) {
        writeFileSync(file[which], bad)
        expect(file.readSync().value).toBe(TEXT)
      }
    }
  })

  test('a poll does not recreate the file, because somebody may be deleting both', async () => {
    const { file } = await written()
    rmSync(file[which])
    await file.readSync().repair({ createsFiles: false })
    expect(existsSync(file[which])).toBe(false)
  })
})

test.each([
  ['another length', `${TEXT}more\n`],
  ['the same length', `format 6\nid ${'x'.repeat(36)}\n`],
])('a valid replacement with %s wins, and gets a new copy', async (_, text) => {
  const { file } = await written()
  writeFileSync(file.path, text)
  expect(await file.readSync().repair()).toBeUndefined()
  rmSync(file.path)
  expect(file.readSync().value).toBe(text)
})

test('an invalid file without an intact copy is corrupt, and is not copied', async () => {
  const { folder, file } = await written()
  writeFileSync(file.path, '\0')
  for (const lose of [flipBit, rmSync]) {
    lose(file.copyPath)
    const before = exactTree(folder)
    const found = file.readSync()
    expect(found).toMatchObject({ value: undefined, isCorrupt: true })
    await found.repair()
    expect(exactTree(folder)).toEqual(before)
  }
})

test('a repair that cannot write still returns, and reports the failure', async () => {
  const { file } = await written()
  flipBit(file.path)
  mkdirSync(`${file.path}.${process.pid}.new`)
  expect(await file.readSync().repair()).toContain('its copy is used instead')
})

test('a failure to update the copy does not undo the write', async () => {
  const { file } = await written()
  mkdirSync(`${file.copyPath}.${process.pid}.new`)
  await file.write(TEXT.replace('6', '7'))
  expect(file.readSync().value).toContain('format 7')
})

test('the copy is private, and is removed with the file', async () => {
  const { folder, file } = await written()
  if (process.platform !== 'win32') expect(statSync(file.copyPath).mode & 0o777).toBe(0o600)
  file.remove()
  expect(readdirSync(folder)).toEqual([])
  expect(file.readSync()).toMatchObject({ value: undefined, isCorrupt: false })
})
