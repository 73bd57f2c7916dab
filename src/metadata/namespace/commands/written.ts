/**
 * Commands that a write uses in addition to `put`. They add segments while a large file is being
 * written, and commit a rewritten extent or file. All of them fail with FAILED_PRECONDITION if
 * their transaction is closed. Pure.
 */

import { DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import {
  checkWritten,
  refer,
  replaceHolders,
  replaceStorage,
  SEGMENTS_MAX,
  segmentPolicy,
  storagePolicies,
} from '../../contents/index.js'
import { POLICY_BYTES_MAX } from '../limits.js'
import { namespaceCommand } from './define.js'

/** Maximum number of segments that one command can add. */
export const ADDED_SEGMENTS_MAX = 256

export const addSegments = namespaceCommand({
  type: 'addSegments',
  tag: 92,
  request: wire.AddSegments,
  result: wire.RewriteResult,
  audit: null,
  apply: (tx, { transactionId, policy: named, copies, segments }) => {
    const transaction = tx.requireOpenTransaction(transactionId)
    const { policy = named, segments: before = [] } = transaction.held ?? {}
    if (Buffer.byteLength(policy) > POLICY_BYTES_MAX) {
      throw new DpsError('INVALID_ARGUMENT', 'the policy name is too long')
    }
    if (before.length + segments.length > SEGMENTS_MAX) {
      throw new DpsError('RESOURCE_EXHAUSTED', `a file can have at most ${SEGMENTS_MAX} segments`)
    }
    for (const { fileId, sizeBytes, isIndex, written } of segments) {
      if (written !== undefined) checkWritten(tx.ledger.view, written)
      const reference = { sizeBytes, written, putter: transaction.holder, copies }
      refer(tx.ledger, fileId, { ...reference, policy: segmentPolicy(policy, { isIndex }) })
    }
    const added = segments.map(({ fileId, isIndex }) => ({ fileId, isIndex }))
    tx.setTransaction(transactionId, {
      ...transaction,
      held: { policy, segments: [...before, ...added] },
    })
    return { isChanged: added.length > 0 }
  },
})

export const rewriteExtent = namespaceCommand({
  type: 'rewriteExtent',
  tag: 95,
  request: wire.RewriteExtent,
  result: wire.RewriteResult,
  audit: null,
  apply: (tx, { transactionId, extent, version, written }) => {
    tx.requireOpenTransaction(transactionId)
    checkWritten(tx.ledger.view, written)
    if (tx.ledger.findExtent(extent)?.version !== version) return { isChanged: false }
    replaceHolders(tx.ledger, extent, written)
    return { isChanged: true }
  },
})

export const rewriteContent = namespaceCommand({
  type: 'rewriteContent',
  tag: 99,
  request: wire.RewriteContent,
  result: wire.RewriteResult,
  audit: null,
  apply: (tx, { transactionId, fileId, policies, written }) => {
    const { holder } = tx.requireOpenTransaction(transactionId)
    if ('holders' in written) checkWritten(tx.ledger.view, written)
    const content = tx.ledger.content(fileId)
    if (content === undefined || storagePolicies(content).join('\0') !== policies.join('\0')) {
      return { isChanged: false }
    }
    return { isChanged: replaceStorage(tx.ledger, fileId, written, holder) }
  },
})
