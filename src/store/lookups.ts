/**
 * Batches individual lookups into one LevelDB call, because each call wakes a thread, which costs
 * 80 µs.
 */
import { Batcher } from '../base/index.js'
import type { Digest } from '../content/index.js'

/**
 * Wraps `findAll` so that all lookups made in the same event loop turn are combined into one call.
 *
 * @returns a function with the same signature as `findAll`
 */
export function sharedLookups<T>(findAll: (digests: readonly Digest[]) => Promise<T[]>) {
  const batcher = new Batcher<{ digests: readonly Digest[] }, T[]>({
    concurrency: Infinity,
    async handle(batch) {
      const found = await findAll(batch.flatMap(({ digests }) => digests))
      let end = 0
      return batch.map(({ digests }) => {
        end += digests.length
        return found.slice(end - digests.length, end)
      })
    },
  })
  return (digests: readonly Digest[]) => batcher.add({ digests })
}
