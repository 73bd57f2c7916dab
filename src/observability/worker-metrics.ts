import type { WorkerRegistry, WorkerStatus } from '../base/index.js'
import type { Metrics } from './metrics.js'

/**
 * Registers the metrics of the background workers. Each metric has a `worker` label with the
 * worker's name.
 */
export function workerMetrics(metrics: Metrics, workers: WorkerRegistry): void {
  const labelNames = ['worker'] as const
  const total = (name: string, help: string, totalOf: (status: WorkerStatus) => number) =>
    metrics.counter({
      name,
      help,
      labelNames,
      collect(counter) {
        for (const status of workers.list()) counter.inc({ worker: status.name }, totalOf(status))
      },
    })
  total(
    'dps_worker_steps_total',
    'Number of steps that a worker has finished.',
    ({ steps }) => steps,
  )
  total('dps_worker_failures_total', 'Number of failed steps.', ({ failures }) => failures)
  total('dps_worker_busy_seconds_total', 'Time spent running steps.', ({ busyMs }) => busyMs / 1000)
  metrics.gauge({
    name: 'dps_worker_failing',
    help: '1 if the last step of a worker failed, otherwise 0.',
    labelNames,
    collect(gauge) {
      gauge.reset()
      for (const { name, state } of workers.list()) {
        gauge.set({ worker: name }, Number(state === 'failing'))
      }
    },
  })
}
