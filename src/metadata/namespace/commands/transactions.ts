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
import type { NamespaceTransaction } from './transaction.js'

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
  tx: NamespaceTransaction,
  { holder, ttlMs }: Omit<OpenTransaction, 'type'>,
): { transactionId: number; expiresAtMs: number } {
  if (holder === '' || holder.length > HOLDER_CHARS_MAX || holder.includes('/')) {
    throw new DpsError('INVALID_ARGUMENT', "a transaction requires its owner's peer id")
  }
  const transactionId = tx.version
  const { nowMs } = tx
  const expiresAtMs = nowMs + checkTtl(ttlMs)
  tx.setTransaction(transactionId, { holder, startedAtMs: nowMs, expiresAtMs })
  return { transactionId, expiresAtMs }
}

export const renewTransaction = namespaceCommand({
  type: 'renewTransaction',
  tag: 56,
  request: wire.RenewTransaction,
  result: wire.Deadline,
  audit: null,
  apply: (tx, { transactionId, ttlMs }) => {
    const transaction = tx.transaction(transactionId)
    if (transaction === undefined)
      throw new DpsError('NOT_FOUND', `write transaction ${transactionId} is no longer open`)
    const expiresAtMs = Math.max(transaction.expiresAtMs, tx.nowMs + checkTtl(ttlMs))
    tx.setTransaction(transactionId, { ...transaction, expiresAtMs })
    return { expiresAtMs }
  },
})

export const closeTransactions = namespaceCommand({
  type: 'closeTransactions',
  tag: 57,
  request: wire.CloseTransactions,
  result: wire.CloseTransactionsResult,
  audit: null,
  apply: (tx, { transactionIds, expiredOnly }) => {
    let closed = 0
    for (const id of transactionIds) {
      if (!tx.hasLookupsLeft) break
      const transaction = tx.transaction(id)
      if (transaction === undefined || (expiredOnly && transaction.expiresAtMs > tx.nowMs)) continue
      tx.setTransaction(id, undefined)
      closed++
    }
    return { closed }
  },
})

function checkTtl(ttlMs: number): number {
  if (Number.isSafeInteger(ttlMs) && ttlMs > 0 && ttlMs <= TRANSACTION_TTL_MS_MAX) return ttlMs
  throw new DpsError('INVALID_ARGUMENT', `invalid transaction TTL: ${ttlMs} ms`)
}
