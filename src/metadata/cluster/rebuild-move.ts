/** Moves this node to a cluster that is rebuilt from a saved history. */

import { type AbortOptions, DpsError } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { checkExported, holdsFiles, lastSealed, type SavedHistory } from '../history/index.js'
import type { RebuildOutcome } from '../members/index.js'
import { markUnreviewed } from './kept-states.js'
import type { ClusterMembership } from './membership.js'
import { buildFromHistory, type RebuildInit } from './rebuild.js'

export interface RebuildSource {
  history: SavedHistory
  /** Checks whether the replica contains files. It is called after the replica has been closed. */
  holdsFilesNow: () => Promise<boolean>
}

/**
 * Replaces this node's empty cluster with a new one built from the last sealed state of a saved
 * history.
 *
 * @throws FAILED_PRECONDITION if this node has files or other members
 */
export async function rebuildCluster(
  { membership, log }: { membership: ClusterMembership; log: Log },
  { peerId, name, zone, mode }: Omit<RebuildInit, 'to'>,
  { history, holdsFilesNow }: RebuildSource,
  options: AbortOptions,
): Promise<RebuildOutcome> {
  checkIsEmpty(membership)
  await checkExported(history, options)
  const block = lastSealed(history)
  let clusterId = ''
  const keptAside = await membership.swap(async (to) => {
    // Check again now that the replica is closed, because files may have been added in the
    // meantime.
    if (!membership.current.removed && (await holdsFilesNow())) throw hasFiles()
    if (membership.current.removed)
      await markUnreviewed({ path: membership.dir.path, lineage: membership.lineage })
    const described = { to, peerId, name, zone, mode }
    const rebuilt = await buildFromHistory(history, block, described, { log }, options)
    clusterId = rebuilt.clusterId
    return rebuilt
  })
  const { height, timeMs, files, folders, links } = block
  log.warn({ cluster: clusterId, height, kept: keptAside }, 'rebuilt a cluster from its history')
  return { clusterId, height, timeMs, files, folders, links, keptAside }
}

/**
 * Throws if this node has files or other members. A member of a working cluster would otherwise
 * leave it without the others knowing.
 */
function checkIsEmpty({ current, members, replica }: ClusterMembership): void {
  if (current.removed) return
  if (members.others().length > 0) {
    throw new DpsError('FAILED_PRECONDITION', 'this node belongs to a cluster with other members', {
      hint: 'leave it first: dps-node cluster leave',
    })
  }
  if (replica !== undefined && holdsFiles(replica.machine)) throw hasFiles()
}

function hasFiles(): DpsError {
  return new DpsError('FAILED_PRECONDITION', 'this node already has files of its own', {
    hint: 'rebuild the cluster on a new node, with a different --data-dir',
  })
}
