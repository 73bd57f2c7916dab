/**
 * `releaseBlocks`: the states of these blocks, and the contents that only they need, may be deleted. Locked ones
 * stay.
 */

import { COMMAND_NUMBERS, defineCommand, packed, readMessage } from '../../machine/index.js'
import { lockedBlocks, RETAINED, RETAINED_KEY, retainedBlocks, retentionOf } from '../retention.js'

export interface ReleaseBlocksCommand {
  type: 'releaseBlocks'
  heights: readonly number[]
}

const HEIGHTS_MAX = 10_000

export const releaseBlocks = defineCommand<ReleaseBlocksCommand, { left: number }>({
  type: 'releaseBlocks',
  tag: COMMAND_NUMBERS.releaseBlocks,
  encode: ({ heights }) =>
    packed((into) => {
      into.length(heights.length)
      for (const height of heights) into.u64(height)
    }),
  decode: (bytes) =>
    readMessage('release blocks', bytes, (from) => ({
      type: 'releaseBlocks',
      heights: Array.from({ length: from.length(HEIGHTS_MAX) }, () => from.u64()),
    })),
  apply: ({ view }, { heights }) => {
    const blocks = retainedBlocks(view)
    const released = new Set(heights)
    for (const { height } of lockedBlocks(blocks, retentionOf(view))) released.delete(height)
    const left = blocks.filter(({ height }) => !released.has(height))
    view.putRecord(RETAINED_KEY, left, RETAINED)
    return { left: left.length }
  },
  encodeResult: ({ left }) => packed((into) => into.u64(left)),
  decodeResult: (bytes) => readMessage('result', bytes, (from) => ({ left: from.u64() })),
})
