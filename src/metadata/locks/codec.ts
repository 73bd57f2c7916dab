/** State keys and record codecs for file locks. */

import * as wire from '../../wire/state/messages.js'
import type { LockedFile } from '../../wire/state/types.js'
import {
  type KeyText,
  keyOf,
  PREFIX,
  rangeOf,
  readU64,
  recordCodec,
} from '../state-machine/index.js'

/** Returns the state key of the record that holds a file's locks. */
export function fileLocksKey({ kind, id, name }: LockedFile): KeyText {
  return keyOf(PREFIX.locks, kind, '/', id, '/', name)
}

export const LOCKS_RANGE = rangeOf(PREFIX.locks)

/** Parses a key built by {@link fileLocksKey} and returns the file that it identifies. */
export function lockedFileOf(key: Uint8Array): LockedFile {
  const [, kind = ''] = Buffer.from(key.subarray(0, 10)).toString().split('/')
  const at = PREFIX.locks.length + kind.length + 1
  const name = Buffer.from(key.subarray(at + 9)).toString()
  return { kind: kind as LockedFile['kind'], id: readU64(key, at), name }
}

/** Returns the state key of a lock session. */
export function lockSessionKey(session: number): KeyText {
  return keyOf(PREFIX.lockSessions, session)
}

export const FILE_LOCKS = recordCodec('locks', wire.FileLocks)

export const LOCK_SESSIONS = recordCodec('a lock session', wire.LockSession)
