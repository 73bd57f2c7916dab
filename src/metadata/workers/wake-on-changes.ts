import type { PacedWorker } from '../../base/index.js'
import type { MetadataClient } from '../client/index.js'
import type { KeyText } from '../machine/index.js'

/**
 * Wakes a worker of the leader when the leader may have changed, and when commands have changed keys that the worker
 * looks at. Returns a function that ends this.
 */
export function wakeOnChanges(
  metadata: Pick<MetadataClient, 'onChange' | 'onApplied'>,
  worker: Pick<PacedWorker, 'wake'>,
  looksAt: (keys: readonly KeyText[]) => boolean,
): () => void {
  const offChange = metadata.onChange(() => worker.wake())
  const offApplied = metadata.onApplied((keys) => {
    if (keys === 'all' || looksAt(keys)) worker.wake()
  })
  return () => {
    offChange()
    offApplied()
  }
}
