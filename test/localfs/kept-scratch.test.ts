import { existsSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { KeptScratch } from '../../src/localfs/index.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

const pathOf = async (path: string) => path

test('a folder is reused only for the same source, and never by two operations at once', async () => {
  const kept = new KeptScratch()
  cleanUp(() => kept.close())
  const first = await kept.use('a', pathOf)
  writeFileSync(join(first, 'table'), '')
  const copies = tempDir()
  for (const source of ['a', 'b']) await kept.copy(source, join(copies, source))
  expect(readdirSync(copies, { recursive: true })).toEqual(['a', join('a', 'table')])
  const [outer, inner] = await kept.use('a', async (path) => [path, await kept.use('a', pathOf)])
  expect(outer).toBe(first)
  expect(existsSync(inner!)).toBe(false)
  expect(readdirSync(await kept.use('b', pathOf))).toEqual([])
  expect(existsSync(first)).toBe(false)
})

test('a folder is deleted after a failure, when it expires, and on closing', async () => {
  const kept = new KeptScratch()
  const failed = await kept.use('a', (path) => Promise.reject(new Error(path))).catch((e) => e)
  expect(existsSync(failed.message)).toBe(false)
  const last = await kept.use('a', pathOf)
  await kept.close()
  expect(existsSync(last)).toBe(false)
  expect(existsSync(await kept.use('a', pathOf))).toBe(false)
  const expiring = await new KeptScratch({ idleMs: 1 }).use('a', pathOf)
  await eventually('it has expired', () => !existsSync(expiring))
})
