/** Describes devices and their folders. */
import type { PairReport } from '../../contract/index.js'
import { count, grouped, shown } from '../output/format.js'

type Pair = Omit<PairReport, '$typeName'>

export function pairJson({ path, state, files, pending, conflicts, problems, message }: Pair) {
  return { path, state, files, pending, conflicts, problems, message }
}

/** For example `/documents: syncing, 1,204 files, 3 pending`. */
export function pairLine({ path, state, files, pending, conflicts, problems, message }: Pair) {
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
