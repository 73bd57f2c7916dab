/** Reads many blobs with few requests. Blobs that follow each other in a pack form a run, which is one range. */
import { type AbortOptions, readAhead } from '../../base/index.js'
import type { Digest } from '../../content/index.js'
import { PART_BYTES } from '../format/envelope.js'
import type { BlobCopy } from './blob-index.js'
import { type PackReader, partsOf, unlessUnreadable } from './pack-reader.js'

/** An item without a digest is only passed on. */
export interface WantedBlob {
  digest?: Digest | undefined
}

interface Run<T> {
  items: { item: T; copy: BlobCopy | undefined }[]
  /** The numbers of the parts. `skipped` counts those between the blobs, which nobody needs. */
  range?: { pack: BlobCopy['pack']; from: number; to: number; skipped: number }
}

const RUN_BYTES = 8 * 2 ** 20
const RUN_ITEMS = 4096
/** To save requests, this share of a run may be parts that nobody needs. */
const SKIPPED_SHARE = 0.2
const AHEAD_BYTES = 24 * 2 ** 20
/** What a request costs, as bytes. It limits the number of short runs that are ahead. */
const REQUEST_BYTES = 2 * 2 ** 20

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
  options: AbortOptions,
): AsyncGenerator<[T, Buffer | undefined]> {
  const load = async ({ items, range }: Run<T>) => ({
    items,
    blobIn: range && (await reader.run(range.pack, range, options).catch(unlessUnreadable)),
  })
  const weightOf = ({ range }: Run<T>) =>
    Math.max(REQUEST_BYTES, range ? (range.to - range.from) * PART_BYTES : 0)
  const runs = runsOf(wanted, copyOf)
  for await (const { items, blobIn } of readAhead(runs, load, AHEAD_BYTES, weightOf)) {
    for (const { item, copy } of items) {
      options.signal?.throwIfAborted()
      yield [item, copy && (await blobIn?.(copy, item.digest!).catch(unlessUnreadable))]
    }
  }
}

async function* runsOf<T extends WantedBlob>(
  wanted: AsyncIterable<T> | Iterable<T>,
  copyOf: (digest: Digest) => BlobCopy | undefined,
): AsyncGenerator<Run<T>> {
  let run: Run<T> = { items: [] }
  for await (const item of wanted) {
    const copy = item.digest && copyOf(item.digest)
    let range = copy ? widened(run.range, copy) : run.range
    if ((copy && !range) || run.items.length === RUN_ITEMS) {
      yield run
      run = { items: [] }
      range = copy && widened(undefined, copy)
    }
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
