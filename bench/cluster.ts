/**
 * A cluster of nodes on loopback, four if nothing else is said, and puts as the command line makes
 * them.
 */
import fs from 'node:fs'
import { basename } from 'node:path'
import { until } from './cluster-meter.js'
import { type BenchNode, type NodeOptions, startNode } from './harness.js'

const NODES = 4
/**
 * Sent before a measurement, so that V8 has compiled the code. Otherwise the first of two ways
 * would look slower.
 */
export const WARM_UP_BYTES = 128 * 1024 * 1024
/** The number of nodes that should have each file. */
export const COPIES = 3
/** The number of nodes that 4+2 needs. */
export const SLICES = 6

export async function startCluster(
  count = NODES,
  options: Pick<NodeOptions, 'env' | 'bin' | 'program'> = {},
): Promise<BenchNode[]> {
  const nodes: BenchNode[] = []
  for (let at = 0; at < count; at++) nodes.push(await startNode(options))
  const [first, ...others] = nodes as [BenchNode, ...BenchNode[]]
  if (others.length === 0) return nodes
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

/**
 * Waits until six nodes have a slice each of a file that was put at 4+2, and no whole copies are
 * placed.
 */
export async function untilCoded({ client }: BenchNode, file: string): Promise<void> {
  await until(`${file} is erasure coded`, async () => {
    const stat = await client.namespace.statPath({ path: `/${basename(file)}` })
    const { underReplicated } = await client.durability.repairStatus({})
    return stat.holders.length >= SLICES && stat.pendingHolders.length === 0 && !underReplicated
  })
}
