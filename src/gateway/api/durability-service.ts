/**
 * API methods for durability: redundancy reports, storage policies, scrubbing, rebalancing, and
 * listing and draining nodes.
 */

import { type DurabilityService, READ_BACK_FILES_MAX } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import { parseCid } from '../../content/index.js'
import type {
  BalanceControl,
  ClusterControl,
  CopiesCheckControl,
  CopiesControl,
  DrainControl,
  PolicyControl,
} from '../services.js'
import type { ApiCall } from './api-call.js'
import { eventToWire } from './codec.js'
import { noPaths, requestPath, type ServiceMethods } from './methods.js'
import { versionFromWire } from './namespace-codec.js'
import { map, throttleProgress } from './progress.js'
import { LISTING_SIZE } from './sizes.js'
import { requireOwnerToken } from './vault-service.js'
import type { WholeMachine } from './whole-machine.js'

export interface DurabilityServiceComponents {
  copies: CopiesControl
  drains: DrainControl
  balancer: BalanceControl
  cluster: Pick<ClusterControl, 'setNode'>
  policies: PolicyControl
  copiesCheck: CopiesCheckControl
}

/**
 * Implements the `DurabilityService`. Callers limited to certain folders get results that reveal
 * nothing about other users' files.
 */
export function durabilityService(
  { copies, drains, balancer, cluster, policies, copiesCheck }: DurabilityServiceComponents,
  machine: WholeMachine,
): ServiceMethods<typeof DurabilityService> {
  return {
    repairStatus: {
      verb: 'read',
      async run(_, { options }) {
        await copies.noteIfStale(options)
        const health = copies.health()
        if (health !== undefined) return health
        throw new DpsError('UNAVAILABLE', 'the node is still loading the cluster state')
      },
    },
    listEndangeredFiles: {
      verb: 'read',
      paths: ({ path }) => [path || '/'],
      isScoped: true,
      size: LISTING_SIZE,
      run: ({ path }, { options, scope }) => copies.endangered(path || '/', { ...options, scope }),
    },
    balanceStatus: {
      verb: 'read',
      async run(_, { options }) {
        const status = await balancer.status(options)
        if (status !== undefined) return status
        throw new DpsError('UNAVAILABLE', 'the node is still loading the cluster state')
      },
    },
    balance: { verb: 'manage', run: (_, { options }) => balancer.run(options) },
    listNodes: {
      verb: 'read',
      async run(_, { options }) {
        await copies.noteIfStale(options)
        return { nodes: copies.nodes() }
      },
    },
    drainNode: {
      verb: 'manage',
      run: ({ node, force }, { options }) => drains.drain(node, { ...options, force }),
    },
    listPolicies: {
      verb: 'read',
      paths: noPaths,
      run: async (_, call) => ({
        policies: (await policies.list(call.options)).map((policy) => policyFor(call, policy)),
      }),
    },
    showPolicy: {
      verb: 'read',
      paths: noPaths,
      run: async ({ name }, call) => policyFor(call, await policies.show(name, call.options)),
    },
    estimateRoom: {
      verb: 'read',
      run: async ({ peerId, sizeBytes }, { options }) => ({
        usableBytes: await policies.additionalBytes(peerId, sizeBytes, options),
      }),
    },
    setPolicy: {
      verb: 'manage',
      run({ name, force, ...policy }, call) {
        if (policy.cold) requireOwnerToken(call, 'let a policy move files to a vault')
        return policies.set(name, policy, { ...call.options, force })
      },
    },
    applyPolicy: {
      verb: 'write',
      paths: requestPath,
      run: async ({ path, policy, version, force }, call) => {
        const { options } = call
        const applied = await policies.apply(path, policy, {
          ...versionFromWire(version),
          ...options,
          force,
          scope: call.scope,
        })
        // Omit `heldBack` for limited callers, because it would reveal that another user has an
        // identical file.
        if (call.scope !== undefined) return policyFor(call, applied)
        const heldBack = await policies.heldBack(path, options)
        return { ...applied, ...(heldBack && { heldBack }) }
      },
    },
    removePolicy: {
      verb: 'manage',
      run: async ({ name, force }, { options }) => {
        await policies.remove(name, { ...options, force })
        return {}
      },
    },
    undrainNode: { verb: 'manage', run: ({ node }, { options }) => drains.undrain(node, options) },
    checkCopies: {
      verb: 'manage',
      run: async (_, { options }) => ({ nodes: await copiesCheck.run(options) }),
    },
    readBackCopies: {
      verb: 'manage',
      async run({ cids, allowsOneDisk, otherCopy }, { options }) {
        if (cids.length > READ_BACK_FILES_MAX) {
          const message = `too many files: ${cids.length} (the limit is ${READ_BACK_FILES_MAX})`
          throw new DpsError('INVALID_ARGUMENT', message)
        }
        const files = cids.map((cid) => parseCid(cid))
        const areProven = await copiesCheck.readBack(files, {
          ...options,
          allowsOneDisk,
          otherCopy,
        })
        return { cids: cids.filter((_, at) => areProven[at]) }
      },
    },
    scrubStatus: { verb: 'read', run: (_, { options }) => machine.scrubStatus(options) },
    runScrub: {
      verb: 'manage',
      run: ({ progressHz }, { options }) =>
        map(throttleProgress(machine.scrub(options), progressHz), eventToWire),
    },
    pauseScrub: {
      verb: 'manage',
      run: ({ paused }, { options }) => machine.scrubStatus({ ...options, paused }),
    },
    setNode: {
      verb: 'manage',
      async run({ node, kind, capacityBytes, name, zone, force }, { options }) {
        if (kind !== '') await drains.checkKind(node, kind, { ...options, force })
        const changes = {
          ...(kind !== '' && { kind }),
          ...(capacityBytes !== undefined && { capacityBytes }),
          ...(name !== undefined && { name }),
          ...(zone !== undefined && { zone }),
        }
        return cluster.setNode(node, changes, options)
      },
    },
  }
}

/**
 * Redacts a policy for a caller who is limited to certain folders. The file count covers all users'
 * files, and the exact free space would reveal whether an upload was deduplicated.
 */
function policyFor<P extends { files: number; usableBytes?: number }>(
  { scope }: ApiCall,
  policy: P,
): P {
  if (scope === undefined) return policy
  const { usableBytes } = policy
  return { ...policy, files: 0, ...(usableBytes && { usableBytes: roughly(usableBytes) }) }
}

/** Rounds a byte count down to three significant bits, which reduces it by less than 20%. */
export function roughly(bytes: number): number {
  const step = 2 ** Math.max(0, Math.floor(Math.log2(bytes)) - 2)
  return Math.floor(bytes / step) * step
}
