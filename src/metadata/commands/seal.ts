/**
 * The `seal` command, which makes every member take a snapshot of the state at this log entry and
 * compute its root hash.
 */

import { DpsError } from '../../base/index.js'
import { blockHash, NO_BLOCK } from '../../signed-history/index.js'
import * as wire from '../../wire/state/messages.js'
import type { SealRecord } from '../../wire/state/types.js'
import { readCluster } from '../members/index.js'
import { namespaceTotals } from '../namespace/index.js'
import {
  agreedRoot,
  blockText,
  peersOf,
  readSeal,
  SEAL_KEY,
  SEAL_TAG,
  SEALS,
} from '../seals/index.js'
import { defineCommand } from '../state-machine/index.js'

export const seal = defineCommand({
  type: 'seal',
  tag: SEAL_TAG,
  request: wire.Seal,
  result: wire.SealResult,
  audit: null,
  apply: ({ view, index, term, timeMs, voters }, command) => {
    const cluster = readCluster(view)
    if (cluster === undefined) {
      throw new DpsError('FAILED_PRECONDITION', 'the cluster is still being created')
    }
    const before = readSeal(view)
    const { files, directories, symlinks, sizeBytes } = namespaceTotals(view)
    const next: SealRecord = {
      secret: before?.secret ?? command.secret,
      block: {
        ...positionAfter(before),
        cluster: cluster.clusterId,
        timeMs,
        term,
        index,
        files,
        folders: directories,
        links: symlinks,
        bytes: sizeBytes,
        voters: peersOf(voters),
      },
      signatures: [],
    }
    view.putRecord(SEAL_KEY, next, SEALS)
    return { height: next.block.height, index }
  },
})

function positionAfter(before: SealRecord | undefined): { height: number; previous: string } {
  if (before === undefined) return { height: 1, previous: NO_BLOCK }
  const root = agreedRoot(before)
  // If no majority agreed on the root, the previous seal produced no block, so this seal takes its
  // place.
  if (root === undefined) return before.block
  return { height: before.block.height + 1, previous: blockHash(blockText(before, root)) }
}
