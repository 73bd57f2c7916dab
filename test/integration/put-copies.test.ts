// @module-tag full
/** Files that a put has reported survive the death of any node, whenever it happens. */
import { expect, test } from 'vitest'
import type { ApiClient } from '../../src/client/index.js'
import { MIB, randomBytes, sha256 } from '../support/data.js'
import type { TestNode } from '../support/processes.js'
import { eventually } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

/** Sizes of small files, of one that is still sent when a node dies, and of an empty one. */
const SIZES = [4096, 10 * MIB, 0, 300_000, 3 * MIB]

/** For a busy machine. */
const SLOWLY = { timeoutMs: 120_000 }

async function* once(bytes: Uint8Array) {
  for (let at = 0; at < bytes.length; at += MIB) yield bytes.subarray(at, at + MIB)
}

/** Puts files until the node dies or `until` is true. Notes the hash of each file that was put. */
async function putUntil(
  client: ApiClient,
  folder: string,
  put: Map<string, string>,
  until: () => boolean,
): Promise<void> {
  for (let i = 0; !until(); i++) {
    const bytes = randomBytes(SIZES[i % SIZES.length]!, i + 1)
    const path = `/${folder}-${i}`
    await client.put(once(bytes), path)
    put.set(path, sha256(bytes))
  }
}

async function readAll(node: TestNode, put: ReadonlyMap<string, string>): Promise<void> {
  for (const [path, hash] of put) expect(sha256((await node.ok(['cat', path])).bytes)).toBe(hash)
}

test('put: every stored file is complete on the other nodes after kill -9 of any node', async () => {
  const cluster = await TestCluster.start(4)
  const [first, second, third, fourth] = cluster.nodes as [TestNode, TestNode, TestNode, TestNode]
  await first.connectedTo(second, third, fourth)
  const put = new Map<string, string>()
  const folders = ['a', 'b', 'c']

  // A holder dies, and the puts go on.
  const enough = () => put.size >= 30
  const holderDies = Promise.all(
    folders.map((name) => putUntil(cluster.client(first), name, put, enough)),
  )
  const some = eventually('some files', () => put.size >= 8, SLOWLY)
  await Promise.race([some, holderDies])
  await second.kill('SIGKILL')
  await holderDies
  await second.start()
  await cluster.whole(SLOWLY)

  // The node that takes the puts dies.
  const client = cluster.client(first)
  const before = put.size
  const takerDies = folders.map((name) => putUntil(client, `${name}2`, put, () => false))
  const settled = Promise.allSettled(takerDies)
  await eventually('more files', () => put.size >= before + 10, SLOWLY)
  await first.kill('SIGKILL')
  await settled
  await cluster.leader({ asked: cluster.others(first) })
  await readAll(third, put)
})
