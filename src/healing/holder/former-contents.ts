/**
 * Claims contents that this node has from an earlier cluster.
 *
 * After a cluster was recovered or rebuilt, its state doesn't know all copies on the disks of former members.
 * When such a node joins, it reports what it has. So nothing is copied again, and files are found that no other
 * node has.
 */
import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../../base/index.js'
import {
  CLAIMED_CONTENTS_MAX,
  contentOf,
  extentWith,
  isPlacedOn,
  type MetadataClient,
  readCluster,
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
 * Claims the contents that a predecessor of this cluster had placed here. Those that this cluster doesn't know
 * stay on the disk until a person releases them.
 */
export async function claimFormerContents(
  components: FormerContentsComponents,
  peerId: string,
  options: AbortOptions,
): Promise<void> {
  const { metadata, references } = components
  const cluster = readCluster(await metadata.read(options))
  for (const of of cluster?.formerIds ?? []) {
    const select = (cids: CID[]) => claim(components, peerId, cids, options)
    await references.releaseFormer({ ...options, of, select })
  }
}

/** Makes this node a holder of contents that it has on disk, if they have too few copies. */
export async function claimContents(
  metadata: Pick<MetadataClient, 'execute'>,
  peerId: string,
  fileIds: readonly Uint8Array[],
  options: AbortOptions,
): Promise<void> {
  for (let at = 0; at < fileIds.length; ) {
    const some = fileIds.slice(at, at + CLAIMED_CONTENTS_MAX)
    const command = { type: 'claimContents' as const, peerId, fileIds: some }
    // A command with large files ends early.
    at += (await metadata.execute(command, options)).looked
  }
}

/** @returns the contents about which the cluster decides from now on */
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
  // Before they are released, so that their chunks are kept at every moment.
  await placed.place(view, own, options)
  return complete
}

/** Whether this is a slice that no holder has yet. Then this node keeps it. */
function isAwaitedSlice(view: View, { bytes }: CID): boolean {
  const extent = extentWith(view, bytes)
  const number = extent && sliceNumber(extent, bytes)
  return number !== undefined && extent?.holders[number]?.state === 'pending'
}
