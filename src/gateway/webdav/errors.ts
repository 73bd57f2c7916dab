/** WebDAV errors. */
import { DpsError, type DpsErrorOptions, type ErrorCode } from '../../base/index.js'

const CODES = {
  400: 'INVALID_ARGUMENT',
  403: 'PERMISSION_DENIED',
  404: 'NOT_FOUND',
  405: 'FAILED_PRECONDITION',
  409: 'FAILED_PRECONDITION',
  412: 'FAILED_PRECONDITION',
  413: 'INVALID_ARGUMENT',
  415: 'INVALID_ARGUMENT',
  423: 'ABORTED',
  502: 'INVALID_ARGUMENT',
  507: 'RESOURCE_EXHAUSTED',
} as const satisfies Record<number, ErrorCode>

export type DavStatus = keyof typeof CODES

/** An error that is sent to WebDAV clients with a specific HTTP status. */
export class DavError extends DpsError {
  readonly status: DavStatus
  /** The RFC 4918 precondition code, which distinguishes errors that have the same status. */
  readonly condition: string | undefined

  constructor(
    status: DavStatus,
    message: string,
    { condition, ...options }: DpsErrorOptions & { condition?: string } = {},
  ) {
    super(CODES[status], message, options)
    this.status = status
    this.condition = condition
  }
}
