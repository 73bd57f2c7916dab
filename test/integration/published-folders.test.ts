// @module-tag slow
/** Folders that real nodes publish and fetch. */
import { randomBytes } from 'node:crypto'
import { mkdir, readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { spawnNode } from '../support/processes.js'
import { tempDir } from '../support/temp.js'

test('publish -r: secrets in a project folder do not leak to strangers', async () => {
  const cwd = await tempDir()
  await mkdir(join(cwd, 'site/.git'), { recursive: true })
  const files = {
    'index.html': 'page',
    '.env': 'KEY=1',
    '.git/config': 'remote',
    'id.key': 'key',
    '.dpsignore': '*.key',
  }
  for (const [name, text] of Object.entries(files)) await writeFile(join(cwd, 'site', name), text)
  const a = await spawnNode()
  const b = await spawnNode({ bootstrap: a.addrs })
  await b.connectedTo(a)
  const publish = async () =>
    (await a.ok(['publish', '--store', '-r', '-Q', 'site'], { cwd })).stdout.trim()
  const cid = await publish()
  await b.ok(['get', cid, '-o', 'copy'], { cwd })
  expect(await readdir(join(cwd, 'copy'))).toEqual(['index.html'])
  // Without a running node, the command opens the data directory itself.
  await a.stop()
  expect(await publish()).toBe(cid)
})

test('get --force: fetching a drive folder keeps unchanged local files', async () => {
  const cwd = await tempDir()
  await mkdir(join(cwd, 'docs'))
  const files = { small: 'small', large: randomBytes(600_000), changed: 'old' }
  for (const [name, bytes] of Object.entries(files)) await writeFile(join(cwd, 'docs', name), bytes)
  const node = await spawnNode()
  const update = async () => {
    await node.ok(['put', '-r', 'docs', '/'], { cwd })
    await node.ok(['get', '/docs', '-o', 'copy', '--force'], { cwd })
    const stats = await Promise.all(['small', 'large'].map((name) => stat(join(cwd, 'copy', name))))
    return stats.map(({ ino, ctimeMs }) => ({ ino, ctimeMs }))
  }
  const before = await update()
  await writeFile(join(cwd, 'docs/changed'), 'new')
  expect(await update()).toEqual(before)
  expect(await readFile(join(cwd, 'copy/changed'), 'utf8')).toBe('new')
})

test('get: an existing folder is left untouched if the command or the fetch is rejected', async () => {
  const cwd = await tempDir()
  for (const name of ['site', 'copy']) await mkdir(join(cwd, name))
  for (let at = 1000; at < 1700; at++) await writeFile(join(cwd, `site/${at}`), `new ${at}`)
  await writeFile(join(cwd, 'copy/1000'), 'old')
  const a = await spawnNode()
  const b = await spawnNode({ bootstrap: a.addrs })
  await b.connectedTo(a)
  const cid = (await a.ok(['publish', '-r', '-Q', 'site'], { cwd })).stdout.trim()
  const get = (...flags: string[]) => b.run(['get', cid, '-o', 'copy', ...flags], { cwd })
  expect((await get()).stderr).toMatch(/^error: .* exists\nhint: .*\n$/)
  expect((await get('--force', '--max-entries', '690')).stderr).toContain('more than 690 entries')
  expect(await readdir(join(cwd, 'copy'))).toEqual(['1000'])
  expect(await readFile(join(cwd, 'copy/1000'), 'utf8')).toBe('old')
})
