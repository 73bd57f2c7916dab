// @module-tag full
/**
 * The part of the fault matrix that CI runs on a member. `selection.ts` says which faults may be
 * listed here.
 */
import { testSelection } from './selection.js'

testSelection('member', [
  ['clean', 'flip a bit of a chunk in', 'disk/chunks/N/N.ldb'],
  ['kill', 'flip', 'disk/chunks/N/MANIFEST-N'],
  ['clean', 'delete', 'meta/N.ldb'],
  ['kill', 'delete', 'raft/state-N/N.ldb'],
  ['kill', 'zero', 'raft/log/N.log'],
])
