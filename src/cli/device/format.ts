/** Formats the status of a device's synced folders. */
import type { PairReport } from '../../api-protocol/index.js'
import { count, grouped, shown } from '../output/format.js'

/** Converts the status of a sync pair to the object printed with `--json`. */
export function pairJson(pair: PairReport) {
  const { path, state, files, pending, conflicts, problems, message } = pair
  return { path, state, files, pending, conflicts, problems, message }
}

/**
 * Formats the status of a sync pair as one line, for example `/documents: syncing, 1,204 files, 3
 * pending`.
 */
export function pairLine(pair: PairReport) {
  const { path, state, files, pending, conflicts, problems, message } = pair
  const parts = [
    state,
    count(files, 'file'),
    pending > 0 && `${grouped(pending)} pending`,
    conflicts > 0 && count(conflicts, 'conflict'),
    problems > 0 && count(problems, 'problem'),
    message,
  ]
  return shown(`${path}: ${parts.filter(Boolean).join(', ')}`)
}
