/** Fast paths for the usual small file, which is one manifest with one chunk. A folder may have a million of them. */
import type { CID } from 'multiformats/cid'
import { Batcher } from '../base/index.js'
import {
  cidOf,
  compareDigests,
  type Digest,
  type DirectoryEntry,
  decodeManifest,
  digestOf,
  kindOf,
  rootInfo,
} from '../content/index.js'
import type { ChunkStore, Lease, NewChunk } from '../store/index.js'
import type { ContentSession } from './network.js'

export interface SmallFileFetcherComponents {
  store: Pick<ChunkStore, 'put' | 'has'>
  /** Returns a stored block, or undefined if it is missing or damaged. */
  getIfIntact(digest: Digest): Promise<Uint8Array | undefined>
  session: Pick<ContentSession, 'fetch'>
  lease: Lease
}

/**
 * Fetches the small files of a folder. It stores both blocks of a file in a single write, and files that are in progress
 * at the same time share lookups and writes.
 */
export class SmallFileFetcher {
  readonly #components: SmallFileFetcherComponents
  readonly #signal: AbortSignal
  readonly #lookups: Batcher<{ digest: Digest }, boolean>
  readonly #writes: Batcher<NewChunk[], void>

  constructor(components: SmallFileFetcherComponents, signal: AbortSignal) {
    const { store, lease } = components
    this.#components = components
    this.#signal = signal
    this.#lookups = new Batcher({
      concurrency: Infinity,
      handle: (batch) =>
        store.has(
          batch.map(({ digest }) => digest),
          { lease, signal },
        ),
    })
    this.#writes = new Batcher({
      // Without the signal, so that the files that have arrived are kept when another one fails.
      handle: (batch) => store.put(batch.flat(), { lease }).then(() => []),
    })
  }

  /**
   * Stores a file whose CID is that of a manifest. The lease protects its blocks.
   *
   * @returns the number of content bytes that were fetched. Undefined if the file has another shape, or contradicts
   * its entry; then only its manifest is stored, and the caller must handle it
   * @throws INVALID_ARGUMENT if the manifest is malformed, and the errors of the session and the store
   */
  async fetch({
    cid,
    sizeBytes,
  }: Extract<DirectoryEntry, { cid: unknown }>): Promise<number | undefined> {
    const { getIfIntact, session, lease } = this.#components
    const options = { signal: this.#signal }
    const root = digestOf(cid)
    lease.protect([root])
    const stored = await getIfIntact(root)
    const bytes = stored ?? (await session.fetch({ cid }, undefined, options))
    const only = onlyChunkOf(cid, bytes)
    const blocks: NewChunk[] = stored ? [] : [{ digest: root, kind: 'manifest', bytes }]
    const isUsual = only?.sizeBytes === sizeBytes
    const isMissing = isUsual && !(await this.#lookups.add(only))
    if (isMissing) {
      const { digest } = only
      const ref = { cid: cidOf('chunk', digest), sizeBytes }
      blocks.push({ digest, kind: 'chunk', bytes: await session.fetch(ref, undefined, options) })
    }
    if (blocks.length > 0) await this.#writes.add(blocks)
    if (!isUsual) return undefined
    return isMissing ? sizeBytes : 0
  }
}

/**
 * Returns the bytes of a file that is stored here as one chunk of at most `bytesMax`. Undefined for anything else, which
 * must be read with a `ContentHandle`.
 *
 * @throws INVALID_ARGUMENT if the manifest is malformed
 */
export async function readStoredFile(
  getIfIntact: SmallFileFetcherComponents['getIfIntact'],
  cid: CID,
  bytesMax: number,
): Promise<Uint8Array | undefined> {
  const manifest = kindOf(cid) === 'manifest' ? await getIfIntact(digestOf(cid)) : undefined
  const only = manifest && onlyChunkOf(cid, manifest)
  if (only === undefined || only.sizeBytes > bytesMax) return undefined
  const bytes = await getIfIntact(only.digest)
  return bytes?.length === only.sizeBytes ? bytes : undefined
}

/** Returns the chunk of a file that has exactly one, if its digest agrees with the hash of the whole file. */
function onlyChunkOf(
  cid: CID,
  bytes: Uint8Array,
): { digest: Digest; sizeBytes: number } | undefined {
  const manifest = decodeManifest(bytes)
  // Refuses a manifest that is only a part of a tree.
  rootInfo(manifest, cid)
  if (manifest.type !== 'file-leaf' || manifest.chunks !== 1 || !manifest.root) return undefined
  const digest = manifest.digests[0]!
  const isRight = compareDigests(digest, manifest.root.sha256) === 0
  return isRight ? { digest, sizeBytes: manifest.sizeBytes } : undefined
}
