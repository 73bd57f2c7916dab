import type { SyncFailure } from '../api-protocol/index.js'
import { DpsError, errorReasonOf, isErrorCode } from '../base/index.js'

/** Converts the failure of one item of a batched call into an error. */
export function errorOfFailure({ code, message, reason, hint }: SyncFailure): DpsError {
  const options = { reason: errorReasonOf(reason), ...(hint !== '' && { hint }) }
  return new DpsError(isErrorCode(code) ? code : 'INTERNAL', message, options)
}
