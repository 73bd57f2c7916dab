/**
 * Concatenates whole files. Their manifests become the leaves of the result, so only tiny files
 * have to be read.
 */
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

/**
 * Size, in bytes, below which adjacent files are merged into one chunk. Decoders reject a manifest
 * with many tiny chunks.
 */
const TINY_BYTES = MIN_CHUNK_BYTES / 8

interface ConcatenateOptions extends AbortOptions {
  sha256?: Digest | undefined
  /**
   * Returns the function that loads the chunks of the given input file.
   * @default the store's `load`
   */
  loaderOf?(file: CID): LoadManifest
}

export interface WholeFile {
  cid: CID
  sizeBytes: number
  /**
   * The chunking that the file was created with.
   * @default the default chunking
   */
  chunking?: FixedChunking
  /** True for a composed file, whose chunks may have arbitrary sizes. */
  isComposed?: boolean
}

/**
 * Checks whether {@link concatenate} can use a file's root manifest as a leaf without loading it.
 */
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
 * Builds a file by concatenating `files`, and emits its manifests. Unlike with `composeFile`, the
 * resulting chunks may differ from those of an ordinary file with the same bytes. A single file is
 * returned unchanged.
 *
 * @param files if there is more than one, each must either be an ordinary file with the stated
 *   `chunking` or have `isComposed` set. This isn't verified: a file's chunk count is derived from
 *   its size
 * @param options.sha256 the hash of the concatenated data. If it is given, the result is an
 *   ordinary file. The inputs must then consist of exactly that file's chunks, with at most
 *   {@link MANIFEST_CHILDREN_MAX} chunks each
 * @throws INVALID_ARGUMENT if the result would be too large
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
      throw new DpsError('INVALID_ARGUMENT', `the file is larger than ${MAX_CONTENT_BYTES} bytes`)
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
