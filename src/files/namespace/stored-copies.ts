/** Sends files and folders that are stored on this disk to the nodes that will hold them. */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../../base/index.js'
import {
  cidOf,
  type Digest,
  digestOf,
  eachOnce,
  formatCid,
  type LoadManifest,
  treeBlocks,
} from '../../content/index.js'
import type { ChunkStore, NewChunk } from '../../store/index.js'
import { batches, runs } from '../batches.js'
import { getOrDamaged } from '../fetch-run.js'
import { SLAB_BYTES } from '../ingest.js'
import type { FilesNetwork } from '../network.js'

/** The members are asked for this many blocks at once. */
const ASKED_BLOCKS = 512

export interface SendStoredComponents {
  store: Pick<ChunkStore, 'get'>
  network: Pick<FilesNetwork, 'membersWith'>
}

/** The nodes that get a content. `having` are the peer ids of nodes that have a chunk already. */
interface Receivers {
  isNeeded(having: readonly string[]): boolean
  add(chunks: readonly NewChunk[], having: readonly string[][]): Promise<void>
}

/**
 * Sends all blocks of a content that the holders don't have yet.
 *
 * @param options.load loads the blocks. By default they must be on this disk
 * @param options.skip whether the holders are known to have a manifest and everything below it
 */
export async function sendStored(
  cid: CID,
  { store, network }: SendStoredComponents,
  copies: Receivers,
  {
    load: given,
    skip: isHeld,
    ...options
  }: AbortOptions & { load?: LoadManifest; skip?(manifest: Digest): boolean } = {},
): Promise<void> {
  const { signal } = options
  const load = async (block: CID) => {
    if (given !== undefined) return given(block, { signal })
    const bytes = await getOrDamaged(store, digestOf(block), signal)
    if (bytes !== undefined) return bytes
    throw new DpsError('UNAVAILABLE', `${formatCid(block)} is not stored here`)
  }
  const isSeen = eachOnce()
  const skip = (digest: Digest) => isSeen(digest) || isHeld?.(digest) === true
  const all = treeBlocks(cid, load, { ...options, skip })
  async function* needed() {
    for await (const blocks of batches(all, ASKED_BLOCKS)) {
      const cids = blocks.map(({ digest, kind }) => cidOf(kind, digest))
      const having = await network.membersWith(cids, options)
      for (const [i, block] of blocks.entries()) {
        // Most chunks of a changed file are on its holders already, and needn't be read.
        if (copies.isNeeded(having[i]!)) yield { ...block, having: having[i]! }
      }
    }
  }
  for await (const blocks of runs(needed(), SLAB_BYTES)) {
    const chunks: NewChunk[] = []
    for (const { digest, kind } of blocks) {
      chunks.push({ digest, kind, bytes: await load(cidOf(kind, digest)) })
    }
    await copies.add(
      chunks,
      blocks.map(({ having }) => having),
    )
  }
}
