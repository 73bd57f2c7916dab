/** Lists the chunks of a file, and the nodes that have each of them. */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, batches, DpsError } from '../base/index.js'
import {
  cidOf,
  digestOf,
  type FileChunk,
  fileChunks,
  formatCid,
  kindOf,
  type LoadManifest,
  openRoot,
} from '../content/index.js'
import type { ChunkStore } from '../store/index.js'
import type { FilesNetwork } from './network.js'

/** Number of chunks per availability query to the members. */
const PAGE_CHUNKS = 512

export interface ChunkPlace {
  /** Zero-based position of the chunk in the file. */
  index: number
  cid: string
  /** Offset of the chunk's first byte in the file. */
  offset: number
  sizeBytes: number
  /**
   * Peer ids of the nodes that currently have the chunk. Only this node and connected members are
   * checked.
   */
  holders: string[]
}

export interface ChunkPlacesComponents {
  store: Pick<ChunkStore, 'has'>
  network: Pick<FilesNetwork, 'membersWith'>
  peerId: string
}

/**
 * Yields the chunks of a file with the nodes that have them, in pages of up to 512.
 *
 * @throws INVALID_ARGUMENT if `file` is a folder
 */
export async function* chunkPlaces(
  { store, network, peerId }: ChunkPlacesComponents,
  file: CID,
  load: LoadManifest,
  options: AbortOptions,
): AsyncGenerator<ChunkPlace[]> {
  let index = 0
  for await (const chunks of batches(chunksOf(file, load, options), PAGE_CHUNKS)) {
    const cids = chunks.map(({ digest }) => cidOf('chunk', digest))
    const [here, members] = await Promise.all([
      store.has(cids.map(digestOf), options),
      network.membersWith(cids, options),
    ])
    yield chunks.map(({ offset, sizeBytes }, i) => {
      const holders = [...(here[i] ? [peerId] : []), ...members[i]!].sort()
      return { index: index++, cid: formatCid(cids[i]!), offset, sizeBytes, holders }
    })
  }
}

async function* chunksOf(
  file: CID,
  load: LoadManifest,
  options: AbortOptions,
): AsyncGenerator<Pick<FileChunk, 'digest' | 'offset' | 'sizeBytes'>> {
  if (kindOf(file) === 'chunk') {
    yield { digest: digestOf(file), offset: 0, sizeBytes: (await load(file, options)).length }
  } else if ((await openRoot(file, load, options)).kind === 'file') {
    yield* fileChunks(file, load, options)
  } else {
    throw new DpsError(
      'INVALID_ARGUMENT',
      `${formatCid(file)} is a folder, and only files have chunks`,
    )
  }
}
