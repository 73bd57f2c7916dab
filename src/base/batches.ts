/** Groups the items of a stream so that they can be looked up or stored in batches. */

/**
 * Groups the items of a stream into arrays of `max` items. Only the last array may be shorter, and
 * no array is empty.
 */
export async function* batches<T>(
  items: AsyncIterable<T> | Iterable<T>,
  max: number,
): AsyncGenerator<T[]> {
  let batch: T[] = []
  for await (const item of items) {
    batch.push(item)
    if (batch.length < max) continue
    yield batch
    batch = []
  }
  if (batch.length > 0) yield batch
}

/**
 * Groups consecutive chunks into arrays whose total size is at most `bytesMax`. A chunk above that
 * size gets a group of its own.
 */
export async function* runs<T extends { sizeBytes: number }>(
  refs: AsyncIterable<T> | Iterable<T>,
  bytesMax: number,
): AsyncGenerator<T[]> {
  let run: T[] = []
  let bytes = 0
  for await (const ref of refs) {
    if (run.length > 0 && bytes + ref.sizeBytes > bytesMax) {
      yield run
      run = []
      bytes = 0
    }
    run.push(ref)
    bytes += ref.sizeBytes
  }
  if (run.length > 0) yield run
}
