/** Reconstructs a lost slice from the other slices of its extent. */
import type { CID } from 'multiformats/cid'
import { DpsError } from '../../base/index.js'
import { buildSlice, formatCid, type NewBlock, sliceChunks } from '../../content/index.js'
import { extentWith, sliceNumber, type View } from '../../metadata/index.js'
import { SlicedExtent, type SlicedExtentComponents, sharedChunks } from '../../read/index.js'
import type { ChunkStore, Lease } from '../../store/index.js'

export interface RebuildComponents extends SlicedExtentComponents {
  store: SlicedExtentComponents['store'] & Pick<ChunkStore, 'put'>
}

/**
 * Reconstructs and stores all chunks and manifests of a slice that are missing from this node.
 *
 * @returns false if the object is not a slice, or if no other slice is currently readable
 * @throws DATA_LOSS if too few slices remain
 */
export async function rebuildSlice(
  components: RebuildComponents,
  view: View,
  cid: CID,
  options: { lease: Lease; signal: AbortSignal },
): Promise<boolean> {
  const record = extentWith(view, cid.bytes)
  const number = record && sliceNumber(record, cid.bytes)
  if (record?.coding === undefined || number === undefined) return false
  const { store } = components
  const { signal } = options
  // This slice is excluded, because reading the map from what is left of it could only time out.
  const slices = record.coding.slices.filter((_, at) => at !== number)
  const extent = await SlicedExtent.open(components, { slices }, sharedChunks(), { signal })
  if (extent === undefined) return false
  const put = async (block: NewBlock) => {
    await store.put([block], options)
  }
  try {
    const { name, map, encoded } = extent
    for (const { digest } of sliceChunks(map, encoded, number)) {
      const [isHere] = await store.has([digest], options)
      if (isHere) continue
      await put({ digest, kind: 'chunk', bytes: await extent.get(digest, { signal }) })
    }
    const slice = await buildSlice(map, encoded, { ...name, slice: number }, put)
    if (slice.cid.equals(cid)) return true
    throw new DpsError(
      'DATA_LOSS',
      `${formatCid(cid)}: the slice reconstructed from the other slices has a different CID`,
    )
  } finally {
    extent.close()
  }
}
