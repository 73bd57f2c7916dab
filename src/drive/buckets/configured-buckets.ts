/** Creates the buckets that the settings name, so that a new container needs no command. */

import { DpsError, PacedWorker, type Part, withDeadline } from '../../base/index.js'
import type { StateReader } from '../../metadata/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import type { Buckets } from './buckets.js'
import { BUCKET_NAME, bucketIn } from './entries.js'

export interface ConfiguredBucketsComponents extends WorkerComponents {
  metadata: StateReader
  buckets: Pick<Buckets, 'create'>
  /** True while the node has not joined the cluster that its settings name. */
  isJoining(): boolean
}

/** Longest time for which the start waits. The cluster may have a quorum only after this node has started. */
const START_MS = 10_000
const RETRY_MS_MIN = 1_000
const RETRY_MS_MAX = 60_000

/**
 * Returns the part that creates the buckets of the setting `s3.buckets`. Start it before the API, so that the first
 * client finds them. If it can't create them, it tries again in the background.
 *
 * @throws INVALID_ARGUMENT if S3 doesn't allow a name
 */
export function bucketCreator(
  components: ConfiguredBucketsComponents,
  names: readonly string[],
): Part {
  const wrong = names.find((name) => !BUCKET_NAME.test(name))
  if (wrong !== undefined) {
    throw new DpsError('INVALID_ARGUMENT', `s3.buckets: ${wrong} can't be the name of a bucket`)
  }
  const serviceId = 'configured-buckets'
  const log = components.log.child({ component: 's3', service_id: serviceId })
  const worker = new PacedWorker(components, step, {
    name: 's3-configured-buckets',
    retryMinMs: RETRY_MS_MIN,
    retryMaxMs: RETRY_MS_MAX,
    onError: (err, { retryMs }) =>
      log.warn({ err, retry_ms: retryMs }, 'could not create the buckets of s3.buckets'),
  })
  const start = async () => {
    const nextMs = await withDeadline(START_MS, 'buckets', step).catch(() => 0)
    if (nextMs !== undefined) worker.start(nextMs)
  }
  return { serviceId, start, stop: () => worker.stop() }

  async function step(signal: AbortSignal): Promise<number | undefined> {
    const { metadata, buckets, isJoining } = components
    // Until then the node has a cluster of its own.
    if (isJoining()) return RETRY_MS_MIN
    for (const name of names) {
      // A restart needs no quorum if the buckets exist.
      if (bucketIn(await metadata.read({ signal, stale: true }), name) !== undefined) continue
      await buckets.create(name, { signal }).catch((error) => {
        if (!(error instanceof DpsError) || error.code !== 'ALREADY_EXISTS') throw error
      })
    }
    return undefined
  }
}
