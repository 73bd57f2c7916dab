/** Writes a batch of changes, using whichever LevelDB batch API is cheaper for its size. */
import type { AbstractBatchOperation } from 'abstract-level'
import type { Level } from 'level'

/**
 * Maximum total size, in bytes, of the values that are written with a chained batch. For small
 * values, a chained batch is ten times cheaper than an array of operations, but its memory is freed
 * only by the JavaScript garbage collector.
 */
const CHAINED_BYTES_MAX = 64 * 1024

/**
 * Placeholder properties that keep the shape of the options object stable. `abstract-level` copies
 * the options for each operation and then sets these properties. If the copy doesn't have them yet,
 * V8 creates new hidden classes for every operation: 1 KB of garbage that only a full collection
 * frees.
 */
const OPERATION_SHAPE = {
  type: undefined,
  key: undefined,
  value: undefined,
  keyEncoding: undefined,
  valueEncoding: undefined,
}

/** Writes a batch of operations atomically. */
export function writeBatch<T extends string | Uint8Array>(
  db: Level<T, T>,
  operations: AbstractBatchOperation<Level<T, T>, T, T>[],
  options: { sync?: boolean } = {},
): Promise<void> {
  let valueBytes = 0
  for (const each of operations) if (each.type === 'put') valueBytes += each.value.length
  if (valueBytes > CHAINED_BYTES_MAX)
    return db.batch(operations, { ...OPERATION_SHAPE, ...options })
  const batch = db.batch()
  for (const each of operations) {
    const { keyEncoding } = each
    if (each.type === 'del') batch.del(each.key, { keyEncoding })
    else batch.put(each.key, each.value, { keyEncoding, valueEncoding: each.valueEncoding })
  }
  return batch.write(options)
}
