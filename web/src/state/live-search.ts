/**
 * Keeps the result of a search up to date. A search reads every name in the drive, so it is repeated
 * only for changes that concern it. A match that arrives inside a moved or restored folder is
 * therefore missed, unless it has been found there before.
 */
import { changeListeners } from './changes'
import { includesAny } from './place'

/** The pause after a search, as a multiple of the time that it took. */
const PAUSE_FACTOR = 3

interface LiveSearchOptions {
  /** Tests whether a changed path may be a new match. */
  isMatch(path: string): boolean
  /**
   * The pause, as a multiple of the last search's duration, before a restart of the change stream
   * repeats the search. The stream restarts whenever the tab is shown again.
   */
  restartFactor?: number
  signal: AbortSignal
}

/**
 * Repeats `search` after changes, until the signal aborts. Runs never overlap, and requests that
 * arrive during a run or the pause after it result in one more run.
 *
 * @param search returns the paths that it has found, or undefined if it has failed. It must not
 *   reject
 * @returns a function that requests a run
 */
export function liveSearch(
  search: () => Promise<readonly string[] | undefined>,
  { isMatch, restartFactor = 0, signal }: LiveSearchOptions,
): () => void {
  // Matches that are gone stay in the set, because restoring their folder brings them back.
  const known = new Set<string>()
  let isWanted = false
  let isRunning = false
  /** The other paths that have changed during the current search. */
  let missed: string[] | undefined
  let hasFailed = false
  let quietUntil = 0
  let restart: ReturnType<typeof setTimeout> | undefined
  const run = async () => {
    isRunning = true
    while (isWanted && !signal.aborted) {
      isWanted = false
      const startedAt = performance.now()
      missed = []
      const found = await search()
      const tookMs = performance.now() - startedAt
      for (const path of found ?? []) known.add(path)
      // The folder of a new match may have changed after the search had passed it.
      if (includesAny(missed, found ?? [])) isWanted = true
      missed = undefined
      hasFailed = found === undefined
      quietUntil = performance.now() + restartFactor * tookMs
      await new Promise((resolve) => setTimeout(resolve, PAUSE_FACTOR * tookMs))
    }
    isRunning = false
  }
  const request = () => {
    clearTimeout(restart)
    isWanted = true
    if (!isRunning) void run()
  }
  const listener = (paths?: readonly string[]) => {
    if (hasFailed) request()
    else if (paths === undefined) {
      clearTimeout(restart)
      restart = setTimeout(request, quietUntil - performance.now())
    } else if (paths.some(isMatch) || includesAny(paths, known)) request()
    else missed?.push(...paths)
  }
  changeListeners.add(listener)
  signal.addEventListener('abort', () => {
    changeListeners.delete(listener)
    clearTimeout(restart)
  })
  return request
}
