/**
 * Yields the results of `work` in the order of the items, and begins the work for the next items meanwhile. If the
 * caller stops early, that work goes on unobserved.
 *
 * @param weightMax the largest sum of the weights of the items that are ahead. One item may exceed it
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
    // The error is thrown when the item has its turn.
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
