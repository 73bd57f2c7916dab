/**
 * Prefetches the chunks that a recall is about to write. It downloads the chunks of many files
 * together, in pack order.
 */
import type { CID } from 'multiformats/cid'
import { batches } from '../../base/index.js'
import {
  cidOfBytes,
  type Digest,
  digestKey,
  digestOf,
  eachOnce,
  fileChunks,
  kindOf,
} from '../../content/index.js'
import type { SizedContent } from '../../metadata/index.js'
import type { WriteInit } from '../../write/index.js'
import { TURN_LOOKUPS } from '../repository/checked-db.js'
import type { VaultTurn } from './turn.js'

/**
 * Size of the spans in which a large file is downloaded, in bytes. Up to three spans are kept in
 * memory.
 */
const SPAN_BYTES = 16 * 2 ** 20

/**
 * Returns a loader that serves the blocks of these files from bulk downloads. The loader never
 * throws. If it doesn't return a block, the write falls back to an ordinary read, which tries all
 * sources and reports their errors.
 *
 * @param files either many small files, or a single file of any size
 */
export function recallLoader(
  turn: VaultTurn,
  files: readonly SizedContent[],
): NonNullable<WriteInit['loadFirst']> {
  const { member, repository, options } = turn
  const spans = new Map<number, Promise<Map<string, Uint8Array>>>()
  const isSeen = eachOnce()
  const manifest = (cid: CID) => repository.read(digestOf(cid), { ...options, keeps: true })

  async function* chunksIn(offset: number): AsyncGenerator<Digest> {
    for (const { fileId, sizeBytes } of files.filter(({ sizeBytes }) => sizeBytes > offset)) {
      const range = { offset, length: SPAN_BYTES, rawSizeBytes: sizeBytes }
      for await (const chunk of fileChunks(cidOfBytes(fileId), manifest, range))
        if (chunk.offset >= offset && !isSeen(chunk.digest)) yield chunk.digest
    }
  }

  const download = async (offset: number, loaded: Map<string, Uint8Array>) => {
    const wanted: { digest: Digest; place: string }[] = []
    for await (const digests of batches(chunksIn(offset), TURN_LOOKUPS)) {
      // Skip the chunks that are already stored, from an interrupted recall or as part of other
      // files.
      const isHere = await member.store.has(digests, options)
      for (const digest of digests.filter((_, at) => !isHere[at]))
        wanted.push({ digest, place: repository.sortKeyOf(digest) })
    }
    wanted.sort((a, b) => (a.place < b.place ? -1 : 1))
    await read(wanted, loaded)
  }

  const read = async (
    wanted: readonly { digest: Digest }[],
    loaded: Map<string, Uint8Array>,
  ): Promise<void> => {
    const { pauses, vault } = turn
    try {
      // Copy the bytes, because a view of a tiny chunk would keep its whole frame in memory.
      for await (const [{ digest }, bytes] of repository.readSorted(wanted, options))
        if (bytes !== undefined) loaded.set(digestKey(digest), new Uint8Array(bytes))
    } catch (error) {
      // The store retries a request only during the turn in which it started, but downloads
      // continue across pauses, so retry here.
      const isSameTurn = turn.pauses === pauses && turn.vault.turn === vault.turn
      if (isSameTurn || options.signal.aborted) throw error
      await read(
        wanted.filter(({ digest }) => !loaded.has(digestKey(digest))),
        loaded,
      )
    }
  }

  const span = (number: number) => {
    const loaded = new Map<string, Uint8Array>()
    const done = () => loaded
    if (!spans.has(number))
      spans.set(number, download(number * SPAN_BYTES, loaded).then(done, done))
    return spans.get(number)!
  }

  return async (cid, where) => {
    if (kindOf(cid) === 'manifest') return manifest(cid).catch(() => undefined)
    const number = Math.floor((where?.offset ?? 0) / SPAN_BYTES)
    for (const earlier of spans.keys()) if (earlier < number - 1) spans.delete(earlier)
    const loaded = await span(number)
    void span(number + 1)
    return loaded.get(digestKey(digestOf(cid)))
  }
}
