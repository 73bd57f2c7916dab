// @module-tag full
/** What programs on a mount leave in the versions and the trash. */
import { execFileSync } from 'node:child_process'
import {
  closeSync,
  fsyncSync,
  openSync,
  readFileSync,
  truncateSync,
  unlinkSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { MIB } from '../support/data.js'
import { mountNode, noMountReason } from '../support/mounts.js'
import { jsonLines, spawnNode, type TestNode } from '../support/processes.js'
import { hasProgram } from '../support/programs.js'
import { tempDir } from '../support/temp.js'

const CREATE = `
import sqlite3, sys
sqlite3.connect(sys.argv[1]).executescript('''
  create table t(k, v); create index i on t(k);
  with recursive n(x) as (select 1 union all select x + 1 from n where x < 50000)
  insert into t select random(), randomblob(200) from n''')
`
const INSERT = `
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], isolation_level=None)
for _ in range(100): db.execute('insert into t values(random(), randomblob(200))')
assert db.execute('pragma integrity_check').fetchone() == ('ok',)
`

const listed = async (node: TestNode, ...args: string[]) =>
  jsonLines<{ path: string }>((await node.ok([...args, '--json'])).stdout)

/** Opens a file, and overwrites and syncs it once for each text. */
function overwrite(path: string, flags: string, ...texts: string[]): void {
  const fd = openSync(path, flags)
  for (const text of texts) {
    writeSync(fd, text, 0)
    fsyncSync(fd)
  }
  closeSync(fd)
}

describe.skipIf(noMountReason !== undefined)(`mount: versions (${noMountReason ?? 'real'})`, () => {
  test.skipIf(!hasProgram('python3'))(
    '100 SQLite commits leave one version, no journals, and at most twice the size',
    async () => {
      const node = await spawnNode()
      const source = join(tempDir(), 'app.db')
      execFileSync('python3', ['-c', CREATE, source])
      await node.ok(['put', source, '/app.db'])
      const db = join(await mountNode(node), 'app.db')
      const usedBytes = async () => {
        await node.ok(['gc'])
        return JSON.parse((await node.ok(['status', '--json'])).stdout).disks[0].usedBytes
      }
      const before = await usedBytes()
      execFileSync('python3', ['-c', INSERT, db])
      expect(await listed(node, 'trash', 'ls', '--all')).toMatchObject([{ path: '/app.db' }])
      await expect.poll(usedBytes, { timeout: 30_000 }).toBeLessThan(before + 22 * MIB)
      await node.ok(['undo'])
      expect(readFileSync(db).equals(readFileSync(source))).toBe(true)
    },
    120_000,
  )

  test.each(['with --since', 'one by one'])(
    'undo %s brings back a folder that was overwritten many times',
    async (how) => {
      const node = await spawnNode()
      const [source, names] = [tempDir(), ['a', 'b', 'c']]
      for (const name of names) writeFileSync(join(source, name), `original ${name}`)
      await node.ok(['put', '-r', source, '/docs'])
      const folder = join(await mountNode(node), 'docs')
      const since = new Date().toISOString()
      const texts = Array.from({ length: 20 }, (_, n) => `encrypted ${n}`)
      for (const flags of ['r+', 'w'])
        for (const name of names) overwrite(join(folder, name), flags, ...texts)
      expect(await listed(node, 'trash', 'ls', '--all')).toHaveLength(6)
      const contents = () => names.map((name) => readFileSync(join(folder, name), 'utf8'))
      if (how === 'with --since') await node.ok(['undo', '/docs', '--since', since])
      for (let left = how === 'one by one' ? 6 : 0; left > 0; left--)
        if (contents().some((text) => text.startsWith('encrypted'))) await node.ok(['undo'])
      expect(contents()).toEqual(names.map((name) => `original ${name}`))
    },
  )

  test('a program that overwrites what another has open leaves the version that it found', async () => {
    const node = await spawnNode()
    const path = join(await mountNode(node), 'db')
    const fd = openSync(path, 'w')
    const commit = (text: string) => {
      writeSync(fd, text, 0)
      fsyncSync(fd)
    }
    for (const text of ['one', 'two']) commit(text)
    overwrite(path, 'r+', 'bad', 'BAD')
    commit('six')
    truncateSync(path, 1)
    closeSync(fd)
    await node.ok(['restore', '/db'])
    expect(readFileSync(path, 'utf8')).toBe('six')
    const oldest = (await listed(node, 'versions', '/db')).at(-1) as unknown as { number: number }
    await node.ok(['restore', '/db', `${oldest.number}`])
    expect(readFileSync(path, 'utf8')).toBe('two')
  })

  test('only the mount that created a file can make it skip the trash', async () => {
    const node = await spawnNode()
    const [one, two] = [await mountNode(node), await mountNode(node)]
    for (const name of ['own', 'other', 'by-command']) overwrite(join(one, name), 'w', name)
    unlinkSync(join(one, 'own'))
    unlinkSync(join(two, 'other'))
    await node.ok(['rm', '/by-command'])
    const paths = (await listed(node, 'trash', 'ls', '--all')).map(({ path }) => path)
    expect(paths).toEqual(['/by-command', '/other'])
  })
})
