/** Joins whole files to one. Their manifests become its leaves, so only tiny ones are read. */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../base/index.js'
import { FileTreeBuilder } from './builders.js'
import {
  AUTO_CHUNKING,
  chunkCount,
  type FixedChunking,
  MAX_CONTENT_BYTES,
  MIN_CHUNK_BYTES,
} from './chunking.js'
import { cidOf, type Digest, digestOf, kindOf } from './cid.js'
import { type Composed, type ComposeStore, composeFile } from './compose.js'
import { ComposedTreeBuilder, openFile } from './composed-tree.js'
import { fileChunks } from './file-map.js'
import { type LoadManifest, MANIFEST_CHILDREN_MAX } from './manifest.js'

/** Neighbours that are both shorter than this become one chunk. Decoders refuse a manifest with many tiny ones. */
const TINY_BYTES = MIN_CHUNK_BYTES / 8

interface ConcatenateOptions extends AbortOptions {
  sha256?: Digest | undefined
  /** Loads the chunks of one of the files. @default like the store */
  loaderOf?(file: CID): LoadManifest
}

export interface WholeFile {
  cid: CID
  sizeBytes: number
  /** @default the default chunking */
  chunking?: FixedChunking
  /** True if its chunks may have any sizes. */
  isComposed?: boolean
}

/** Whether {@link concatenate} shares the root of a file without loading it. */
export function isLeaf({
  cid,
  sizeBytes,
  chunking = AUTO_CHUNKING,
  isComposed,
}: WholeFile): boolean {
  return (
    !isComposed &&
    kindOf(cid) === 'manifest' &&
    chunkCount(chunking, sizeBytes) <= MANIFEST_CHILDREN_MAX
  )
}

/**
 * Emits the manifests of a file that consists of these files. Other than with `composeFile`, its chunks
 * can differ from those of a file with the same bytes. A file alone stays that file.
 *
 * @param files if there are several, each must be an ordinary file with its `chunking`, or `isComposed`. This isn't checked: the
 * number of its chunks is calculated from its size
 * @param options.sha256 of all bytes. With it, the result is the ordinary file with these bytes. The files must then have
 * that file's chunks, at most {@link MANIFEST_CHILDREN_MAX} each
 * @throws INVALID_ARGUMENT if the file would be too large
 */
export async function concatenate(
  files: readonly WholeFile[],
  store: ComposeStore,
  { signal, sha256, loaderOf = () => store.load }: ConcatenateOptions = {},
): Promise<Composed> {
  const filled = files.filter(({ sizeBytes }) => sizeBytes > 0)
  if (filled.length === 1) return composeFile([{ cid: filled[0]!.cid }], store)
  const { load, emit } = store
  if (sha256 !== undefined) {
    const file = new FileTreeBuilder(AUTO_CHUNKING, emit)
    for (const { cid } of filled)
      for (const chunk of await openFile(cid, load)) await file.add(chunk.digest, chunk.sizeBytes)
    return file.finish(sha256)
  }
  const tree = new ComposedTreeBuilder(load, emit)
  const isTiny = (at: number) => (filled[at]?.sizeBytes ?? TINY_BYTES) < TINY_BYTES
  let gathered: Uint8Array = new Uint8Array(0)
  for (const [at, file] of filled.entries()) {
    const { cid, sizeBytes, chunking = AUTO_CHUNKING } = file
    signal?.throwIfAborted()
    if (tree.sizeBytes + sizeBytes > MAX_CONTENT_BYTES) {
      throw new DpsError('INVALID_ARGUMENT', `content larger than ${MAX_CONTENT_BYTES} bytes`)
    }
    if (isTiny(at) && (isTiny(at - 1) || isTiny(at + 1))) {
      for await (const { digest } of fileChunks(cid, load))
        gathered = Buffer.concat([gathered, await loaderOf(cid)(cidOf('chunk', digest))])
      if (isTiny(at + 1) && gathered.length < MIN_CHUNK_BYTES) continue
      const digest = await store.addChunk(gathered)
      await tree.add({ digest, level: -1, sizeBytes: gathered.length, chunks: 1 })
      gathered = new Uint8Array(0)
    } else if (isLeaf(file)) {
      const chunks = chunkCount(chunking, sizeBytes)
      const added = tree.addLeaf({ digest: digestOf(cid), level: 0, sizeBytes, chunks })
      if (added !== undefined) await added
    } else {
      for (const subtree of await openFile(cid, load)) await tree.add(subtree)
    }
  }
  await store.settled?.()
  return tree.finish()
}
