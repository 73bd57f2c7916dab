/** Asks before a change reduces the redundancy of existing files. */
import { ApiError } from '../api/rpc'
import { report } from '../state/actions'
import { capitalised } from './sentence'

/**
 * Makes a change, and repeats it with `force` if the drive lists files that would lose redundancy
 * and the user agrees. Reports any other error.
 *
 * @param onDone called only if the change was made
 */
export function changeAsking(change: (force: boolean) => Promise<void>, onDone: () => void): void {
  change(false).then(onDone, (error) => {
    if (!(error instanceof ApiError) || error.reason !== 'REDUCES_REDUNDANCY') report(error)
    else if (confirm(`${capitalised(error.message)}\n\nContinue?`))
      change(true).then(onDone, report)
  })
}
