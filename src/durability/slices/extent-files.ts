/** The chunks and manifests of all files in an extent, read from this disk. */
import { type AbortOptions, DpsError } from '../../base/index.js'
import {
  cidOfBytes,
  type Digest,
  digestOf,
  type ErasureCode,
  fileChunks,
  kindOf,
  MAX_CHUNK_BYTES,
  openRoot,
  STRIPED_CHUNKS_MAX,
  type StripedChunk,
  slicesBytes,
} from '../../content/index.js'
import {
  type ContentRecord,
  contentOf,
  contentsOfExtents,
  DEFAULT_COPIES,
  type ExtentNumber,
  type ExtentRecord,
  isNumbered,
  partOf,
  sliceNumber,
  type View,
} from '../../metadata/index.js'
import type { ChunkStore } from '../../store/index.js'

export interface ExtentFiles {
  chunks: StripedChunk[]
  manifests: Uint8Array[]
  /** True if the extent is one of several of a large file. */
  isPart: boolean
  load(digest: Digest, options: AbortOptions): Promise<Uint8Array>
}

/** Slices must take at most this part of the space of whole copies. Otherwise they are not worth the work. */
const SPACE_SHARE_MAX = 0.8

/**
 * Whether striping these files saves space. The short last part of a large file is always striped, because its
 * holders would otherwise keep the whole file.
 */
export function canBeSliced(
  { chunks, manifests, isPart }: ExtentFiles,
  code: ErasureCode,
): boolean {
  const sizeBytes = chunks.reduce((sum, chunk) => sum + chunk.sizeBytes, 0)
  const manifestBytes = manifests.reduce((sum, { length }) => sum + 4 + length, 0)
  const spaceMax = SPACE_SHARE_MAX * DEFAULT_COPIES * sizeBytes
  const fits = chunks.length <= STRIPED_CHUNKS_MAX && manifestBytes <= MAX_CHUNK_BYTES
  if (!fits || manifests.length === 0) return false
  return isPart || (chunks.length >= code.data && slicesBytes(code, chunks) <= spaceMax)
}

/**
 * Returns the record of the extent's file if that is a composed file, and alone in it. Such a file was changed in place,
 * or uploaded in parts.
 *
 * @throws DATA_LOSS if its manifest is missing on this disk
 */
export async function composedFileIn(
  view: View,
  extent: ExtentNumber,
  record: ExtentRecord,
  store: Pick<ChunkStore, 'get'>,
  options: AbortOptions,
): Promise<ContentRecord | undefined> {
  if (record.contents > 1) return undefined
  const load = loaderOf(store, extent)
  for await (const fileIds of contentsOfExtents(view, [extent], options)) {
    const fileId = fileIds.find((each) => sliceNumber(record, each) === undefined)
    if (fileId === undefined) continue
    const cid = cidOfBytes(fileId)
    if (kindOf(cid) === 'chunk') return undefined
    const root = await openRoot(cid, (block) => load(digestOf(block), options))
    return root.kind === 'file' && root.sha256 === undefined ? contentOf(view, fileId) : undefined
  }
  return undefined
}

function loaderOf(store: Pick<ChunkStore, 'get'>, extent: ExtentNumber): ExtentFiles['load'] {
  return async (digest, options) => {
    const stored = await store.get(digest, options)
    if (stored !== undefined) return stored.bytes
    throw new DpsError('DATA_LOSS', `a chunk of extent ${extent} is not stored here`)
  }
}

/** @throws DATA_LOSS if a chunk or manifest is missing on this disk */
export async function readExtent(
  view: View,
  extent: ExtentNumber,
  record: ExtentRecord,
  store: Pick<ChunkStore, 'get'>,
  options: AbortOptions,
): Promise<ExtentFiles> {
  const load = loaderOf(store, extent)
  const chunks: StripedChunk[] = []
  const manifests: Uint8Array[] = []
  let isPart = false
  for await (const fileIds of contentsOfExtents(view, [extent], options)) {
    for (const fileId of fileIds) {
      const content = contentOf(view, fileId)
      if (content === undefined || !isNumbered(content)) continue
      if (sliceNumber(record, fileId) !== undefined) continue
      const { fromBytes, toBytes } = partOf(content, extent)
      isPart ||= toBytes - fromBytes < content.sizeBytes
      const cid = cidOfBytes(fileId)
      const loadManifest: Parameters<typeof fileChunks>[1] = async (block) => {
        const bytes = await load(digestOf(block), options)
        if (kindOf(block) === 'manifest') manifests.push(bytes)
        return bytes
      }
      const range = { ...options, offset: fromBytes, length: toBytes - fromBytes }
      for await (const { digest, sizeBytes, offset } of fileChunks(cid, loadManifest, range)) {
        // A chunk belongs to the extent in which it begins. If the last extent has no other one, it gets this one too.
        const isOnly = offset + sizeBytes === content.sizeBytes && chunks.length === 0
        if (offset >= fromBytes || isOnly) chunks.push({ digest: digest.slice(), sizeBytes })
      }
    }
  }
  return { chunks, manifests, isPart, load }
}
