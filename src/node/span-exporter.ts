/**
 * Exports spans to an OpenTelemetry collector. Spans are dropped if the collector does not respond,
 * because a node must never wait for it.
 *
 * Spec: https://opentelemetry.io/docs/specs/otlp/#otlphttp
 */
import { Deadline, type Part, systemClock } from '../base/index.js'
import {
  type EndedSpan,
  type Log,
  newRequestId,
  type SpanRecorder,
} from '../observability/index.js'
import { postJson } from './post-json.js'

const SEND_EVERY_MS = 2_000
/** Maximum number of buffered spans. Additional ones are dropped until the next batch is sent. */
const SPANS_MAX = 2_048
const ERROR_CHARS_MAX = 300
const LAST_SEND_MS = 2_000

const KIND_SERVER = 2
const STATUS_ERROR = 2

export interface SpanExporterInit {
  /** Base URL of the collector, without `/v1/traces`. */
  url: string
  /** OpenTelemetry resource attributes that describe this node. */
  resource: Readonly<Record<string, string>>
}

/**
 * Service that buffers finished spans and sends them to a collector in batches, as OTLP/HTTP JSON.
 */
export class SpanExporter implements Part, SpanRecorder {
  readonly serviceId = 'span exporter'
  readonly #log: Log
  readonly #init: SpanExporterInit
  readonly #stopping = new AbortController()
  #spans: object[] = []
  #timer: NodeJS.Timeout | undefined
  #sending: Promise<void> = Promise.resolve()
  #isFailing = false

  constructor({ log }: { log: Log }, init: SpanExporterInit) {
    this.#log = log
    this.#init = init
  }

  /** Starts sending the buffered spans every two seconds. */
  async start(): Promise<void> {
    this.#timer = setInterval(() => {
      this.#sending = this.#sending.then(() => this.#send())
    }, SEND_EVERY_MS)
    this.#timer.unref()
  }

  /** Sends the remaining spans, giving up after two seconds. */
  async stop(): Promise<void> {
    clearInterval(this.#timer)
    const deadline = new Deadline(LAST_SEND_MS)
    deadline.onExpired(() => this.#stopping.abort())
    await this.#sending
    await this.#send()
    deadline.clear()
  }

  /** Buffers a finished span for the next batch, or drops it if the buffer is full. */
  add(span: EndedSpan): void {
    if (this.#spans.length >= SPANS_MAX) return
    const { name, traceId, parentSpanId, durationMs, requestId, error } = span
    const endMs = systemClock.now()
    const code = error?.code ?? 'OK'
    this.#spans.push({
      traceId,
      spanId: newRequestId(),
      ...(parentSpanId !== undefined && { parentSpanId }),
      name,
      kind: KIND_SERVER,
      startTimeUnixNano: nanoseconds(endMs - durationMs),
      endTimeUnixNano: nanoseconds(endMs),
      attributes: attributesOf({ 'dps.request_id': requestId, 'dps.code': code }),
      status:
        error === undefined
          ? {}
          : { code: STATUS_ERROR, message: error.message.slice(0, ERROR_CHARS_MAX) },
    })
  }

  async #send(): Promise<void> {
    if (this.#spans.length === 0) return
    const scopeSpans = [{ scope: { name: 'dps-node' }, spans: this.#spans }]
    this.#spans = []
    const resource = { attributes: attributesOf(this.#init.resource) }
    const body = JSON.stringify({ resourceSpans: [{ resource, scopeSpans }] })
    const address = `${this.#init.url.replace(/\/$/, '')}/v1/traces`
    try {
      await postJson(address, body, this.#stopping.signal, 'the trace collector')
      this.#isFailing = false
    } catch (err) {
      // Logged only once, until a send succeeds again.
      if (!this.#isFailing)
        this.#log.warn({ err }, 'dropping spans: could not send them to the address in log.traces')
      this.#isFailing = true
    }
  }
}

function nanoseconds(ms: number): string {
  return String(BigInt(Math.round(ms * 1_000)) * 1_000n)
}

function attributesOf(values: Readonly<Record<string, string>>) {
  return Object.entries(values).map(([key, stringValue]) => ({ key, value: { stringValue } }))
}
