/** Counters, gauges and histograms of one node, in the text format of Prometheus. */

import { Counter, collectDefaultMetrics, Gauge, Histogram, Registry } from 'prom-client'
import { assert, memoryBudget } from '../base/index.js'
import { anonymousBytes } from './anonymous-memory.js'

export interface MetricInit<Label extends string> {
  /** `dps_<module>_<what>_<unit>`. Counters end in `_total`. */
  name: string
  help: string
  labelNames?: readonly Label[]
}

export interface CounterInit<Label extends string> extends MetricInit<Label> {
  /** For totals that are counted elsewhere. Called at each scrape, when the counter is empty. */
  collect?: (counter: Counter<Label>) => void
}

export interface GaugeInit<Label extends string> extends MetricInit<Label> {
  /** Called at each scrape. If it rejects, the whole scrape fails, so catch expected errors. */
  collect?: (gauge: Gauge<Label>) => void | Promise<void>
}

export interface HistogramInit<Label extends string> extends MetricInit<Label> {
  /** Upper bounds. @default 1 ms to 60 s, for seconds */
  buckets?: number[]
}

/**
 * Interval of the timer that measures event loop delay. prom-client's default of 10 ms would cost
 * an idle node more CPU time than all of its work.
 */
const LOOP_PRECISION_MS = 100

const SECONDS_BUCKETS = [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10, 60]

/**
 * Each node has its own registry. Requesting a name again returns the same metric, so several parts
 * can share one and use labels to separate their values.
 */
export class Metrics {
  readonly #registry = new Registry()
  /** Runs before the first scrape. */
  #prepare: (() => void) | undefined

  /** The HTTP `content-type` of {@link text}: the Prometheus text format. */
  get contentType(): string {
    return this.#registry.contentType
  }

  counter<Label extends string = never>(init: CounterInit<Label>): Counter<Label> {
    const known = this.#registry.getSingleMetric(init.name)
    if (known !== undefined) {
      assert(known instanceof Counter, `metric ${init.name} is not a counter`)
      return known as Counter<Label>
    }
    const { collect } = init
    if (collect === undefined) return new Counter({ ...plain(init), registers: [this.#registry] })
    return new Counter({
      ...plain(init),
      registers: [this.#registry],
      collect() {
        this.reset()
        collect(this)
      },
    })
  }

  gauge<Label extends string = never>(init: GaugeInit<Label>): Gauge<Label> {
    const known = this.#registry.getSingleMetric(init.name)
    if (known !== undefined) {
      assert(known instanceof Gauge, `metric ${init.name} is not a gauge`)
      return known as Gauge<Label>
    }
    const { collect } = init
    if (collect === undefined) return new Gauge({ ...plain(init), registers: [this.#registry] })
    return new Gauge({
      ...plain(init),
      registers: [this.#registry],
      collect() {
        return collect(this)
      },
    })
  }

  histogram<Label extends string = never>(init: HistogramInit<Label>): Histogram<Label> {
    const known = this.#registry.getSingleMetric(init.name)
    if (known !== undefined) {
      assert(known instanceof Histogram, `metric ${init.name} is not a histogram`)
      return known as Histogram<Label>
    }
    const { buckets = SECONDS_BUCKETS } = init
    return new Histogram({ ...plain(init), buckets, registers: [this.#registry] })
  }

  /**
   * Adds metrics of the process: memory, event loop delay, garbage collection, file descriptors.
   * Resident memory includes pages of mapped files, which the system can reclaim. Anonymous memory
   * is what the process itself uses.
   *
   * Delays and garbage collections are measured from the first scrape on, because measuring wakes the process.
   */
  collectProcess(): void {
    if (anonymousBytes() !== undefined) {
      this.gauge({
        name: 'dps_process_anonymous_memory_bytes',
        help: 'Memory used by the process, without pages of mapped files.',
        collect: (gauge) => gauge.set(anonymousBytes() ?? 0),
      })
    }
    this.gauge({
      name: 'dps_process_memory_budget_bytes',
      help: 'The setting node.memory, or the value that was chosen for "auto".',
      collect: (gauge) => gauge.set(memoryBudget()),
    })
    this.#prepare = () => {
      const register = this.#registry
      const { user, system } = process.cpuUsage()
      collectDefaultMetrics({ register, eventLoopMonitoringPrecision: LOOP_PRECISION_MS })
      // prom-client counts only from now on.
      const add = (name: string, microseconds: number) =>
        (register.getSingleMetric(name) as Counter).inc(microseconds / 1e6)
      add('process_cpu_user_seconds_total', user)
      add('process_cpu_system_seconds_total', system)
      add('process_cpu_seconds_total', user + system)
    }
  }

  /** The current value of a counter. 0 if there is no such counter, or if it has not counted anything. */
  async valueOf(name: string, labels: Readonly<Record<string, string>>): Promise<number> {
    const metric = this.#registry.getSingleMetric(name)
    if (!(metric instanceof Counter)) return 0
    const { values } = await metric.get()
    const isAsked = (of: Record<string, unknown>) =>
      Object.entries(labels).every(([label, value]) => of[label] === value)
    return values.find((each) => isAsked(each.labels))?.value ?? 0
  }

  /** Returns all metrics in the format of {@link contentType}. */
  text(): Promise<string> {
    this.#prepare?.()
    this.#prepare = undefined
    return this.#registry.metrics()
  }

  /** Removes every metric. Counters that are still in use have no effect afterwards. */
  clear(): void {
    this.#prepare = undefined
    this.#registry.clear()
  }
}

function plain<Label extends string>(init: MetricInit<Label>) {
  return { name: init.name, help: init.help, labelNames: [...(init.labelNames ?? [])] }
}
