/** Records metrics, log lines and audit entries for API calls. */
import { type DpsError, redactSecrets, toDpsError } from '../../base/index.js'
import type {
  Log,
  LogFields,
  Metrics,
  SpanRecorder,
  UserDelays,
} from '../../observability/index.js'
import { EVERYTHING, STRANGER } from '../access/principal.js'
import type { AuditLog } from '../audit/audit-log.js'
import { type ApiCall, READING } from './api-call.js'
import { audit } from './audited-calls.js'

export interface CallRecorderComponents {
  metrics: Metrics
  audit?: Pick<AuditLog, 'change' | 'changeAnonymously' | 'refuse'> | undefined
  spans?: SpanRecorder | undefined
  userDelays?: Pick<UserDelays, 'observe'> | undefined
}

/** Records each finished call in the metrics, traces, log and audit log. */
export class CallRecorder {
  /** The calls that are currently running. Set by the call runner. */
  running: Iterable<ApiCall> = []
  readonly #log: Log
  readonly #audit: Pick<AuditLog, 'change' | 'changeAnonymously' | 'refuse'> | undefined
  readonly #spans: SpanRecorder | undefined
  readonly #userDelays: CallRecorderComponents['userDelays']
  readonly #seconds
  readonly #bytes
  readonly #names = new Set<string>()

  constructor(log: Log, { metrics, audit, spans, userDelays }: CallRecorderComponents) {
    this.#userDelays = userDelays
    this.#log = log
    this.#spans = spans
    this.#audit = audit
    this.#seconds = metrics.histogram({
      name: 'dps_api_call_seconds',
      help: 'Duration of API calls, by method and outcome.',
      labelNames: ['method', 'code'],
    })
    metrics.gauge({
      name: 'dps_api_calls_running',
      help: 'Number of API calls in progress.',
      labelNames: ['method'],
      collect: (gauge) => {
        const counts = new Map([...this.#names].map((name) => [name, 0]))
        for (const { name } of this.running) counts.set(name, (counts.get(name) ?? 0) + 1)
        for (const [method, count] of counts) gauge.set({ method }, count)
      },
    })
    this.#bytes = metrics.counter({
      name: 'dps_api_content_bytes_total',
      help: 'File bytes that clients uploaded (in) and downloaded (out).',
      labelNames: ['direction'],
    })
  }

  /** Adds to the metric of file bytes that clients uploaded (`in`) or downloaded (`out`). */
  countBytes(direction: 'in' | 'out', bytes: number): void {
    this.#bytes.inc({ direction }, bytes)
  }

  /** Records a connection that was closed because of invalid data or an invalid token. */
  refuseConnection(thrown: unknown, from: string): void {
    this.#log.debug({ err: thrown }, 'connection refused')
    const { code } = toDpsError(thrown)
    if (code !== 'UNAUTHENTICATED') return
    const { name: who } = STRANGER
    const call = { who, from, code, method: 'connect', paths: [], subject: '', requestId: '' }
    this.#audit?.refuse(call)
  }

  /**
   * Records a finished call. Internal errors are logged at `error` level, and an admin's calls with
   * the `manage` verb at `info`. Everything else, including denied requests, is logged at `debug`,
   * because anyone who can reach the port could otherwise flood the log.
   */
  record(call: ApiCall, error?: DpsError, thrown?: unknown): void {
    const durationMs = performance.now() - call.startedMs
    this.#measure(call.name, error?.code, durationMs / 1000)
    // Calls without paths, such as `status`, don't count toward the latency that users experience.
    const isOnPaths = call.paths.length > 0 && call.paths !== EVERYTHING
    if (isOnPaths && error === undefined)
      this.#userDelays?.observe(call.name, durationMs, { isRead: READING.has(call.verb) })
    if (this.#audit !== undefined) audit(this.#audit, call, error)
    this.#spans?.add({
      name: call.name,
      traceId: call.options.traceId,
      parentSpanId: call.callersSpan,
      durationMs,
      requestId: call.options.requestId,
      error: error && { code: error.code, message: redactSecrets(error.message) },
    })
    const isBug = error?.code === 'INTERNAL'
    const isAudited = call.verb === 'manage' && call.principal.verbs.has('manage')
    const level = isBug ? 'error' : isAudited ? 'info' : 'debug'
    if (!this.#log.isLevelEnabled(level)) return
    const { requestId, traceId } = call.options
    const fields: LogFields = {
      request_id: requestId,
      trace_id: traceId,
      principal: call.principal.name,
      verb: call.verb,
      method: call.name,
      code: error?.code ?? 'OK',
      duration_ms: Math.round(durationMs),
    }
    if (isOnPaths) fields.paths = call.paths
    if (error !== undefined) fields.err = isBug ? thrown : error
    this.#log[level](fields, isBug ? 'call failed' : 'call')
  }

  #measure(name: string, code: string | undefined, seconds: number): void {
    this.#names.add(name)
    this.#seconds.labels(name, code ?? 'OK').observe(seconds)
  }
}
