/** Fetches the small files of a folder. Those that are in progress at the same time share lookups and writes. */
import { Batcher } from '../base/index.js'
import {
  cidOf,
  compareDigests,
  type Digest,
  type DirectoryEntry,
  decodeManifest,
  digestOf,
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
 * A fast path for the usual small file, which is one manifest with one chunk. It decodes the manifest once, and stores
 * both blocks in a single write that it shares with other files.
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
    const manifest = decodeManifest(bytes)
    const blocks: NewChunk[] = stored ? [] : [{ digest: root, kind: 'manifest', bytes }]
    const info = rootInfo(manifest, cid)
    const digest = manifest.type === 'file-leaf' && manifest.chunks === 1 && manifest.digests[0]
    const sha256 = info.kind === 'file' && info.sizeBytes === sizeBytes && info.sha256
    const isUsual = digest && sha256 && compareDigests(digest, sha256) === 0
    const isMissing = isUsual && !(await this.#lookups.add({ digest }))
    if (isMissing) {
      const ref = { cid: cidOf('chunk', digest), sizeBytes }
      blocks.push({ digest, kind: 'chunk', bytes: await session.fetch(ref, undefined, options) })
    }
    if (blocks.length > 0) await this.#writes.add(blocks)
    return isUsual ? (isMissing ? sizeBytes : 0) : undefined
  }
}
