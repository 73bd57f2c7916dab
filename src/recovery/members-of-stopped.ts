/** Lets a command ask the other members of a stopped node, without opening that node's data. */
import { existsSync } from 'node:fs'
import { DpsError } from '../base/index.js'
import { ClusterClient, MemberClient } from '../metadata/index.js'
import { Host, loadIdentity } from '../network/index.js'
import { silentLog as log } from '../observability/index.js'
import { peerOf } from '../raft/index.js'
import { DataDir } from '../store/index.js'
import type { WithMembers } from './inspect.js'

/** Returns a function that connects with the node's identity, but listens on no port. */
export function connectAsStopped(settings: {
  dataDir: string
  version: string
  node: { mode: string }
}): WithMembers {
  const { dataDir, version, node } = settings
  return async (members, use) => {
    const path = DataDir.pathsOf(dataDir).identity
    if (!existsSync(path) && !existsSync(`${path}.copy`))
      throw new DpsError('DATA_LOSS', 'its identity.key is missing')
    const identity = await loadIdentity(path, { mayStayOpen: true })
    if (members.length === 0 || node.mode === 'local_only')
      return await use(undefined, identity.peerId)
    const host = new Host({ identity, log }, { listen: [], mdns: false, version })
    const client = new ClusterClient({ streams: host, log })
    try {
      await host.start()
      await client.start()
      for (const { nodeId, addrs } of members) await host.learn(peerOf(nodeId), addrs)
      return await use(new MemberClient(client.networkOn(host)), identity.peerId)
    } finally {
      await client.stop()
      await host.stop()
    }
  }
}
