import { mkdirSync, watch } from 'node:fs'
import { PacedWorker, type Step, systemTime } from '../../base/index.js'
import type { PairFiles } from './pair-files.js'

/**
 * Interval at which the pairs' settings are polled, because some file systems do not report
 * changes.
 */
const POLL_MS = 15_000

/**
 * Returns a worker that calls `step` when it starts, whenever a command changes a pair, and every
 * 15 seconds. Calls never overlap.
 */
export function pairsWatcher(
  files: PairFiles,
  step: (signal: AbortSignal) => Promise<void>,
  onError: (error: unknown) => void,
): PacedWorker {
  const poll: Step = (signal) => step(signal).then(() => POLL_MS)
  const follow = (worker: PacedWorker) => {
    try {
      mkdirSync(files.folder, { recursive: true, mode: 0o700 })
      const watcher = watch(files.folder, { persistent: false }, () => worker.wake())
      watcher.on('error', () => {})
      return [() => watcher.close()]
    } catch {
      // Polling still picks up the changes.
      return []
    }
  }
  const init = { name: 'sync-pairs', retryMaxMs: POLL_MS, follow, onError }
  return new PacedWorker({ ...systemTime, log: {} }, poll, init)
}
