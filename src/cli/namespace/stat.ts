/** The output of `stat` for a content. */

import type { StatResponse } from '../../contract/index.js'
import type { Session } from '../api/session.js'
import { count, grouped, humanBytes, shown } from '../output/format.js'

export function row(session: Session, label: string, text: string): void {
  session.line(`${label.padEnd(12)}${text}`)
}

export function exact(bytes: number): string {
  return bytes < 1024 ? humanBytes(bytes) : `${humanBytes(bytes)} (${bytes} bytes)`
}

export function statJson(answer: StatResponse): Record<string, unknown> {
  const { cid, kind, sizeBytes, chunks, chunkSizeBytes, sha256, chunking, entries } = answer
  return {
    cid,
    kind,
    sizeBytes,
    chunks,
    chunkSizeBytes,
    sha256: sha256 || null,
    copies: answer.copies.map(({ peerId, where }) => ({ peerId, where })),
    chunking,
    localBytes: answer.localBytes,
    pinned: answer.pinned || null,
    ...(answer.policy === ''
      ? {}
      : { policy: answer.policy, failuresTolerated: answer.failuresTolerated ?? null }),
    ...(kind === 'directory' ? { entries } : {}),
  }
}

export function statScreen(
  session: Session,
  answer: StatResponse,
  names: ReadonlyMap<string, string>,
): void {
  row(session, 'CID', answer.cid)
  row(session, 'Kind', answer.kind)
  row(session, 'Size', exact(answer.sizeBytes))
  if (answer.kind === 'directory') {
    row(session, 'Entries', grouped(answer.entries))
  } else {
    fileRows(session, answer)
  }
  row(session, 'Here', exact(answer.localBytes))
  row(session, 'Pinned', pinnedText(answer))
  if (answer.failuresTolerated !== undefined)
    row(session, 'May fail', mayFail(answer.failuresTolerated))
  if (answer.copies.length === 0) row(session, 'Copies', 'none known')
  for (const { peerId, where } of answer.copies)
    row(session, 'Copy', `${names.get(peerId) ?? peerId}  ${shown(where)}`)
}

function pinnedText({ pinned, policy }: StatResponse): string {
  if (policy !== '') return `by the cluster, with the policy ${policy}`
  return pinned === '' ? 'no' : pinned
}

export function mayFail(failuresTolerated: number): string {
  if (failuresTolerated < 0) return "can't be read now: the nodes that have it are away"
  return failuresTolerated === 0
    ? 'no node: there is no spare copy'
    : `any ${count(failuresTolerated, 'node')}`
}

export function fileRows(session: Session, answer: StatResponse): void {
  row(session, 'Chunks', grouped(answer.chunks))
  row(session, 'Chunk size', exact(answer.chunkSizeBytes))
  if (answer.chunking !== '') row(session, 'Chunking', answer.chunking)
  if (answer.sha256 !== '') row(session, 'SHA-256', answer.sha256)
}
