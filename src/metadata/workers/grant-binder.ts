/** Runs on the leader: binds the permissions from before feature level 3 to their folders. */

import type { PacedWorker } from '../../base/index.js'
import { LEVEL_KEY } from '../state-machine/index.js'
import { BOUND_HOLDERS_MAX, canBindGrants, HOLDER_PREFIXES, listUnbound } from '../users/index.js'
import { type LeaderWorkerComponents, leaderWorker } from './leader-worker.js'

/**
 * Creates the leader's worker that binds unbound users, tokens and S3 keys, as soon as all members
 * support that.
 */
export function grantBinder(components: LeaderWorkerComponents): PacedWorker {
  return leaderWorker(components, (signal) => bind({ signal }), {
    name: 'grant-binding',
    task: 'bind permissions to their folders',
    wakeOn: [LEVEL_KEY, ...HOLDER_PREFIXES],
  })

  async function bind(options: { signal: AbortSignal }): Promise<undefined> {
    const { metadata } = components
    const view = await metadata.read({ ...options, stale: true })
    const keys = canBindGrants(view) ? (await listUnbound(view, options)).map(({ key }) => key) : []
    while (keys.length > 0) {
      const holders = keys.splice(0, BOUND_HOLDERS_MAX)
      await metadata.execute({ type: 'bindGrants', holders }, options)
    }
  }
}
