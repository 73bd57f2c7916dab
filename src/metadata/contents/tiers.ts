/**
 * The tier index, which lists content that is cold or waiting to move to cold storage. It lets a
 * vault's writer read only the records that are due.
 *
 * A row's key consists of a group, `usedAtMs` and the file id. All records in a group have the same
 * policies and the same vault, and either all or none of them have a fault. Any one record
 * therefore determines the cold rule for the whole group, even after a policy has changed.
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
} from '../state-machine/index.js'
import { contentOf } from './reads.js'
import type { FileId } from './types.js'

const GROUP_BYTES = 12

export interface TierGroup {
  /** A representative content record from the group. */
  sample: ContentRecord
  /**
   * Yields the group's records in order of `usedAtMs`, which is treated as 0 for cold content.
   * `untilMs` is exclusive.
   */
  contents(range?: {
    fromMs?: number
    untilMs?: number
    limit?: number
  }): AsyncGenerator<{ fileId: FileId; content: ContentRecord }>
}

/**
 * Returns a content record's key in the tier index, or undefined if it doesn't belong in the index.
 */
export function tierKey(fileId: FileId, content: ContentRecord | undefined): KeyText | undefined {
  if (content?.vault === undefined && content?.usedAtMs === undefined) return undefined
  const { vault = '', fault, policies, usedAtMs = 0 } = content
  const traits = [vault, fault !== undefined, ...policies.map(({ policy }) => policy)]
  const group = sha256(Buffer.from(JSON.stringify(traits))).subarray(0, GROUP_BYTES)
  return keyOf(PREFIX.tiers, group, usedAtMs, fileId)
}

/** Yields the groups of the tier index, reading only one row per group. */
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
      // A record may change between reading its index row and reading the record itself.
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

/**
 * Yields the ids of the cold files that their vaults have lost or may have lost.
 * @param options.lostVaults vaults that may themselves be lost, and so all of their files
 */
export async function* faultyColdContents(
  view: View,
  { lostVaults = [], ...options }: AbortOptions & { lostVaults?: readonly string[] },
): AsyncGenerator<FileId> {
  for await (const { sample, contents } of tierGroups(view, options)) {
    if (sample.fault === undefined && !lostVaults.includes(sample.vault ?? '')) continue
    for await (const { fileId } of contents()) yield fileId
  }
}

/**
 * Checks whether the total size of the selected cold content exceeds `bytesMax`. Stops reading as
 * soon as the limit is exceeded.
 *
 * @param isChosen selects groups, and is called with one record from each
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
