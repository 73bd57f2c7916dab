/** Searches a folder and its subfolders by name and path. */
import { useEffect, useMemo, useState } from 'react'
import { searchMatcher } from '../../../src/base/name-matcher'
import { type Entry, joinPath, parentOf, SEARCH_RESULTS_MAX, searchPaths } from '../api/drive'
import { type ApiError, apiErrorOf } from '../api/rpc'
import { liveSearch } from '../state/live-search'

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

/** Returns a function that tests whether a search in `folder` finds a path. */
function pathMatcher(folder: string, text: string): (path: string) => boolean {
  const isWanted = searchMatcher(text)
  const prefix = joinPath(folder, '')
  return (path) =>
    path.startsWith(prefix) &&
    isWanted(path.slice(path.lastIndexOf('/') + 1), () => parentOf(path).slice(folder.length))
}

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
    const search = async () => {
      try {
        const entries = await searchPaths(folder, text, { signal })
        if (!signal.aborted) setBelow({ key, entries })
        return entries.map(({ path }) => path)
      } catch (error) {
        if (!signal.aborted) setBelow((before) => ({ ...before, key, error: apiErrorOf(error) }))
        return undefined
      }
    }
    const isMatch = pathMatcher(folder, text)
    const timer = setTimeout(liveSearch(search, { isMatch, signal }), PAUSE_MS)
    return () => {
      clearTimeout(timer)
      searching.abort()
    }
  }, [folder, text, key, isUsed])
  const found = useMemo(() => {
    if (!isUsed) return entries
    const isMatch = pathMatcher(folder, text)
    // The visible entries come last and win, because only they have the sizes of folders.
    const matches = [...below.entries, ...entries].filter(({ path }) => isMatch(path))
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
