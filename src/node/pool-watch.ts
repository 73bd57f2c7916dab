import { type DpsError, PacedWorker, systemTime } from '../base/index.js'
import type { Log } from '../observability/index.js'
import type { DataDir } from '../store/index.js'

const CHECK_MS = 2_000

/**
 * Monitors the disk pool that holds the data directory, and stops the node if the pool loses a
 * disk. Otherwise the node would write state that is inconsistent with the files on that disk.
 *
 * @returns a function that stops the monitoring
 */
export function watchPool(
  pool: NonNullable<DataDir['pool']>,
  log: Log,
  askToStop: (failure: DpsError) => void,
): () => Promise<void> {
  const check = async () => {
    const problem = await pool.problem()
    if (problem !== undefined) {
      log.error({ hint: problem.hint }, `stopping the node: ${problem.message}`)
      askToStop(problem)
    }
    return CHECK_MS
  }
  const worker = new PacedWorker({ ...systemTime, log }, check, { name: 'pool-check' })
  worker.start()
  return () => worker.stop()
}
