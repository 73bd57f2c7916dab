/** The API methods that report missing copies, and that list and drain nodes. */
import { DpsError } from '../../base/index.js'
import type { DurabilityService } from '../../contract/index.js'
import { kindOf } from '../../metadata/index.js'
import { seesEverything } from '../access/principal.js'
import type {
  BalanceControl,
  ClusterControl,
  CopiesCheckControl,
  CopiesControl,
  DrainControl,
  PolicyControl,
  ScrubControl,
} from '../services.js'
import { sizeFromWire, verifyEventToWire } from './codec.js'
import type { ServiceMethods } from './methods.js'
import { versionFromWire } from './namespace-codec.js'
import { map, throttleProgress } from './progress.js'

export interface DurabilityServiceComponents {
  copies: CopiesControl
  drains: DrainControl
  balancer: BalanceControl
  cluster: Pick<ClusterControl, 'setNode' | 'wake'>
  policies: PolicyControl
  scrubber: ScrubControl
  copiesCheck: CopiesCheckControl
}

export function durabilityService({
  copies,
  drains,
  balancer,
  cluster,
  policies,
  scrubber,
  copiesCheck,
}: DurabilityServiceComponents): ServiceMethods<typeof DurabilityService> {
  return {
    async repairStatus(_, { options }) {
      await copies.noteIfStale(options)
      const health = copies.health()
      if (health !== undefined) return health
      throw new DpsError('UNAVAILABLE', 'the node is still reading the state of the cluster')
    },
    listEndangeredFiles: ({ path }, { options }) => copies.endangered(path || '/', options),
    async balanceStatus(_, { options }) {
      const status = await balancer.status(options)
      if (status !== undefined) return status
      throw new DpsError('UNAVAILABLE', 'the node is still reading the state of the cluster')
    },
    balance: (_, { options }) => balancer.run(options),
    async listNodes(_, { options }) {
      await copies.noteIfStale(options)
      return { nodes: copies.nodes() }
    },
    drainNode: ({ node }, { options }) => drains.drain(node, options),
    listPolicies: async (_, { options }) => ({ policies: await policies.list(options) }),
    showPolicy: ({ name }, { options }) => policies.show(name, options),
    estimateRoom: async ({ peerId, sizeBytes }, { options }) => ({
      usableBytes: await policies.additionalBytes(
        peerId,
        sizeFromWire(sizeBytes, 'size_bytes'),
        options,
      ),
    }),
    setPolicy: ({ name, ...policy }, { options }) => policies.set(name, policy, options),
    applyPolicy: async ({ path, policy, version }, { principal, options }) => {
      const applied = await policies.apply(path, policy, {
        ...versionFromWire(version),
        ...options,
      })
      // It would tell that somebody else has the same bytes.
      if (!seesEverything(principal)) return applied
      const heldBack = await policies.heldBack(path, options)
      return { ...applied, ...(heldBack && { heldBack }) }
    },
    removePolicy: async ({ name }, { options }) => {
      await policies.remove(name, options)
      return {}
    },
    undrainNode: ({ node }, { options }) => drains.undrain(node, options),
    checkCopies: async (_, { options }) => ({ nodes: await copiesCheck.run(options) }),
    scrubStatus: async () => scrubber.status(),
    runScrub: ({ progressHz }, { options }) =>
      map(throttleProgress(scrubber.run(options), progressHz), verifyEventToWire),
    async pauseScrub({ paused }) {
      await scrubber.setPaused(paused)
      return scrubber.status()
    },
    async wakeNode({ node }) {
      const { peerId, macs } = await cluster.wake(node)
      return { peerId, macs: [...macs] }
    },
    setNode({ node, kind, capacityBytes, name, zone }, { options }) {
      const changes = {
        ...(kind !== undefined && { kind: kindOf(kind) }),
        ...(capacityBytes !== undefined && {
          capacityBytes: sizeFromWire(capacityBytes, 'capacity_bytes'),
        }),
        ...(name !== undefined && { name }),
        ...(zone !== undefined && { zone }),
      }
      return cluster.setNode(node, changes, options)
    },
  }
}
