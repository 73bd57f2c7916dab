/** Stores a file that consists of new bytes, and of ranges of the version that it replaces. */
import type { CID } from 'multiformats/cid'
import { DpsError } from '../../base/index.js'
import {
  ComposedTreeBuilder,
  cidOf,
  type Digest,
  type FileChunk,
  FileMap,
  fastCdcChunking,
  type HashPool,
  type SlabPool,
} from '../../content/index.js'
import type { UploadPart } from '../../contract/index.js'
import { Ingest, StreamReader } from '../../ingest/index.js'
import { composeStoreOf } from '../../read/index.js'
import type { ChunkStore, NewChunk } from '../../store/index.js'
import { SMALL_BYTES, type Write, type WrittenFile } from '../../write/index.js'

export interface SyncContentComponents {
  store: Pick<ChunkStore, 'put' | 'get'>
  hashes: HashPool
  slabs: SlabPool
}

export interface StoredParts {
  file: WrittenFile
  sizeBytes: number
  /** Undefined for a composed file. */
  sha256?: Digest
}

/** The file that is replaced. */
export interface BaseFile {
  cid: CID
  sizeBytes: number
}

type Piece = Uint8Array | FileChunk
type Chunk = Pick<FileChunk, 'digest' | 'sizeBytes'>

/**
 * New bytes are cut with FastCDC, and go to their holders while they arrive. Whole chunks of `base` are shared, and not
 * read. If there are none, the result is an ordinary file.
 *
 * @throws INVALID_ARGUMENT for a range that `base` doesn't have; the errors of `parts` and of the write
 */
export async function storeParts(
  components: SyncContentComponents,
  parts: AsyncIterable<UploadPart> | Iterable<UploadPart>,
  { write, base, signal }: { write: Write; base?: BaseFile | undefined; signal: AbortSignal },
): Promise<StoredParts> {
  const file = write.beginFile()
  const { load, emit } = composeStoreOf(components, { lease: write.lease, signal })
  const tree = new ComposedTreeBuilder(load, emit)
  const add = ({ digest, sizeBytes }: Chunk) =>
    tree.add({ digest, sizeBytes, level: -1, chunks: 1 })
  const pieces = piecesOf(parts, write, base)
  /** The chunk of the base that has ended the last run of new bytes. */
  let shared: FileChunk | undefined
  async function* runFrom(first: Uint8Array): AsyncGenerator<Uint8Array> {
    yield first
    for (let next = await pieces.next(); !next.done; next = await pieces.next()) {
      if (next.value instanceof Uint8Array) yield next.value
      else {
        shared = next.value
        return
      }
    }
  }
  try {
    for (let next = await pieces.next(); !next.done; next = await pieces.next()) {
      signal.throwIfAborted()
      if (!(next.value instanceof Uint8Array)) {
        await add(next.value)
        continue
      }
      shared = undefined
      const run = await storeRun(components, runFrom(next.value), { file, signal })
      if (shared === undefined && tree.sizeBytes === 0) {
        const { cid, sizeBytes, sha256, manifests } = run
        await file.add(manifests)
        return { file: await file.finish(cid, sizeBytes), sizeBytes, sha256 }
      }
      for (const chunk of run.chunks) await add(chunk)
      if (shared !== undefined) await add(shared)
    }
  } finally {
    // Not awaited, because it waits for a client that may send nothing more.
    pieces.return(undefined).catch(() => {})
  }
  const { cid, sizeBytes } = await tree.finish()
  // A small file is stored by itself, as after every other write.
  const without = () => sizeBytes <= SMALL_BYTES
  const sources = base === undefined || sizeBytes === 0 ? [] : [base.cid]
  return { file: await write.addStored(cid, sizeBytes, { file, sources, without }), sizeBytes }
}

/** Sends the chunks of new bytes. Their manifests are only needed if these bytes are the whole file. */
async function storeRun(
  components: SyncContentComponents,
  bytes: AsyncIterable<Uint8Array>,
  { file, signal }: { file: ReturnType<Write['beginFile']>; signal: AbortSignal },
) {
  const chunks: Chunk[] = []
  const manifests: NewChunk[] = []
  const ingest = new Ingest(components, {
    chunking: fastCdcChunking(),
    // The write decides which blocks this node stores.
    onlyHash: true,
    onRead: () => {},
    onStored: (digests, sizes) => {
      for (const [at, digest] of digests.entries()) chunks.push({ digest, sizeBytes: sizes[at]! })
    },
  })
  const add = async (blocks: readonly NewChunk[]) => {
    manifests.push(...blocks.filter(({ kind }) => kind === 'manifest'))
    await file.add(blocks.filter(({ kind }) => kind === 'chunk'))
  }
  const reader = new StreamReader(bytes)
  try {
    return { ...(await ingest.stream(reader, { signal, sink: { add } })), chunks, manifests }
  } finally {
    await reader.close()
  }
}

/** Replaces each range by its chunks. Where it begins or ends inside a chunk, these bytes count as new. */
async function* piecesOf(
  parts: AsyncIterable<UploadPart> | Iterable<UploadPart>,
  write: Write,
  base: BaseFile | undefined,
): AsyncGenerator<Piece, undefined> {
  let map: FileMap | undefined
  let cut: { offset: number; bytes: Uint8Array } | undefined
  for await (const part of parts) {
    if (part instanceof Uint8Array) {
      yield part
      continue
    }
    const end = part.offset + part.length
    if (base === undefined || end > base.sizeBytes) {
      const range = `bytes ${part.offset} to ${end}`
      throw new DpsError('INVALID_ARGUMENT', `the file that is replaced has no ${range}`)
    }
    const load = write.loader(base.cid)
    map ??= new FileMap(base.cid, load)
    for (let at = part.offset; at < end; ) {
      const leaf = (await map.leafAt(at))!
      const chunk = leaf.child(leaf.indexAt(at))
      const { digest, offset, sizeBytes } = chunk
      if (at === offset && offset + sizeBytes <= end) yield chunk
      else {
        if (cut?.offset !== offset)
          cut = { offset, bytes: await load(cidOf('chunk', digest), { offset }) }
        yield cut.bytes.subarray(at - offset, end - offset)
      }
      at = offset + sizeBytes
    }
  }
}
