/** Lists the subfolders of a download concurrently, while the writer visits them in order. */
import { childController, DpsError, TreeReadAhead } from '../../base/index.js'

/**
 * Maximum number of entries in a page of a listing. A folder with more is not listed ahead, because
 * an unfinished listing ties up memory on the node.
 */
const PAGE_ENTRIES = 1000
/** Approximate memory of one entry without its strings, in bytes. */
const ENTRY_BYTES = 256

/** A folder `F` whose entries are of type `E`. */
interface Listable<F, E> {
  entries(signal?: AbortSignal): AsyncIterable<E>
  folder(entry: E): F
}

/** An entry of a listing. `folder` is set if it is a subfolder. */
interface ListedEntry<F, E> {
  entry: E
  folder: F | undefined
}

/** The result of listing a folder ahead of the walk. */
interface EarlyListing<F, E> {
  page: ListedEntry<F, E>[]
  /** The error that ended the listing, and the time until which it counts as current. */
  failure?: { error: unknown; untilMs: number }
}

export interface FolderListingsInit {
  /** While it returns false, each entry is passed on as soon as it is listed. */
  mayReadAhead(): boolean
  /** Checks whether an error means that the node has searched for a folder in vain. */
  isMissing(error: unknown): boolean
}

/** The listings of one depth-first walk. The caller must call {@link close}. */
export class FolderListings<
  F extends Listable<F, E>,
  E extends { kind: string; name: string; target: string },
> {
  readonly #controller: ReturnType<typeof childController>
  readonly #init: FolderListingsInit
  /** Identical folders have the same CID, but each of them is listed. */
  readonly #keys = new WeakMap<F, string>()
  #nextKey = 0
  readonly #ahead = new TreeReadAhead<F, EarlyListing<F, E> | undefined>({
    load: (folder) => this.#listAhead(folder),
    keyOf: (folder) => this.#keys.get(folder) ?? '',
    childrenOf: (listing) => subfoldersOf(listing?.page ?? []),
    bytesOf: (listing) => listing?.page.reduce((sum, { entry }) => sum + bytesOf(entry), 0) ?? 0,
  })

  constructor(signal: AbortSignal, init: FolderListingsInit) {
    this.#controller = childController(signal)
    this.#init = init
  }

  /** Yields the entries of a folder. If the listing fails, the entries before the error come first. */
  async *entries(folder: F): AsyncGenerator<ListedEntry<F, E>> {
    const { page: listed, failure } = (await this.#ahead.take(folder)) ?? {}
    if (listed !== undefined && (failure === undefined || performance.now() < failure.untilMs)) {
      yield* listed
      if (failure !== undefined) throw failure.error
      return
    }
    const { mayReadAhead } = this.#init
    const page: ListedEntry<F, E>[] = []
    const takePage = () => {
      if (mayReadAhead()) this.#ahead.expect(subfoldersOf(page))
      return page.splice(0)
    }
    try {
      for await (const entry of folder.entries()) {
        page.push(this.#listed(folder, entry))
        if (page.length === PAGE_ENTRIES || !mayReadAhead()) yield* takePage()
      }
    } catch (error) {
      yield* takePage()
      throw error
    }
    yield* takePage()
  }

  /** Cancels the listings that are running ahead. */
  close(): void {
    void this.#ahead.stop()
    // CANCELLED would count as a lost connection, and the listings would be retried.
    this.#controller.abort(new DpsError('ABORTED', 'the folder is no longer being written'))
    this.#controller.dispose()
  }

  /** Returns undefined if the walk has to list the folder in its turn, such as a large one. */
  async #listAhead(folder: F): Promise<EarlyListing<F, E> | undefined> {
    const startMs = performance.now()
    const page: ListedEntry<F, E>[] = []
    try {
      for await (const entry of folder.entries(this.#controller.signal))
        if (page.push(this.#listed(folder, entry)) > PAGE_ENTRIES) return undefined
      return { page }
    } catch (error) {
      if (!this.#init.isMissing(error)) return undefined
      // The folder may become available again, so the error is kept only for as long as it took.
      // That is enough to spare the walk a second timeout right after the first.
      const nowMs = performance.now()
      return { page, failure: { error, untilMs: nowMs + (nowMs - startMs) } }
    }
  }

  #listed(parent: F, entry: E): ListedEntry<F, E> {
    if (entry.kind !== 'directory') return { entry, folder: undefined }
    const folder = parent.folder(entry)
    this.#keys.set(folder, `${this.#nextKey++}`)
    return { entry, folder }
  }
}

function bytesOf({ name, target }: { name: string; target: string }): number {
  return ENTRY_BYTES + name.length + target.length
}

function subfoldersOf<F>(page: readonly ListedEntry<F, unknown>[]): F[] {
  return page.flatMap(({ folder }) => (folder === undefined ? [] : [folder]))
}
