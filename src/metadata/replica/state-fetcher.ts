/** Completes the sealed states of this node with pages from other members. */
import { type AbortOptions, assert, DpsError } from '../../base/index.js'
import { diffTrees, type NewPage, type PageName, pagesOfTree, TreeWalk } from '../../chain/index.js'
import type { PageStore, SealedVersion } from './page-store.js'

/** Pages that are stored together. Reading them takes about two milliseconds. */
const PAGES_AT_ONCE = 32

/** Provides pages that other members have. */
export interface OtherMembers {
  /** True if there are members that could be asked. */
  readonly canAsk: boolean
  /** @returns the pages that were found, each compared with its name */
  fetch(names: readonly PageName[], options?: AbortOptions): Promise<NewPage[]>
}

export interface PacedOptions extends AbortOptions {
  /** Called after each small piece of work. */
  pace(): Promise<void> | undefined
}

export class StateFetcher {
  readonly #sources: readonly OtherMembers[]
  /** A walk whose pages so far are all stored. It is valid while the stored versions up to the next one stay. */
  #interrupted: { store: PageStore; versions: string; walk: TreeWalk } | undefined

  /** @param sources asked in this order */
  constructor(sources: readonly OtherMembers[]) {
    this.#sources = sources
  }

  /**
   * Stores a state that is older than the newest stored one. Only pages that no stored state has are requested.
   * After a failure, the next attempt continues where this one has ended, or at least with the pages that have arrived.
   *
   * @throws UNAVAILABLE if no member has all pages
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

  /** Replaces the pages that readers have found damaged. @throws UNAVAILABLE if no member has all of them */
  async repairPages(store: PageStore, options: AbortOptions): Promise<void> {
    while (store.damaged.size > 0) {
      const names = [...store.damaged].slice(0, PAGES_AT_ONCE)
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
    throw new DpsError('UNAVAILABLE', 'no member has all pages of a sealed state')
  }

  /**
   * Returns the first key with different values in two trees. Undefined if the pages that tell it are missing.
   *
   * @param own the root of a stored state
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

/** Skips the pages that the versions before and after it both have. */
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
