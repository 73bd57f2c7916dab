/** Encodes and decodes the frame headers of RPC calls. See `protos/dps/call/v1/call.proto`. */
import { DpsError, isErrorCode, peerReasonOf } from '../../base/index.js'
import { isRequestId, OTHER_TRACES_MAX } from '../../observability/index.js'
import { FrameHeader } from '../../wire/call/call.js'

const CALL_KIND = {
  request: 1,
  reply: 2,
  error: 5,
  cancel: 6,
} as const

// Longer texts are truncated so that a peer can't flood our logs.
const ERROR_MESSAGE_CHARS_MAX = 1024
const ERROR_HINT_CHARS_MAX = 512
const METHOD_CHARS_MAX = 64
export const TIMEOUT_MS_MAX = 24 * 60 * 60 * 1000

export type CallHeader =
  | RequestHeader
  | { kind: 'reply'; callId: number; payload: Uint8Array }
  | { kind: 'cancel'; callId: number }
  | { kind: 'error'; callId: number; error: DpsError }

export interface RequestHeader {
  kind: 'request'
  callId: number
  method: string
  timeoutMs: number
  /**
   * The caller's request id. Empty if the caller sent none, or sent one that is not safe to log.
   */
  requestId: string
  traceId: string
  /** The trace ids of other requests that share this call. See `RequestIds`. */
  otherTraceIds?: readonly string[] | undefined
  payload: Uint8Array
}

const BLANK: FrameHeader = {
  kind: 0,
  callId: 0,
  method: '',
  timeoutMs: 0,
  requestId: '',
  traceId: '',
  otherTraceIds: [],
  payload: new Uint8Array(0),
}

/**
 * Encodes the header of a request, response, error or cancel frame. Overlong error messages and
 * hints are truncated.
 */
export function encodeCallHeader(header: CallHeader): Uint8Array {
  switch (header.kind) {
    case 'request':
      return FrameHeader.encode({
        ...header,
        kind: CALL_KIND.request,
        otherTraceIds: (header.otherTraceIds ?? BLANK.otherTraceIds) as string[],
        payload: header.payload as Uint8Array<ArrayBuffer>,
      })
    case 'reply': {
      const payload = header.payload as Uint8Array<ArrayBuffer>
      return FrameHeader.encode({
        ...BLANK,
        kind: CALL_KIND.reply,
        callId: header.callId,
        payload,
      })
    }
    case 'error': {
      const { code, reason = '', message, hint } = header.error
      return FrameHeader.encode({
        ...BLANK,
        kind: CALL_KIND.error,
        callId: header.callId,
        error: {
          code,
          reason,
          message: message.slice(0, ERROR_MESSAGE_CHARS_MAX),
          hint: (hint ?? '').slice(0, ERROR_HINT_CHARS_MAX),
        },
      })
    }
    case 'cancel':
      return FrameHeader.encode({ ...BLANK, kind: CALL_KIND.cancel, callId: header.callId })
  }
}

/**
 * Decodes and validates the header of a call frame.
 *
 * @throws DpsError INVALID_ARGUMENT if the bytes are not a valid call header
 */
export function decodeCallHeader(bytes: Uint8Array): CallHeader {
  let wire: FrameHeader
  try {
    wire = FrameHeader.decode(bytes)
  } catch (cause) {
    throw new DpsError('INVALID_ARGUMENT', 'call: the header is not a protobuf message', { cause })
  }
  const { callId } = wire
  if (callId < 1 || !Number.isSafeInteger(callId)) throw bad('missing or invalid call id')
  switch (wire.kind) {
    case CALL_KIND.request:
      return request(wire)
    case CALL_KIND.reply:
      return { kind: 'reply', callId, payload: wire.payload }
    case CALL_KIND.cancel:
      return { kind: 'cancel', callId }
    case CALL_KIND.error:
      return { kind: 'error', callId, error: remoteError(wire) }
    default:
      throw bad(`unknown frame kind ${wire.kind}`)
  }
}

function request(wire: FrameHeader): RequestHeader {
  if (wire.method.length === 0 || wire.method.length > METHOD_CHARS_MAX) {
    throw bad(`invalid method name length of ${wire.method.length} characters`)
  }
  if (wire.timeoutMs < 1) throw bad('the request has no deadline')
  return {
    kind: 'request',
    callId: wire.callId,
    method: wire.method,
    timeoutMs: Math.min(wire.timeoutMs, TIMEOUT_MS_MAX),
    requestId: isRequestId(wire.requestId) ? wire.requestId : '',
    traceId: isRequestId(wire.traceId) ? wire.traceId : '',
    ...(wire.otherTraceIds.length > 0 && {
      otherTraceIds: wire.otherTraceIds.slice(0, OTHER_TRACES_MAX).filter(isRequestId),
    }),
    payload: wire.payload,
  }
}

function remoteError({ error }: FrameHeader): DpsError {
  const code = error !== undefined && isErrorCode(error.code) ? error.code : 'INTERNAL'
  const message = safeText(error?.message ?? '', ERROR_MESSAGE_CHARS_MAX)
  const hint = safeText(error?.hint ?? '', ERROR_HINT_CHARS_MAX)
  return new DpsError(code, message === '' ? 'the peer gave no reason' : message, {
    reason: peerReasonOf(error?.reason),
    ...(hint !== '' && { hint }),
  })
}

/**
 * Truncates text received from a peer and replaces its control characters, because it may be shown
 * in a terminal.
 */
function safeText(text: string, charsMax: number): string {
  return text.slice(0, charsMax).replace(/\p{C}/gu, ' ')
}

function bad(what: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', `call: ${what}`)
}
