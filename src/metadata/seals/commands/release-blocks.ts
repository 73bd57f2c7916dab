/**
 * `releaseBlocks`: allows the states of the given blocks to be deleted, along with any file data
 * that only they need. Locked states are kept.
 */

import * as wire from '../../../wire/state/messages.js'
import { defineCommand } from '../../state-machine/index.js'
import { lockedBlocks, RETAINED, RETAINED_KEY, retainedBlocks, retentionOf } from '../retention.js'

export const releaseBlocks = defineCommand({
  type: 'releaseBlocks',
  tag: 123,
  request: wire.ReleaseBlocks,
  result: wire.ReleaseBlocksResult,
  audit: null,
  apply: ({ view }, { heights }) => {
    const blocks = retainedBlocks(view)
    const released = new Set(heights)
    for (const { height } of lockedBlocks(blocks, retentionOf(view))) released.delete(height)
    const left = blocks.filter(({ height }) => !released.has(height))
    view.putRecord(RETAINED_KEY, left, RETAINED)
    return { left: left.length }
  },
})
