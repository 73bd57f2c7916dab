/**
 * Commands that open, renew and close write transactions. Pure.
 *
 * A transaction is a lease. A node opens one before storing the chunks of a put, and can commit
 * only while it is open. Closing a transaction therefore fences the writer: a late commit is always
 * rejected.
 */

import { DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import type { OpenTransaction } from '../../../wire/state/types.js'
import { TRANSACTION_TTL_MS_MAX } from '../limits.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'

const HOLDER_CHARS_MAX = 128

export const openTransaction = namespaceCommand({
  type: 'openTransaction',
  tag: 55,
  request: wire.OpenTransaction,
  result: wire.OpenTransactionResult,
  audit: null,
  apply: open,
})

/** Opens a write transaction whose id is the log index of the current command. */
export function open(
  draft: NamespaceDraft,
  { holder, ttlMs }: Omit<OpenTransaction, 'type'>,
): { transactionId: number; expiresAtMs: number } {
  if (holder === '' || holder.length > HOLDER_CHARS_MAX || holder.includes('/')) {
    throw new DpsError('INVALID_ARGUMENT', "a transaction requires its owner's peer id")
  }
  const transactionId = draft.version
  const { nowMs } = draft
  const expiresAtMs = nowMs + checkTtl(ttlMs)
  draft.setTransaction(transactionId, { holder, startedAtMs: nowMs, expiresAtMs })
  return { transactionId, expiresAtMs }
}

export const renewTransaction = namespaceCommand({
  type: 'renewTransaction',
  tag: 56,
  request: wire.RenewTransaction,
  result: wire.Deadline,
  audit: null,
  apply: (draft, { transactionId, ttlMs }) => {
    const transaction = draft.transaction(transactionId)
    if (transaction === undefined)
      throw new DpsError('NOT_FOUND', `write transaction ${transactionId} is no longer open`)
    const expiresAtMs = Math.max(transaction.expiresAtMs, draft.nowMs + checkTtl(ttlMs))
    draft.setTransaction(transactionId, { ...transaction, expiresAtMs })
    return { expiresAtMs }
  },
})

export const closeTransactions = namespaceCommand({
  type: 'closeTransactions',
  tag: 57,
  request: wire.CloseTransactions,
  result: wire.CloseTransactionsResult,
  audit: null,
  apply: (draft, { transactionIds, expiredOnly }) => {
    let closed = 0
    for (const id of transactionIds) {
      if (!draft.hasLookupsLeft) break
      const transaction = draft.transaction(id)
      if (transaction === undefined || (expiredOnly && transaction.expiresAtMs > draft.nowMs))
        continue
      draft.setTransaction(id, undefined)
      closed++
    }
    return { closed }
  },
})

function checkTtl(ttlMs: number): number {
  if (Number.isSafeInteger(ttlMs) && ttlMs > 0 && ttlMs <= TRANSACTION_TTL_MS_MAX) return ttlMs
  throw new DpsError('INVALID_ARGUMENT', `invalid transaction TTL: ${ttlMs} ms`)
}
