/**
 * Stores the audit log in the replicated state. Entries are written as part of applying a command,
 * so no member can omit one.
 *
 * The log consists of ring buffers, called journals. Each account has two journals per node: one
 * for routine changes and one for all other changes. An account can therefore only evict its own
 * entries, and only those it made through the same node.
 */

import { type AbortOptions, DAY_MS, DpsError } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { AuditRecord } from '../../wire/state/types.js'
import { readNode } from '../members/index.js'
import {
  type ApplyContext,
  type AuditDescription,
  type Getter,
  type KeyText,
  keyOf,
  NO_ACTOR,
  PREFIX,
  rangeOf,
  recordCodec,
  type View,
} from '../state-machine/index.js'

/**
 * Maximum number of entries in an audit journal of routine changes. It is small because any user
 * can fill one.
 */
export const ROUTINE_ENTRIES_MAX = 1000
/**
 * Maximum number of entries in an audit journal of non-routine changes. It is large enough to
 * record creating the maximum number of users and giving each a quota.
 */
export const GUARDED_ENTRIES_MAX = 50_000
/**
 * Minimum retention time, in milliseconds, for audit entries of non-routine changes. They cannot be
 * evicted before then.
 */
export const GUARDED_MS = 90 * DAY_MS
const TEXT_CHARACTERS_MAX = 300

export const AUDIT_RECORDS = recordCodec('an audit log entry', wire.AuditRecord)
const AUDIT_COUNTS = recordCodec('the length of an audit log', wire.Counter)

/**
 * Appends an audit log entry for the command that is being applied.
 *
 * @throws RESOURCE_EXHAUSTED if this would evict a non-routine entry that is younger than
 *   `GUARDED_MS`. The command then has no effect
 */
export function recordAuditEvent(
  context: ApplyContext,
  deed: AuditDescription & { action: string },
): void {
  const { view, index, timeMs } = context
  const { account, ...proposer } = context.proposer ?? { ...NO_ACTOR, peerId: '' }
  const { action, subject = '', path = '', isRoutine = false, isPiece = false } = deed
  const journal = JSON.stringify([proposer.peerId, account, isRoutine ? 'r' : 'g'])
  const size = isRoutine ? ROUTINE_ENTRIES_MAX : GUARDED_ENTRIES_MAX
  const keyAt = (number: number) => keyOf(PREFIX.audit, journal, number % size)
  const countKey = keyOf(PREFIX.auditCounts, journal)
  const counted = view.get(countKey)
  const count = counted?.record(AUDIT_COUNTS) ?? 0

  const last = isPiece && count > 0 ? recordAt(view, keyAt(count - 1)) : undefined
  if (last?.action === action && last.callId === proposer.callId && last.callId !== '') {
    view.put(keyAt(count - 1), AUDIT_RECORDS.encode({ ...last, more: last.more + 1 }))
    return
  }
  const oldest = isRoutine ? undefined : recordAt(view, keyAt(count))
  if (oldest !== undefined && timeMs - oldest.timeMs < GUARDED_MS) {
    const what = `${size} permission and membership changes within ${GUARDED_MS / DAY_MS} days`
    throw new DpsError('RESOURCE_EXHAUSTED', `the audit log is full (its limit is ${what})`, {
      hint: 'make this change through another node, or ask another admin to make it',
    })
  }
  const record = {
    ...proposer,
    index,
    timeMs,
    nodeName: readNode(view, proposer.peerId)?.name ?? '',
    action,
    subject: shortened(subject),
    path: shortened(path),
    more: 0,
  }
  view.put(keyAt(count), AUDIT_RECORDS.encode(record))
  view.putRecord(countKey, count + 1, AUDIT_COUNTS)
}

/** Returns all audit log entries, newest first. */
export async function listAuditRecords(view: View, options?: AbortOptions): Promise<AuditRecord[]> {
  const found: AuditRecord[] = []
  for await (const rows of view.range(rangeOf(PREFIX.audit), options)) {
    for (const [, value] of rows) found.push(AUDIT_RECORDS.decode(value))
  }
  return found.sort((a, b) => b.index - a.index)
}

function recordAt(state: Getter, key: KeyText): AuditRecord | undefined {
  return state.get(key)?.record(AUDIT_RECORDS)
}

function shortened(text: string): string {
  return text.length <= TEXT_CHARACTERS_MAX ? text : `${text.slice(0, TEXT_CHARACTERS_MAX)}…`
}
