/**
 * Yields the elements in order and removes each one from the array, so that it can be garbage
 * collected before the iteration ends.
 */
export function* drain<T>(array: T[]): Generator<T> {
  array.reverse()
  while (array.length > 0) yield array.pop()!
}
