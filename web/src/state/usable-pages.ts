/** Decides which pages the navigation offers. The others can still be opened by their address. */
import { useEffect } from 'react'
import { CONFLICT_MARK } from '../../../src/base/conflict-names'
import { changeListeners } from './changes'
import { findConflicts } from './conflicts'
import { mayChangeAnything, person } from './person'
import { includesAny, type Page, page } from './place'
import { refresher } from './refresher'
import { Store, useStore } from './store'

const hasConflicts = new Store(false)

/**
 * Finds out whether the user's folders have conflicts. The search reads every name, so it is
 * repeated only when the change stream restarts or a change involves a conflict copy.
 */
export function useFollowConflicts(): void {
  useEffect(() => {
    const following = new AbortController()
    const { signal } = following
    // Copies that are gone stay in the set, because restoring their folder brings them back.
    const known = new Set<string>()
    const read = async () => {
      const conflicts = await findConflicts(signal)
      for (const { copies } of conflicts) for (const { path } of copies) known.add(path)
      hasConflicts.set(conflicts.length > 0)
    }
    // If the search fails, offer the page, which then shows the error.
    const search = refresher(() => read().catch(() => signal.aborted || hasConflicts.set(true)), {
      signal,
      pauseFactor: 5,
    })
    const listener = (paths?: readonly string[]) => {
      if (!paths || paths.some((path) => path.includes(CONFLICT_MARK)) || includesAny(paths, known))
        search()
    }
    changeListeners.add(listener)
    return () => {
      changeListeners.delete(listener)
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
