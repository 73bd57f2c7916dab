import { DpsError } from '../../base/index.js'

/** Creates the error for a response stream that ended before its final event. */
export function unfinished(): DpsError {
  return new DpsError('UNAVAILABLE', 'the node ended the call before it was done', {
    hint: 'run it again; finished work is kept',
  })
}
