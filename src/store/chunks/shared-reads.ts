/** Reads several records in one call of LevelDB, because each call wakes a thread. */
import { Batcher, firstUpTo } from '../../base/index.js'

/** Limit for the records of one call, except that a single record may be larger. */
const CALL_BYTES_MAX = 1024 * 1024

type Value = Uint8Array | undefined

export function sharedReads(readAll: (keys: Uint8Array[]) => Promise<Value[]>) {
  const readAlone = async (key: Uint8Array) => (await readAll([key]))[0]
  return new Batcher<{ key: Uint8Array; sizeBytes: number }, Value>({
    concurrency: Infinity,
    choose: (waiting) => firstUpTo(CALL_BYTES_MAX, waiting),
    handle(batch) {
      const keys = batch.map(({ key }) => key)
      // One damaged record makes the whole call fail.
      return readAll(keys).catch(() => keys.map(readAlone))
    },
  })
}
