/** Puts a stream of bytes at a path: for every size, and for S3, WebDAV, Nextcloud, links and the API alike. */

import type { CID } from 'multiformats/cid'
import { nowNs, type RunningOperations, type WallClock } from '../../base/index.js'
import type { Chunking, HashPool, SlabPool } from '../../content/index.js'
import { chunkingOf, Ingest, type Ingested, StreamReader } from '../../ingest/index.js'
import {
  checkVersion,
  DEFAULT_POLICY,
  isUploadPath,
  OWNER_IF_NEW,
  type Place,
  type PosixAttributes,
  type PutItem,
  placeOf,
  plainPath,
  policyOfNew,
  type StateReader,
  unsetAttributes,
} from '../../metadata/index.js'
import { requestIdsOf } from '../../observability/index.js'
import type { CallOptions } from '../../read/index.js'
import type { ChunkStore } from '../../store/index.js'
import { type Committed, copiesOfPut, type WantedCopies, type Writes } from '../../write/index.js'
import { destinationOf } from './paths.js'
import { checkRoom, type GarbageBudget, type RunningPuts, roomAt, within } from './quotas.js'
import type { PutFileOptions, PutOptions } from './types.js'

export interface PutFileComponents {
  writes: Pick<Writes, 'begin' | 'commitSmall' | 'nodes'>
  metadata: StateReader
  /** The cluster's time, for the times of new files. @default this machine's */
  clock?: WallClock
  store: Pick<ChunkStore, 'put'>
  hashes: HashPool
  slabs: SlabPool
  running: RunningOperations
  garbageBudget: GarbageBudget
  puts: RunningPuts
}

/** A file that the cluster has committed. Sizes are in bytes. */
export interface PutFileResult
  extends Committed,
    Pick<Ingested, 'cid' | 'sizeBytes' | 'chunks' | 'newBytes'> {
  /** Where it is now. A folder above it may have been renamed meanwhile. */
  path: string
  /** The number by which it can be undone. */
  change: number
  wanted: WantedCopies
}

/**
 * Resolves when the bytes are durable on enough nodes and the entry is committed. Nothing is put if `source` throws.
 * If the signal aborts after the last byte, the file may be put all the same.
 *
 * @throws RESOURCE_EXHAUSTED without room; ABORTED or ALREADY_EXISTS if the entry has another version than expected;
 * NOT_FOUND without the folder; UNAVAILABLE without a quorum, or with too few copies
 */
export async function putFile(
  components: PutFileComponents,
  source: AsyncIterable<Uint8Array>,
  path: string,
  options: PutFileOptions,
  { signal, caller, ...call }: CallOptions,
): Promise<PutFileResult> {
  const { metadata, writes, garbageBudget, running, clock } = components
  const { version, link, hasRead = false } = options
  const chunking = chunkingOf(options)

  // Refuse early what can't succeed. The commit checks all of it again.
  const view = await metadata.read({ signal, stale: hasRead })
  const at = options.exactly
    ? { place: placeOf(path), path: plainPath(path) }
    : destinationOf(view, path, options.name ?? '')
  // A stale replica may not have the version yet.
  if (version !== undefined && !hasRead) checkVersion(view, at.place, version)
  const room = roomAt(view, at.place, { isPart: isUploadPath(at.path), caller })
  const limits = { ...room, link }
  const wanted = copiesOfPut(view, policyOfNew(view, at.place, options.policy))
  const itemOf = (file: FileIdentity) =>
    fileItem(file, at.place, unsetAttributes('file', nowNs(clock)), options)

  garbageBudget.takeWrite(limits)
  let isOver = false
  const count = components.puts.counter()
  const counted = within(source, (sizeBytes, moreBytes) => {
    if (isOver) return
    checkRoom(room, sizeBytes)
    count(room, sizeBytes)
    garbageBudget.take(limits, moreBytes)
  })
  try {
    return await running.run(signal, async (signal) => {
      const write = await writes.begin({ wanted, caller, signal, ...requestIdsOf(call) })
      const reader = new StreamReader(counted)
      try {
        const sink = write.beginFile(options)
        const ingested = await ingestOf(components, chunking, options.onRead).stream(reader, {
          signal,
          sink,
          sha256: options.sha256,
        })
        const { cid, sizeBytes, chunks } = ingested
        const written = await sink.finish(cid, sizeBytes)
        const committed = await write.commit(itemOf(ingested), written)
        const file = { cid, sizeBytes, chunks, newBytes: written.newBytes }
        return {
          ...committed,
          ...file,
          path: committed.path ?? at.path,
          change: write.change,
          wanted,
        }
      } finally {
        write.close()
        await reader.close()
      }
    })
  } finally {
    isOver = true
    count(room, 0)
  }
}

/** Cuts and hashes bytes. The write decides which blocks this node stores. */
export function ingestOf(
  components: Pick<PutFileComponents, 'store' | 'hashes' | 'slabs'>,
  chunking: Chunking,
  onRead: (sizeBytes: number) => void = () => {},
): Ingest {
  return new Ingest(components, { chunking, onlyHash: true, onRead })
}

interface FileIdentity {
  cid: CID
  sizeBytes: number
  sha256?: Uint8Array | undefined
}

/** The entry of the only file of a put. @param own the attributes of its source */
export function fileItem(
  { cid, sizeBytes, sha256 }: FileIdentity,
  place: Place,
  own: PosixAttributes,
  options: PutFileOptions,
): PutItem {
  const { policy = DEFAULT_POLICY, version: expected, parents, ttlMs } = options
  const details = options.details?.()
  const hashes = { sha256, sha1: options.sha1?.() }
  const content = {
    kind: 'file' as const,
    fileId: cid.bytes,
    sizeBytes,
    ...hashes,
    policy,
    details,
  }
  return { place, content, attributes: attributesOfPut(own, options), parents, expected, ttlMs }
}

/** @param own the attributes of the source */
export function attributesOfPut(
  own: PosixAttributes,
  { attributes: given }: PutOptions,
): PosixAttributes {
  const all = { ...own, ...given }
  // The owner of a local file must not take a file of the drive away from somebody else.
  const keepsOwner = given?.uid === undefined && given?.gid === undefined
  return keepsOwner ? { ...all, mode: all.mode | OWNER_IF_NEW } : all
}
