/**
 * Lets other work run during a long loop. Call the returned function after each small piece of work, and
 * `await` its result: after every `pieces` calls, this is one turn of the event loop.
 */
export function yieldEvery(pieces: number): () => Promise<void> | undefined {
  let left = pieces
  return () => {
    if (--left > 0) return undefined
    left = pieces
    return new Promise((resolve) => setImmediate(resolve))
  }
}

/** Like {@link yieldEvery}, for pieces of work whose cost varies: it yields once they have taken `ms` milliseconds. */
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
