/** Runs on the leader: revokes the links whose creator has lost the shared folder or file. */

import type { AbortOptions, PacedWorker } from '../../base/index.js'
import { revokeTokens, type StateClient } from '../client/index.js'
import { PREFIX, type View } from '../state-machine/index.js'
import { listLostLinks } from '../users/index.js'
import { type LeaderWorkerComponents, leaderWorker } from './leader-worker.js'

/** Creates the leader's worker that looks for such links whenever a permission has changed. */
export function linkSweeper(components: LeaderWorkerComponents): PacedWorker {
  const { metadata } = components
  const step = async (signal: AbortSignal) => {
    await revokeLostLinks(metadata, await metadata.read({ signal, stale: true }), { signal })
    return undefined
  }
  return leaderWorker(components, step, {
    name: 'lost-links',
    task: 'revoke the links of people who have lost a folder',
    wakeOn: [PREFIX.users, PREFIX.grants],
  })
}

/** Revokes the links that `view` shows to be lost. It is idempotent. */
export async function revokeLostLinks(
  metadata: StateClient,
  view: View,
  options: AbortOptions,
): Promise<void> {
  await revokeTokens(metadata, await listLostLinks(view, options), options)
}
