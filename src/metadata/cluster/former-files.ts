/** Imports the files and pins that a node had before it joined a cluster. */
import { type AbortOptions, type Clock, DpsError, type Timers } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import type { StateClient } from '../client/index.js'
import { importNamespace, importPins } from '../history/index.js'
import { areRelated, lineageOf } from '../members/index.js'
import { markReviewed, markUnreviewed } from './kept-states.js'
import { readMember } from './member-dir.js'
import type { ClusterMembership } from './membership.js'
import { openWithFullLog } from './recover.js'

interface FormerFilesComponents {
  membership: ClusterMembership
  metadata: StateClient
  clock: Clock
  timers: Timers
  log: Log
}

/**
 * Imports the files and pins from this node's previous membership into the current cluster, if an
 * import is pending.
 *
 * @returns the number of imported files, or 0 if there was nothing to import
 */
export async function importFormerFiles(
  components: FormerFilesComponents,
  peerId: string,
  options: AbortOptions,
): Promise<number> {
  const { membership, metadata, log } = components
  const { pendingImport } = membership.current
  if (pendingImport === undefined) return 0
  const { from, under, after } = pendingImport
  const former = await readMember(from)
  if (former === undefined) {
    // The user has deleted the directory, so retrying is pointless.
    await membership.importDone(from)
    throw new DpsError('DATA_LOSS', `${from} is missing, so its files can't be imported`)
  }
  const { boot, clusterId } = former
  if (after !== undefined) {
    await markUnreviewed({ path: from, lineage: [clusterId] })
    await membership.importDone(from)
    return 0
  }
  const kept = await openWithFullLog({ log: from, state: from, boot }, components, options)
  try {
    // Of another branch of the same drive, only the newer files are wanted. Its review finds them.
    if (areRelated(lineageOf(kept), lineageOf(await metadata.read(options)))) {
      await membership.importDone(from)
      return 0
    }
    const how = { ...options, keepsPublic: true }
    const { files } = await importNamespace(kept, metadata, under, peerId, how)
    await importPins(kept, metadata, peerId, options)
    await markReviewed({ path: from })
    await membership.importDone(from)
    log.info({ files, under }, "imported this node's files into the cluster")
    return files
  } finally {
    await kept.close()
  }
}
