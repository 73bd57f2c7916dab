import { DpsError } from '../../base/index.js'

/** The error for a stream that ended without its last event. */
export function unfinished(): DpsError {
  return new DpsError('UNAVAILABLE', 'the node ended the call before it was done', {
    hint: 'run it again; finished work is kept',
  })
}
