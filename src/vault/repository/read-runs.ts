/** Reads many blobs with few requests. Blobs that follow each other in a pack form a run, which is one range. */
import { type AbortOptions, freeMemory, readAhead } from '../../base/index.js'
import { type Digest, digestHex } from '../../content/index.js'
import { PART_BYTES } from '../format/envelope.js'
import { buffersOf, type OpenedRun, openRun } from '../format/run.js'
import type { BlobCopy } from './blob-index.js'
import { type PackReader, partsOf, unlessUnreadable } from './pack-reader.js'
import type { RunThreads } from './run-threads.js'

/** An item without a digest is only passed on. */
export interface WantedBlob {
  digest?: Digest | undefined
}

export interface RunOptions extends AbortOptions {
  /** With them, the bytes of an item are only valid until the caller asks for the next one. */
  threads?: RunThreads | undefined
  /** The same without threads. It saves full garbage collections. */
  freesBytes?: boolean
}

interface Run<T> {
  items: { item: T; copy: BlobCopy | undefined }[]
  /** The size of the compressed frames when they are decompressed. */
  plainBytes: number
  /** The numbers of the parts. `skipped` counts those between the blobs, which nobody needs. */
  range?: { pack: BlobCopy['pack']; from: number; to: number; skipped: number }
}

/** Four runs cover a full pack, although each ends with a whole blob. */
const RUN_BYTES = 4.5 * 2 ** 20
/** Decompressed frames may take this multiple of the limits for runs, and for those that are ahead. */
const PLAIN_FACTOR = 4
const RUN_ITEMS = 4096
/** To save requests, this share of a run may be parts that nobody needs. */
const SKIPPED_SHARE = 0.2
/** A restore that is killed must download about this much again. */
const AHEAD_BYTES = 13 * 2 ** 20
/** What a request costs, as bytes. It limits the number of short runs that are ahead. */
const REQUEST_BYTES = 2 ** 20

/**
 * Yields each item with its verified bytes, in the given order. The bytes are undefined if this one attempt has found
 * them missing, damaged or refused. Don't change them: items may share them.
 *
 * @throws the errors of a store that is away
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

/** Undefined if the blob must begin another run. */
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
