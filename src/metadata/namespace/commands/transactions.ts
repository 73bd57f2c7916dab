/**
 * Leases of transactions. A node opens a transaction before it stores the chunks of a put, and can commit only while
 * the transaction is open. After a transaction was closed, its commit can therefore never arrive. Pure.
 */
import { DpsError } from '../../../base/index.js'
import { packed, packedBriefly, readMessage } from '../../machine/index.js'
import { readReservation, writeReservation } from '../codec.js'
import { flags, flagsOf } from '../fields.js'
import { CLOSE_TRANSACTIONS_MAX, TRANSACTION_TTL_MS_MAX } from '../limits.js'
import type { Reservation } from '../types.js'
import { checkAttached } from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'

const HOLDER_CHARS_MAX = 128

export interface OpenTransactionCommand {
  type: 'openTransaction'
  holder: string
  ttlMs: number
  /** Fails with RESOURCE_EXHAUSTED if a quota has no room for it. */
  reserved?: Reservation
}

export const openTransaction = namespaceCommand<
  OpenTransactionCommand,
  { transactionId: number; expiresAtMs: number }
>({
  type: 'openTransaction',
  encode: ({ holder, ttlMs, reserved }) =>
    packedBriefly((into) => {
      into.u64(ttlMs)
      writeReservation(into, reserved)
      into.lastText(holder)
    }),
  decode: (bytes) =>
    readMessage('open transaction', bytes, (from) => {
      const ttlMs = from.u64()
      const reserved = readReservation(from)
      return { type: 'openTransaction', holder: from.lastText(), ttlMs, ...reserved }
    }),
  encodeResult: ({ transactionId, expiresAtMs }) =>
    packed((into) => {
      into.u64(transactionId)
      into.u64(expiresAtMs)
    }),
  decodeResult: (bytes) =>
    readMessage('result', bytes, (from) => ({
      transactionId: from.u64(),
      expiresAtMs: from.u64(),
    })),
  apply: open,
})

/** Opens the transaction that has the index of the current command as its number. */
export function open(
  draft: NamespaceDraft,
  { holder, ttlMs, reserved }: Omit<OpenTransactionCommand, 'type'>,
): { transactionId: number; expiresAtMs: number } {
  if (holder === '' || holder.length > HOLDER_CHARS_MAX || holder.includes('/')) {
    throw new DpsError('INVALID_ARGUMENT', 'a transaction needs the peer id of its holder')
  }
  const transactionId = draft.version
  const { nowMs } = draft
  const expiresAtMs = nowMs + checkTtl(ttlMs)
  if (reserved !== undefined) checkAttached(draft, reserved.directoryId)
  const transaction = { holder, startedAtMs: nowMs, expiresAtMs, ...(reserved && { reserved }) }
  draft.setTransaction(transactionId, transaction)
  return { transactionId, expiresAtMs }
}

/** Fails with NOT_FOUND if the transaction is closed. */
export interface RenewTransactionCommand {
  type: 'renewTransaction'
  transactionId: number
  ttlMs: number
}

export const renewTransaction = namespaceCommand<RenewTransactionCommand, { expiresAtMs: number }>({
  type: 'renewTransaction',
  encode: ({ transactionId, ttlMs }) =>
    packedBriefly((into) => {
      into.u64(transactionId)
      into.u64(ttlMs)
    }),
  decode: (bytes) =>
    readMessage('renew transaction', bytes, (from) => ({
      type: 'renewTransaction',
      transactionId: from.u64(),
      ttlMs: from.u64(),
    })),
  encodeResult: ({ expiresAtMs }) => packed((into) => into.u64(expiresAtMs)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ expiresAtMs: from.u64() })),
  apply: (draft, { transactionId, ttlMs }) => {
    const transaction = draft.transaction(transactionId)
    if (transaction === undefined)
      throw new DpsError('NOT_FOUND', `transaction ${transactionId} is over`)
    const expiresAtMs = Math.max(transaction.expiresAtMs, draft.nowMs + checkTtl(ttlMs))
    draft.setTransaction(transactionId, { ...transaction, expiresAtMs })
    return { expiresAtMs }
  },
})

/** Closes transactions. Those that are closed already are skipped. With reservations in very deep folders, it ends early. */
export interface CloseTransactionsCommand {
  type: 'closeTransactions'
  transactionIds: readonly number[]
  /** Closes only transactions that have expired by the leader's clock. */
  expiredOnly: boolean
}

export const closeTransactions = namespaceCommand<CloseTransactionsCommand, { closed: number }>({
  type: 'closeTransactions',
  encode: ({ transactionIds, expiredOnly }) =>
    packedBriefly((into) => {
      into.u8(flags(expiredOnly))
      into.length(transactionIds.length)
      for (const id of transactionIds) into.u64(id)
    }),
  decode: (bytes) =>
    readMessage('close transactions', bytes, (from) => {
      const expiredOnly = flagsOf(from, 1) === 1
      const transactionIds: number[] = []
      for (let left = from.length(CLOSE_TRANSACTIONS_MAX); left > 0; left--)
        transactionIds.push(from.u64())
      return { type: 'closeTransactions', transactionIds, expiredOnly }
    }),
  encodeResult: ({ closed }) => packed((into) => into.u64(closed)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ closed: from.u64() })),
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
  throw new DpsError('INVALID_ARGUMENT', `a transaction cannot last ${ttlMs} ms`)
}
