/** The sources from which commands get the bytes of files. Those of a node go on after a cut, at the byte where it was. */
import type { ApiClient, Download } from '../../client/index.js'
import { DIGEST_BYTES, digestOf, parseCid } from '../../content/index.js'
import type { CommandContext } from './context.js'
import type { LastingNode } from './lasting-node.js'
import { entryAt, type ReadMoment } from './paths.js'
import { type ResumedRange, resuming } from './resuming.js'

export interface ChunkDigest {
  /** The SHA-256. */
  digest: Uint8Array
  sizeBytes: number
}

export interface WriteToOptions {
  /** The first byte that is needed. */
  offset: number
  /** The path that the file has now, and the one that it will get. */
  paths: readonly string[]
  /** Writes to the file. The bytes are valid until it resolves, and the next call waits for that. */
  write(bytes: Uint8Array, offset: number): Promise<void>
}

/** A node, a temporary peer, or programs of IPFS. */
export interface Downloader {
  download(cid: string, options?: ResumedRange): Promise<Pick<Download, 'body'>>
  /** Replaces `download` for a source that reuses its buffers, and serves other peers from the file that is being written. */
  writeTo?(cid: string, options: WriteToOptions): Promise<void>
  /** The chunks of a file in their order. Without them, the bytes of an earlier command can't be verified, and aren't used. */
  chunks?(cid: string): AsyncIterable<ChunkDigest>
  readSmallFiles?(cids: string[]): Promise<Uint8Array[]>
}

export function byCid({ settings, signal }: CommandContext, node: LastingNode): Downloader {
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

/** For callers who may not ask for a CID. The download fails if the file has been replaced since it was listed. */
export function byPath(
  { signal }: CommandContext,
  node: LastingNode,
  { path, state }: { path: string; state: ReadMoment },
): Downloader {
  return {
    download: async (cid, options) =>
      resuming(node, options, (client, range) =>
        client.downloadPath(path, { ...range, ...state, cid }),
      ),
    chunks: (cid) =>
      skippingKnown(node, async function* (client) {
        // Only the chunks of the current version can be listed by a path, and only with a quorum.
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

/** For a list that is the same each time. */
function skippingKnown<T>(
  node: LastingNode,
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
