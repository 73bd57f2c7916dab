import type { Metrics } from '../../observability/index.js'
import type { ChunkStore } from './chunk-store.js'

/**
 * Registers gauges that read the store's statistics on each scrape. Once the store is closed, they
 * keep their last values.
 */
export function storeMetrics(metrics: Metrics, store: Pick<ChunkStore, 'stats'>): void {
  const gauges = [
    ['dps_store_chunks', 'Number of stored chunks.', 'chunks'],
    ['dps_store_chunk_bytes', 'Total size of stored chunks in bytes, excluding headers.', 'bytes'],
    ['dps_store_used_bytes', 'Disk space used by the chunk databases in bytes.', 'usedBytes'],
    ['dps_store_free_bytes', 'Free disk space in bytes.', 'freeBytes'],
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
