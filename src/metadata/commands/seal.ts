/** `seal`: every member takes a snapshot of the state at this log entry, and computes its root. */

import { DpsError } from '../../base/index.js'
import { blockHash, NO_BLOCK } from '../../chain/index.js'
import { COMMAND_NUMBERS, defineCommand, packed, readMessage } from '../machine/index.js'
import { readCluster } from '../members/index.js'
import { namespaceTotals } from '../namespace/index.js'
import {
  agreedRoot,
  blockText,
  peersOf,
  readSeal,
  SEAL_KEY,
  SEALS,
  SECRET_BYTES,
  type Seal,
} from '../seals/index.js'

/** Replaces an earlier seal on whose root the voters haven't agreed yet. */
export interface SealCommand {
  type: 'seal'
  /** Random bytes. Those of the first seal become the secret of the cluster's trees. */
  secret: Uint8Array
}

export interface SealResult {
  /** The height that the block will have. */
  height: number
  /** The index of this command. */
  index: number
}

export const seal = defineCommand<SealCommand, SealResult>({
  type: 'seal',
  tag: COMMAND_NUMBERS.seal,
  encode: ({ secret }) => packed((into) => into.bytes(secret)),
  decode: (bytes) =>
    readMessage('seal', bytes, (from) => ({ type: 'seal', secret: from.bytes(SECRET_BYTES) })),
  apply: ({ view, index, term, timeMs, voters }, command) => {
    const cluster = readCluster(view)
    if (cluster === undefined) {
      throw new DpsError('FAILED_PRECONDITION', 'the cluster is not complete yet')
    }
    const before = readSeal(view)
    const { files, directories, symlinks, sizeBytes } = namespaceTotals(view)
    const next: Seal = {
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
  encodeResult: ({ height, index }) =>
    packed((into) => {
      into.u64(height)
      into.u64(index)
    }),
  decodeResult: (bytes) =>
    readMessage('result', bytes, (from) => ({ height: from.u64(), index: from.u64() })),
})

function positionAfter(before: Seal | undefined): { height: number; previous: string } {
  if (before === undefined) return { height: 1, previous: NO_BLOCK }
  const root = agreedRoot(before)
  // Without a majority there is no block, so the next seal takes its place.
  if (root === undefined) return before.block
  return { height: before.block.height + 1, previous: blockHash(blockText(before, root)) }
}
