/** Copies files from the cluster into a vault, and reads them back. */

import type { CID } from 'multiformats/cid'
import { DpsError, readAhead, toDpsError } from '../../base/index.js'
import {
  cidOf,
  cidOfBytes,
  type Digest,
  digestOf,
  eachOnce,
  kindOf,
  type LoadManifest,
  readSegmentIndex,
  treeBlocks,
} from '../../content/index.js'
import {
  coldParts,
  coldVaultOf,
  contentOf,
  copiesCount,
  type FileId,
  holdersOf,
  isOnlySegment,
  listVaults,
  segmentsOf,
  type View,
} from '../../metadata/index.js'
import { getIfIntact } from '../../read/index.js'
import type { PackKind } from '../format/pack.js'
import { unlessCorrupt, unlessUnreadable } from '../repository/pack-reader.js'
import type { Packer } from '../repository/packer.js'
import { keyOf } from './overflow.js'
import type { VaultTurn } from './turn.js'

const FILES_AHEAD = 32
const AHEAD_BYTES = 8 * 2 ** 20
/**
 * The fixed cost of a request, expressed in bytes. It limits how many tiny blobs are read ahead.
 */
const REQUEST_BYTES = 64 * 1024

type File = { fileId: FileId }

interface WantedBlob<T> {
  file: T
  kind: PackKind
  digest: Digest
  sizeBytes: number
  load(): Promise<Uint8Array>
}

/**
 * Adds the manifests and chunks of files to the task's packer, skipping any that the vault already
 * has. The caller must flush the packer.
 *
 * @returns the files that the cluster can't read, each with the reason
 * @throws any error from the vault's store
 */
export async function copyFiles<T extends File>(
  turn: VaultTurn,
  files: AsyncIterable<T> | Iterable<T>,
  sidePacker?: Packer,
): Promise<Map<T, string>> {
  const view = await turn.view()
  const packer = sidePacker ?? (await turn.packer())
  const failed = new Map<T, string>()
  const fail = (file: T, error: unknown): undefined => {
    turn.options.signal.throwIfAborted()
    if (!failed.has(file)) failed.set(file, toDpsError(error).message)
  }
  const open = async (file: T) => {
    const cid = cidOfBytes(file.fileId)
    const load = clusterLoader(turn, view, cid)
    // Skip a single-chunk file that the vault has. It may be cold, and loading it would download
    // it.
    if (kindOf(cid) === 'chunk' && packer.has('data', digestOf(cid))) return { file, cid, load }
    return { file, cid, load, root: await load(cid).catch((error) => fail(file, error)) }
  }
  /**
   * Yields the blocks of a file, and catches only the errors from reading that file. An upload that
   * fails during a pause must abort the task.
   */
  async function* blocksOf(file: T, cid: CID, load: LoadManifest) {
    try {
      yield* treeBlocks(cid, load, { ...turn.options, skip: eachOnce() })
    } catch (error) {
      fail(file, error)
    }
  }
  async function* wanted(): AsyncGenerator<WantedBlob<T>> {
    for await (const { file, cid, load, root } of readAhead(files, open, FILES_AHEAD)) {
      await turn.yield()
      if (root === undefined) continue
      const loadOnce: LoadManifest = async (block, where) =>
        block.equals(cid) ? root : load(block, where)
      let isNew = false
      for await (const block of blocksOf(file, cid, loadOnce)) {
        const { digest, sizeBytes, offset } = block
        const kind = block.kind === 'chunk' ? 'data' : 'tree'
        if (failed.has(file)) break
        if (packer.has(kind, digest)) {
          await turn.yield()
          continue
        }
        isNew = true
        yield {
          file,
          kind,
          digest,
          sizeBytes,
          load: () => loadOnce(cidOf(block.kind, digest), { offset }),
        }
      }
      if (isNew && !isOnlySegment(contentOf(view, file.fileId))) turn.report.files++
    }
  }
  const load = async (blob: WantedBlob<T>) => ({
    ...blob,
    bytes: await blob.load().catch((error) => fail(blob.file, error)),
  })
  for await (const { kind, digest, bytes } of readAhead(wanted(), load, AHEAD_BYTES, weightOf)) {
    if (bytes === undefined) continue
    await packer.add(kind, { digest, bytes })
    turn.doneBytes += bytes.length
    await turn.yield()
  }
  return failed
}

/**
 * Returns a function that loads a file's blocks from the cluster. Unlike an ordinary read, it
 * doesn't wait for offline nodes, because waiting for a thousand unavailable files would take
 * hours.
 */
function clusterLoader(turn: VaultTurn, view: View, root: CID): LoadManifest {
  const { member, repository, options } = turn
  const isThere = (peerId: string) => peerId === member.peerId || member.isConnected(peerId)
  // If this node is the only holder, only another vault can have a block that is corrupt here.
  const hasOtherSource = () =>
    copiesCount(view, root.bytes, isThere) > 0 &&
    (holdersOf(view, root.bytes).some((peerId) => member.isConnected(peerId)) ||
      listVaults(view).length > 1)
  let wasCold = false
  const isCold = () => (wasCold ||= coldParts(view, root.bytes).length > 0)
  return async (cid, where) => {
    const here = await getIfIntact(member.store, digestOf(cid), options.signal)
    if (here !== undefined) return here
    // Use the frame cache, because the manifests of many cold files share a frame.
    if (kindOf(cid) === 'manifest' && coldVaultOf(view, root.bytes) === turn.vault.name) {
      const read = repository.read(digestOf(cid), { ...options, keeps: true })
      const kept = await read.catch(unlessUnreadable)
      if (kept !== undefined) return kept
    }
    if (hasOtherSource() || isCold()) {
      return member.writes.loader(root, options.signal)(cid, where)
    }
    const copied = await repository.read(digestOf(cid), options).catch(unlessCorrupt)
    if (copied !== undefined) return copied
    throw contentOf(view, root.bytes) === undefined
      ? new DpsError('NOT_FOUND', 'it was permanently deleted before it could be backed up')
      : new DpsError('UNAVAILABLE', 'no online node has it')
  }
}

/**
 * Downloads a file from the vault, and verifies each blob against its hash. It yields to other
 * tasks between blobs.
 *
 * @param options.bytesMax downloads only the blobs that start within this many bytes
 * @param options.pass called instead of {@link VaultTurn.yield}
 * @returns false if a blob is missing or corrupt
 * @throws any error from the vault's store
 */
export async function readBack(
  turn: VaultTurn,
  fileId: FileId,
  { bytesMax = Number.POSITIVE_INFINITY, pass = () => turn.yield() } = {},
): Promise<boolean> {
  const { repository, options } = turn
  const read = ({ digest }: { digest: Digest }) => repository.read(digest, options)
  // Apply the limit before the read-ahead, whose extra requests would tie up a slow connection.
  async function* wanted() {
    let wantedBytes = 0
    for await (const blob of blobsInVault(turn, fileId)) {
      yield blob
      wantedBytes += blob.sizeBytes
      if (wantedBytes >= bytesMax) return
    }
  }
  try {
    for await (const { length } of readAhead(wanted(), read, AHEAD_BYTES, weightOf)) {
      turn.doneBytes += length
      await pass()
    }
    return true
  } catch (error) {
    return unlessCorrupt(error) ?? false
  }
}

/**
 * Downloads and verifies many files, like {@link readBack}, but reads their blobs in pack order. It
 * skips the chunks of cold segments, which were verified when those segments became cold.
 *
 * @param skipped receives the skipped segments of each file
 * @returns the files that have a missing or corrupt blob, or that were deleted in the meantime
 */
export async function readAllBack<T extends File>(
  turn: VaultTurn,
  files: readonly T[],
  skipped?: Map<T, FileId[]>,
): Promise<Set<T>> {
  const { repository, options } = turn
  const view = await turn.view()
  const failed = new Set<T>()
  const blobs = repository.index.scratch.table<{ digest: Digest; number: number }>()
  for (const [number, file] of files.entries()) {
    const cold = soundColdSegments(view, file.fileId, turn.vault.name)
    if (cold.length > 0) skipped?.set(file, cold)
    const isCold = await coldOffsets(turn, view, file.fileId, cold)
    // The parts of an upload are short-lived. Without a file's record, there is no way to tell
    // which of its segments are cold.
    if (contentOf(view, file.fileId) === undefined) {
      failed.add(file)
      continue
    }
    try {
      for await (const { digest, offset } of blobsInVault(turn, file.fileId))
        if (offset === undefined || !isCold(offset))
          await blobs.push({ digest, number }, repository.sortKeyOf(digest))
    } catch (error) {
      unlessCorrupt(error)
      failed.add(file)
    }
  }
  const reads = repository.readSorted(blobs.values(), { ...options, freesBytes: true })
  for await (const [{ digest, number }, read] of reads) {
    const bytes = read ?? (await repository.read(digest, options).catch(unlessCorrupt))
    if (bytes === undefined) failed.add(files[number]!)
    turn.doneBytes += bytes?.length ?? 0
  }
  await blobs.drop()
  return failed
}

/** Returns the segments of a file that are cold in this vault and have no recorded fault. */
export function soundColdSegments(view: View, fileId: FileId, vaultName: string): FileId[] {
  return (segmentsOf(view, fileId) ?? []).flatMap((segment) => {
    const { vault, fault } = contentOf(view, segment.fileId) ?? {}
    return vault === vaultName && fault === undefined ? [segment.fileId] : []
  })
}

/**
 * Returns a function that checks whether the chunk at a given file offset is in one of these cold
 * segments.
 */
async function coldOffsets(
  turn: VaultTurn,
  view: View,
  fileId: FileId,
  cold: readonly FileId[],
): Promise<(offset: number) => boolean> {
  const segments = segmentsOf(view, fileId) ?? []
  const keys = new Set(cold.map(keyOf))
  const isCold = segments.map((segment) => keys.has(keyOf(segment.fileId)))
  if (!isCold.includes(true)) return () => false
  const root = cidOfBytes(segments[0]!.fileId)
  // If the segment index can't be read, the whole file is read back.
  const index = await readSegmentIndex(root, clusterLoader(turn, view, root)).catch(() => undefined)
  return (offset) => isCold[index?.ranges.at(offset) ?? 0]!
}

/**
 * Checks whether the pack tables list every blob of a file. It downloads only the file's manifests
 * and any of its blobs in corrupt packs, and may yield to other tasks.
 *
 * @param options.isReliably considers only the packs that new snapshots may refer to
 */
export async function isListed(
  turn: VaultTurn,
  fileId: FileId,
  { isReliably = false } = {},
): Promise<boolean> {
  const { repository } = turn
  try {
    for await (const { digest } of blobsInVault(turn, fileId)) {
      const packs = repository.copiesOf(digest).map(({ pack }) => pack.name)
      if (isReliably && !packs.some((name) => repository.isReliable(name))) return false
      if (packs.length === 0) return false
      // The table of a corrupt pack still lists the blobs that were lost, so read this one.
      if (packs.every((name) => repository.corruptPacks.has(name)))
        await repository.read(digest, turn.options)
      await turn.yield()
    }
    return true
  } catch (error) {
    return unlessCorrupt(error) ?? false
  }
}

/**
 * Yields each distinct manifest and chunk of a file in the vault. No chunk is downloaded, so a
 * single-chunk file is reported with size 0.
 *
 * @throws DATA_LOSS if a manifest is lost
 */
export function blobsInVault({ repository, options }: VaultTurn, fileId: FileId) {
  const load = async (cid: CID) =>
    kindOf(cid) === 'chunk'
      ? new Uint8Array(0)
      : repository.read(digestOf(cid), { ...options, keeps: true })
  return treeBlocks(cidOfBytes(fileId), load, { ...options, skip: eachOnce() })
}

/**
 * Returns a sort key that orders files by the position of their first chunk in the packs. It
 * downloads only manifests.
 */
export async function placeOfFile(turn: VaultTurn, fileId: FileId): Promise<string> {
  const { repository } = turn
  const root = digestOf(cidOfBytes(fileId))
  const isThere = repository.copiesOf(root).length > 0
  try {
    for await (const { kind, digest } of isThere ? blobsInVault(turn, fileId) : [])
      if (kind === 'chunk') return repository.sortKeyOf(digest)
  } catch (error) {
    unlessUnreadable(error)
  }
  return repository.sortKeyOf(root)
}

function weightOf({ sizeBytes }: { sizeBytes: number }): number {
  return sizeBytes + REQUEST_BYTES
}
