// @module-tag full
/**
 * The part of the fault matrix that CI runs on a single node. `selection.ts` says which faults may
 * be listed here.
 */
import { testSelection } from './selection.js'

testSelection('single', [
  ['clean', 'flip a bit of a chunk in', 'disk/chunks/N/N.ldb'],
  ['clean', 'delete', 'disk/chunks/N/N.ldb'],
  ['kill', 'zero', 'disk/chunks/N/N.log'],
  ['clean', 'flip', 'disk/chunks/N/MANIFEST-N'],
  ['kill', 'delete', 'disk/chunks/N/CURRENT'],
  ['kill', 'delete', 'disk/index/N.ldb'],
  ['clean', 'truncate', 'disk/disk.json'],
  ['clean', 'truncate', 'meta/MANIFEST-N'],
  ['kill', 'delete', 'raft/state-N/N.ldb'],
  ['clean', 'truncate', 'raft/state-N/CURRENT'],
  ['kill', 'truncate', 'raft/state-N/MANIFEST-N'],
  ['clean', 'flip', 'raft/state-N/N.log'],
  ['kill', 'zero', 'raft/log/N.log'],
  ['clean', 'flip', 'identity.key'],
  ['kill', 'delete', 'history.keys'],
  ['clean', 'zero', 'config.toml'],
])
