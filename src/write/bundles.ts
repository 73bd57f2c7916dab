/**
 * Stores a bundle: small files of one storage policy that share the flushes of their holders.
 *
 * Under an erasure code, the files that one command will commit are coded as one extent. They stay in
 * memory until every slice is durable. If a holder is missing or fails, or the files are too small to
 * deserve an extent, they get full copies, and the rewriter codes them later. Full copies share their
 * messages regardless of their commands.
 */
import type { CID } from 'multiformats/cid'
import { type Random, runs, systemRandom, toDpsError } from '../base/index.js'
import { digestKey } from '../content/index.js'
import { blocksOf, SLAB_BYTES } from '../ingest/index.js'
import {
  contentOf,
  DEFAULT_POLICY,
  extentWith,
  type PutItem,
  policyOfNew,
  type StateReader,
  type View,
} from '../metadata/index.js'
import type { NewChunk } from '../store/index.js'
import type { Copies, ExtentCopies } from './copies.js'
import {
  type EndedExtent,
  ExtentWriter,
  endedOf,
  isWorthCoding,
  SMALL_BYTES,
} from './extent-writer.js'

/** Minimum size, in bytes, of a coded extent. Each one adds several rows to the state. */
const CODED_BYTES_MIN = 1024 * 1024

/** A small file that is in memory. */
export interface BundledFile {
  cid: CID
  /** Its chunks and manifests. */
  blocks: readonly NewChunk[]
  /** Its entry, if that is known. */
  item?: PutItem
}

/** A file that is durable on its holders, including this node. */
export interface StoredInBundle {
  /** Files that share an extent get the same object. */
  ended: EndedExtent
  /** The number of bytes that were not already stored. */
  newBytes: number
  /** Whether this node has a slice, which it only keeps once it has seen the commit in the state. */
  placesLater: boolean
}

export interface BundleComponents {
  metadata: StateReader
  random?: Random
}

/** An extent whose slices have been delivered, but not flushed. */
interface Attempt {
  files: readonly BundledFile[]
  copies: ExtentCopies
  writer: ExtentWriter
}

/**
 * Stores a bundle, and resolves once every file is durable or has failed.
 *
 * @param commands the files, grouped by the command that will commit them
 * @param earlier files of other bundles that may not be committed yet
 * @returns a settled promise for each file. It rejects with the errors of `ExtentWriter`
 */
export async function storeBundle(
  copies: Copies,
  { metadata, random = systemRandom }: BundleComponents,
  commands: readonly (readonly BundledFile[])[],
  earlier: Iterable<BundledFile> = [],
): Promise<Map<BundledFile, Promise<StoredInBundle>>> {
  const { wanted, signal } = copies.init
  const view = await metadata.read({ stale: true, signal })
  const results = new Map<BundledFile, Promise<StoredInBundle>>()
  const isKnown = ({ cid }: BundledFile) => contentOf(view, cid.bytes) !== undefined
  const note = (files: readonly BundledFile[], storing: Promise<StoredExtent>) => {
    for (const file of files) {
      const stored = storing.then(({ ended, added }) => {
        // Without a lasting local copy, only the cluster can tell that the bytes are not new.
        const isLocal = ended.isOwn && wanted.code === undefined
        const newBytes = isLocal
          ? bytesOf(file.blocks.filter(({ digest }) => added?.delete(digestKey(digest))))
          : bytesOf(isKnown(file) ? [] : blocksOf([file]).filter(({ kind }) => kind === 'chunk'))
        const { holders, coding } = ended.written
        const isHolder = holders.some(({ peerId }) => peerId === copies.components.peerId)
        return { ended, newBytes, placesLater: coding !== undefined && isHolder }
      })
      stored.catch(() => {})
      results.set(file, stored)
    }
  }
  const copyAll = async (files: readonly BundledFile[]) => {
    const sized = files.map((file) => ({ file, sizeBytes: bytesOf(file.blocks) }))
    // A holder acknowledges a run of this size without a separate request to flush it.
    for await (const run of runs(sized, SMALL_BYTES)) {
      const some = run.map(({ file }) => file)
      note(some, copy(copies, some))
    }
  }

  const groups = wanted.code ? codedGroups(view, wanted.policy, commands, earlier) : []
  const attempts = groups.flatMap((files) => beginAttempt(copies, random, files) ?? [])
  const coded = new Set(attempts.flatMap(({ files }) => files))
  await copyAll(commands.flat().filter((file) => !coded.has(file)))
  // All extents ask for their flush at the same moment, so that each holder needs only one.
  const areSent = await Promise.all(attempts.map(send))
  const failed = await Promise.all(
    attempts.map(async (attempt, at) => {
      const ended = areSent[at] ? await flush(attempt) : undefined
      if (ended !== undefined) note(attempt.files, Promise.resolve({ ended }))
      else await attempt.copies.abandon()
      return ended === undefined ? attempt.files : []
    }),
  )
  signal.throwIfAborted()
  await copyAll(failed.flat())
  await Promise.allSettled(results.values())
  return results
}

/** Returns the sets of files that may each form a coded extent. */
function codedGroups(
  view: View,
  policy: string,
  commands: readonly (readonly BundledFile[])[],
  earlier: Iterable<BundledFile>,
): BundledFile[][] {
  const seen = new Set(Array.from(earlier, keyOf))
  const isNew = (file: BundledFile) =>
    contentOf(view, file.cid.bytes) === undefined && !seen.has(keyOf(file))
  return commands.flatMap((files) => {
    // Chunks of similar sizes need the least parity.
    const coded = files
      .filter((file) => hasPolicy(view, file, policy) && !hasCopies(view, file))
      .sort((a, b) => bytesOf(b.blocks) - bytesOf(a.blocks))
    // Known files are only needed if the cluster has lost them, so they must not add to the new ones.
    const groups = [coded.filter(isNew), coded.filter((file) => !isNew(file))]
    for (const file of files) seen.add(keyOf(file))
    return groups
  })
}

/** Starts a coded extent, if the files deserve one and there is a holder for every slice. */
function beginAttempt(
  all: Copies,
  random: Random,
  files: readonly BundledFile[],
): Attempt | undefined {
  const { wanted, signal } = all.init
  const blocks = sizedBlocks(files)
  if (bytesOf(blocks) < CODED_BYTES_MIN || !isWorthCoding(blocks, wanted.code!)) return undefined
  const copies = all.beginCoded({ isAttempt: true })
  return (
    copies && { files, copies, writer: new ExtentWriter({ open: () => copies, random, signal }) }
  )
}

/** Delivers the slices of an extent, and returns whether that has succeeded. */
async function send({ files, copies, writer }: Attempt): Promise<boolean> {
  try {
    for await (const run of runs(sizedBlocks(files), SLAB_BYTES)) await writer.add(run)
    await writer.sendRest()
    await copies.delivered()
    return true
  } catch {
    return false
  }
}

/** Resolves to undefined unless every slice is durable. */
async function flush({ files, copies, writer }: Attempt): Promise<EndedExtent | undefined> {
  const ended = await writer.end(files.map(({ cid }) => cid)).catch(() => undefined)
  if (ended === undefined || ended.copies <= copies.code!.parity) return undefined
  return { ...ended, isBundle: files.length > 1 }
}

interface StoredExtent {
  ended: EndedExtent
  /** The digest keys of the blocks that were new to this node. */
  added?: Set<string>
}

async function copy(
  all: Copies,
  files: readonly BundledFile[],
  needsOwn = false,
): Promise<StoredExtent> {
  const { signal } = all.init
  // Other files wait for this bundle, so it must not wait for a silent holder.
  const copies = all.beginOwn([], { needsOwn, isSmall: true })
  try {
    const added = await copies.add(blocksOf(files), { isLast: true })
    const [holders] = await Promise.all([
      copies.end(files.map(({ cid }) => cid)),
      copies.isOwn && all.components.store.barrier({ signal }),
    ])
    const keys = new Set(added.map(({ digest }) => digestKey(digest)))
    return { ended: endedOf(copies, { holders }), added: keys }
  } catch (error) {
    if (copies.isOwn || signal.aborted || toDpsError(error).reason === 'DISK_FULL') throw error
    // All chosen holders have failed. A copy on this node can be sent to others.
    await copies.abandon()
    return copy(all, files, true)
  }
}

/** An extent is stored in one way, so a subfolder with its own policy must not share it. */
function hasPolicy(view: View, { item }: BundledFile, policy: string): boolean {
  if (item?.content.kind !== 'file' || item.content.policy !== DEFAULT_POLICY) return true
  try {
    return policyOfNew(view, item.place) === policy
  } catch {
    // The commit reports what is wrong with the place.
    return true
  }
}

/** Checks whether the cluster has full copies of a file. Only another full copy can add to them. */
function hasCopies(view: View, { cid }: BundledFile): boolean {
  const extent = extentWith(view, cid.bytes)
  return extent !== undefined && extent.coding === undefined
}

function sizedBlocks(files: readonly BundledFile[]): (NewChunk & { sizeBytes: number })[] {
  return blocksOf(files).map((block) => ({ ...block, sizeBytes: block.bytes.length }))
}

/** Returns the total size of some blocks, in bytes. */
export function bytesOf(blocks: readonly NewChunk[]): number {
  return blocks.reduce((sum, { bytes }) => sum + bytes.length, 0)
}

function keyOf({ cid }: BundledFile): string {
  return digestKey(cid.bytes)
}
