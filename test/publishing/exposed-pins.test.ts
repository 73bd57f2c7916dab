// @module-tag slow
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { References } from '../../src/store/index.js'
import { cli } from '../cli/support.js'
import { startPeer } from '../support/nodes.js'
import { eventually, tempDir } from '../support/temp.js'

test('a migrated pin of a private file is reported until it is removed', async () => {
  const { node, dataDir } = await startPeer('nas')
  const run = async (...args: string[]) => (await cli(['--data-dir', dataDir, ...args])).stdout
  const path = join(tempDir(), 'tax.pdf')
  writeFileSync(path, 'private')
  const { pin } = References.prototype
  const migrated = vi.spyOn(References.prototype, 'pin')
  migrated.mockImplementation(function (this: References, cid, options) {
    return pin.call(this, cid, { ...options, isIntended: false })
  })
  const cid = (await run('publish', '-Q', path)).trim()
  migrated.mockRestore()
  expect(await run('put', path, '/tax.pdf')).toContain('/tax.pdf')
  await node.stop()
  await startPeer('nas', {}, dataDir)
  const isReported = async () => (await run('status')).includes('anyone can fetch 1 private file')
  await eventually('it is reported', isReported)
  await run('pin', 'rm', cid)
  await eventually('it clears', async () => !(await isReported()))
})
