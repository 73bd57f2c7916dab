// @module-tag slow
/** Corrupt metadata counts as an error of its disk. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { startPeer } from '../support/nodes.js'

test('a corrupt table of meta/ counts as an error of its disk, and starts a scrub', async () => {
  const { node, dataDir } = await startPeer('nas')
  await node.stop()
  // The second start writes the log to a table.
  await (await startPeer('nas', {}, dataDir)).node.stop()
  const meta = join(dataDir, 'meta')
  const table = join(meta, readdirSync(meta).find((name) => name.endsWith('.ldb'))!)
  const bytes = readFileSync(table)
  bytes[20] = bytes[20]! ^ 1
  writeFileSync(table, bytes)

  const { client } = await startPeer('nas', {}, dataDir)
  const { health } = await client.node.status({})
  expect(health?.problems.map(({ code }) => code)).toContain('disk-scrubbing')
  expect((await client.disks.listDisks({})).disks).toMatchObject([{ errors: 1 }])
})
