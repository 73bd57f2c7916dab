/** The errors of WebDAV. */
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

export class DavError extends DpsError {
  readonly status: DavStatus
  /** The name by which RFC 4918 tells errors with the same status apart. */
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
