/** Joins several stored files into one. The new file shares their extents, so no data is copied. */

import { DpsError, nowNs, toDpsError, type WallClock } from '../../base/index.js'
import {
  cidOfBytes,
  composeFile,
  concatenate,
  type HashPool,
  isLeaf,
  type WholeFile,
} from '../../content/index.js'
import {
  contentOf,
  DEFAULT_POLICY,
  entryIn,
  type PutItem,
  policyOfNew,
  type StateReader,
  unsetAttributes,
} from '../../metadata/index.js'
import { requestIdsOf } from '../../observability/index.js'
import { composeStoreOf, keepManifests } from '../../read/index.js'
import type { ChunkStore } from '../../store/index.js'
import {
  type Committed,
  copiesOfPut,
  repeatIfGone,
  type WriteInit,
  type Writes,
} from '../../write/index.js'
import { type ContentHasher, knownHash } from './content-hasher.js'

export interface JoinFilesComponents {
  writes: Pick<Writes, 'begin'>
  metadata: StateReader
  store: Pick<ChunkStore, 'put' | 'get'>
  hashes: HashPool
  hasher: Pick<ContentHasher, 'add'>
  /**
   * Source of the cluster's wall-clock time, used for the timestamps of new files.
   *
   * @default the local clock
   */
  clock?: WallClock
}

export type JoinedItem = Pick<PutItem, 'place' | 'parents' | 'expected'> & {
  /** An encoded `ObjectDetails`. */
  details?: Uint8Array
  attributes?: Partial<PutItem['attributes']>
  /** SHA-256 of the whole file, if the caller has computed it. */
  sha256?: Uint8Array | undefined
  sha1?: Uint8Array | undefined
  /**
   * Whether to give the file the same CID that a regular put would produce. This requires `sha256`,
   * and the combined chunks of the source files must match the default chunking.
   */
  isOrdinary?: boolean
  /**
   * Byte range to take from a single source file, instead of the whole file. The chunks that
   * contain the start and end of the range have to be read.
   */
  range?: { offset: number; length: number }
  /**
   * Version threshold that makes a retry idempotent. If the entry already has the resulting CID and
   * a later version, an earlier attempt has written it, and it is left unchanged.
   */
  repeatedSince?: number
  /** @default 'default' */
  policy?: string
}

export interface JoinedFile extends Pick<Committed, 'version' | 'path'> {
  cid: WholeFile['cid']
}

/**
 * Concatenates stored files and commits the result at `item.place`.
 *
 * @param files the source files, in the form that {@link concatenate} expects
 * @throws ABORTED or ALREADY_EXISTS if the entry is not at the expected version; UNAVAILABLE
 *   (CONTENT_GONE) if one of the source files no longer exists
 */
export async function joinFiles(
  components: JoinFilesComponents,
  item: JoinedItem,
  files: readonly WholeFile[],
  call: Omit<WriteInit, 'wanted'>,
): Promise<JoinedFile> {
  try {
    return await repeatIfGone(() => join(components, item, files, call))
  } catch (cause) {
    if (toDpsError(cause).code !== 'NOT_FOUND') throw cause
    const now = await components.metadata.read(call)
    if (files.every(({ cid }) => contentOf(now, cid.bytes) !== undefined)) throw cause
    const message = 'part of the file was deleted while the file was being assembled'
    throw new DpsError('UNAVAILABLE', message, { cause, reason: 'CONTENT_GONE' })
  }
}

async function join(
  components: JoinFilesComponents,
  {
    details,
    sha256,
    sha1,
    isOrdinary,
    range,
    repeatedSince = Infinity,
    policy = DEFAULT_POLICY,
    ...item
  }: JoinedItem,
  files: readonly WholeFile[],
  { caller, signal, ...call }: Omit<WriteInit, 'wanted'>,
): Promise<JoinedFile> {
  const { metadata, writes, hasher, clock } = components
  const view = await metadata.read({ signal })
  const wanted = copiesOfPut(view, policyOfNew(view, item.place, policy))
  const write = await writes.begin({ wanted, caller, signal, ...requestIdsOf(call) })
  try {
    const { lease } = write
    const isWhole = files.length === 1 && range === undefined
    for (const { cid } of isWhole ? [] : files.filter((file) => range || !isLeaf(file)))
      await keepManifests(components, cid, { load: write.loader(cid), lease, signal })
    // For the remaining files, only the root manifests are loaded.
    const load = (root: WholeFile['cid']) => write.loader(root)(root)
    const store = composeStoreOf(components, { lease, load, signal })
    const { cid, sizeBytes } = await (range
      ? composeFile(
          files.map(({ cid }) => ({ cid, ...range, load: write.loader(cid) })),
          store,
          { signal },
        )
      : concatenate(files, store, {
          signal,
          loaderOf: (file) => write.loader(file),
          sha256: isOrdinary ? sha256 : undefined,
        }))
    const there = entryIn(view, item.place.directoryId, item.place.names.join('/'))
    if (there?.fileId && there.version > repeatedSince && cid.equals(cidOfBytes(there.fileId)))
      return { version: there.version, cid, path: undefined }
    const hash = sha256 ? { sha256 } : range ? {} : await knownHash(hasher, cid, store.load)
    const sources = files.map((file) => file.cid)
    const written = await write.addStored(cid, sizeBytes, { sources })
    const file = {
      fileId: cid.bytes,
      sizeBytes,
      policy,
      ...(details && { details }),
      ...(sha1 && { sha1 }),
      ...hash,
    }
    const attributes = { ...unsetAttributes('file', nowNs(clock)), ...item.attributes }
    const entry = { ...item, attributes, content: { kind: 'file' as const, ...file } }
    return { ...(await write.commit(entry, written)), cid }
  } finally {
    write.close()
  }
}
