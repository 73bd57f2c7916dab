/**
 * Spans record how long each stage of a request took, for tracing tools such as Jaeger and Grafana
 * Tempo.
 */

/** A tracing span for a unit of work that has just finished. */
export interface EndedSpan {
  name: string
  /** The trace ID, as 32 hex digits. */
  traceId: string
  /** The ID of the enclosing span, as 16 hex digits. */
  parentSpanId: string | undefined
  durationMs: number
  requestId: string
  error: { code: string; message: string } | undefined
}

export interface SpanRecorder {
  /** Records a finished span. It returns immediately and never throws. */
  add(span: EndedSpan): void
}
