// @module-tag full
/** A vault can be read without dps-node: `read_vault.py` knows only docs/internals/formats.md. */
import { execFileSync } from 'node:child_process'
import { readdirSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ApiClient } from '../../src/client/client.js'
import { MIB, randomBytes, sha256 } from '../support/data.js'
import { spawnNode } from '../support/processes.js'
import { hasProgram, pythonWith } from '../support/programs.js'
import { tempDir } from '../support/temp.js'

const SCRIPT = join(import.meta.dirname, 'read_vault.py')
const FOLDER = '/home/bücher'
/** Their entries need three levels of pages. */
const SMALL_FILES = 2000

const python = pythonWith('brotli', 'cryptography', 'mnemonic')
const canRun = python !== undefined && hasProgram('age')
if (!canRun)
  process.stderr.write(
    'SKIPPED  a vault in Python: needs age, and the modules brotli, cryptography and mnemonic\n',
  )

test.skipIf(!canRun)('Python restores files of each kind from the newest snapshot', async () => {
  const node = await spawnNode()
  const [source, vault] = [tempDir(), tempDir()]
  const files = {
    small: Buffer.from('first'),
    empty: Buffer.alloc(0),
    compressible: Buffer.from(randomBytes(MIB, 1).toString('hex')),
    changed: randomBytes(2 * MIB, 2),
    appended: randomBytes(MIB + 1, 3),
  }
  for (const [name, bytes] of Object.entries(files)) writeFileSync(join(source, name), bytes)
  for (let at = 0; at < SMALL_FILES; at++) writeFileSync(join(source, `note-${at}`), `note ${at}`)
  await node.ok(['mkdir', '/home'])
  await node.ok(['put', '-r', source, FOLDER])
  const { stdout: words } = await node.ok(['vault', 'add', 'usb', vault])
  await node.ok(['vault', 'run'])

  const { edit } = new ApiClient({ url: node.api, token: node.token })
  const data = randomBytes(4096, 4)
  for (const [name, offset] of [
    ['changed', MIB - 5],
    ['appended', MIB + 1],
  ] as const) {
    const { handle } = await edit.openWrite({ client: 'test', path: `${FOLDER}/${name}` })
    await edit.closeFile({ handle, ranges: [{ offset, data }] })
    const old = files[name]
    files[name] = Buffer.concat([old.subarray(0, offset), data, old.subarray(offset + data.length)])
  }
  // This entry gets both optional fields that precede the CID.
  files.small = Buffer.from('second')
  await node.ok(['put', '--ttl', '1d', '-', `${FOLDER}/small`], { input: files.small })
  await edit.setUserAttribute({
    path: `${FOLDER}/small`,
    name: 'user.a',
    value: randomBytes(200, 5),
  })
  await node.ok(['vault', 'run'])
  await node.stop()

  const read = (name: string) =>
    execFileSync(python!, [SCRIPT, vault, `${FOLDER}/${name}`], {
      input: words,
      stdio: 'pipe',
      maxBuffer: 4 * MIB,
    })
  for (const [name, bytes] of Object.entries(files))
    expect(sha256(read(name)), name).toBe(sha256(bytes))
  expect(read('note-1500').toString()).toBe('note 1500')
  expect(() => read('missing')).toThrow('no such file')

  // Each pack loses its trailer, its last tag, and the end of its table.
  for (const name of readdirSync(join(vault, 'packs'), { recursive: true, encoding: 'utf8' })) {
    const path = join(vault, 'packs', name)
    if (statSync(path).isFile()) truncateSync(path, statSync(path).size - 100)
  }
  expect(sha256(read('changed'))).toBe(sha256(files.changed))
  expect(read('note-1500').toString()).toBe('note 1500')
})
