/** A cluster of nodes on loopback, four if nothing else is said, and puts as the command line makes them. */
import fs from 'node:fs'
import { type BenchNode, startNode } from './harness.js'

const NODES = 4
/** Sent before a measurement, so that V8 has compiled the code. Otherwise the first of two ways would look slower. */
export const WARM_UP_BYTES = 128 * 1024 * 1024
/** The number of nodes that should have each file. */
export const COPIES = 3

export async function startCluster(
  count = NODES,
  env: Record<string, string> = {},
): Promise<BenchNode[]> {
  const nodes: BenchNode[] = []
  for (let at = 0; at < count; at++) nodes.push(await startNode({ env }))
  const [first, ...others] = nodes as [BenchNode, ...BenchNode[]]
  const { token } = await first.client.cluster.invite({ uses: others.length })
  for (const { client } of others) await client.cluster.join({ token })
  for (const { client } of nodes) {
    while ((await client.node.swarmPeers({})).peers.length < others.length) {
      await new Promise((resolve) => setTimeout(resolve, 100))
    }
  }
  return nodes
}

/** Puts a file or folder as the command line does. Returns how many nodes have it then. */
export async function put(
  { client }: BenchNode,
  file: string,
  recursive: boolean,
  policy = 'default',
): Promise<number> {
  const { dev, ino } = fs.lstatSync(file, { bigint: true })
  const source = { path: file, dev: String(dev), ino: String(ino) }
  let copies = 0
  for await (const { event } of client.namespace.putPath({
    source,
    path: '/',
    recursive,
    policy,
  })) {
    if (event.case === 'summary') copies = event.value.copies
  }
  return copies
}

export async function destroy(nodes: readonly BenchNode[]): Promise<void> {
  for (const node of nodes) await node.kill()
  for (const { dataDir } of nodes) fs.rmSync(dataDir, { recursive: true, force: true })
}
