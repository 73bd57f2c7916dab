/** The methods of the API that are about the node itself and its peers. */
import { parseCid } from '../../content/index.js'
import type { NodeService } from '../../contract/index.js'
import type { NodeControl } from '../services.js'
import type { ServiceMethods } from './methods.js'

/** Delay before the node stops, so that the answer to `stop` can still be sent. */
const STOP_DELAY_MS = 50

export function nodeService(node: NodeControl): ServiceMethods<typeof NodeService> {
  return {
    id: (_, { options }) => node.id(options),
    status: (_, { options, scope }) => node.status({ ...options, scope }),
    stop() {
      setTimeout(() => node.stop(), STOP_DELAY_MS)
      return {}
    },
    async swarmPeers(_, { options }) {
      return { peers: await node.swarmPeers(options) }
    },
    async swarmAddrs(_, { options }) {
      return { known: await node.swarmAddrs(options) }
    },
    async swarmConnect({ addr }, { options }) {
      return { peerId: await node.swarmConnect(addr, options) }
    },
    async swarmDisconnect({ peer }, { options }) {
      return { peerId: await node.swarmDisconnect(peer, options) }
    },
    findProviders: ({ cid, limit }, { options }) =>
      node.findProviders(parseCid(cid), { limit, ...options }),
    provide: ({ cid }, { options }) => node.provide(parseCid(cid), options),
    ping: ({ peer, count }, { options }) => node.ping(peer, { count, ...options }),
    async diagnose(_, { options }) {
      return { json: JSON.stringify(await node.diagnose(options)) }
    },
    async listWorkers(_, { options }) {
      return { workers: await node.workers(options) }
    },
  }
}
