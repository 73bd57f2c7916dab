import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import type { PublishOptions } from '../../src/ingest/index.js'
import { PublishFilter } from '../../src/ingest/index.js'
import { checkSource } from '../../src/ingest/paths.js'
import { totalBytes } from '../../src/ingest/total.js'
import { at, collect, summaryOf, tempFolder, world } from '../support/files.js'

async function site(files: Record<string, string | Uint8Array>): Promise<string> {
  const root = join(await tempFolder(), 'site')
  for (const [name, content] of Object.entries(files)) {
    await mkdir(dirname(join(root, name)), { recursive: true })
    await writeFile(join(root, name), content)
  }
  return root
}

async function publish(paths: string[], options: PublishOptions = {}) {
  const { files } = await world()
  const events = await collect(
    files.publishPaths(paths.flatMap(at), { ...options, recursive: true }),
  )
  const names = events.flatMap((each) =>
    each.type === 'added' && each.kind === 'file' ? each.name : [],
  )
  return { names, ...summaryOf(events) }
}

test('publish filter: a .dpsignore applies below its folder, and a subfolder cannot override it', async () => {
  const root = await site({
    '.dpsignore': '\uFEFF*.key\r\n!public.key\r\nbuild/\r\n/top\r\nsub/deep/x\r\n',
    'a.key': '',
    'public.key': '',
    'build/out': '',
    top: '',
    local: '',
    'sub/.dpsignore': '!b.key\n/local\n',
    'sub/b.key': '',
    'sub/build': '',
    'sub/top': '',
    'sub/local': '',
    'sub/deep/x': '',
    'sub/deep/local': '',
    'tub/local': '',
  })
  const { names, excluded, failed } = await publish([root])
  expect(names).toEqual(
    ['local', 'public.key', 'sub/build', 'sub/deep/local', 'sub/top', 'tub/local'].map(
      (name) => `site/${name}`,
    ),
  )
  expect({ ...excluded, failed }).toMatchObject({ ignored: 6, hidden: 2, failed: 0 })
  expect(excluded!.paths).toContain('site/build/')
  expect(excluded!.paths).toContain('site/sub/deep/x')
})

test('publish filter: a pattern matches a name in either Unicode form', async () => {
  const root = await site({ '.dpsignore': 'Vertr\u00e4ge\n', 'Vertra\u0308ge': '', other: '' })
  expect((await publish([root])).names).toEqual(['site/other'])
})

test('publish filter: `hidden` includes hidden entries, except ignored ones', async () => {
  const root = await site({ '.dpsignore': '.env\n.dpsignore', '.env': '', '.well-known/a': '' })
  expect((await publish([root])).names).toEqual([])
  expect((await publish([root], { hidden: true })).names).toEqual(['site/.well-known/a'])
  expect((await publish([root], { unfiltered: true })).names).toHaveLength(3)
})

test('publish filter: paths that are given explicitly are published', async () => {
  const root = await site({ '.dpsignore': '*', '.env': '', '.git/config': '' })
  const { names } = await publish([root, join(root, '.env'), join(root, '.git')])
  expect(names).toEqual(['.env', '.git/config'])
})

test('publish filter: excluded files are neither stored nor counted, and their list is bounded', async () => {
  const secrets = Object.fromEntries(
    Array.from({ length: 150 }, (_, i) => [`.s${i}`, `secret ${i}`]),
  )
  const [root, clean] = [await site({ ...secrets, page: 'page' }), await site({ page: 'page' })]
  const chunksAfter = async (path: string) => {
    const { files, store } = await world()
    await collect(files.publishPaths(at(path), { recursive: true }))
    return (await store.stats()).chunks
  }
  expect(await chunksAfter(root)).toBe(await chunksAfter(clean))
  const { excluded } = await publish([root])
  expect([excluded!.hidden, excluded!.paths.length]).toEqual([150, 100])
  const filterOf = (path: string) => new PublishFilter(path, {})
  expect(await totalBytes([await checkSource(at(root)[0]!, true)], { filterOf })).toBe(4)
})

test.each<[string, (path: string) => Promise<unknown>]>([
  ['a dangling symlink', (path) => symlink('nowhere', path)],
  ['a folder', (path) => mkdir(path)],
  ['too large', (path) => writeFile(path, '#'.repeat(1024 * 1024 + 1))],
  ['UTF-16', (path) => writeFile(path, '\uFEFFsecret', 'utf16le')],
  ['Latin-1', (path) => writeFile(path, 'Vertr\u00e4ge', 'latin1')],
  ['too complex', (path) => writeFile(path, '*s*e*c*r*et')],
])('publish filter: nothing is published if a .dpsignore is %s', async (_, create) => {
  const root = await site({ 'sub/secret': '' })
  await create(join(root, 'sub/.dpsignore'))
  await expect(publish([root])).rejects.toMatchObject({
    code: 'FAILED_PRECONDITION',
    message: expect.stringContaining('.dpsignore'),
  })
})
