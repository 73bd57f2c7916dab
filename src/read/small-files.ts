/**
 * Fast paths for the typical small file, which consists of one manifest and one chunk. A folder may
 * contain a million of them.
 */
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
  /** Returns a locally stored block, or undefined if it is missing or corrupt. */
  getIfIntact(digest: Digest): Promise<Uint8Array | undefined>
  session: Pick<ContentSession, 'fetch'>
  lease: Lease
}

/**
 * Fetches the small files of a folder. Both blocks of a file are stored in a single write, and
 * files that are fetched concurrently share lookups and writes.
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
      // Don't pass the signal, so that files that have already arrived are kept when another one
      // fails.
      handle: (batch) => store.put(batch.flat(), { lease }).then(() => []),
    })
  }

  /**
   * Fetches and stores a file whose CID refers to a manifest. The lease protects its blocks.
   *
   * @returns the number of data bytes fetched, or undefined if the file is not a single chunk or
   *   doesn't match its directory entry. In that case only its manifest is stored, and the caller
   *   must fetch the rest
   * @throws INVALID_ARGUMENT if the manifest is malformed
   * @throws the errors of the session and the store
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
 * Returns the bytes of a file that is stored locally as a single chunk of at most `bytesMax` bytes.
 * Returns undefined for any other file, which must be read with a `ContentHandle`.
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

/**
 * Returns the only chunk of a single-chunk file, provided that its digest matches the hash of the
 * whole file.
 */
function onlyChunkOf(
  cid: CID,
  bytes: Uint8Array,
): { digest: Digest; sizeBytes: number } | undefined {
  const manifest = decodeManifest(bytes)
  // This throws for a manifest that is not the root of a tree.
  rootInfo(manifest, cid)
  if (manifest.type !== 'file-leaf' || manifest.chunks !== 1 || !manifest.root) return undefined
  const digest = manifest.digests[0]!
  const isRight = compareDigests(digest, manifest.root.sha256) === 0
  return isRight ? { digest, sizeBytes: manifest.sizeBytes } : undefined
}
