/** A cluster of whole nodes in this process, with real connections and databases. */

import { ApiClient } from '../../src/client/index.js'
import { loadSettings } from '../../src/config/config.js'
import { votersWanted } from '../../src/metadata/cluster/plan.js'
import { createNode, type DpsNode } from '../../src/node/index.js'
import { cleanUp, eventually, tempDir } from './temp.js'

export interface LocalPeer {
  node: DpsNode
  client: ApiClient
  dataDir: string
}

/** `flags` are settings by key, as parsed values: a duration is a number of milliseconds. */
export async function startPeer(
  name: string,
  flags = {},
  dataDir = tempDir(),
  more: { webDir?: string; version?: string } = {},
): Promise<LocalPeer> {
  const common = {
    'node.name': name,
    'network.listen': ['/ip4/127.0.0.1/tcp/0'],
    'network.mdns': false,
    'api.listen': '127.0.0.1:0',
    'log.level': 'error',
    ...flags,
  }
  const settings = await loadSettings({ dataDir, flags: common, env: {} })
  const node = await createNode({ ...settings, ...more })
  cleanUp(() => node.stop())
  await node.start()
  const client = new ApiClient(node.api)
  cleanUp(() => client.close())
  return { node, client, dataDir }
}

/**
 * Starts nodes that are members of one cluster, and connected to each other. Of three or more, any
 * one may stop.
 */
export async function startPeers(count: number, flags = {}): Promise<LocalPeer[]> {
  const peers: LocalPeer[] = []
  for (let at = 0; at < count; at++) peers.push(await startPeer(`n${at}`, flags))
  const [first, ...others] = peers
  const { token } = await first!.client.cluster.invite({ uses: count })
  for (const { client } of others) await client.cluster.join({ token })
  await eventually('all are connected and know each other', async () => {
    const all = await Promise.all(
      peers.map(async ({ client }) => {
        const [status, swarm] = await Promise.all([
          client.cluster.clusterStatus({}),
          client.node.swarmPeers({}),
        ])
        const voters = status.members.filter(({ role }) => role === 'voter').length
        return (
          status.members.length === count &&
          voters === votersWanted(count) &&
          swarm.peers.length === count - 1
        )
      }),
    )
    return all.every(Boolean)
  })
  return peers
}
