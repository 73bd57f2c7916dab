/** Yields the elements in their order, and takes each out of the array, so that its memory can be freed before the end. */
export function* drain<T>(array: T[]): Generator<T> {
  array.reverse()
  while (array.length > 0) yield array.pop()!
}
