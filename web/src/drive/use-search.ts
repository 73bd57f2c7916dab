/** Searches a folder and its subfolders by name and path. */
import { useEffect, useMemo, useState } from 'react'
import { searchMatcher } from '../../../src/base/name-matcher'
import { type Entry, joinPath, parentOf, SEARCH_RESULTS_MAX, searchPaths } from '../api/drive'
import type { ApiError } from '../api/rpc'
import { changeListeners } from '../state/changes'
import { refresher } from '../state/refresher'

/** Debounce delay between the last keystroke and sending the search to the node. */
const PAUSE_MS = 150

export interface SearchResult {
  /** The matches, or all entries if the text is blank. */
  found: readonly Entry[]
  /** Set if the node could not be searched, so that `found` has only local matches. */
  error: ApiError | undefined
  /** True until the node has responded for the current text and folder. */
  isSearching: boolean
  /** True if the node stopped at its limit, so that there may be more matches. */
  isCut: boolean
}

interface NodeMatches {
  key: string
  entries: readonly Entry[]
  error?: ApiError
}

const NO_MATCHES: NodeMatches = { key: '', entries: [] }

/**
 * Filters the visible entries locally, and adds the node's matches, which follow later changes.
 *
 * @param folder the folder to search
 * @param entries the visible entries, which must be somewhere below `folder`
 */
export function useSearch(folder: string, entries: readonly Entry[], text: string): SearchResult {
  const [below, setBelow] = useState(NO_MATCHES)
  const isUsed = text.trim() !== ''
  const key = JSON.stringify([folder, text])
  useEffect(() => {
    if (!isUsed) return setBelow(NO_MATCHES)
    const searching = new AbortController()
    const { signal } = searching
    const search = refresher(
      () =>
        searchPaths(folder, text, { signal }).then(
          (entries) => signal.aborted || setBelow({ key, entries }),
          (error) => signal.aborted || setBelow((before) => ({ ...before, key, error })),
        ),
      { signal, pauseFactor: 3 },
    )
    const timer = setTimeout(search, PAUSE_MS)
    changeListeners.add(search)
    return () => {
      changeListeners.delete(search)
      clearTimeout(timer)
      searching.abort()
    }
  }, [folder, text, key, isUsed])
  const found = useMemo(() => {
    if (!isUsed) return entries
    const isWanted = searchMatcher(text)
    const prefix = joinPath(folder, '')
    // The visible entries come last and win, because only they have the sizes of folders.
    const matches = [...below.entries, ...entries].filter(
      ({ name, path }) =>
        path.startsWith(prefix) && isWanted(name, () => parentOf(path).slice(folder.length)),
    )
    return [...new Map(matches.map((entry) => [entry.path, entry])).values()]
  }, [folder, entries, below, text, isUsed])
  const isCurrent = isUsed && below.key === key
  return {
    found,
    error: isCurrent ? below.error : undefined,
    isSearching: isUsed && !isCurrent,
    isCut: isCurrent && below.entries.length >= SEARCH_RESULTS_MAX,
  }
}
