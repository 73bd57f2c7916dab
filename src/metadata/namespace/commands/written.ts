/**
 * The commands of a write, besides `put`: they add segments while a large file is written, and keep an extent or a
 * content as it was written anew. All fail with FAILED_PRECONDITION if their transaction is closed. Pure.
 */
import { DpsError } from '../../../base/index.js'
import { CID_BYTES } from '../../../content/index.js'
import {
  checkWritten,
  type ExtentNumber,
  type FileId,
  keepingPolicies,
  readWritten,
  readWrittenExtent,
  refer,
  replaceHolders,
  SEGMENTS_MAX,
  type SizedContent,
  segmentPolicy,
  storeAnew,
  type WrittenContent,
  type WrittenExtent,
  writeWritten,
} from '../../contents/index.js'
import { packed, readMessage } from '../../machine/index.js'
import { POLICY_BYTES_MAX } from '../limits.js'
import { namespaceCommand } from './define.js'

/** The most segments that one command adds. */
export const ADDED_SEGMENTS_MAX = 256

export interface NewSegment extends SizedContent {
  isIndex: boolean
  written: WrittenExtent
}

/** The transaction keeps the segments until it commits a file with them, or is closed. Meanwhile they are healed and moved. */
export interface AddSegmentsCommand {
  type: 'addSegments'
  transactionId: number
  /** A transaction keeps all its segments under the policy that it has named first. */
  policy: string
  /** As in `put`. */
  copies: number
  segments: readonly NewSegment[]
}

const CHANGED = {
  encodeResult: ({ isChanged }: { isChanged: boolean }) => Uint8Array.of(isChanged ? 1 : 0),
  decodeResult: (bytes: Uint8Array) =>
    readMessage('result', bytes, (from) => ({ isChanged: from.u8() === 1 })),
}

export const addSegments = namespaceCommand<AddSegmentsCommand, { isChanged: boolean }>({
  type: 'addSegments',
  encode: ({ transactionId, policy, copies, segments }) =>
    packed((into) => {
      into.u64(transactionId)
      into.text(policy)
      into.u8(copies)
      into.length(segments.length)
      for (const { fileId, sizeBytes, isIndex, written } of segments) {
        into.bytes(fileId)
        into.u64(sizeBytes)
        into.u8(isIndex ? 1 : 0)
        writeWritten(into, written)
      }
    }),
  decode: (bytes) =>
    readMessage('add segments', bytes, (from) => ({
      type: 'addSegments',
      transactionId: from.u64(),
      policy: from.text(),
      copies: from.u8(),
      segments: Array.from({ length: from.length(ADDED_SEGMENTS_MAX) }, () => ({
        fileId: from.bytes(CID_BYTES),
        sizeBytes: from.u64(),
        isIndex: from.u8() === 1,
        written: readWrittenExtent(from),
      })),
    })),
  apply: (draft, { transactionId, policy: named, copies, segments }) => {
    const transaction = draft.openTransaction(transactionId)
    const { policy = named, segments: before = [] } = transaction.held ?? {}
    if (Buffer.byteLength(policy) > POLICY_BYTES_MAX) {
      throw new DpsError('INVALID_ARGUMENT', 'too long a name of a policy')
    }
    if (before.length + segments.length > SEGMENTS_MAX) {
      throw new DpsError('RESOURCE_EXHAUSTED', `a file can have at most ${SEGMENTS_MAX} segments`)
    }
    for (const { fileId, sizeBytes, isIndex, written } of segments) {
      checkWritten(draft.ledger.view, written)
      const reference = { sizeBytes, written, putter: transaction.holder, copies }
      refer(draft.ledger, fileId, { ...reference, policy: segmentPolicy(policy, { isIndex }) })
    }
    const added = segments.map(({ fileId, isIndex }) => ({ fileId, isIndex }))
    draft.setTransaction(transactionId, {
      ...transaction,
      held: { policy, segments: [...before, ...added] },
    })
    return { isChanged: added.length > 0 }
  },
  ...CHANGED,
})

/** Gives an extent the holders and the code with which all its contents were written anew. */
export interface RewriteExtentCommand {
  type: 'rewriteExtent'
  transactionId: number
  extent: ExtentNumber
  /** The version of the record whose contents were written. With another one, nothing changes. */
  version: number
  written: WrittenExtent
}

export const rewriteExtent = namespaceCommand<RewriteExtentCommand, { isChanged: boolean }>({
  type: 'rewriteExtent',
  encode: ({ transactionId, extent, version, written }) =>
    packed((into) => {
      for (const number of [transactionId, extent, version]) into.u64(number)
      writeWritten(into, written)
    }),
  decode: (bytes) =>
    readMessage('rewrite extent', bytes, (from) => ({
      type: 'rewriteExtent',
      transactionId: from.u64(),
      extent: from.u64(),
      version: from.u64(),
      written: readWrittenExtent(from),
    })),
  apply: (draft, { transactionId, extent, version, written }) => {
    draft.openTransaction(transactionId)
    checkWritten(draft.ledger.view, written)
    if (draft.ledger.findExtent(extent)?.version !== version) return { isChanged: false }
    replaceHolders(draft.ledger, extent, written)
    return { isChanged: true }
  },
  ...CHANGED,
})

/** Gives a content other segments, or one extent. Its bytes and its file_id stay the same. */
export interface RewriteContentCommand {
  type: 'rewriteContent'
  transactionId: number
  fileId: FileId
  /** The policies that keep the content, sorted. With others, or if it is gone, nothing changes. */
  policies: readonly string[]
  written: WrittenContent
}

export const rewriteContent = namespaceCommand<RewriteContentCommand, { isChanged: boolean }>({
  type: 'rewriteContent',
  encode: ({ transactionId, fileId, policies, written }) =>
    packed((into) => {
      into.u64(transactionId)
      into.bytes(fileId)
      into.texts(policies)
      writeWritten(into, written)
    }),
  decode: (bytes) =>
    readMessage('rewrite content', bytes, (from) => ({
      type: 'rewriteContent',
      transactionId: from.u64(),
      fileId: from.bytes(CID_BYTES),
      policies: from.texts(),
      written: readWritten(from),
    })),
  apply: (draft, { transactionId, fileId, policies, written }) => {
    const { holder } = draft.openTransaction(transactionId)
    if ('holders' in written) checkWritten(draft.ledger.view, written)
    const content = draft.ledger.content(fileId)
    if (content === undefined || keepingPolicies(content).join('\0') !== policies.join('\0')) {
      return { isChanged: false }
    }
    return { isChanged: storeAnew(draft.ledger, fileId, written, holder) }
  },
  ...CHANGED,
})
