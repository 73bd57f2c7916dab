/** Loads a timeline page by page, and keeps the loaded part up to date. */
import { useEffect, useMemo, useRef, useState } from 'react'
import type { Entry } from '../api/drive'
import type { Person } from '../api/people'
import { type ApiError, apiErrorOf } from '../api/rpc'
import { readTimeline, type TimelinePage, type TimelineSource } from '../api/timeline'
import { leaving } from './actions'
import { mayChange, person } from './person'
import { copiesIn } from './photo-copies'
import { Store, useStore } from './store'

const PAGE_ITEMS = 100
const PAGE_ITEMS_MAX = 1000
/** Interval at which the node is asked for changes. Guests have no stream of changes. */
const POLL_MS = 15_000
/** Minimum delay between two refreshes of a timeline that is partial or keeps changing. */
const PAUSE_MS = 300

interface Loaded extends TimelinePage {
  /** False until the first page has arrived. */
  isComplete: boolean
  error?: ApiError
}

export interface Timeline extends Loaded {
  /** The year at whose end the entries start, or '' if they start with the newest photo. */
  year: string
  setYear(year: string): void
  /** Loads the next page. Undefined if there is none. */
  more: (() => void) | undefined
}

const UNREAD: Loaded = {
  ...{ entries: [], count: 0, years: [], version: 0 },
  ...{ isPartial: false, isComplete: false },
}

const NO_TIMELINE = new Store(UNREAD)

/** Runs the requests for one timeline, one at a time. */
class Loader {
  readonly store = new Store(UNREAD)
  readonly #source: TimelineSource
  readonly #start: Record<string, string>
  readonly #wanted = new Set<'refresh' | 'more'>()
  #wake = () => {}

  constructor(source: TimelineSource, year: string) {
    this.#source = source
    this.#start = year === '' ? {} : { year }
  }

  want(what: 'refresh' | 'more'): void {
    this.#wanted.add(what)
    this.#wake()
  }

  /** Serves requests and polls for changes until the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    signal.addEventListener('abort', () => this.#wake())
    while (!signal.aborted) {
      try {
        await this.#step(signal)
      } catch (thrown) {
        if (signal.aborted) return
        const error = apiErrorOf(thrown)
        // Keep the photos while the node is unreachable.
        const known = error.code === 'offline' ? this.store.value : UNREAD
        this.store.set({ ...known, isComplete: true, error })
      }
      if (this.#wanted.size > 0 || signal.aborted) continue
      await new Promise<void>((resolve) => {
        this.#wake = resolve
        setTimeout(resolve, POLL_MS)
      })
    }
  }

  async #step(signal: AbortSignal): Promise<void> {
    const known = this.store.value
    const read = async (query: Record<string, string>) => {
      const page = await readTimeline(this.#source, query, signal)
      return { ...page, entries: page.entries.map((tile) => withOwnCopyFirst(tile, person.value)) }
    }
    if (this.#wanted.delete('more')) {
      if (known.next === undefined) return
      const { entries, next } = await read({ after: known.next, limit: `${2 * PAGE_ITEMS}` })
      // A photo whose date or copies have changed since the last page may be on both.
      const paths = new Set(entries.flatMap(copiesIn).map(({ path }) => path))
      const earlier = this.store.value.entries.filter(({ path }) => !paths.has(path))
      this.store.set({ ...known, entries: [...earlier, ...entries], next })
      return
    }
    if (!this.#wanted.delete('refresh') && known.isComplete && known.error === undefined) {
      if (document.hidden || (await read({ limit: '1' })).version === known.version) return
    }
    const startedAt = performance.now()
    const count = Math.max(PAGE_ITEMS, known.entries.length)
    const limit = `${Math.min(PAGE_ITEMS_MAX, count)}`
    const first = await read({ ...this.#start, limit })
    const entries = new Map(first.entries.map((entry) => [entry.path, entry]))
    let { next } = first
    while (next !== undefined && entries.size < count) {
      const page = await read({ after: next, limit })
      for (const entry of page.entries) entries.set(entry.path, entry)
      next = page.next
    }
    this.store.set({ ...first, entries: [...entries.values()], next, isComplete: true })
    if (first.isPartial) this.#wanted.add('refresh')
    if (!this.#wanted.has('refresh')) return
    // Back off in proportion to the load time, so that the node is not kept busy.
    const pauseMs = Math.max(PAUSE_MS, performance.now() - startedAt)
    await new Promise((resolve) => setTimeout(resolve, pauseMs))
  }
}

/**
 * Returns the loaded part of a timeline. Nothing is loaded while `source` is undefined.
 *
 * @param changes a value whose identity changes when something in the folder has changed
 */
export function useTimeline(source: TimelineSource | undefined, changes?: unknown): Timeline {
  const key = JSON.stringify(source)
  const [chosen, setChosen] = useState({ key, year: '' })
  const year = chosen.key === key ? chosen.year : ''
  // biome-ignore lint/correctness/useExhaustiveDependencies: `key` stands for `source`
  const loader = useMemo(() => source && new Loader(source, year), [key, year])
  useEffect(() => {
    const running = new AbortController()
    void loader?.run(running.signal)
    return () => running.abort()
  }, [loader])
  const hidden = useStore(leaving)
  const before = useRef({ hidden, changes })
  useEffect(() => {
    const last = before.current
    before.current = { hidden, changes }
    if (loader === undefined || (last.hidden === hidden && last.changes === changes)) return
    // Keep photos that were just moved or deleted from reappearing until the refresh arrives.
    const { store } = loader
    const entries = store.value.entries.filter(({ path }) => !last.hidden.has(path))
    if (entries.length < store.value.entries.length) store.set({ ...store.value, entries })
    loader.want('refresh')
  }, [loader, hidden, changes])
  const loaded = useStore(loader?.store ?? NO_TIMELINE)
  // biome-ignore lint/correctness/useExhaustiveDependencies: the loader changes with the key
  return useMemo(
    () => ({
      ...loaded,
      year,
      setYear: (next) => setChosen({ key, year: next }),
      more: loaded.next === undefined ? undefined : () => loader?.want('more'),
    }),
    [loaded, loader],
  )
}

/**
 * Makes a tile show a copy that the user may change, if there is one, so that the permissions of the
 * tile are the best that the user has. It keeps its place in the timeline.
 */
function withOwnCopyFirst(tile: Entry, who: Person): Entry {
  if (tile.copies === undefined || mayChange(who, tile.path)) return tile
  const all = copiesIn(tile)
  const own = all.find(({ path }) => mayChange(who, path))
  if (own === undefined) return tile
  const { takenAt, changedAt, moreCopies = 0 } = tile
  const time = takenAt === undefined ? { changedAt } : { takenAt }
  return { ...own, ...time, moreCopies, copies: all.filter((copy) => copy !== own) }
}
