/**
 * Creates the buckets listed in the settings, so that a new container works without running any
 * setup command.
 */

import { DpsError, PacedWorker, type Part, withDeadline } from '../../base/index.js'
import type { StateReader } from '../../metadata/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import type { Buckets } from './buckets.js'
import { BUCKET_NAME, bucketIn } from './entries.js'

export interface ConfiguredBucketsComponents extends WorkerComponents {
  metadata: StateReader
  buckets: Pick<Buckets, 'create'>
  /** Returns true until the node has joined the cluster specified in its settings. */
  isJoining(): boolean
}

/**
 * Maximum time that startup waits for the buckets to be created. The wait is limited because the
 * cluster may not reach a quorum until this node has started.
 */
const START_MS = 10_000
const RETRY_MS_MIN = 1_000
const RETRY_MS_MAX = 60_000

/**
 * Returns the service that creates the buckets listed in the `s3.buckets` setting. Start it before
 * the API, so that the buckets exist when the first client connects. If the first attempt fails, it
 * retries in the background.
 *
 * @throws INVALID_ARGUMENT if a name is not a valid S3 bucket name
 */
export function bucketCreator(
  components: ConfiguredBucketsComponents,
  names: readonly string[],
): Part {
  const wrong = names.find((name) => !BUCKET_NAME.test(name))
  if (wrong !== undefined) {
    throw new DpsError('INVALID_ARGUMENT', `s3.buckets: ${wrong} is not a valid bucket name`)
  }
  const serviceId = 'configured-buckets'
  const log = components.log.child({ component: 's3', service_id: serviceId })
  const worker = new PacedWorker(components, step, {
    name: 's3-configured-buckets',
    retryMinMs: RETRY_MS_MIN,
    retryMaxMs: RETRY_MS_MAX,
    onError: (err, { retryMs }) =>
      log.warn({ err, retry_ms: retryMs }, 'could not create the buckets listed in s3.buckets'),
  })
  const start = async () => {
    const nextMs = await withDeadline(START_MS, 'buckets', step).catch(() => 0)
    if (nextMs !== undefined) worker.start(nextMs)
  }
  return { serviceId, start, stop: () => worker.stop() }

  async function step(signal: AbortSignal): Promise<number | undefined> {
    const { metadata, buckets, isJoining } = components
    // Until it has joined, the node is still in its own single-node cluster.
    if (isJoining()) return RETRY_MS_MIN
    for (const name of names) {
      // Use a stale read, so that a restart does not need a quorum if the buckets already exist.
      if (bucketIn(await metadata.read({ signal, stale: true }), name) !== undefined) continue
      await buckets.create(name, { signal }).catch((error) => {
        if (!(error instanceof DpsError) || error.code !== 'ALREADY_EXISTS') throw error
      })
    }
    return undefined
  }
}
