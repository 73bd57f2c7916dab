/** Repeats a query when the drive changes, without keeping the node busy. */

/**
 * Returns a function that requests a run of `work`. Runs never overlap, and requests that arrive
 * during a run or the pause after it result in one more run. A run is not restarted, so it finishes
 * even if the drive changes constantly.
 *
 * @param work must not reject
 * @param pauseFactor the pause after a run, as a multiple of the time that the run took
 */
export function refresher(
  work: () => Promise<unknown>,
  { signal, pauseFactor }: { signal: AbortSignal; pauseFactor: number },
): () => void {
  let isWanted = false
  let isRunning = false
  const run = async () => {
    isRunning = true
    while (isWanted && !signal.aborted) {
      isWanted = false
      const startedAt = performance.now()
      await work()
      const pauseMs = pauseFactor * (performance.now() - startedAt)
      await new Promise((resolve) => setTimeout(resolve, pauseMs))
    }
    isRunning = false
  }
  return () => {
    isWanted = true
    if (!isRunning) void run()
  }
}
