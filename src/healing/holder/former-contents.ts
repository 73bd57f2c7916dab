/**
 * Claims the objects that this node still has from a predecessor of its cluster.
 *
 * After a cluster has been recovered or rebuilt, its state does not know about all the copies on
 * the disks of former members. When such a node joins, it reports what it has. This avoids copying
 * the data again, and recovers files that no other node has.
 */
import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../../base/index.js'
import {
  CLAIMED_CONTENTS_MAX,
  contentOf,
  extentWith,
  isPlacedOn,
  type MetadataClient,
  type StateClient,
  sliceNumber,
  type View,
} from '../../metadata/index.js'
import { missingOf } from '../../read/index.js'
import type { ChunkStore, References } from '../../store/index.js'
import type { PlacedContents } from './placed-contents.js'

export interface FormerContentsComponents {
  metadata: StateClient
  references: Pick<References, 'releaseFormer'>
  store: Pick<ChunkStore, 'get' | 'has'>
  placed: Pick<PlacedContents, 'place'>
}

/**
 * Claims the objects that the cluster `of` had placed on this node. Objects unknown to the current
 * cluster stay on disk until the user releases them.
 */
export function claimFormerContents(
  components: FormerContentsComponents,
  peerId: string,
  { of, ...options }: AbortOptions & { of: string },
): Promise<void> {
  const select = (cids: CID[]) => claim(components, peerId, cids, options)
  return components.references.releaseFormer({ ...options, of, select })
}

/**
 * Registers this node as a holder of any of the given objects that have too few copies. The objects
 * must already be on this node's disk.
 */
export async function claimContents(
  metadata: Pick<MetadataClient, 'execute'>,
  peerId: string,
  fileIds: readonly Uint8Array[],
  options: AbortOptions,
): Promise<void> {
  for (let at = 0; at < fileIds.length; ) {
    const some = fileIds.slice(at, at + CLAIMED_CONTENTS_MAX)
    const command = { type: 'claimContents' as const, peerId, fileIds: some }
    // A command may process only part of its batch if the files are large.
    at += (await metadata.execute(command, options)).looked
  }
}

/**
 * Claims each of the given objects that is known to the cluster and complete on this node.
 * @returns the objects that the current cluster manages from now on
 */
async function claim(
  { metadata, store, placed }: FormerContentsComponents,
  peerId: string,
  cids: readonly CID[],
  options: AbortOptions,
): Promise<CID[]> {
  const before = await metadata.read({ ...options, stale: true })
  const complete: CID[] = []
  for (const cid of cids) {
    if (contentOf(before, cid.bytes) === undefined || isAwaitedSlice(before, cid)) continue
    if ((await missingOf(cid, store, options)) === undefined) complete.push(cid)
  }
  await claimContents(
    metadata,
    peerId,
    complete.map(({ bytes }) => bytes),
    options,
  )
  const view = await metadata.read(options)
  const own = complete.filter(({ bytes }) => isPlacedOn(view, peerId, bytes))
  // The objects are placed before the caller releases them, so that their chunks are protected at
  // all times.
  await placed.place(view, own, options)
  return complete
}

/**
 * Checks whether an object is a slice that its assigned holder has not fetched yet, in which case
 * this node must keep it.
 */
function isAwaitedSlice(view: View, { bytes }: CID): boolean {
  const extent = extentWith(view, bytes)
  const number = extent && sliceNumber(extent, bytes)
  return number !== undefined && extent?.holders[number]?.state === 'pending'
}
