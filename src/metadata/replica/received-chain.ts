/** Verifies the chain in a received state against the blocks that this node already has. */
import { DpsError, yieldEvery } from '../../base/index.js'
import {
  type Block,
  linkProblem,
  parseBlock,
  parseNote,
  signatureProblem,
} from '../../signed-history/index.js'
import { lastHeight, noteAt } from '../seals/index.js'
import {
  bytesOfKey,
  checkedValue,
  epochPosition,
  type Getter,
  hasPassedIndexAndEpoch,
  isBeforeOldestEpoch,
  isInHistory,
  type StateGeneration,
  StateValue,
  type View,
} from '../state-machine/index.js'

/**
 * Number of blocks to verify before yielding to the event loop. Verifying their signatures takes a
 * few milliseconds.
 */
const TURN_BLOCKS = 8

type OwnState = Pick<View, 'get' | 'appliedIndex'>

/**
 * Checks that a state received from another member doesn't rewrite history. A member receives the
 * whole state if it has been offline for too long. That state must contain all of this node's
 * blocks and changes, and its later blocks must extend them. A node without blocks accepts any
 * blocks; use `history verify` to check them.
 *
 * @throws FAILED_PRECONDITION if the received state has a different history
 */
export async function checkReceivedChain(own: OwnState, received: StateGeneration): Promise<void> {
  const state: Getter = {
    get: (key) => {
      const bytes = bytesOfKey(key)
      const sealed = received.get(bytes)
      return sealed && StateValue.ofBytes(checkedValue(bytes, sealed))
    },
  }
  const known = lastHeight(own)
  if (known > 0) await checkBlocks(own, state, known)
  checkEpochs(own, { ...state, appliedIndex: Number.POSITIVE_INFINITY })
}

/** Checks the changes since the last block, which a leader that was rolled back may be missing. */
function checkEpochs(own: OwnState, received: OwnState): void {
  const position = epochPosition(own)
  if (isInHistory(received, position) || isBeforeOldestEpoch(received, position)) return
  // A member whose log was reset may be sent a state that is older than its own.
  if (hasPassedIndexAndEpoch(own, epochPosition({ ...received, appliedIndex: 0 }))) return
  const message = 'another member sent a state that is missing the latest changes on this node'
  throw new DpsError('FAILED_PRECONDITION', message)
}

async function checkBlocks(own: Getter, state: Getter, known: number): Promise<void> {
  const turn = yieldEvery(TURN_BLOCKS)
  let previous: Block | undefined
  for (let height = 1; height <= Math.max(known, lastHeight(state)); height++) {
    const note = noteAt(state, height)
    const problem = () => {
      if (note === undefined) return 'it is missing'
      const { text, signatures } = parseNote(note)
      const isKnown = height <= known
      if (isKnown && parseNote(noteAt(own, height) ?? '').text !== text) {
        return 'this node has a different block at this height'
      }
      const block = parseBlock(text)
      const found = isKnown
        ? undefined
        : (linkProblem(block, previous) ?? signatureProblem(block, signatures))
      previous = block
      return found
    }
    const what = problem()
    if (what !== undefined) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        `another member sent a state with an altered history: block ${height}: ${what}`,
      )
    }
    await turn()
  }
}
