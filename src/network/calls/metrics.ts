/** Counts calls by protocol, method and outcome. */
import type { Metrics } from '../../observability/index.js'

export type CountCall = (method: string, code: string, elapsedMs: number) => void

/**
 * Registers the RPC metrics and returns a function that records one finished call. The number of
 * series is bounded because methods and codes come from a fixed set. Series are cached to avoid a
 * label lookup on every call.
 */
export function callMetrics(
  metrics: Metrics | undefined,
  side: 'client' | 'server',
  protocol: string,
): CountCall {
  if (metrics === undefined) return () => {}
  const total = metrics.counter({
    name: 'dps_network_calls_total',
    help: 'Completed calls, by side, protocol, method and outcome.',
    labelNames: ['side', 'protocol', 'method', 'code'],
  })
  const seconds = metrics.histogram({
    name: 'dps_network_call_seconds',
    help: 'Call duration in seconds, by side, protocol and method.',
    labelNames: ['side', 'protocol', 'method'],
  })
  const known = new Map<string, (elapsedMs: number) => void>()
  return (method, code, elapsedMs) => {
    const key = `${method} ${code}`
    let count = known.get(key)
    if (count === undefined) {
      const counter = total.labels(side, protocol, method, code)
      const histogram = seconds.labels(side, protocol, method)
      count = (ms) => {
        counter.inc()
        histogram.observe(ms / 1000)
      }
      known.set(key, count)
    }
    count(elapsedMs)
  }
}

/** Registers the metric for received response bodies, and returns a function that adds to it. */
export function replyBytesMetric(metrics: Metrics | undefined, protocol: string) {
  const counter = metrics
    ?.counter({
      name: 'dps_network_reply_bytes_total',
      help: 'Bytes in the bodies of responses from peers, such as fetched chunks, including discarded ones.',
      labelNames: ['protocol'],
    })
    .labels(protocol)
  return (bytes: number): void => counter?.inc(bytes)
}
