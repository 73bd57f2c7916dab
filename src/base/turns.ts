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
