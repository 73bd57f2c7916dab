/**
 * Stores a byte stream of unknown length as one file. This is the write path for WebDAV, Nextcloud,
 * upload links, plain API uploads, upload parts and S3 objects above 64 KiB.
 *
 * A file that the intake can keep in memory goes there, and a larger one gets a write of its own.
 * Tiny S3 objects take a shortcut (`put-object.ts`), local files go through `put-run.ts`, and uploads
 * that save their progress in a draft go through `uploads.ts`.
 */

import type { CID } from 'multiformats/cid'
import { nowNs, type RunningOperations, type WallClock } from '../../base/index.js'
import type { Chunking, HashPool, SlabPool } from '../../content/index.js'
import {
  chunkingOf,
  Ingest,
  type Ingested,
  type IngestInit,
  StreamReader,
} from '../../ingest/index.js'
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
import {
  type Committed,
  copiesOfPut,
  type SmallPut,
  SmallSink,
  type WantedCopies,
  type Write,
  type Writes,
} from '../../write/index.js'
import { destinationOf } from './paths.js'
import {
  allowanceAt,
  checkQuota,
  type GarbageBudget,
  type RunningPuts,
  withSizeCheck,
} from './quotas.js'
import type { PutFileOptions, PutOptions } from './types.js'

export interface PutFileComponents {
  writes: Pick<
    Writes,
    'begin' | 'putSmall' | 'readyForSmall' | 'reserveForSmall' | 'clusterId' | 'nodes'
  >
  metadata: StateReader
  /**
   * Source of the cluster's wall-clock time, used for the timestamps of new files.
   *
   * @default the local clock
   */
  clock?: WallClock
  store: Pick<ChunkStore, 'put'>
  hashes: HashPool
  slabs: SlabPool
  running: RunningOperations
  garbageBudget: GarbageBudget
  puts: RunningPuts
}

/** Describes a file that the cluster has committed. Sizes are in bytes. */
export interface PutFileResult
  extends Committed,
    Pick<Ingested, 'cid' | 'sizeBytes' | 'chunks' | 'newBytes'> {
  /**
   * The file's current path. It can differ from the requested path if a parent folder was renamed
   * during the put.
   */
  path: string
  /** The change number, for use with `undo`. */
  change: number
  wanted: WantedCopies
}

/**
 * Stores a byte stream as the file at `path`. Resolves once the data is durable on enough nodes and
 * the entry is committed. If `source` throws, nothing is committed. If the signal aborts after the
 * last byte, the file may still be committed.
 *
 * @param call.change see `SmallPut.change`. A large file is always a change of its own
 * @throws RESOURCE_EXHAUSTED if there is not enough free space; ABORTED or ALREADY_EXISTS if the
 *   entry is not at the expected version; NOT_FOUND if the parent folder does not exist;
 *   UNAVAILABLE without a quorum, or if too few copies could be stored
 */
export async function putFile(
  components: PutFileComponents,
  source: AsyncIterable<Uint8Array>,
  path: string,
  options: PutFileOptions,
  {
    signal,
    caller,
    change,
    ...call
  }: CallOptions & { change?: Extract<SmallPut['change'], 'any'> },
): Promise<PutFileResult> {
  const { metadata, writes, garbageBudget, running, clock } = components
  const { version, link, hasRead = false } = options
  const chunking = chunkingOf(options)

  // Fail early if the put cannot succeed. The commit repeats all of these checks.
  const view = await metadata.read({ signal, stale: hasRead })
  const at = options.exactly
    ? { place: placeOf(path), path: plainPath(path) }
    : destinationOf(view, path, options.name ?? '')
  // Skip the version check after a stale read, because the replica may not have the expected
  // version yet.
  if (version !== undefined && !hasRead) checkVersion(view, at.place, version)
  const room = allowanceAt(view, at.place, { isPart: isUploadPath(at.path), caller })
  const limits = { ...room, link }
  const wanted = copiesOfPut(view, policyOfNew(view, at.place, options.policy))
  /** Returns the entry to commit, and the caller whose permissions the commit checks. */
  const entryOf = async (file: FileIdentity) => {
    const other = await options.divert?.(file.cid)
    const place = other ? placeOf(other.path) : at.place
    const own = unsetAttributes('file', nowNs(clock))
    return {
      item: fileItem(file, place, own, other?.options ?? options),
      caller: other?.caller ?? caller,
    }
  }

  garbageBudget.takeWrite(limits)
  let isOver = false
  const count = components.puts.counter()
  const counted = withSizeCheck(source, (sizeBytes, moreBytes) => {
    if (isOver) return
    checkQuota(room, sizeBytes)
    count(room, sizeBytes)
    garbageBudget.take(limits, moreBytes)
  })
  try {
    return await running.run(signal, async (signal) => {
      const init = { wanted, caller, clusterId: writes.clusterId, ...requestIdsOf(call) }
      let write: Write | undefined
      const begin = async () => {
        write = await writes.begin({ ...init, signal })
        return write.beginFile(options)
      }
      // If the intake can't code a part, it puts a full copy on this node.
      const reservation = options.isContinuation ? undefined : writes.reserveForSmall()
      const sink = new SmallSink(begin, reservation)
      const reader = new StreamReader(counted)
      try {
        // The intake would put all small parts of a large file on this node.
        if (options.isContinuation && wanted.code === undefined) await sink.makeLarge()
        else await writes.readyForSmall(init, { signal })
        const ingested = await ingestOf(components, chunking, options.onRead).stream(reader, {
          signal,
          sink,
          sha256: options.sha256,
        })
        const { cid, sizeBytes, chunks } = ingested
        const written = await (await sink.large)?.finish(cid, sizeBytes)
        const entry = await entryOf(ingested)
        reservation?.release()
        const committed = written
          ? {
              ...(await write!.commit(entry.item, written, entry.caller)),
              change: write!.change,
              newBytes: written.newBytes,
            }
          : await writes.putSmall({ ...init, ...entry, blocks: sink.blocks, change }, { signal })
        return { ...committed, cid, sizeBytes, chunks, path: committed.path ?? at.path, wanted }
      } finally {
        reservation?.release()
        write?.close()
        await reader.close()
      }
    })
  } finally {
    isOver = true
    count(room, 0)
  }
}

/**
 * Creates an `Ingest` that only chunks and hashes data, because the write decides which blocks this
 * node stores.
 */
export function ingestOf(
  components: Pick<PutFileComponents, 'store' | 'hashes' | 'slabs'>,
  chunking: Chunking,
  onRead: (sizeBytes: number) => void = () => {},
  throttle?: IngestInit['throttle'],
): Ingest {
  return new Ingest(components, { chunking, onlyHash: true, onRead, throttle })
}

interface FileIdentity {
  cid: CID
  sizeBytes: number
  sha256?: Uint8Array | undefined
}

/**
 * Builds the namespace entry to commit for one file of a put.
 *
 * @param own the attributes of the source file
 */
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

/**
 * Merges the source's attributes with those given in the options. Unless the options specify an
 * owner, an existing entry keeps its owner.
 *
 * @param own the attributes of the source
 */
export function attributesOfPut(
  own: PosixAttributes,
  { attributes: given }: PutOptions,
): PosixAttributes {
  const all = { ...own, ...given }
  // The owner of a local file must not take over a file in the drive that belongs to another user.
  const keepsOwner = given?.uid === undefined && given?.gid === undefined
  return keepsOwner ? { ...all, mode: all.mode | OWNER_IF_NEW } : all
}
