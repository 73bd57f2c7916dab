/** Decides which pages the navigation offers. The others can still be opened by their address. */
import { useEffect } from 'react'
import { CONFLICT_MARK } from '../../../src/base/conflict-names'
import { findConflicts } from './conflicts'
import { liveSearch } from './live-search'
import { mayChangeAnything, person } from './person'
import { type Page, page } from './place'
import { Store, useStore } from './store'

const hasConflicts = new Store(false)

/** Limits the searches after a switch of tabs to about 2% of the node's time. */
const RESTART_FACTOR = 50

/** Finds out whether the user's folders have conflicts, first when the change stream starts. */
export function useFollowConflicts(): void {
  useEffect(() => {
    const following = new AbortController()
    const { signal } = following
    const search = async () => {
      const conflicts = await findConflicts(signal).catch(() => undefined)
      // If the search fails, offer the page, which then shows the error.
      if (!signal.aborted) hasConflicts.set(conflicts?.length !== 0)
      return conflicts?.flatMap(({ copies }) => copies.map(({ path }) => path))
    }
    const isMatch = (path: string) => path.includes(CONFLICT_MARK)
    liveSearch(search, { isMatch, restartFactor: RESTART_FACTOR, signal })
    return () => {
      following.abort()
      hasConflicts.set(false)
    }
  }, [])
}

/** Returns a function that tells whether the navigation should link to a page. */
export function useIsOffered(): (name: Page) => boolean {
  const shown = useStore(page)
  const usable: Partial<Record<Page, boolean>> = {
    conflicts: useStore(hasConflicts),
    trash: mayChangeAnything(useStore(person)),
  }
  return (name) => name === shown || (usable[name] ?? true)
}
