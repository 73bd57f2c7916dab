/** API methods for managing the cluster and its members. */

import type { ClusterService, NodeMode } from '../../api-protocol/index.js'
import { type Clock, DpsError, systemClock } from '../../base/index.js'
import type { ProblemList } from '../../healing/index.js'
import { seesEverything } from '../access/principal.js'
import { warningsFor } from '../access/visible-problems.js'
import type {
  AddedSpace,
  AuthorityControl,
  ClusterControl,
  DrainControl,
  RecoveryControl,
  RelayControl,
  RollbackControl,
  WebControl,
} from '../services.js'
import { newAuthority } from '../tls/certificates.js'
import type { ApiCall } from './api-call.js'
import { noPaths, type ServiceMethods } from './methods.js'

export interface ClusterServiceComponents {
  cluster: ClusterControl
  drains: Pick<DrainControl, 'checkRemoval'>
  problems: Pick<ProblemList, 'current'>
  rollbacks: Pick<RollbackControl, 'record'>
  recovery: RecoveryControl
  relays: RelayControl
  webAddress: WebControl
  addedSpace: AddedSpace
  authorities: AuthorityControl
  clock?: Clock
}

/**
 * Implements the `ClusterService`: status, invitations, membership changes, recovery and the
 * certificate authority.
 *
 * @param ownHosts returns the host names of this machine that a new certificate authority should be
 *   allowed to sign for
 */
export function clusterService(
  {
    cluster,
    drains,
    problems,
    rollbacks,
    recovery,
    relays,
    webAddress,
    addedSpace,
    authorities,
    clock = systemClock,
  }: ClusterServiceComponents,
  ownHosts: () => string[],
): ServiceMethods<typeof ClusterService> {
  const createAuthority = (hosts: readonly string[]) =>
    newAuthority([...hosts, ...ownHosts()], clock.now())
  return {
    clusterStatus: {
      verb: 'read',
      paths: noPaths,
      async run(_, { options, principal }) {
        const { facts, ...status } = await cluster.status(options)
        const warnings = warningsFor(principal, status.peerId, problems.current(facts))
        const members = status.members.map((member) =>
          seesEverything(principal) ? member : { ...member, diskPath: '' },
        )
        // The replicated state stores the mode as a plain string.
        return { ...status, members, warnings, mode: status.mode as NodeMode }
      },
    },
    invite: {
      verb: 'manage',
      async run({ ttlMs, uses }, call) {
        const options = { ...(ttlMs > 0 && { ttlMs }), ...(uses > 0 && { uses }) }
        const invitation = await cluster.invite(options, call.options)
        return { ...invitation, expires: new Date(invitation.expiresAtMs).toISOString() }
      },
    },
    listInvitations: {
      verb: 'manage',
      async run(_, { options }) {
        const all = await cluster.invitations(options)
        return {
          invitations: all.map(({ id, expiresAtMs, usesMax, usedBy, createdBy }) => ({
            id,
            expires: new Date(expiresAtMs).toISOString(),
            usesLeft: usesMax - usedBy.length,
            createdBy,
            usedBy,
          })),
        }
      },
    },
    removeInvitation: {
      verb: 'manage',
      async run({ id }, { options }) {
        await cluster.revokeInvitation(id, options)
        return {}
      },
    },
    join: {
      verb: 'manage',
      async run({ token, importUnder, kind, capacityBytes, prefersSpare, force }, call) {
        const { options } = outliving(call)
        const outcome = await cluster.join(token, {
          ...options,
          kind: kind || 'full-time',
          capacityBytes,
          prefersSpare,
          force,
          ...(importUnder !== '' && { importUnder }),
        })
        let { imported } = outcome
        if (importUnder !== '' && outcome.caughtUp) {
          const request = { sources: { folders: [] }, into: importUnder }
          // The new cluster doesn't know the caller.
          for await (const { into } of recovery.importNewer(request, { signal: options.signal }))
            if (into) imported++
        }
        // The join has succeeded even if these can't be determined.
        const [kept] = outcome.caughtUp ? await recovery.kept(options).catch(() => []) : []
        const newer = kept && { newerFiles: kept.count, newerExamples: kept.examples }
        const usableBytes = await addedSpace(options).catch(() => undefined)
        return { ...outcome, ...newer, imported, ...(usableBytes !== undefined && { usableBytes }) }
      },
    },
    leave: {
      verb: 'manage',
      run({ force }, call) {
        const { options } = outliving(call)
        const check = (peerIds: readonly string[]) => drains.checkRemoval(peerIds, options)
        return cluster.leave({ force, check, ...options })
      },
    },
    onlyCopies: { verb: 'read', run: (_, { options }) => cluster.onlyCopies(options) },
    promote: { verb: 'manage', run: ({ peer }, { options }) => cluster.promote(peer, options) },
    demote: { verb: 'manage', run: ({ peer }, { options }) => cluster.demote(peer, options) },
    remove: {
      verb: 'manage',
      async run({ peer, force, dryRun, lost, keepAccess }, call) {
        const { options } = dryRun ? call : outliving(call)
        if (lost && keepAccess) {
          throw new DpsError(
            'INVALID_ARGUMENT',
            "a node that is reported as lost can't keep its access",
          )
        }
        const revocation = lost ? 'everything' : keepAccess ? 'invitations' : 'owner'
        // The copies on a lost machine are already gone.
        const check = (peerIds: readonly string[]) =>
          drains.checkRemoval(lost ? [] : peerIds, options)
        const removal = await cluster.remove(peer, { force, dryRun, revocation, check, ...options })
        if (!lost || dryRun) return removal
        // Drop the caller's credential, because the removal has already checked it and may have
        // revoked it.
        const { caller: _, ...unchecked } = options
        // The removal retired the certificate authority. Create its successor now, so that the
        // caller can tell users about it.
        const { current, former } = await authorities.names(unchecked)
        if (!current && former.length > 0) await authorities.open(createAuthority, unchecked)
        return { ...removal, authorities: await authorities.names(unchecked) }
      },
    },
    addRelay: {
      verb: 'manage',
      run: async ({ code, dryRun, credential }, { options }) => ({
        relay: await relays.add(code, { ...options, dryRun, credential }),
      }),
    },
    removeRelay: {
      verb: 'manage',
      run: ({ relay }, { options }) => relays.remove(relay, options).then(() => ({})),
    },
    setWebAddress: {
      verb: 'manage',
      async run(request, { options }) {
        const web = await webAddress.set(request, options)
        return web ? { web } : {}
      },
    },
    showAuthority: { verb: 'manage', run: (_, { options }) => authorities.names(options) },
    replaceAuthority: {
      verb: 'manage',
      async run(_, { options }) {
        await authorities.replace(createAuthority, options)
        return authorities.names(options)
      },
    },
    transfer: { verb: 'manage', run: ({ peer }, { options }) => cluster.transfer(peer, options) },
    markRestored: {
      verb: 'manage',
      async run(_, { options }) {
        await rollbacks.record(options)
        return {}
      },
    },
    rejoin: {
      verb: 'manage',
      run: async (_, call) => cluster.rejoin(outliving(call).options).then(() => ({})),
    },
    recover: {
      verb: 'manage',
      run: ({ force }, call) => cluster.recover({ force, ...outliving(call).options }),
    },
  }
}

/**
 * Lets a call finish and respond even if the membership change that it makes revokes the caller's
 * token or session.
 */
function outliving(call: ApiCall): ApiCall {
  call.outlivesRights = true
  return call
}
