/**
 * An index of the contents that are cold, or wait to become cold. So the writer of a vault reads only those that are due.
 *
 * The key of a row has a group, `usedAtMs`, and the file id. The contents of a group have the same policies, the same
 * vault, and all or none of them a fault. So one of them tells the cold rule of all, also after a policy has changed.
 */
import type { AbortOptions } from '../../base/index.js'
import { CID_BYTES, sha256 } from '../../content/index.js'
import type { ContentRecord } from '../../wire/state/types.js'
import {
  bytesOfKey,
  type KeyText,
  keyAfter,
  keyOf,
  PREFIX,
  rangeOf,
  type View,
} from '../machine/index.js'
import { contentOf } from './reads.js'
import type { FileId } from './types.js'

const GROUP_BYTES = 12

export interface TierGroup {
  /** The record of one of its contents. */
  sample: ContentRecord
  /** Its contents in the order of `usedAtMs`, which counts as 0 for cold ones. `untilMs` is exclusive. */
  contents(range?: {
    fromMs?: number
    untilMs?: number
    limit?: number
  }): AsyncGenerator<{ fileId: FileId; content: ContentRecord }>
}

/** Undefined for a content that has no row. */
export function tierKey(fileId: FileId, content: ContentRecord | undefined): KeyText | undefined {
  if (content?.vault === undefined && content?.usedAtMs === undefined) return undefined
  const { vault = '', fault, policies, usedAtMs = 0 } = content
  const traits = [vault, fault !== undefined, ...policies.map(({ policy }) => policy)]
  const group = sha256(Buffer.from(JSON.stringify(traits))).subarray(0, GROUP_BYTES)
  return keyOf(PREFIX.tiers, group, usedAtMs, fileId)
}

/** Reads one row for each group. */
export async function* tierGroups(view: View, options: AbortOptions): AsyncGenerator<TierGroup> {
  async function* read(range: { gte: Uint8Array; lt: Uint8Array; limit?: number }) {
    for await (const rows of view.range(range, options)) {
      for (const [key] of rows) {
        const fileId = Uint8Array.from(key.subarray(-CID_BYTES))
        const group = Uint8Array.from(key.subarray(PREFIX.tiers.length).subarray(0, GROUP_BYTES))
        yield { key, fileId, group, content: contentOf(view, fileId) }
      }
    }
  }
  const all = rangeOf(PREFIX.tiers)
  for (let gte: Uint8Array | undefined = all.gte; gte !== undefined; ) {
    const rest = { ...all, gte, limit: 1 }
    gte = undefined
    for await (const { key, group, fileId, content: sample } of read(rest)) {
      const own = rangeOf(PREFIX.tiers, group)
      const at = (ms: number) => bytesOfKey(keyOf(PREFIX.tiers, group, Math.max(0, Math.ceil(ms))))
      // A content may change between the reads of its row and of its record.
      const belongs = (id: FileId, content: ContentRecord | undefined): content is ContentRecord =>
        tierKey(id, content)?.startsWith(keyOf(PREFIX.tiers, group)) === true
      if (!belongs(fileId, sample)) {
        gte = keyAfter(key)
        continue
      }
      gte = own.lt
      yield {
        sample,
        async *contents({ fromMs = 0, untilMs, ...limit } = {}) {
          const lt = untilMs === undefined ? own.lt : at(untilMs)
          for await (const { fileId, content } of read({ gte: at(fromMs), lt, ...limit }))
            if (belongs(fileId, content)) yield { fileId, content }
        },
      }
    }
  }
}

/** The cold contents that their vaults have lost, or may have. */
export async function* faultyColdContents(
  view: View,
  options: AbortOptions,
): AsyncGenerator<FileId> {
  for await (const { sample, contents } of tierGroups(view, options))
    if (sample.fault !== undefined) for await (const { fileId } of contents()) yield fileId
}

/**
 * Whether the chosen cold contents are together larger than this. It reads no more records than it takes to tell.
 *
 * @param isChosen gets one content of each group
 */
export async function coldBytesExceed(
  view: View,
  bytesMax: number,
  isChosen: (content: ContentRecord) => boolean,
  options: AbortOptions,
): Promise<boolean> {
  let bytes = 0
  for await (const { sample, contents } of tierGroups(view, options)) {
    if (sample.vault === undefined || !isChosen(sample)) continue
    for await (const { content } of contents()) {
      bytes += content.sizeBytes
      if (bytes > bytesMax) return true
    }
  }
  return false
}
