/**
 * Returns a function that lets a long loop yield to other work. Call it after each small unit of
 * work and `await` the result: on every `pieces`-th call, it waits for one turn of the event loop.
 */
export function yieldEvery(pieces: number): () => Promise<void> | undefined {
  let left = pieces
  return () => {
    if (--left > 0) return undefined
    left = pieces
    return new Promise((resolve) => setImmediate(resolve))
  }
}

/**
 * Returns a function that yields to the event loop whenever `ms` milliseconds have passed since it
 * last did. Use it instead of {@link yieldEvery} when the units of work vary in cost.
 */
export function yieldAfter(ms: number): () => Promise<void> | undefined {
  let dueMs = performance.now() + ms
  return () => {
    if (performance.now() < dueMs) return undefined
    return new Promise((resolve) =>
      setImmediate(() => {
        dueMs = performance.now() + ms
        resolve()
      }),
    )
  }
}
