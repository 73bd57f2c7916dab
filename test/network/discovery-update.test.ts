// @module-tag slow
/** The provider records and the announcement schedule of 0.5.0 contain plain CIDs. */
import { join } from 'node:path'
import { Level } from 'level'
import { expect, test } from 'vitest'
import { HOUR_MS, systemClock } from '../../src/base/index.js'
import { cidOf, sha256 } from '../../src/content/index.js'
import { dhtKeyOf, textOf } from '../../src/network/discovery/keys.js'
import { ProvideQueue } from '../../src/network/discovery/queue.js'
import { PROVIDER_PREFIX, varint } from '../../src/network/host/provider-limits.js'
import { eventually, tempDir } from '../support/temp.js'
import { openTables, startHost, type TestHost } from './host-support.js'

async function recordKeys({ host }: TestHost): Promise<string[]> {
  await host.store.flush()
  const range = { gt: PROVIDER_PREFIX, lt: `${PROVIDER_PREFIX}\xff` }
  return (await host.store.db.keys(range).all()).map((key) => key.split('/')[3]!)
}

test('discovery: after an update, plain records are gone and the discovery keys are announced at once', async () => {
  const dir = tempDir()
  const { bytes } = cidOf('manifest', sha256(Buffer.from('published'))).multihash
  const tables = await openTables(dir)
  await new ProvideQueue(tables.provide, systemClock).add([textOf(bytes)], Date.now() + 9 * HOUR_MS)
  await tables.close()
  const dht = new Level<string, Uint8Array>(join(dir, 'dht'), { valueEncoding: 'view' })
  const provider = '12D3KooWGzxzKZYveHXtpG6AsrUJBcWxHBFS2HsEoGTxrMLvKXtf'
  await dht.put(`${PROVIDER_PREFIX}${textOf(bytes)}/${provider}`, varint(Date.now()))
  await dht.close()

  const updated = await startHost({ dir })
  expect(await recordKeys(updated)).toEqual([])
  const other = await startHost({ bootstrap: [updated.addr] })
  await eventually('it is announced', async () => (await recordKeys(other)).length > 0)
  expect(await recordKeys(other)).toEqual([textOf(dhtKeyOf(bytes))])
})
