// @module-tag full
/** Commands that bring files back save all that they can. */
import {
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { MIB } from '../support/data.js'
import { jsonLines, runCli, spawnNode } from '../support/processes.js'
import { tempDir } from '../support/temp.js'
import { TestVault } from '../support/vault-commands.js'

function folderWith(files: Record<string, string>): string {
  const folder = join(tempDir(), 'Documents')
  mkdirSync(folder)
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text)
  return folder
}

test('put -r is idempotent, and puts a folder inside a path only if the path ends with a slash', async () => {
  const node = await spawnNode()
  const folder = folderWith({ a: 'old', b: 'same' })
  await node.ok(['put', '-r', folder, '/docs'])
  writeFileSync(join(folder, 'a'), 'newer')
  await node.ok(['put', '-r', folder, '/docs'])
  expect((await node.ok(['ls', '/docs'])).stdout).toBe('a\nb\n')
  expect((await node.ok(['cat', '/docs/a'])).stdout).toBe('newer')
  await node.ok(['put', '-r', folder, '/docs/'])
  expect((await node.ok(['ls', '/docs'])).stdout).toBe('Documents/\na\nb\n')
})

test.skipIf(process.platform !== 'linux')('get preserves holes in sparse files', async () => {
  const node = await spawnNode()
  const folder = folderWith({ image: 'data' })
  truncateSync(join(folder, 'image'), 16 * MIB)
  await node.ok(['put', '-r', folder, '/vm'])
  const out = tempDir()
  await node.ok(['get', '/vm/image', '-o', join(out, 'image')])
  await node.ok(['get', '/vm', '-o', join(out, 'vm')])
  for (const path of [join(out, 'image'), join(out, 'vm/image')]) {
    expect(readFileSync(path).equals(readFileSync(join(folder, 'image')))).toBe(true)
    expect(statSync(path).blocks * 512).toBeLessThan(MIB)
  }
})

test('with a lost file, get and a vault save the others and exit with 3', async () => {
  const env = { DPS_GET_TIMEOUT: '1s' }
  const node = await spawnNode({ env })
  const folder = folderWith({ a: 'first', lost: 'these bytes will rot', z: 'last' })
  await node.ok(['put', '-r', folder, '/docs'])
  const cid = (await node.ok(['publish', '-r', '-Q', folder])).stdout.trim()
  await node.stop()
  // The first start moves the chunks from the log of LevelDB to a table, where only our checksum
  // covers them.
  await node.start()
  await node.stop()
  rot(join(node.dataDir, 'disk'), 'these bytes will rot')
  await node.start()

  for (const source of ['/docs', cid]) {
    const to = join(tempDir(), 'out')
    const { code, stdout, stderr } = await node.run(['get', source, '-o', to, '--json'], { env })
    expect(code, stderr).toBe(3)
    expect(jsonLines(stdout).at(-1)).toMatchObject({ leftOut: ['lost'], sizeBytes: 9 })
    expect(readdirSync(to)).toEqual(['a', 'z'])
  }

  const vault = await new TestVault().addTo(node)
  expect(await node.run(['vault', 'run'])).toMatchObject({
    code: 3,
    stdout: expect.stringMatching(/\/docs\/lost: no online node has it.* is incomplete/s),
  })
  const out = join(tempDir(), 'out')
  const restored = await runCli(['vault', 'restore', vault.location, '--to', out], vault.secrets)
  expect(restored).toMatchObject({ code: 3, stdout: expect.stringContaining('/docs/lost') })
  expect(readdirSync(join(out, 'docs'))).toEqual(['a', 'z'])
  expect(readFileSync(join(out, 'docs/z'), 'utf8')).toBe('last')
})

function rot(folder: string, text: string): void {
  for (const entry of readdirSync(folder, { recursive: true, withFileTypes: true })) {
    if (!entry.name.endsWith('.ldb')) continue
    const path = join(entry.parentPath, entry.name)
    const bytes = readFileSync(path)
    const at = bytes.indexOf(text)
    if (at !== -1) writeFileSync(path, bytes.fill(0x2a, at, at + 4))
  }
}
