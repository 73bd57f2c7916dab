/**
 * Reads many blobs with few requests. Blobs that are close together in a pack form a run, which is
 * downloaded as one range.
 */
import { type AbortOptions, freeMemory, readAhead } from '../../base/index.js'
import { type Digest, digestHex } from '../../content/index.js'
import { PART_BYTES } from '../format/envelope.js'
import { buffersOf, type OpenedRun, openRun } from '../format/run.js'
import type { BlobCopy } from './blob-index.js'
import { type PackReader, partsOf, unlessUnreadable } from './pack-reader.js'
import type { RunThreads } from './run-threads.js'

/** A request for a blob. An item without a digest is passed through without reading anything. */
export interface WantedBlob {
  digest?: Digest | undefined
}

export interface RunOptions extends AbortOptions {
  /**
   * Worker threads that decrypt and verify the blobs. If they are used, an item's bytes are valid
   * only until the caller requests the next item.
   */
  threads?: RunThreads | undefined
  /**
   * Frees each item's bytes once the caller moves on, as with `threads`. This avoids full garbage
   * collections.
   */
  freesBytes?: boolean
}

interface Run<T> {
  items: { item: T; copy: BlobCopy | undefined }[]
  /** The total decompressed size of the run's compressed frames, in bytes. */
  plainBytes: number
  /** The range of parts to download. `skipped` counts the unneeded parts between the blobs. */
  range?: { pack: BlobCopy['pack']; from: number; to: number; skipped: number }
}

/**
 * Maximum size, in bytes, of a run (a range of a pack that is downloaded with one request). Four
 * runs cover a full pack, even though each must end at a blob boundary.
 */
const RUN_BYTES = 4.5 * 2 ** 20
/**
 * Factor by which decompressed data may exceed the size limits for one download and for the
 * read-ahead.
 */
const PLAIN_FACTOR = 4
const RUN_ITEMS = 4096
/**
 * Maximum fraction of a downloaded range that may consist of unneeded parts. Downloading them saves
 * requests.
 */
const SKIPPED_SHARE = 0.2
/** Maximum read-ahead, in bytes. A restore that is killed has to download about this much again. */
const AHEAD_BYTES = 13 * 2 ** 20
/**
 * The minimum cost of a request, expressed in bytes. It limits how many small ranges are read
 * ahead.
 */
const REQUEST_BYTES = 2 ** 20

/**
 * Yields each item with its verified bytes, in input order. Each blob is tried only once, and its
 * bytes are undefined if it was missing, corrupt or refused. The caller must not modify the bytes,
 * because items may share them.
 *
 * @throws the store's error if the store is unreachable
 */
export async function* readRuns<T extends WantedBlob>(
  reader: PackReader,
  wanted: AsyncIterable<T> | Iterable<T>,
  copyOf: (digest: Digest) => BlobCopy | undefined,
  { threads, freesBytes = threads !== undefined, ...options }: RunOptions,
): AsyncGenerator<[T, Uint8Array | undefined]> {
  const load = async ({ items, range }: Run<T>): Promise<[Run<T>['items'], OpenedRun]> => {
    const read =
      range && (await reader.sealedRun(range.pack, range, options).catch(unlessUnreadable))
    if (read === undefined) return [items, []]
    const blobs = items.flatMap(({ item, copy }) =>
      copy ? [{ position: copy, name: digestHex(item.digest!) }] : [],
    )
    return [items, await (threads?.open({ ...read, blobs }) ?? openRun({ ...read, blobs }))]
  }
  const weightOf = ({ range, plainBytes }: Run<T>) =>
    Math.max(
      REQUEST_BYTES,
      range ? (range.to - range.from) * PART_BYTES : 0,
      plainBytes / PLAIN_FACTOR,
    )
  const runs = runsOf(wanted, copyOf)
  for await (const [items, blobs] of readAhead(runs, load, AHEAD_BYTES, weightOf)) {
    let at = 0
    for (const { item, copy } of items) {
      options.signal?.throwIfAborted()
      yield [item, copy && blobs[at++]]
    }
    if (freesBytes) for (const buffer of buffersOf(blobs)) freeMemory({ buffer })
  }
}

async function* runsOf<T extends WantedBlob>(
  wanted: AsyncIterable<T> | Iterable<T>,
  copyOf: (digest: Digest) => BlobCopy | undefined,
): AsyncGenerator<Run<T>> {
  let run: Run<T> = { items: [], plainBytes: 0 }
  let lastFrame: number | undefined
  for await (const item of wanted) {
    const copy = item.digest && copyOf(item.digest)
    let range = copy ? widened(run.range, copy) : run.range
    const isNewFrame = copy !== undefined && copy.frameOffset !== lastFrame
    const isFull =
      run.items.length === RUN_ITEMS || (isNewFrame && run.plainBytes >= PLAIN_FACTOR * RUN_BYTES)
    if ((copy && !range) || isFull) {
      yield run
      run = { items: [], plainBytes: 0 }
      range = copy && widened(undefined, copy)
    }
    if (copy && (isNewFrame || !run.range)) run.plainBytes += copy.framePlainBytes
    lastFrame = copy?.frameOffset ?? lastFrame
    run.items.push({ item, copy })
    if (range) run.range = range
  }
  yield run
}

/**
 * Extends the range of a run to cover a blob. Returns undefined if the blob must start a new run.
 */
function widened(range: Run<unknown>['range'], copy: BlobCopy): Run<unknown>['range'] {
  const own = partsOf(copy)
  if (range === undefined) return { pack: copy.pack, ...own, skipped: 0 }
  if (range.pack.number !== copy.pack.number || own.from < range.from) return undefined
  if (own.to <= range.to) return range
  const skipped = range.skipped + Math.max(0, own.from - range.to)
  const parts = own.to - range.from
  const fits = parts * PART_BYTES <= RUN_BYTES && skipped <= SKIPPED_SHARE * parts
  return fits ? { ...range, to: own.to, skipped } : undefined
}
