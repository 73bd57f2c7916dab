/** Formats the output of `stat` for a CID. */

import type { StatResponse } from '../../api-protocol/index.js'
import type { CommandContext } from '../api/context.js'
import type { MemberNames } from '../api/node-names.js'
import { count, grouped, humanBytes, localTime, shown } from '../output/format.js'

/** Prints one line of `stat` output, with the label padded to a fixed width. */
export function row(context: CommandContext, label: string, text: string): void {
  context.line(`${label.padEnd(12)}${text}`)
}

/**
 * Formats a size in human-readable units. From 1 KiB upwards, the exact number of bytes is
 * appended.
 */
export function exactSize(bytes: number): string {
  return bytes < 1024 ? humanBytes(bytes) : `${humanBytes(bytes)} (${bytes} bytes)`
}

/** The part of `stat` that follows from a CID's root block, and so needs no node. */
export type ContentShape = Pick<
  StatResponse,
  'cid' | 'kind' | 'sizeBytes' | 'chunks' | 'chunkSizeBytes' | 'sha256' | 'chunking' | 'entries'
>

/** Converts the shape of a CID to its `--json` form. */
export function shapeJson(shape: ContentShape): Record<string, unknown> {
  const { cid, kind, sizeBytes, chunks, chunkSizeBytes, sha256, chunking, entries } = shape
  const ofFolder = kind === 'directory' ? { entries } : {}
  return {
    cid,
    kind,
    sizeBytes,
    chunks,
    chunkSizeBytes,
    sha256: sha256 || null,
    chunking,
    ...ofFolder,
  }
}

/** Prints the shape of a CID as labelled rows. */
export function shapeRows(context: CommandContext, shape: ContentShape): void {
  row(context, 'CID', shape.cid)
  row(context, 'Kind', shape.kind)
  row(context, 'Size', exactSize(shape.sizeBytes))
  if (shape.kind === 'directory') row(context, 'Entries', grouped(shape.entries))
  else fileRows(context, shape)
}

/** Converts the response of `stat` for a CID to its `--json` form. */
export function statJson(answer: StatResponse): Record<string, unknown> {
  return {
    ...shapeJson(answer),
    copies: answer.copies.map(({ peerId, where, confirmedAtMs, witness, witnessedAtMs = 0 }) => ({
      peerId,
      where,
      confirmedAt: confirmedAtMs > 0 ? new Date(confirmedAtMs).toISOString() : null,
      ...(witness && { witness, witnessedAt: new Date(witnessedAtMs).toISOString() }),
    })),
    ...(answer.copiesWanted > 0 && { copiesWanted: answer.copiesWanted }),
    localBytes: answer.localBytes,
    pinned: answer.pinned || null,
    ...(answer.policy === ''
      ? {}
      : { policy: answer.policy, failuresTolerated: answer.failuresTolerated ?? null }),
  }
}

/** Prints the response of `stat` for a CID as labelled rows. */
export function statScreen(
  context: CommandContext,
  answer: StatResponse,
  { names, hasDisks }: MemberNames,
): void {
  shapeRows(context, answer)
  row(context, 'Here', exactSize(answer.localBytes))
  row(context, 'Pinned', pinnedText(answer))
  if (answer.failuresTolerated !== undefined)
    row(context, 'Redundancy', redundancyText(answer.failuresTolerated, { hasDisks }))
  if (answer.copiesWanted > 0)
    row(
      context,
      'Wanted',
      `${count(answer.copiesWanted, 'copy', 'copies')} besides the publisher's`,
    )
  if (answer.copies.length === 0) row(context, 'Copies', 'none known')
  for (const { peerId, where, confirmedAtMs, witness, witnessedAtMs = 0 } of answer.copies) {
    const peer = [names.get(peerId) ?? peerId, shown(where)].filter(Boolean).join('  ')
    if (witness) {
      const by = `${names.get(witness) ?? witness} confirmed it ${localTime(witnessedAtMs)}`
      row(context, 'Reported', `${peer}  (second hand: ${by})`)
    } else if (confirmedAtMs === 0) row(context, 'Announced', `${peer}  (not confirmed)`)
    else row(context, 'Copy', `${peer}  (confirmed ${localTime(confirmedAtMs)})`)
  }
}

function pinnedText({ pinned, policy }: StatResponse): string {
  if (policy !== '') return `by the cluster, with the policy ${policy}`
  return pinned === '' ? 'no' : pinned
}

/**
 * Describes how many machines or disks can fail before a file becomes unreadable. A negative number means
 * that the file is already unreadable.
 */
export function redundancyText(
  failuresTolerated: number,
  { hasDisks }: { hasDisks: boolean },
): string {
  const unit = hasDisks ? 'disk' : 'machine'
  if (failuresTolerated < 0)
    return "none: the file can't be read right now; run `status` to see why"
  return failuresTolerated === 0
    ? `none: can't tolerate the loss of any ${unit}`
    : `can tolerate the loss of ${count(failuresTolerated, unit)}`
}

/**
 * Prints the `stat` rows that are specific to files: chunk count, chunk size, chunking and SHA-256.
 */
export function fileRows(context: CommandContext, answer: ContentShape): void {
  row(context, 'Chunks', grouped(answer.chunks))
  row(context, 'Chunk size', exactSize(answer.chunkSizeBytes))
  if (answer.chunking !== '') row(context, 'Chunking', answer.chunking)
  if (answer.sha256 !== '') row(context, 'SHA-256', answer.sha256)
}
