/** Joins whole files to one. Their manifests become its leaves, so neither chunks nor manifests are read. */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../base/index.js'
import { AUTO_CHUNKING, chunkCount, MAX_CONTENT_BYTES } from './chunking.js'
import { digestOf, kindOf } from './cid.js'
import { type Composed, type ComposeStore, composeFile } from './compose.js'
import { ComposedTreeBuilder, openFile } from './composed-tree.js'
import { MANIFEST_CHILDREN_MAX } from './manifest.js'

export interface WholeFile {
  cid: CID
  sizeBytes: number
}

/**
 * Emits the manifests of a file that consists of these files. Other than with `composeFile`, its chunks
 * can differ from those of a file with the same bytes. A file alone stays that file.
 *
 * @param files if there are several, each must be an ordinary file with the default chunking. This isn't checked: the
 * number of its chunks is calculated from its size
 * @throws INVALID_ARGUMENT if the file would be too large
 */
export async function concatenate(
  files: readonly WholeFile[],
  store: ComposeStore,
  { signal }: AbortOptions = {},
): Promise<Composed> {
  const filled = files.filter(({ sizeBytes }) => sizeBytes > 0)
  if (filled.length === 1) return composeFile([{ cid: filled[0]!.cid }], store)
  const { load, emit } = store
  const tree = new ComposedTreeBuilder(load, emit)
  for (const { cid, sizeBytes } of filled) {
    signal?.throwIfAborted()
    if (tree.sizeBytes + sizeBytes > MAX_CONTENT_BYTES) {
      throw new DpsError('INVALID_ARGUMENT', `content larger than ${MAX_CONTENT_BYTES} bytes`)
    }
    const chunks = chunkCount(AUTO_CHUNKING, sizeBytes)
    if (kindOf(cid) === 'manifest' && chunks <= MANIFEST_CHILDREN_MAX) {
      const added = tree.addLeaf({ digest: digestOf(cid), level: 0, sizeBytes, chunks })
      if (added !== undefined) await added
    } else {
      for (const subtree of await openFile(cid, load)) await tree.add(subtree)
    }
  }
  return tree.finish()
}
