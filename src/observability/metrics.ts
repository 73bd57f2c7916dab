/** The counters, gauges and histograms of a node, exported in the Prometheus text format. */

import { Counter, collectDefaultMetrics, Gauge, Histogram, Registry } from 'prom-client'
import { assert, memoryBudget } from '../base/index.js'
import { anonymousBytes } from './anonymous-memory.js'

export interface MetricInit<Label extends string> {
  /** The metric's name, in the form `dps_<module>_<what>_<unit>`. Counter names end in `_total`. */
  name: string
  help: string
  labelNames?: readonly Label[]
}

export interface CounterInit<Label extends string> extends MetricInit<Label> {
  /**
   * Fills in totals that are tracked elsewhere. It is called on each scrape, after the counter has
   * been reset.
   */
  collect?: (counter: Counter<Label>) => void
}

export interface GaugeInit<Label extends string> extends MetricInit<Label> {
  /**
   * Updates the gauge on each scrape. If it rejects, the whole scrape fails, so it must catch
   * expected errors.
   */
  collect?: (gauge: Gauge<Label>) => void | Promise<void>
}

export interface HistogramInit<Label extends string> extends MetricInit<Label> {
  /**
   * Upper bounds of the histogram's buckets.
   * @default 1 ms to 60 s, expressed in seconds
   */
  buckets?: number[]
}

/**
 * Sampling interval for event loop delay, in milliseconds. prom-client's default of 10 ms would
 * cost an idle node more CPU time than all of its other work.
 */
const LOOP_PRECISION_MS = 100

const SECONDS_BUCKETS = [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10, 60]

/**
 * The metrics registry of one node. Requesting an existing name returns the same metric, so several
 * components can share it and use labels to keep their values apart.
 */
export class Metrics {
  readonly #registry = new Registry()
  /** One-time setup that runs before the first scrape. */
  #prepare: (() => void) | undefined

  /**
   * The HTTP `content-type` for the output of {@link text}, which is the Prometheus text format.
   */
  get contentType(): string {
    return this.#registry.contentType
  }

  /** Returns the counter with the given name, registering it on first use. */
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

  /** Returns the gauge with the given name, registering it on first use. */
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

  /** Returns the histogram with the given name, registering it on first use. */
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
   * Registers process metrics: memory, event loop delay, garbage collection and file descriptors.
   * Resident memory includes pages of mapped files, which the operating system can reclaim, whereas
   * anonymous memory is what the process itself uses.
   *
   * Event loop delay and garbage collection are measured only after the first scrape, because
   * measuring them wakes the process.
   */
  collectProcess(): void {
    if (anonymousBytes() !== undefined) {
      this.gauge({
        name: 'dps_process_anonymous_memory_bytes',
        help: 'Memory used by the process, excluding memory-mapped files.',
        collect: (gauge) => gauge.set(anonymousBytes() ?? 0),
      })
    }
    this.gauge({
      name: 'dps_process_memory_budget_bytes',
      help: 'Memory budget: the node.memory setting, or the value chosen for "auto".',
      collect: (gauge) => gauge.set(memoryBudget()),
    })
    this.#prepare = () => {
      const register = this.#registry
      const { user, system } = process.cpuUsage()
      collectDefaultMetrics({ register, eventLoopMonitoringPrecision: LOOP_PRECISION_MS })
      // prom-client only starts counting now, so add the CPU time used so far.
      const add = (name: string, microseconds: number) =>
        (register.getSingleMetric(name) as Counter).inc(microseconds / 1e6)
      add('process_cpu_user_seconds_total', user)
      add('process_cpu_system_seconds_total', system)
      add('process_cpu_seconds_total', user + system)
    }
  }

  /**
   * Returns the current value of the counter with the given name and labels, or 0 if it doesn't
   * exist or has not been incremented.
   */
  async valueOf(name: string, labels: Readonly<Record<string, string>>): Promise<number> {
    const metric = this.#registry.getSingleMetric(name)
    if (!(metric instanceof Counter)) return 0
    const { values } = await metric.get()
    const isAsked = (of: Record<string, unknown>) =>
      Object.entries(labels).every(([label, value]) => of[label] === value)
    return values.find((each) => isAsked(each.labels))?.value ?? 0
  }

  /** Renders all metrics in the format given by {@link contentType}. */
  text(): Promise<string> {
    this.#prepare?.()
    this.#prepare = undefined
    return this.#registry.metrics()
  }

  /**
   * Unregisters all metrics. Updating a metric that is still referenced has no effect afterwards.
   */
  clear(): void {
    this.#prepare = undefined
    this.#registry.clear()
  }
}

function plain<Label extends string>(init: MetricInit<Label>) {
  return { name: init.name, help: init.help, labelNames: [...(init.labelNames ?? [])] }
}
