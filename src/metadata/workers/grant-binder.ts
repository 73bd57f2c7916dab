/** Runs on the leader: binds the permissions from before feature level 3 to their folders. */

import type { AbortOptions, PacedWorker } from '../../base/index.js'
import type { StateClient } from '../client/index.js'
import { LEVEL_KEY, readFeatureLevel, WRITABLE_LEVEL } from '../state-machine/index.js'
import { BOUND_HOLDERS_MAX, HOLDER_PREFIXES, listUnbound } from '../users/index.js'
import { type LeaderWorkerComponents, leaderWorker } from './leader-worker.js'

/**
 * Creates the leader's worker that binds unbound users, tokens and S3 keys. Below `WRITABLE_LEVEL`,
 * that is left to `LevelRaiser`.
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
    if (readFeatureLevel(view) < WRITABLE_LEVEL) return
    await bindAll(metadata, await listUnbound(view, options), options)
  }
}

/** Binds the given holders to their folders, in batches. It is idempotent. */
export async function bindAll(
  metadata: Pick<StateClient, 'execute'>,
  unbound: readonly { key: string }[],
  options: AbortOptions,
): Promise<void> {
  const keys = unbound.map(({ key }) => key)
  while (keys.length > 0) {
    const holders = keys.splice(0, BOUND_HOLDERS_MAX)
    await metadata.execute({ type: 'bindGrants', holders }, options)
  }
}
