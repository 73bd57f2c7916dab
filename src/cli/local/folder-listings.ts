/** Lists the subfolders of a download concurrently, while the writer visits them in order. */
import { childController, DpsError, TreeReadAhead } from '../../base/index.js'

/**
 * Maximum number of entries in a page of a listing. A folder with more is not listed ahead, because
 * an unfinished listing ties up memory on the node.
 */
const PAGE_ENTRIES = 1000
/** Approximate memory of one entry, in bytes. */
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

/** The listings of one depth-first walk. The caller must call {@link close}. */
export class FolderListings<F extends Listable<F, E>, E extends { kind: string }> {
  readonly #controller: ReturnType<typeof childController>
  readonly #mayReadAhead: () => boolean
  /** Identical folders have the same CID, but each of them is listed. */
  readonly #keys = new WeakMap<F, string>()
  #nextKey = 0
  readonly #ahead = new TreeReadAhead<F, ListedEntry<F, E>[] | undefined>({
    load: (folder) => this.#listAhead(folder),
    keyOf: (folder) => this.#keys.get(folder) ?? '',
    childrenOf: (page = []) => subfoldersOf(page),
    bytesOf: (page = []) => page.length * ENTRY_BYTES,
  })

  /** @param mayReadAhead while it returns false, each entry is passed on as soon as it is listed */
  constructor(signal: AbortSignal, mayReadAhead: () => boolean = () => true) {
    this.#controller = childController(signal)
    this.#mayReadAhead = mayReadAhead
  }

  /** Yields the entries of a folder. If the listing fails, the entries before the error come first. */
  async *entries(folder: F): AsyncGenerator<ListedEntry<F, E>> {
    const listed = await this.#ahead.take(folder)
    if (listed !== undefined) return yield* listed
    const page: ListedEntry<F, E>[] = []
    const takePage = () => {
      if (this.#mayReadAhead()) this.#ahead.expect(subfoldersOf(page))
      return page.splice(0)
    }
    try {
      for await (const entry of folder.entries()) {
        page.push(this.#listed(folder, entry))
        if (page.length === PAGE_ENTRIES || !this.#mayReadAhead()) yield* takePage()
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

  /** Returns undefined if the folder is large or fails. The walk then lists it in its turn. */
  async #listAhead(folder: F): Promise<ListedEntry<F, E>[] | undefined> {
    const page: ListedEntry<F, E>[] = []
    try {
      for await (const entry of folder.entries(this.#controller.signal))
        if (page.push(this.#listed(folder, entry)) > PAGE_ENTRIES) return undefined
      return page
    } catch {
      return undefined
    }
  }

  #listed(parent: F, entry: E): ListedEntry<F, E> {
    if (entry.kind !== 'directory') return { entry, folder: undefined }
    const folder = parent.folder(entry)
    this.#keys.set(folder, `${this.#nextKey++}`)
    return { entry, folder }
  }
}

function subfoldersOf<F>(page: readonly ListedEntry<F, unknown>[]): F[] {
  return page.flatMap(({ folder }) => (folder === undefined ? [] : [folder]))
}
