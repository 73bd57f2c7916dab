/** The methods of the API that are about the cluster and its members. */

import type { ClusterService } from '../../contract/index.js'
import { kindOf } from '../../metadata/index.js'
import type { AddedSpace, ClusterControl } from '../services.js'
import { sizeFromWire } from './codec.js'
import type { ServiceMethods } from './methods.js'

export function clusterService({
  cluster,
  addedSpace,
}: {
  cluster: ClusterControl
  addedSpace: AddedSpace
}): ServiceMethods<typeof ClusterService> {
  return {
    async clusterStatus(_, { options }) {
      const status = await cluster.status(options)
      return {
        ...status,
        members: status.members.map((member) => ({ ...member, addrs: [...member.addrs] })),
        warnings: status.warnings.map(({ message, hint }) => ({ message, hint })),
      }
    },
    async invite({ ttlMs, uses }, call) {
      const ttl = sizeFromWire(ttlMs, 'ttl_ms')
      const options = { ...(ttl > 0 && { ttlMs: ttl }), ...(uses > 0 && { uses }) }
      const invitation = await cluster.invite(options, call.options)
      return { ...invitation, expires: new Date(invitation.expiresAtMs).toISOString() }
    },
    async join({ token, importUnder, kind, capacityBytes }, { options }) {
      const outcome = await cluster.join(token, {
        ...options,
        kind: kindOf(kind),
        capacityBytes: sizeFromWire(capacityBytes, 'capacity_bytes'),
        ...(importUnder !== '' && { importUnder }),
      })
      // The node has joined, whether this is known or not.
      const usableBytes = await addedSpace(options).catch(() => undefined)
      return { ...outcome, ...(usableBytes !== undefined && { usableBytes }) }
    },
    async leave({ force }, { options }) {
      const outcome = await cluster.leave({ force, ...options })
      return { ...outcome, examples: [...outcome.examples] }
    },
    onlyCopies: (_, { options }) => cluster.onlyCopies(options),
    promote: ({ peer }, { options }) => cluster.promote(peer, options),
    demote: ({ peer }, { options }) => cluster.demote(peer, options),
    remove: ({ peer, force, dryRun }, { options }) =>
      cluster.remove(peer, { force, dryRun, ...options }),
    transfer: ({ peer }, { options }) => cluster.transfer(peer, options),
    async recover({ force }, { options }) {
      const outcome = await cluster.recover({ force, ...options })
      return { ...outcome, lost: [...outcome.lost], warnings: [...outcome.warnings] }
    },
  }
}
