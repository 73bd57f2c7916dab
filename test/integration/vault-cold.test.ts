// @module-tag full
/**
 * The cold tier on a disk that is really small. `DPS_TEST_COLD_MIB=2048` stores more.
 */
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { errorOf } from '../support/commands.js'
import { MIB, randomBytes } from '../support/data.js'
import { collect } from '../support/files.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { canMount, smallDisk } from '../support/small-disk.js'
import { cleanUp, eventually, PATIENCE_MS } from '../support/temp.js'
import { TestVault, VAULT } from '../support/vault-commands.js'

const DISK_BYTES = 256 * MIB
const FILE_BYTES = 32 * MIB
const FILES = Math.ceil((Number(process.env.DPS_TEST_COLD_MIB ?? 320) * MIB) / FILE_BYTES)

/** Without the right to mount, a setting limits the store. */
function smallNode(): Promise<TestNode> {
  const disk = canMount() ? smallDisk(DISK_BYTES) : undefined
  return disk === undefined
    ? spawnNode({ env: { DPS_STORE_CAPACITY: `${DISK_BYTES / MIB}MiB` } })
    : spawnNode({ dataDir: join(disk, 'node') })
}

/**
 * A put to a full node fails until files have become cold, and the node has collected their chunks.
 */
async function put(node: TestNode, path: string, input: Buffer): Promise<void> {
  const attempt = async () => {
    const result = await node.run(['put', '-', path, '--json'], { input })
    return (result.code === 0 || errorOf(result).code !== 'RESOURCE_EXHAUSTED') && result
  }
  const { code, stderr } = await eventually(`room for ${path}`, attempt, {
    everyMs: 1_000,
    timeoutMs: 3 * PATIENCE_MS,
  })
  expect(code, stderr).toBe(0)
}

test('a node with a 256 MiB disk stores more under a cold policy, reads it back, and still has free space', async () => {
  const node = await smallNode()
  await new TestVault().addTo(node)
  await node.ok([
    'policy',
    'set',
    'archive',
    '--replicas',
    '1',
    '--cold-after',
    '1s',
    '--vault',
    VAULT,
  ])
  await node.ok(['mkdir', '/archive'])
  await node.ok(['policy', 'apply', '/archive', 'archive', '--yes'])

  for (let n = 0; n < FILES; n++) await put(node, `/archive/${n}`, randomBytes(FILE_BYTES, n))
  const status = async () => JSON.parse((await node.ok(['vault', 'ls', '--json'])).stdout)
  await expect
    .poll(status)
    .toMatchObject({ coldFiles: FILES, coldBytes: FILES * FILE_BYTES, problems: [] })

  const client = new ApiClient({ url: node.api, token: node.token })
  cleanUp(() => client.close())
  const read = async (path: string) =>
    Buffer.concat(await collect((await client.downloadPath(path)).body))
  for (let n = 0; n < FILES; n++)
    expect((await read(`/archive/${n}`)).equals(randomBytes(FILE_BYTES, n)), `file ${n}`).toBe(true)

  const input = randomBytes(FILE_BYTES, FILES)
  await put(node, '/warm', input)
  expect((await read('/warm')).equals(input)).toBe(true)
})
