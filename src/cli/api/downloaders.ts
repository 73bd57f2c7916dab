/**
 * The sources that commands download file data from. Downloads from a node resume at the same byte
 * after a lost connection.
 */
import type { ApiClient, Download } from '../../client/index.js'
import { DIGEST_BYTES, digestOf, parseCid } from '../../content/index.js'
import type { CommandContext } from './context.js'
import { entryAt, type ReadMoment } from './paths.js'
import { type ResumedRange, resuming } from './resuming.js'
import type { RetryingNode } from './retrying-node.js'

export interface ChunkDigest {
  /** The SHA-256 digest of the chunk. */
  digest: Uint8Array
  sizeBytes: number
}

export interface WriteToOptions {
  /** The byte offset at which the download starts. */
  offset: number
  /**
   * Maximum number of bytes to download.
   * @default to the end
   */
  length?: number
  /** The file's current path, and the path that it will be renamed to. */
  paths: readonly string[]
  /**
   * Writes bytes to the file at `offset`. The buffer stays valid until the promise resolves, and
   * calls never overlap.
   */
  write(bytes: Uint8Array, offset: number): Promise<void>
}

/** A source of file data: a node, a temporary peer, or IPFS peers. */
export interface Downloader {
  download(cid: string, options?: ResumedRange): Promise<Pick<Download, 'body'>>
  /**
   * Downloads directly into a file. Sources that reuse their buffers and serve other peers from the
   * partially written file implement this method, and it is then used instead of `download`.
   */
  writeTo?(cid: string, options: WriteToOptions): Promise<void>
  /**
   * Lists a file's chunks in order. Without this list, data left by an interrupted download can't
   * be verified and is not reused.
   */
  chunks?(cid: string): AsyncIterable<ChunkDigest>
  /** Called with the number of bytes of a file that an interrupted download had already saved. */
  noteResumed?(bytes: number): void
  readSmallFiles?(cids: string[]): Promise<Uint8Array[]>
}

/**
 * Returns a downloader that requests files from a node by CID, and resumes after a lost connection.
 */
export function byCid({ settings, signal }: CommandContext, node: RetryingNode): Downloader {
  const { timeoutMs } = settings.get
  return {
    download: async (cid, options) =>
      resuming(node, options, (client, range) => client.download(cid, range)),
    chunks: (cid) =>
      skippingKnown(node, async function* ({ content }) {
        for await (const { chunks } of content.listChunks({ cid, timeoutMs }, { signal }))
          for (const { cid, sizeBytes } of chunks)
            yield { digest: digestOf(parseCid(cid)), sizeBytes }
      }),
    async readSmallFiles(cids) {
      const request = { cids, timeoutMs }
      const { files } = await node.call(({ content }) =>
        content.readSmallFiles(request, { signal }),
      )
      return files.map(({ data }) => data)
    },
  }
}

/**
 * Returns a downloader that requests a file by path, for callers who aren't allowed to read by CID.
 * The download fails if the file has been replaced since it was listed.
 */
export function byPath(
  { signal }: CommandContext,
  node: RetryingNode,
  { path, state }: { path: string; state: ReadMoment },
): Downloader {
  return {
    download: async (cid, options) =>
      resuming(node, options, (client, range) =>
        client.downloadPath(path, { ...range, ...state, cid }),
      ),
    chunks: (cid) =>
      skippingKnown(node, async function* (client) {
        // Listing chunks by path works only for the current version, and requires a quorum.
        if (state.stale) return
        const { id, version, ...entry } = await entryAt(client, path, { signal })
        if (entry.cid !== cid) return
        const pages = client.sync.listChunks({ path, id, version }, { signal })
        for await (const { digests, sizes } of pages) {
          for (const [at, sizeBytes] of sizes.entries())
            yield {
              digest: digests.subarray(at * DIGEST_BYTES, (at + 1) * DIGEST_BYTES),
              sizeBytes,
            }
        }
      }),
  }
}

/**
 * Streams a list from the node. After a lost connection, requests the list again and skips the
 * items that were already yielded, so the list must be identical on every attempt.
 */
function skippingKnown<T>(
  node: RetryingNode,
  list: (client: ApiClient) => AsyncIterable<T>,
): AsyncIterable<T> {
  let known = 0
  return node.stream(async function* (client) {
    let at = 0
    for await (const item of list(client)) {
      if (++at <= known) continue
      known = at
      yield item
    }
  })
}
