// @module-tag slow
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { References } from '../../src/store/index.js'
import { cli } from '../cli/support.js'
import { startPeer } from '../support/nodes.js'
import { eventually, tempDir } from '../support/temp.js'

test('a migrated pin of a private file ends when the node starts, and the drive keeps the file', async () => {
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
  const { client } = await startPeer('nas', {}, dataDir)
  const isPublic = () =>
    client.content.offerToIpfs({ cid }).then(
      () => true,
      ({ message }) => !/is not public/.test(message),
    )
  await eventually('the pin has ended', async () => !(await isPublic()))
  expect(await run('cat', '/tax.pdf')).toBe('private')
})
