/** Batches reads of several records into one LevelDB call, because each call wakes a thread. */
import { Batcher, firstUpTo } from '../../base/index.js'

/** Maximum total size, in bytes, of the records in one call. A single record may exceed it. */
const CALL_BYTES_MAX = 1024 * 1024

type Value = Uint8Array | undefined

/** Creates a batcher that combines concurrent single-record reads into calls of `readAll`. */
export function sharedReads(readAll: (keys: Uint8Array[]) => Promise<Value[]>) {
  const readAlone = async (key: Uint8Array) => (await readAll([key]))[0]
  return new Batcher<{ key: Uint8Array; sizeBytes: number }, Value>({
    concurrency: Infinity,
    choose: (waiting) => firstUpTo(CALL_BYTES_MAX, waiting),
    handle(batch) {
      const keys = batch.map(({ key }) => key)
      // One corrupt record fails the whole call, so retry each key individually.
      return readAll(keys).catch(() => keys.map(readAlone))
    },
  })
}
