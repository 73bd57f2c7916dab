/** Finds entries by their names and folders, also in the folders below. */
import { useEffect, useMemo, useState } from 'react'
import { searchMatcher } from '../../../src/base/name-matcher'
import { type Entry, parentOf, searchPaths } from '../api/drive'
import type { ApiError } from '../api/rpc'

/** The search is sent to the node after a pause of this length in typing. */
const PAUSE_MS = 150

/**
 * @param entries the entries of the folder, which are searched without the node
 * @returns all of them while nothing is searched for. With `error`, the folders below were not searched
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
        // On an error, the results from the folder itself stay.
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
