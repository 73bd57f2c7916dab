import { lstat, mkdir, mkdtemp, realpath, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, sep } from 'node:path'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { fileNameProblem } from '../../src/content/index.js'
import { staysInside, targetInside } from '../../src/localfs/index.js'

function inside(link: string, platform: NodeJS.Platform = 'linux'): string | undefined {
  const [path, target = ''] = link.split(' -> ')
  return targetInside({ path: path!.split('/'), target }, platform)?.join('/')
}

test.each<[string, string, string | undefined]>([
  ['a neighbour', 'a -> b', 'b'],
  ['a neighbour above', 'sub/a -> ../b', 'b'],
  ['its own folder', 'sub/a -> .', 'sub'],
  ['the top', 'sub/a -> ..', ''],
  ['dots and slashes', 'a -> .//./b/.', 'b'],
  ['one step too far', 'a -> ../b', undefined],
  ['back into the folder by its name', 'a -> ../out/b', undefined],
  ['deep and too far', 'x/y/a -> ../../../b', undefined],
  ['the root', 'a -> /', undefined],
  ['nothing', 'a -> ', undefined],
  ['NUL', 'a -> b\0', undefined],
  // "x" could be replaced by a link later, so this must be refused.
  ['down and up', 'a -> x/../b', undefined],
  ['down and up, deep inside', 'x/y/a -> ../x/../b', undefined],
])('symlinks: to %s', (_what, link, expected) => {
  expect(inside(link)).toBe(expected)
})

test('symlinks: handles Windows separators and drive letters', () => {
  expect(inside('a -> b\\c', 'win32')).toBe('b/c')
  expect(inside('a -> ..\\c', 'win32')).toBeUndefined()
  expect(inside('a -> C:x', 'win32')).toBeUndefined()
  expect(inside('a -> \\\\host\\share', 'win32')).toBeUndefined()
  expect(inside('a -> ..\\c', 'linux')).toBe('..\\c')
})

test('symlinks: links never escape after any sequence of changes, as the kernel resolves them', async () => {
  const base = await mkdtemp(join(tmpdir(), 'dps-links-'))
  const name = fc.constantFrom('a', 'b', 'c')
  const path = fc.array(name, { minLength: 1, maxLength: 3 })
  const target = fc
    .array(fc.constantFrom('a', 'b', 'c', '..', '..', '.'), { minLength: 1, maxLength: 5 })
    .map((names) => names.join('/'))
  const what = fc.constantFrom('link', 'link', 'link', 'folder', 'remove')
  let run = 0
  let made = 0
  try {
    await fc.assert(
      fc.asyncProperty(
        fc.array(fc.record({ what, path, target }), { maxLength: 12 }),
        async (steps) => {
          const root = join(base, String(run++), 'one', 'two')
          await mkdir(root, { recursive: true })
          const top = await realpath(root)
          const links = new Set<string>()
          for (const { what, path, target } of steps) {
            // Never through a link, as a get writes.
            let isFolder = true
            for (let depth = 1; depth < path.length && isFolder; depth++) {
              const above = join(root, ...path.slice(0, depth))
              await mkdir(above).catch(() => {})
              isFolder = (await lstat(above)).isDirectory()
            }
            if (!isFolder) continue
            const at = join(root, ...path)
            const there = await lstat(at).catch(() => undefined)
            if (there?.isDirectory()) continue
            if (what === 'folder') await mkdir(at).catch(() => {})
            else if (what === 'remove') await rm(at, { force: true })
            else if (await staysInside(root, { path, target })) {
              await rm(at, { force: true })
              await symlink(target, at)
              links.add(at)
            }
          }
          for (const at of links) {
            const real = await realpath(at).catch(() => undefined)
            if (real === undefined) continue
            made++
            expect(real === top || real.startsWith(top + sep), `${at} is at ${real}`).toBe(true)
          }
        },
      ),
      { numRuns: 300 },
    )
  } finally {
    await rm(base, { recursive: true, force: true })
  }
  // Else nothing was looked at.
  expect(made).toBeGreaterThan(50)
})

test.each<[string, boolean, boolean]>([
  ['a', true, true],
  ['.a', true, true],
  ['', false, false],
  ['.', false, false],
  ['..', false, false],
  ['a/b', false, false],
  ['a\0', false, false],
  ['a\\b', true, false],
  ['C:', true, false],
  ['a.', true, false],
  ['a ', true, false],
  ['nul.txt', true, false],
  ['null', true, true],
  ['a\u0001', true, false],
])('names: %j on Linux %s, on Windows %s', (name, linux, windows) => {
  expect(fileNameProblem(name, 'linux') === undefined).toBe(linux)
  expect(fileNameProblem(name, 'win32') === undefined).toBe(windows)
})
