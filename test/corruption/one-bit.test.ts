// @module-tag full
/** Two single flipped bits, each of which once cost most of a drive. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { randomBytes } from '../support/data.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'
import { fillRaftLog } from './template.js'

function request(node: TestNode, path: string, init: RequestInit = {}): Promise<Response> {
  const headers = { authorization: `Bearer ${node.token}` }
  return fetch(`${node.api}/v1/files${path}`, { headers, ...init })
}

async function putAll(node: TestNode, files: Map<string, Buffer>): Promise<void> {
  for (const [path, bytes] of files) {
    const response = await request(node, path, { method: 'PUT', body: bytes as never })
    expect(await response.text()).toContain('"summary"')
  }
}

/**
 * A read may fail while the node recovers, but it must never report that the file doesn't exist.
 */
async function expectAll(node: TestNode, files: Map<string, Buffer>): Promise<void> {
  for (const [path, bytes] of files) {
    const { status, body } = await eventually(`${path} can be read`, async () => {
      const response = await request(node, `${path}?timeoutMs=3000`)
      const body = Buffer.from(await response.arrayBuffer())
      return (response.ok || response.status === 404) && { status: response.status, body }
    })
    expect(status, path).toBe(200)
    expect(body.equals(bytes), path).toBe(true)
  }
}

const pathsIn = (folder: string, name: RegExp) =>
  readdirSync(folder)
    .filter((each) => name.test(each))
    .sort()
    .map((each) => join(folder, each))

test("one bit: a corrupt record length in a volume's MANIFEST deletes no tables and loses no files", async () => {
  // The smallest memory budget makes tables of 4 MiB.
  const node = await spawnNode({ env: { DPS_NODE_MEMORY: '256MB' } })
  const files = new Map([1, 2, 3, 4, 5, 6].map((n) => [`/f${n}`, randomBytes(4_000_000, n)]))
  await putAll(node, files)
  await node.stop()
  const [volume] = pathsIn(join(node.dataDir, 'disk', 'chunks'), /^\d+$/)
  expect(pathsIn(volume!, /\.ldb$/).length).toBeGreaterThan(3)

  // The third record now seems to reach beyond the end of the file, which LevelDB takes for an
  // interrupted write.
  const [manifest] = pathsIn(volume!, /^MANIFEST-\d+$/)
  const bytes = readFileSync(manifest!)
  let at = 0
  for (let record = 0; record < 2; record++) at += 7 + bytes.readUInt16LE(at + 4)
  bytes[at + 5]! ^= 0x10
  writeFileSync(manifest!, bytes)

  await node.start()
  await node.stop()
  await node.ok(['verify', '--repair'])
  await node.start()
  await expectAll(node, files)
})

test('one bit: a single node with a compacted log survives a corrupt name in one of its state tables', async () => {
  const node = await spawnNode()
  await putAll(node, new Map([['/used', Buffer.from('x')]]))
  const client = new ApiClient({ url: node.api, token: node.token })
  await fillRaftLog(client, '/used').finally(() => client.close())
  const files = new Map(
    Array.from({ length: 20 }, (_, n) => [`/${n + 1}-letter`, Buffer.from(`text ${n + 1}`)]),
  )
  await putAll(node, files)
  await node.ok(['history', 'seal'])
  // A start turns LevelDB's log into a table.
  await node.restart()
  await node.stop()

  const table = pathsIn(join(node.dataDir, 'raft'), /^state-\d+$/)
    .flatMap((state) => pathsIn(state, /\.ldb$/))
    .findLast((path) => readFileSync(path).includes('7-letter'))!
  const bytes = readFileSync(table)
  bytes[bytes.indexOf('7-letter') + 3]! ^= 1
  writeFileSync(table, bytes)

  const out = join(tempDir(), 'out')
  await node.run(['salvage', node.dataDir, '--to', out])
  for (const [path, text] of files) expect(readFileSync(join(out, path))).toEqual(text)
  await node.start()
  await expectAll(node, files)
})
