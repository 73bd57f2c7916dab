/**
 * Throttles progress events to at most `hz` per second, or drops them all if `hz` is 0. Other
 * events pass through.
 */
export async function* throttleProgress<T extends { type: string }>(
  events: AsyncIterable<T>,
  hz: number,
): AsyncGenerator<T> {
  const intervalMs = hz > 0 ? 1000 / hz : Number.POSITIVE_INFINITY
  let nextMs = Number.NEGATIVE_INFINITY
  for await (const event of events) {
    if (event.type === 'progress') {
      const nowMs = performance.now()
      if (intervalMs === Number.POSITIVE_INFINITY || nowMs < nextMs) continue
      nextMs = nowMs + intervalMs
    }
    yield event
  }
}

/** Yields the result of applying `convert` to each item of an async iterable. */
export async function* map<T, U>(
  items: AsyncIterable<T>,
  convert: (item: T) => U,
): AsyncGenerator<U> {
  for await (const item of items) yield convert(item)
}
