import { DpsError } from '../../base/index.js'

/** Creates the error for a response stream that ended before its final event. */
export function incompleteStreamError(): DpsError {
  return new DpsError('UNAVAILABLE', 'the node closed the request before it was complete', {
    hint: 'run the command again; completed work is kept',
  })
}
