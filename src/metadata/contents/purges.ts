/** Records of contents that were destroyed on purpose. They are part of the sealed state. */
import {
  checkLayout,
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  type RecordCodec,
  rangeOf,
  readRecord,
  type View,
} from '../machine/index.js'

export interface Purge {
  readonly timeMs: number
  /** Peer id of the node that destroyed the content. */
  readonly by: string
  /** Set for a segment or a slice that had bytes of a purged file, and that other files still needed. */
  readonly isPart?: boolean
}

const LAYOUT = 1

export const PURGES: RecordCodec<Purge> = {
  encode: ({ timeMs, by, isPart }, into) => {
    into.u8(LAYOUT)
    into.u64(timeMs)
    into.text(by)
    into.u8(isPart ? 1 : 0)
  },
  decode: (bytes) =>
    readRecord('purge', bytes, (from) => {
      checkLayout(from, LAYOUT)
      return { timeMs: from.u64(), by: from.text(), ...(from.u8() === 1 && { isPart: true }) }
    }),
  bytesMax: ({ by }) => 14 + 4 * by.length,
}

export function purgeKey(fileId: Uint8Array): KeyText {
  return keyOf(PREFIX.purges, fileId)
}

export function isPurgeKey(key: KeyText): boolean {
  return key.startsWith(PREFIX.purges)
}

export function purgeOf(state: Getter, fileId: Uint8Array): Purge | undefined {
  return state.get(purgeKey(fileId))?.record(PURGES)
}

/** All purged contents, in the order of their ids. */
export async function purges(view: View): Promise<(Purge & { fileId: Uint8Array })[]> {
  const found: (Purge & { fileId: Uint8Array })[] = []
  for await (const rows of view.range(rangeOf(PREFIX.purges))) {
    for (const [key, value] of rows) found.push({ ...PURGES.decode(value), fileId: key.slice(2) })
  }
  return found
}
