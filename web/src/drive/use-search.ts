/** Searches a folder and its subfolders by name and path. */
import { useEffect, useMemo, useState } from 'react'
import { searchMatcher } from '../../../src/base/name-matcher'
import { type Entry, parentOf, searchPaths } from '../api/drive'
import type { ApiError } from '../api/rpc'

/** Debounce delay between the last keystroke and sending the search to the node. */
const PAUSE_MS = 150

/**
 * Filters the folder's own entries locally, and adds the node's matches from subfolders.
 *
 * @param entries the folder's direct entries
 * @returns the matches, or all entries if `text` is blank. If `error` is set, the subfolders could
 *   not be searched
 */
export function useSearch(
  folder: string,
  entries: readonly Entry[],
  text: string,
): { found: readonly Entry[]; error: ApiError | undefined } {
  const [error, setError] = useState<ApiError>()
  const [below, setBelow] = useState<readonly Entry[]>([])
  const isUsed = text.trim() !== ''
  // biome-ignore lint/correctness/useExhaustiveDependencies: the entries change when something below does
  useEffect(() => {
    setError(undefined)
    if (!isUsed) {
      setBelow([])
      return
    }
    const searching = new AbortController()
    const timer = setTimeout(() => {
      searchPaths(folder, text, { signal: searching.signal })
        .then(setBelow)
        // On an error, keep showing the matches from the folder itself.
        .catch((thrown) => searching.signal.aborted || setError(thrown))
    }, PAUSE_MS)
    return () => {
      clearTimeout(timer)
      searching.abort()
    }
  }, [folder, text, isUsed, entries])
  const matches = useMemo(() => {
    if (!isUsed) return entries
    const isWanted = searchMatcher(text)
    const found = new Map(
      [...entries, ...below]
        .filter(({ name, path }) => isWanted(name, () => parentOf(path).slice(folder.length)))
        .map((entry) => [entry.path, entry]),
    )
    return [...found.values()]
  }, [folder, entries, below, text, isUsed])
  return { found: matches, error }
}
