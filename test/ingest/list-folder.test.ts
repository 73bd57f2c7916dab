import { mkdir, rm, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { listFolder } from '../../src/ingest/index.js'
import { tempFolder } from '../support/files.js'

test('list folder: lists every entry once, in byte order, without following symlinks', async () => {
  const folder = await tempFolder()
  const names = Array.from({ length: 300 }, (_, i) => `f${i}`)
  await Promise.all(names.map((name) => writeFile(join(folder, name), name)))
  await mkdir(join(folder, 'Z'))
  await symlink('.', join(folder, 'again'))
  const found: string[] = []
  for await (const page of await listFolder(folder)) {
    for (const entry of page) {
      if ('error' in entry) throw entry.error
      const { name, stats } = entry
      if (stats.isDirectory()) found.push(`${name}/`)
      else found.push(stats.isSymbolicLink() ? `${name}@` : name)
    }
  }
  expect(found).toEqual(['Z/', 'again@', ...names.sort()])
})

test('list folder: a concurrently deleted entry is reported, and a missing folder is an error', async () => {
  const folder = await tempFolder()
  await writeFile(join(folder, 'a'), '')
  const pages = await listFolder(folder)
  await rm(join(folder, 'a'))
  for await (const [entry] of pages) expect(entry).toMatchObject({ error: { code: 'ENOENT' } })
  await expect(listFolder(join(folder, 'no'))).rejects.toMatchObject({ code: 'NOT_FOUND' })
})
