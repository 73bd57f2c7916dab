import type { Metrics } from '../../observability/index.js'
import type { ChunkStore } from './chunk-store.js'

/**
 * Registers gauges that read the store's statistics on each scrape. Once the store is closed, they
 * keep their last values.
 */
export function storeMetrics(metrics: Metrics, store: Pick<ChunkStore, 'stats'>): void {
  const gauges = [
    ['dps_store_chunks', 'Chunks stored.', 'chunks'],
    ['dps_store_chunk_bytes', 'Bytes of chunks, without headers.', 'bytes'],
    ['dps_store_used_bytes', 'Bytes of disk that the databases take.', 'usedBytes'],
    ['dps_store_free_bytes', 'Bytes free on the disk.', 'freeBytes'],
  ] as const
  for (const [name, help, field] of gauges) {
    metrics.gauge({
      name,
      help,
      collect: async (gauge) => {
        const stats = await store.stats().catch(() => undefined)
        if (stats !== undefined) gauge.set(stats[field])
      },
    })
  }
}
