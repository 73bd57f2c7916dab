/** The commands that sign blocks and control how long their states are retained. */
import { releaseBlocks } from './release-blocks.js'
import { setHistoryKey } from './set-history-key.js'
import { countRunning, setRetention } from './set-retention.js'
import { signBlock } from './sign-block.js'

export const HISTORY_COMMANDS = [
  signBlock,
  releaseBlocks,
  setRetention,
  countRunning,
  setHistoryKey,
] as const
