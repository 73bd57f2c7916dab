/**
 * Yields the result of `work` for each item in order, while running the work for later items ahead
 * of time. If the caller stops iterating early, work that has already started continues and its
 * results are discarded.
 *
 * @param weightMax the maximum total weight of the items in flight. The last item started may
 *   exceed it
 */
export async function* readAhead<T, R>(
  items: AsyncIterable<T> | Iterable<T>,
  work: (item: T) => Promise<R>,
  weightMax: number,
  weightOf: (item: T) => number = () => 1,
): AsyncGenerator<R> {
  const ahead: { result: Promise<R>; weight: number }[] = []
  let sum = 0
  for await (const item of items) {
    const next = { result: work(item), weight: weightOf(item) }
    // Avoid an unhandled rejection. The error is thrown when the iteration reaches this item.
    next.result.catch(() => {})
    ahead.push(next)
    sum += next.weight
    while (sum >= weightMax) {
      const { result, weight } = ahead.shift()!
      sum -= weight
      yield await result
    }
  }
  for (const { result } of ahead) yield await result
}
