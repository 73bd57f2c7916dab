/** Fills the gaps in this node's sealed states with pages from other members. */
import { type AbortOptions, assert, DpsError } from '../../base/index.js'
import {
  diffTrees,
  type NewPage,
  type PageName,
  pagesOfTree,
  TreeWalk,
} from '../../signed-history/index.js'
import type { PageStore, SealedVersion } from './page-store.js'

/**
 * Number of pages that are fetched and stored per batch. Reading this many takes about two
 * milliseconds.
 */
const PAGES_AT_ONCE = 32

/** A source of pages that this node is missing, normally the other members. */
export interface RemotePageSource {
  /** True if there is any member to request pages from. */
  readonly canAsk: boolean
  /**
   * Fetches pages by name.
   *
   * @returns the pages that were found, each verified against its name
   */
  fetch(names: readonly PageName[], options?: AbortOptions): Promise<NewPage[]>
}

export interface PacedOptions extends AbortOptions {
  /** Called after each small unit of work, and may pause to throttle it. */
  pace(): Promise<void> | undefined
}

/**
 * Fetches missing sealed states, and replacements for corrupt pages, from a list of page sources.
 */
export class StateFetcher {
  readonly #sources: readonly RemotePageSource[]
  /**
   * Progress of an interrupted fetch. All pages that it has fetched so far are stored. The progress
   * stays valid as long as the stored versions are unchanged, up to and including the next newer
   * one.
   */
  #interrupted: { store: PageStore; versions: string; walk: TreeWalk } | undefined

  /**
   * Creates a fetcher.
   *
   * @param sources the page sources, which are queried in this order
   */
  constructor(sources: readonly RemotePageSource[]) {
    this.#sources = sources
  }

  /**
   * Fetches and stores a state that is older than the newest stored one. Only pages that are not
   * already stored are requested. After a failure, the next attempt resumes where this one stopped,
   * or at least reuses the pages that have arrived.
   *
   * @throws UNAVAILABLE if some pages are not available from any member
   */
  async fetch(
    store: PageStore,
    { index, root }: SealedVersion,
    { signal, pace }: PacedOptions,
  ): Promise<void> {
    const before = store.versions.findLast((version) => version.index < index)
    const after = store.versions.find((version) => version.index > index)
    assert(after !== undefined, 'a newer state is stored')
    const older = store.versions.filter((version) => version.index <= after.index)
    const versions = [index, ...older.map((version) => version.index)].join()
    const last = this.#interrupted
    const walk =
      last?.store === store && last.versions === versions
        ? last.walk
        : walkBetween(store, root, before, after)
    for (;;) {
      const names = walk.next(PAGES_AT_ONCE)
      if (names.length === 0) break
      const stored = names.flatMap((name) => {
        const bytes = store.intact(name)
        return bytes === undefined ? [] : [{ name, bytes }]
      })
      const missing = names.filter((name) => stored.every((page) => page.name !== name))
      const pages = [...stored, ...(await this.#fetchAll(missing, { ...(signal && { signal }) }))]
      this.#interrupted = undefined
      for (const { name, bytes } of pages) walk.add(name, bytes)
      await store.addOlderPages(index, pages)
      this.#interrupted = { store, versions, walk }
      await pace()
    }
    this.#interrupted = undefined
    await store.insert({ index, root })
  }

  /**
   * Fetches replacements for the pages that readers have found to be corrupt.
   *
   * @throws UNAVAILABLE if some pages are not available from any member
   */
  async repairPages(store: PageStore, options: AbortOptions): Promise<void> {
    while (store.corrupt.size > 0) {
      const names = [...store.corrupt].slice(0, PAGES_AT_ONCE)
      await store.replace(await this.#fetchAll(names, options))
    }
  }

  async #fetchSome(names: readonly PageName[], options: AbortOptions): Promise<NewPage[]> {
    const pages: NewPage[] = []
    for (const source of this.#sources) {
      const wanted = names.filter((name) => pages.every((page) => page.name !== name))
      if (wanted.length > 0) pages.push(...(await source.fetch(wanted, options)))
    }
    return pages
  }

  async #fetchAll(names: readonly PageName[], options: AbortOptions) {
    if (names.length === 0) return []
    const pages = await this.#fetchSome(names, options)
    if (pages.length === names.length) return pages
    throw new DpsError(
      'UNAVAILABLE',
      'some pages of a history snapshot are not available from any member',
    )
  }

  /**
   * Returns the first key whose value differs between two trees, or undefined if the pages needed
   * to find it are unavailable.
   *
   * @param own the root of a locally stored state
   * @param other the root of a state that other members have
   */
  async firstDifference(
    store: PageStore,
    own: PageName,
    other: PageName,
    options: AbortOptions,
  ): Promise<Uint8Array | undefined> {
    const fetched = new Map<PageName, Uint8Array>()
    for (;;) {
      let missing: PageName | undefined
      const get = (name: PageName) => {
        const bytes = fetched.get(name) ?? store.intact(name)
        if (bytes === undefined) missing = name
        return bytes
      }
      try {
        return diffTrees({ get }, own, other).next().value?.key
      } catch (error) {
        if (missing === undefined) throw error
        const [page] = await this.#fetchSome([missing], options)
        if (page === undefined) return undefined
        fetched.set(page.name, page.bytes)
      }
    }
  }
}

/**
 * Creates a walk over the tree at `root` that skips the pages contained in both the previous and
 * the next version.
 */
function walkBetween(
  store: PageStore,
  root: PageName,
  before: SealedVersion | undefined,
  after: SealedVersion,
): TreeWalk {
  const inBefore = before && pagesOfTree(store, before.root)
  const inAfter = pagesOfTree(store, after.root)
  return new TreeWalk(root, (page) => inBefore?.(page) === true && inAfter(page))
}
