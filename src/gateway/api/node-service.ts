/** API methods for the node itself and its peers. */

import type { NodeService } from '../../api-protocol/index.js'
import { joinLabel } from '../../base/index.js'
import { parseCid } from '../../content/index.js'
import { programLevel } from '../../metadata/index.js'
import type { NodeControl } from '../services.js'
import { noPaths, type ServiceMethods } from './methods.js'
import type { WholeMachine } from './whole-machine.js'

/** Delay before the node shuts down, so that the response to `stop` can still be sent. */
const STOP_DELAY_MS = 50

/** Implements the `NodeService`: identity, status, shutdown, swarm connections and diagnostics. */
export function nodeService(
  node: NodeControl,
  machine: WholeMachine,
): ServiceMethods<typeof NodeService> {
  return {
    id: {
      verb: 'read',
      paths: noPaths,
      run: async (_, { options }) => ({
        ...(await node.id(options)),
        programLevel: programLevel(),
      }),
    },
    status: { verb: 'read', paths: noPaths, run: (_, call) => machine.status(call) },
    stop: {
      verb: 'manage',
      run() {
        setTimeout(() => node.stop(), STOP_DELAY_MS)
        return {}
      },
    },
    swarmPeers: {
      verb: 'read',
      async run(_, { options }) {
        return { peers: await node.swarmPeers(options) }
      },
    },
    swarmContribution: { verb: 'read', run: (_, { options }) => machine.contribution(options) },
    swarmAddrs: {
      verb: 'read',
      async run(_, { options }) {
        return { known: await node.swarmAddrs(options) }
      },
    },
    swarmConnect: {
      verb: 'manage',
      async run({ addr }, { options }) {
        return { peerId: await node.swarmConnect(addr, options) }
      },
    },
    swarmIntroduce: {
      verb: 'manage',
      async run({ peerId, addrs, cid }, { options }) {
        const ticket = cid !== '' && { ticketCid: parseCid(cid) }
        await node.swarmIntroduce(peerId, addrs, { ...options, ...ticket })
        return {}
      },
    },
    resolveName: {
      // Admins only, because the node dials whatever addresses the caller supplies.
      verb: 'manage',
      run: (request, { options }) =>
        node.resolveName({ ...request, label: joinLabel(request) }, options),
    },
    swarmDisconnect: {
      verb: 'manage',
      async run({ peer }, { options }) {
        return { peerId: await node.swarmDisconnect(peer, options) }
      },
    },
    findProviders: {
      verb: 'read',
      run: ({ cid, limit }, { options }) =>
        node.findProviders(parseCid(cid), { limit, ...options }),
    },
    provide: {
      // Admins only, because announcing a CID lets anyone read its content.
      verb: 'manage',
      run: ({ cid }, { options }) => node.provide(parseCid(cid), options),
    },
    ping: {
      // Admins only, because the node dials whatever address the caller supplies.
      verb: 'manage',
      run: ({ peer, count }, { options }) => node.ping(peer, { count, ...options }),
    },
    diagnose: { verb: 'manage', run: (_, { options }) => machine.diagnose(options) },
    listWorkers: {
      // Admins only, because worker errors can mention any path.
      verb: 'manage',
      run: (_, { options }) => machine.workers(options),
    },
  }
}
