// @module-tag slow
/** The commands `find` and `cp`, with a namespace behind the API. */
import { expect, test } from 'vitest'
import { bound, NamespaceWorld } from '../support/namespace.js'
import { fakeNode, jsonLines } from './support.js'

async function drive() {
  const { namespace, files } = await (await NamespaceWorld.create()).start()
  const { cli } = await fakeNode({
    namespace: { ...bound(namespace), past: namespace.past, sync: namespace.sync },
    files: bound(files),
  })
  await cli(['mkdir', '-p', '/docs/old'])
  for (const path of ['/a.pdf', '/b.txt', '/docs/old/c.pdf'])
    await cli(['put', '-', path], { stdin: [Buffer.from(path)] })
  return { cli, namespace, output: async (...args: string[]) => (await cli(args)).stdout }
}

test('find lists all matches below a folder', async () => {
  const { cli, output, namespace } = await drive()
  expect(await output('find', '*.pdf')).toBe('/a.pdf\n/docs/old/c.pdf\n')
  expect(await output('find', '*.pdf', '--limit', '1')).toBe('/a.pdf\n')
  expect(await output('find', '-l', 'OLD')).toMatch(/^d\S+ +\d{4}-.* \/docs\/old\/\n$/)
  expect(jsonLines(await output('find', '*.pdf', '/docs', '--json'))).toMatchObject([
    { path: '/docs/old/c.pdf', kind: 'file' },
  ])
  expect(await cli(['find', '*.png'])).toMatchObject({ code: 0, stderr: 'nothing found\n' })
  expect((await cli(['find', '/docs'])).stderr).toContain('a name pattern first')
  expect((await cli(['find', 'a', '/missing'])).code).toBe(4)
  expect((await cli(['find', 'a'.repeat(256)])).stderr).toContain('at most 255 characters')
  for (let n = 0; n < 1001; n++) await namespace.mkdir(`/many${n}`)
  expect(jsonLines(await output('find', 'many*', '--json'))).toHaveLength(1001)
})

test('cp copies files and folders, and undo reverts a copy', async () => {
  const { cli, output } = await drive()
  expect(await output('cp', '-r', '/docs', '/new')).toBe('copied /docs to /new (1 file)\n')
  expect(await output('cat', '/new/old/c.pdf')).toBe('/docs/old/c.pdf')
  await cli(['undo'])
  expect((await cli(['ls', '/new'])).code).toBe(4)
  expect(await output('cp', '/a.pdf', '/docs')).toBe('copied /a.pdf to /docs/a.pdf\n')
  expect(jsonLines(await output('cp', '/a.pdf', '/b.txt', '--json'))).toMatchObject([
    { event: 'copied', from: '/a.pdf', path: '/b.txt', replaced: true, files: 1 },
  ])
  await cli(['undo'])
  expect(await output('cat', '/b.txt')).toBe('/b.txt')
})

test.each([
  ['/docs /new', 'is a folder'],
  ['-r /docs /docs/old', 'into itself'],
  ['/a.pdf /', 'onto itself'],
  ['/a.pdf /missing/', 'does not exist'],
  ['/a.pdf /b.txt --if-target-version 0', 'exists'],
  ['/a.pdf /new --if-version 999', 'version'],
  ['./a.pdf /docs', 'use put or get'],
])('cp %s is rejected and changes nothing', async (args, reason) => {
  const { cli, output } = await drive()
  const before = await output('find', '*', '--json')
  expect((await cli(['cp', ...args.split(' ')])).stderr).toContain(reason)
  expect(await output('find', '*', '--json')).toBe(before)
})
