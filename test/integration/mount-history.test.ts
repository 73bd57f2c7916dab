// @module-tag full
/** Changes in a mount's `.history` folder must not reach the current files. */
import { execFileSync } from 'node:child_process'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { mountNode, noMountReason } from '../support/mounts.js'
import { spawnNode } from '../support/processes.js'

test.skipIf(noMountReason !== undefined)('.history is read-only', async () => {
  const node = await spawnNode()
  await node.ok(['put', '-', '/file'], { input: 'old' })
  await node.ok(['history', 'seal'])
  const mount = await mountNode(node)
  const history = join(mount, '.history')
  const past = join(history, fs.readdirSync(history).at(-1)!)
  const [current, old] = [join(mount, 'file'), join(past, 'file')]
  fs.writeFileSync(current, 'current')
  for (const change of [
    () => fs.unlinkSync(old),
    () => fs.writeFileSync(old, ''),
    () => fs.chmodSync(old, 0),
    () => fs.renameSync(old, join(mount, 'moved')),
    () => fs.renameSync(current, join(past, 'moved')),
    () => fs.mkdirSync(join(past, 'new')),
    () => fs.mkdirSync(join(history, 'new')),
  ]) {
    expect(change, String(change)).toThrow('EROFS')
  }
  expect(fs.readFileSync(current, 'utf8')).toBe('current')
  const locked = ['-n', current, 'flock', '-sn', old, 'cat', old]
  expect(execFileSync('flock', locked, { encoding: 'utf8' })).toBe('old')
  fs.copyFileSync(old, join(mount, 'restored'))
  expect(fs.readFileSync(join(mount, 'restored'), 'utf8')).toBe('old')
})
