/** Writes several changes at once, in the cheapest way that LevelDB has for their size. */
import type { AbstractBatchOperation } from 'abstract-level'
import type { Level } from 'level'

/**
 * A chained batch is ten times cheaper for small values than an array of operations. But only the garbage collector frees
 * its memory, so it isn't used for more bytes than this.
 */
const CHAINED_BYTES_MAX = 64 * 1024

/**
 * `abstract-level` copies the options for each operation, and adds these properties. If the copy lacks them, V8 makes
 * new hidden classes for each operation: 1 KB of garbage that only a full collection frees.
 */
const OPERATION_SHAPE = {
  type: undefined,
  key: undefined,
  value: undefined,
  keyEncoding: undefined,
  valueEncoding: undefined,
}

/** Writes all operations or none. */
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
